//! `auth`: enable, disable, status.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use keelson_api::errors::Error as EtcdError;
use keelson_api::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::{Context, no_arguments};
use crate::connect::{Safety, Session};
use crate::failure::Failure;
use crate::show::{Answer, say};

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Auth {
    Enable(Enable),
    Disable(Disable),
    Status(Status),
}

/// Enable authentication
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user add root                     the root user must exist
  auth enable                       also grants root the root role")]
pub(crate) struct Enable {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Disable authentication
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  --user root:secret auth disable")]
pub(crate) struct Disable {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Show whether authentication is enabled
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  auth status")]
pub(crate) struct Status {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

impl Auth {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let (args, name) = match self {
            Self::Enable(command) => (&command.args, "enable"),
            Self::Disable(command) => (&command.args, "disable"),
            Self::Status(command) => (&command.args, "status"),
        };
        no_arguments(args, &format!("auth {name} command does not accept any arguments"))?;
        let session = ctx.global.connect().await?;
        match self {
            Self::Enable(_) => {
                enable(&session).await?;
                say("Authentication Enabled")
            }
            Self::Disable(_) => {
                session
                    .ask(Safety::Write, |stubs| async move {
                        stubs.auth().auth_disable(AuthDisableRequest {}).await
                    })
                    .await?;
                say("Authentication Disabled")
            }
            Self::Status(_) => {
                let status = session
                    .ask(Safety::Read, |stubs| async move {
                        stubs.auth().auth_status(AuthStatusRequest {}).await
                    })
                    .await?;
                ctx.show(&Answer::AuthStatus(&status))
            }
        }
    }
}

/// A root without its role is given it first.
async fn enable(session: &Session) -> Result<(), Failure> {
    let done = try_enable(session).await;
    if done.as_ref().err().map(|failure| failure.text.as_str())
        != Some(EtcdError::RootRoleNotExist.text())
    {
        return done;
    }
    let role = AuthRoleAddRequest { name: "root".to_owned() };
    let added = session
        .ask(Safety::Write, |stubs| {
            let role = role.clone();
            async move { stubs.auth().role_add(role).await }
        })
        .await;
    if let Err(failure) = added
        && failure.text != EtcdError::RoleAlreadyExist.text()
    {
        return Err(failure);
    }
    let grant = AuthUserGrantRoleRequest { user: "root".to_owned(), role: "root".to_owned() };
    session
        .ask(Safety::Write, |stubs| {
            let grant = grant.clone();
            async move { stubs.auth().user_grant_role(grant).await }
        })
        .await?;
    try_enable(session).await
}

async fn try_enable(session: &Session) -> Result<(), Failure> {
    let asked = session.ask(Safety::Write, |stubs| async move {
        stubs.auth().auth_enable(AuthEnableRequest {}).await
    });
    asked.await.map(|_| ())
}

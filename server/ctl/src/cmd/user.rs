//! `user`: add, delete, get, list, passwd, grant-role, revoke-role.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use keelson_api::authpb::UserAddOptions;
use keelson_api::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::{Context, no_arguments, one, text};
use crate::connect::{Safety, Session};
use crate::failure::Failure;
use crate::prompt;
use crate::show::{Answer, say};

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum User {
    Add(Add),
    Delete(Delete),
    Get(Get),
    List(List),
    Passwd(Passwd),
    GrantRole(GrantRole),
    RevokeRole(RevokeRole),
}

/// Create a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user add ann                      asks for the password, twice
  user add ann --interactive=false < password-file
  user add ann --no-password        logs in with a certificate only")]
pub(crate) struct Add {
    #[arg(value_name = "NAME[:PASSWORD]")]
    args: Vec<OsString>,
    /// Prompt for the password; if false, read one line from standard input
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = crate::go::number::flag_bool,
          action = clap::ArgAction::Set, value_name = "BOOL")]
    interactive: bool,
    /// Password of the new user
    #[arg(long, value_name = "PASSWORD", default_value = "", hide_default_value = true)]
    new_user_password: String,
    /// Create a user that authenticates only by certificate
    #[arg(long)]
    no_password: bool,
}

/// Remove a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user delete ann")]
pub(crate) struct Delete {
    #[arg(value_name = "NAME")]
    args: Vec<OsString>,
}

/// Show the roles of a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user get ann --detail             roles and their permissions")]
pub(crate) struct Get {
    #[arg(value_name = "NAME")]
    args: Vec<OsString>,
    /// Show the permissions of the user's roles
    #[arg(long)]
    detail: bool,
}

/// Show all users
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user list")]
pub(crate) struct List {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Change the password of a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user passwd ann                   asks for it, twice
  user passwd ann --interactive=false < password-file")]
pub(crate) struct Passwd {
    #[arg(value_name = "NAME")]
    args: Vec<OsString>,
    /// Prompt for the password; if false, read one line from standard input
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "true",
          default_missing_value = "true", value_parser = crate::go::number::flag_bool,
          action = clap::ArgAction::Set, value_name = "BOOL")]
    interactive: bool,
}

/// Grant a role to a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user grant-role ann writers")]
pub(crate) struct GrantRole {
    #[arg(value_name = "USER ROLE")]
    args: Vec<OsString>,
}

/// Revoke a role from a user
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  user revoke-role ann writers")]
pub(crate) struct RevokeRole {
    #[arg(value_name = "USER ROLE")]
    args: Vec<OsString>,
}

impl User {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Add(command) => command.run(ctx).await,
            Self::Delete(command) => command.run(ctx).await,
            Self::Get(command) => command.run(ctx).await,
            Self::List(command) => command.run(ctx).await,
            Self::Passwd(command) => command.run(ctx).await,
            Self::GrantRole(command) => command.run(ctx).await,
            Self::RevokeRole(command) => command.run(ctx).await,
        }
    }
}

/// The one argument: a user's name.
fn name_of(args: &[OsString], command: &str) -> Result<String, Failure> {
    text(one(args, &format!("user {command} command requires user name as its argument"))?)
}

/// Asks the auth service; the request is made anew for each try.
macro_rules! auth {
    ($session:expr, $safety:expr, $method:ident, $request:expr) => {{
        let request = $request;
        $session.ask($safety, move |stubs| {
            let request = request.clone();
            async move { stubs.auth().$method(request).await }
        })
    }};
}
pub(super) use auth;

impl Add {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let given = name_of(&self.args, "add")?;
        let (name, password) =
            if self.no_password { (given, String::new()) } else { self.password(given)? };
        let session = ctx.global.connect().await?;
        let request = AuthUserAddRequest {
            name: name.clone(),
            password,
            options: Some(UserAddOptions { no_password: self.no_password }),
            hashed_password: String::new(),
        };
        let response = auth!(session, Safety::Write, user_add, request).await?;
        ctx.show(&Answer::UserAdd(&name, &response))
    }

    /// Name and password, from wherever they come.
    fn password(&self, given: String) -> Result<(String, String), Failure> {
        if !self.new_user_password.is_empty() {
            return Ok((given, self.new_user_password.clone()));
        }
        if let Some((name, password)) = given.split_once(':') {
            if name.is_empty() {
                return Err(Failure::bad_args("empty user name is not allowed"));
            }
            return Ok((name.to_owned(), password.to_owned()));
        }
        let password = asked(&given, self.interactive)?;
        Ok((given, password))
    }
}

fn asked(user: &str, is_interactive: bool) -> Result<String, Failure> {
    if is_interactive { prompt::new_password(user) } else { prompt::word() }
}

impl Delete {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let name = name_of(&self.args, "delete")?;
        let session = ctx.global.connect().await?;
        let request = AuthUserDeleteRequest { name: name.clone() };
        let response = auth!(session, Safety::Write, user_delete, request).await?;
        ctx.show(&Answer::UserDelete(&name, &response))
    }
}

impl Get {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let name = name_of(&self.args, "get")?;
        let session = ctx.global.connect().await?;
        let request = AuthUserGetRequest { name: name.clone() };
        let response = auth!(session, Safety::Read, user_get, request).await?;
        if !self.detail {
            return ctx.show(&Answer::UserGet(&name, &response));
        }
        say(format!("User: {name}"))?;
        for role in &response.roles {
            say("")?;
            show_role(ctx, &session, role).await?;
        }
        Ok(())
    }
}

/// Show the permissions of a role.
pub(super) async fn show_role(ctx: &Context, session: &Session, role: &str) -> Result<(), Failure> {
    let request = AuthRoleGetRequest { role: role.to_owned() };
    let response = auth!(session, Safety::Read, role_get, request).await?;
    ctx.show(&Answer::RoleGet(role, &response))
}

impl List {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        no_arguments(&self.args, "user list command requires no arguments")?;
        let session = ctx.global.connect().await?;
        let response = auth!(session, Safety::Read, user_list, AuthUserListRequest {}).await?;
        ctx.show(&Answer::UserList(&response))
    }
}

impl Passwd {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let name = name_of(&self.args, "passwd")?;
        let password = asked(&name, self.interactive)?;
        let session = ctx.global.connect().await?;
        let request =
            AuthUserChangePasswordRequest { name, password, hashed_password: String::new() };
        let response = auth!(session, Safety::Write, user_change_password, request).await?;
        ctx.show(&Answer::UserPassword(&response))
    }
}

impl GrantRole {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let [user, role] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "user grant command requires user name and role name as its argument",
            ));
        };
        let (user, role) = (text(user)?, text(role)?);
        let session = ctx.global.connect().await?;
        let request = AuthUserGrantRoleRequest { user: user.clone(), role: role.clone() };
        let response = auth!(session, Safety::Write, user_grant_role, request).await?;
        ctx.show(&Answer::UserGrantRole { user: &user, role: &role, response: &response })
    }
}

impl RevokeRole {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let [user, role] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "user revoke-role requires user name and role name as its argument",
            ));
        };
        let (user, role) = (text(user)?, text(role)?);
        let session = ctx.global.connect().await?;
        let request = AuthUserRevokeRoleRequest { name: user.clone(), role: role.clone() };
        let response = auth!(session, Safety::Write, user_revoke_role, request).await?;
        ctx.show(&Answer::UserRevokeRole { user: &user, role: &role, response: &response })
    }
}

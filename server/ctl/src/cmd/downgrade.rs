//! `downgrade`: validate, enable, cancel.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use keelson_api::etcdserverpb::DowngradeRequest;
use keelson_api::etcdserverpb::downgrade_request::DowngradeAction;

use super::{Context, one, text};
use crate::connect::Safety;
use crate::failure::Failure;
use crate::show::Answer;

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Downgrade {
    Validate(Target),
    Enable(Target),
    Cancel(Cancel),
}

/// Validate or start a downgrade to a version such as 3.6
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  downgrade validate 3.6            check that it is possible
  downgrade enable 3.6              then restart the members one by one")]
pub(crate) struct Target {
    #[arg(value_name = "VERSION")]
    args: Vec<OsString>,
}

/// Cancel the downgrade in progress
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  downgrade cancel")]
pub(crate) struct Cancel {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

impl Downgrade {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let (name, action, version) = match self {
            Self::Validate(target) => ("validate", DowngradeAction::Validate, target.version()?),
            Self::Enable(target) => ("enable", DowngradeAction::Enable, target.version()?),
            Self::Cancel(_) => ("cancel", DowngradeAction::Cancel, String::new()),
        };
        let session = ctx.global.connect().await?;
        let request = DowngradeRequest { action: action.into(), version };
        let response = session
            .ask(Safety::Write, |stubs| {
                let request = request.clone();
                async move { stubs.maintenance().downgrade(request).await }
            })
            .await?;
        ctx.show(&Answer::Downgrade { action: name, response: &response })
    }
}

impl Target {
    fn version(&self) -> Result<String, Failure> {
        let hint = "downgrade command needs one argument: the version, such as 3.6";
        text(one(&self.args, hint)?)
    }
}

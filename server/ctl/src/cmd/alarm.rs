//! `alarm`: list, disarm.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use keelson_api::etcdserverpb::alarm_request::AlarmAction;
use keelson_api::etcdserverpb::{AlarmRequest, AlarmResponse};

use super::{Context, no_arguments};
use crate::connect::{Safety, Session};
use crate::failure::Failure;
use crate::show::Answer;

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Alarm {
    List(List),
    Disarm(Disarm),
}

/// Show all alarms
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  alarm list")]
pub(crate) struct List {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Clear all alarms; an alarm returns if its cause persists
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  compaction 123456                 free space first
  alarm disarm")]
pub(crate) struct Disarm {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

impl Alarm {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::List(command) => {
                no_arguments(&command.args, "alarm list command accepts no arguments")?;
                let session = ctx.global.connect().await?;
                ctx.show(&Answer::Alarms(&ask(&session, AlarmAction::Get, 0, 0).await?))
            }
            Self::Disarm(command) => {
                no_arguments(&command.args, "alarm disarm command accepts no arguments")?;
                let session = ctx.global.connect().await?;
                ctx.show(&Answer::Alarms(&disarm(&session).await?))
            }
        }
    }
}

async fn ask(
    session: &Session,
    action: AlarmAction,
    member_id: u64,
    alarm: i32,
) -> Result<AlarmResponse, Failure> {
    let request = AlarmRequest { action: action.into(), member_id, alarm };
    let safety = if action == AlarmAction::Get { Safety::Read } else { Safety::Write };
    session.ask(safety, |stubs| async move { stubs.maintenance().alarm(request).await }).await
}

/// Each alarm for itself; what was cleared is shown together.
async fn disarm(session: &Session) -> Result<AlarmResponse, Failure> {
    let mut cleared = AlarmResponse::default();
    for alarm in ask(session, AlarmAction::Get, 0, 0).await?.alarms {
        let done = ask(session, AlarmAction::Deactivate, alarm.member_id, alarm.alarm).await?;
        cleared.alarms.extend(done.alarms);
    }
    Ok(cleared)
}

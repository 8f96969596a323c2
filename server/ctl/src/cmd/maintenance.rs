//! `defrag` and `move-leader`.

use std::ffi::OsString;

use clap::Args;
use keelson_api::etcdserverpb::{DefragmentRequest, MoveLeaderRequest};

use super::cluster::endpoints;
use super::endpoint::status_of;
use super::{Context, one, text};
use crate::connect::Safety;
use crate::failure::{Failure, code};
use crate::go::number::parse_u64;
use crate::show::{Answer, say, tell};

/// Reclaim unused disk space on members
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  defrag                            the endpoints of --endpoints, one after another
  defrag --cluster --command-timeout 60s")]
pub(crate) struct Defrag {
    #[arg(hide = true)]
    args: Vec<OsString>,
    /// Use all endpoints from the member list
    #[arg(long)]
    cluster: bool,
}

impl Defrag {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let settings = ctx.global.settings()?;
        let mut failed = None;
        for endpoint in endpoints(ctx, self.cluster).await? {
            let session =
                ctx.global.open(settings.clone(), std::slice::from_ref(&endpoint)).await?;
            let done = session
                .ask(Safety::Write, |stubs| async move {
                    stubs.maintenance().defragment(DefragmentRequest {}).await
                })
                .await;
            match done {
                Ok(_) => say(format!("Finished defragmenting etcd member[{endpoint}]"))?,
                Err(failure) => {
                    let why = &failure.text;
                    tell(format!("Failed to defragment etcd member[{endpoint}] ({why})"));
                    failed = Some(failure.wrap(|_| String::new()));
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }
}

/// Transfer leadership to another member
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member list                       shows the ids
  move-leader 8e9e05c52164694d      one of --endpoints must be the leader's")]
pub(crate) struct MoveLeader {
    #[arg(value_name = "ID")]
    args: Vec<OsString>,
}

impl MoveLeader {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let given = text(one(&self.args, "move-leader command needs 1 argument")?)?;
        let to = parse_u64(&given, 16).map_err(Failure::bad_args)?;
        let settings = ctx.global.settings()?;
        let given = ctx.global.endpoints();
        let mut leader = None;
        for endpoint in &given {
            let status = status_of(ctx, &settings, endpoint).await?;
            let member = status.header.as_ref().map_or(0, |header| header.member_id);
            if status.leader == member {
                leader = Some((endpoint.clone(), member));
                break;
            }
        }
        let Some((endpoint, from)) = leader else {
            let text = format!("no leader endpoint given at [{}]", given.join(" "));
            return Err(Failure::new(code::BAD_ARGS, text).hint(
                "list all members in --endpoints; `endpoint status --cluster` shows the leader",
            ));
        };
        let session = ctx.global.open(settings, &[endpoint]).await?;
        let request = MoveLeaderRequest { target_id: to };
        let response = session
            .ask(
                Safety::Write,
                |stubs| async move { stubs.maintenance().move_leader(request).await },
            )
            .await?;
        ctx.show(&Answer::MoveLeader { from, to, response: &response })
    }
}

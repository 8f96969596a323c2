//! `endpoint`: health, status, hashkv.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};
use keelson_api::errors::Error as EtcdError;
use keelson_api::etcdserverpb::alarm_request::AlarmAction;
use keelson_api::etcdserverpb::{
    AlarmRequest, AlarmType, HashKvRequest, HashKvResponse, RangeRequest, StatusRequest,
    StatusResponse,
};
use tokio::time::Instant;

use super::cluster::endpoints;
use super::{Context, kv};
use crate::connect::{Safety, Session, Settings};
use crate::failure::{Failure, code};
use crate::go::{duration, number::flag_i64};
use crate::show::{Answer, Form, Health as Found, tell};

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Endpoint {
    Health(Health),
    Status(Status),
    Hashkv(HashKv),
}

/// Check that each endpoint serves a linearizable read, which needs a leader and a quorum
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  endpoint health                   exit code 1 if an endpoint is unhealthy
  endpoint health --cluster         all members")]
pub(crate) struct Health {
    #[arg(hide = true)]
    args: Vec<OsString>,
    /// Use all endpoints from the member list
    #[arg(long)]
    cluster: bool,
}

/// Show the version, size, leader and Raft indexes of each endpoint
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  endpoint status --cluster -w table
  endpoint status -w json           with storage version, quota and downgrade as well")]
pub(crate) struct Status {
    #[arg(hide = true)]
    args: Vec<OsString>,
    /// Use all endpoints from the member list
    #[arg(long)]
    cluster: bool,
}

/// Show the hash of all keys and their history; healthy members agree at each revision
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  endpoint hashkv --cluster --rev 1234 -w table")]
pub(crate) struct HashKv {
    #[arg(hide = true)]
    args: Vec<OsString>,
    /// Use all endpoints from the member list
    #[arg(long)]
    cluster: bool,
    /// Hash up to this revision; 0 means the latest
    #[arg(long, value_name = "REVISION", default_value = "0", value_parser = flag_i64)]
    rev: i64,
}

impl Endpoint {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Health(command) => command.run(ctx).await,
            Self::Status(command) => command.run(ctx).await,
            Self::Hashkv(command) => command.run(ctx).await,
        }
    }
}

/// A session with one endpoint alone.
async fn alone(ctx: &Context, settings: &Settings, endpoint: &str) -> Result<Session, Failure> {
    ctx.global.open(settings.clone(), &[endpoint.to_owned()]).await
}

impl Health {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let endpoints = endpoints(ctx, self.cluster).await?;
        let settings = ctx.global.settings()?;
        // All at once, so that one that is down holds up nobody.
        let mut checks = Vec::new();
        for endpoint in &endpoints {
            let (global, settings) = (ctx.global.clone(), settings.clone());
            let endpoint = endpoint.clone();
            checks.push(tokio::spawn(async move {
                let started = Instant::now();
                let session = global.open(settings, std::slice::from_ref(&endpoint)).await;
                let error = match session {
                    Ok(session) => ill(&session).await,
                    Err(failure) => Some(failure),
                };
                found(endpoint, started.elapsed(), error)
            }));
        }
        let mut all = Vec::new();
        for check in checks {
            all.push(check.await.map_err(|error| Failure::new(code::ERROR, error.to_string()))?);
        }
        show_health(ctx, &all)
    }
}

fn found(endpoint: String, took: Duration, failure: Option<Failure>) -> (Found, Option<String>) {
    let (error, hint) = failure.map_or((String::new(), None), |f| (f.text, f.hint));
    let is_healthy = error.is_empty();
    (Found { endpoint, is_healthy, took: duration::show(took), error }, hint)
}

/// What is wrong with an endpoint.
async fn ill(session: &Session) -> Option<Failure> {
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    if let Err(failure) = kv::read(session, &request).await
        // Who may not read has got through all the same.
        && failure.text != EtcdError::PermissionDenied.text()
    {
        return Some(failure);
    }
    let request = AlarmRequest { action: AlarmAction::Get.into(), member_id: 0, alarm: 0 };
    let alarms = session
        .ask(Safety::Read, |stubs| async move { stubs.maintenance().alarm(request).await })
        .await;
    match alarms {
        Ok(response) if response.alarms.is_empty() => None,
        Ok(response) => {
            let kinds = response.alarms.iter().map(|alarm| {
                AlarmType::try_from(alarm.alarm).unwrap_or(AlarmType::None).as_str_name()
            });
            let kinds: String = kinds.map(|kind| format!("{kind} ")).collect();
            Some(Failure::new(code::ERROR, format!("Active Alarm(s): {kinds}")))
        }
        Err(_) => Some(Failure::new(code::ERROR, "Unable to fetch the alarm list")),
    }
}

fn show_health(ctx: &Context, all: &[(Found, Option<String>)]) -> Result<(), Failure> {
    let found: Vec<_> = all.iter().map(|(found, _)| found.clone()).collect();
    ctx.show(&Answer::Health(&found))?;
    let mut unhealthy = Failure::new(code::ERROR, "unhealthy cluster");
    for (found, hint) in all.iter().filter(|(found, _)| !found.is_healthy) {
        if ctx.printer.form == Form::Simple {
            let Found { endpoint, error, .. } = found;
            tell(format!("{endpoint} is unhealthy: failed to commit proposal: {error}"));
        }
        unhealthy.hint = unhealthy.hint.or_else(|| hint.clone());
    }
    if found.iter().all(|found| found.is_healthy) { Ok(()) } else { Err(unhealthy) }
}

impl Status {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let settings = ctx.global.settings()?;
        let mut all = Vec::new();
        let mut failed = None;
        for endpoint in endpoints(ctx, self.cluster).await? {
            match status_of(ctx, &settings, &endpoint).await {
                Ok(status) => all.push((endpoint, status)),
                Err(failure) => {
                    let why = &failure.text;
                    tell(format!("Failed to get the status of endpoint {endpoint} ({why})"));
                    failed = Some(failure.wrap(|_| String::new()));
                }
            }
        }
        ctx.show(&Answer::Status(&all))?;
        failed.map_or(Ok(()), Err)
    }
}

/// How one endpoint is.
pub(super) async fn status_of(
    ctx: &Context,
    settings: &Settings,
    endpoint: &str,
) -> Result<StatusResponse, Failure> {
    let session = alone(ctx, settings, endpoint).await?;
    session
        .ask(
            Safety::Read,
            |stubs| async move { stubs.maintenance().status(StatusRequest {}).await },
        )
        .await
}

impl HashKv {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let settings = ctx.global.settings()?;
        let mut all = Vec::new();
        let mut failed = None;
        for endpoint in endpoints(ctx, self.cluster).await? {
            match self.hash_of(ctx, &settings, &endpoint).await {
                Ok(hash) => all.push((endpoint, hash)),
                Err(failure) => {
                    let why = &failure.text;
                    tell(format!("Failed to get the hash of endpoint {endpoint} ({why})"));
                    failed = Some(failure);
                }
            }
        }
        ctx.show(&Answer::HashKv(&all))?;
        failed.map_or(Ok(()), Err)
    }

    async fn hash_of(
        &self,
        ctx: &Context,
        settings: &Settings,
        endpoint: &str,
    ) -> Result<HashKvResponse, Failure> {
        let session = alone(ctx, settings, endpoint).await?;
        let request = HashKvRequest { revision: self.rev };
        session
            .ask(Safety::Read, |stubs| async move { stubs.maintenance().hash_kv(request).await })
            .await
    }
}

//! `member`: add, remove, update, promote, list.

use std::ffi::OsString;

use clap::{Args, Subcommand};
use keelson_api::etcdserverpb::{
    Member as ClusterMember, MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};

use super::cluster::members;
use super::{Context, text};
use crate::connect::Safety;
use crate::failure::{Failure, code};
use crate::go::number::parse_u64;
use crate::go::quote::quote_str;
use crate::show::{Answer, Form, say};

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Member {
    Add(Add),
    Remove(Remove),
    Update(Update),
    Promote(Promote),
    List(List),
}

/// Add a member to the cluster; start it afterwards
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member add d --peer-urls http://10.0.0.4:2380 --learner

Prints the settings to start the member with. A learner does not count for the quorum until it is
promoted.")]
pub(crate) struct Add {
    #[arg(value_name = "NAME")]
    args: Vec<OsString>,
    /// Peer URLs of the member, comma-separated
    #[arg(long, value_name = "URL,...", default_value = "", hide_default_value = true)]
    peer_urls: String,
    /// Add the member as a non-voting learner
    #[arg(long)]
    learner: bool,
}

/// Remove a member from the cluster
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member remove 8e9e05c52164694d    the id is in `member list`")]
pub(crate) struct Remove {
    #[arg(value_name = "ID")]
    args: Vec<OsString>,
}

/// Change the peer URLs of a member
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member update 8e9e05c52164694d --peer-urls http://10.0.0.5:2380")]
pub(crate) struct Update {
    #[arg(value_name = "ID")]
    args: Vec<OsString>,
    /// Peer URLs of the member, comma-separated
    #[arg(long, value_name = "URL,...", default_value = "", hide_default_value = true)]
    peer_urls: String,
}

/// Promote a learner to a voting member
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member promote 8e9e05c52164694d   once it has caught up")]
pub(crate) struct Promote {
    #[arg(value_name = "ID")]
    args: Vec<OsString>,
}

/// Show all members: id, status, name, peer URLs, client URLs, whether it is a learner
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  member list -w table")]
pub(crate) struct List {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

impl Member {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Add(command) => command.run(ctx).await,
            Self::Remove(command) => command.run(ctx).await,
            Self::Update(command) => command.run(ctx).await,
            Self::Promote(command) => command.run(ctx).await,
            Self::List(_) => {
                let session = ctx.global.connect().await?;
                ctx.show(&Answer::MemberList(&members(&session).await?))
            }
        }
    }
}

/// The one argument: a member's id in hexadecimal.
fn member_id(args: &[OsString]) -> Result<u64, Failure> {
    let [given] = args else { return Err(Failure::bad_args("member ID is not provided")) };
    parse_u64(&text(given)?, 16).map_err(|why| {
        Failure::bad_args(format!("bad member ID arg ({why}), expecting ID in Hex"))
            .hint("`member list` shows the ids")
    })
}

/// The URLs of a flag, each looked at: the server's own refusal does not say which one is wrong.
fn peer_urls(given: &str) -> Result<Vec<String>, Failure> {
    if given.is_empty() {
        return Err(Failure::bad_args("member peer urls not provided")
            .hint("pass --peer-urls http://HOST:2380"));
    }
    let mut urls: Vec<_> = given.split(',').map(|url| url.trim().to_owned()).collect();
    for url in &urls {
        check_url(url).map_err(|why| Failure::new(code::ERROR, why))?;
    }
    urls.sort();
    Ok(urls)
}

fn check_url(url: &str) -> Result<(), String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    match scheme {
        "unix" | "unixs" => return Ok(()),
        "http" | "https" => {}
        _ => return Err(format!("URL scheme must be http, https, unix, or unixs: {url}")),
    }
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let port = authority.rsplit_once(':').filter(|(host, _)| !host.ends_with(':'));
    if port.is_none() {
        return Err(format!("URL address does not have the form \"host:port\": {url}"));
    }
    if path.is_empty() && !rest.ends_with('/') {
        return Ok(());
    }
    Err(format!("URL must not contain a path: {url}"))
}

impl Add {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let name = match self.args.as_slice() {
            [] => return Err(Failure::bad_args("member name not provided")),
            [name] => text(name)?,
            [..] => return Err(Failure::bad_args(self.too_many())),
        };
        let peer_ur_ls = peer_urls(&self.peer_urls)?;
        let session = ctx.global.connect().await?;
        let request = MemberAddRequest { peer_ur_ls, is_learner: self.learner };
        let added = session
            .ask(Safety::Write, |stubs| {
                let request = request.clone();
                async move { stubs.cluster().member_add(request).await }
            })
            .await?;
        ctx.show(&Answer::MemberAdd(&added))?;
        if ctx.printer.form != Form::Simple {
            return Ok(());
        }
        let id = added.member.as_ref().map_or(0, |member| member.id);
        self.settings(&name, id, &added.members)
    }

    fn too_many(&self) -> String {
        let urls = self.args.iter().filter_map(|arg| arg.to_str());
        let urls = urls.filter(|arg| arg.to_lowercase().starts_with("http"));
        let meant: String = urls.map(|url| format!(", did you mean --peer-urls={url}")).collect();
        format!("too many arguments{meant}")
    }

    /// What the new member is to be started with.
    fn settings(&self, name: &str, id: u64, members: &[ClusterMember]) -> Result<(), Failure> {
        let of = |member: &ClusterMember| {
            let name = if member.id == id { name.to_owned() } else { member.name.clone() };
            member.peer_ur_ls.iter().map(move |url| format!("{name}={url}")).collect::<Vec<_>>()
        };
        let cluster: Vec<_> = members.iter().flat_map(of).collect();
        say(format!(
            "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n\
             ETCD_INITIAL_CLUSTER_STATE=\"existing\"",
            quote_str(name),
            quote_str(&cluster.join(",")),
            quote_str(&self.peer_urls)
        ))
    }
}

impl Remove {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = member_id(&self.args)?;
        let session = ctx.global.connect().await?;
        let request = MemberRemoveRequest { id };
        let removed = session
            .ask(Safety::Write, |stubs| async move { stubs.cluster().member_remove(request).await })
            .await?;
        ctx.show(&Answer::MemberRemove(id, &removed))
    }
}

impl Update {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = member_id(&self.args)?;
        let request = MemberUpdateRequest { id, peer_ur_ls: peer_urls(&self.peer_urls)? };
        let session = ctx.global.connect().await?;
        let updated = session
            .ask(Safety::Write, |stubs| {
                let request = request.clone();
                async move { stubs.cluster().member_update(request).await }
            })
            .await?;
        ctx.show(&Answer::MemberUpdate(id, &updated))
    }
}

impl Promote {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let id = member_id(&self.args)?;
        let session = ctx.global.connect().await?;
        let request = MemberPromoteRequest { id };
        let promoted = session
            .ask(
                Safety::Write,
                |stubs| async move { stubs.cluster().member_promote(request).await },
            )
            .await?;
        ctx.show(&Answer::MemberPromote(id, &promoted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_urls_are_looked_at() {
        assert_eq!(peer_urls("http://b:1,http://a:2").unwrap(), ["http://a:2", "http://b:1"]);
        for (given, why) in [
            ("", "member peer urls not provided"),
            ("zzz", "URL scheme must be http, https, unix, or unixs: zzz"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http://a:1/x", "URL must not contain a path: http://a:1/x"),
        ] {
            assert_eq!(peer_urls(given).unwrap_err().text, why);
        }
    }
}

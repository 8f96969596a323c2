//! `role`: add, delete, get, list, grant-permission, revoke-permission.

use std::ffi::OsString;

use bytes::Bytes;
use clap::{Args, Subcommand};
use keelson_api::authpb::Permission;
use keelson_api::authpb::permission::Type;
use keelson_api::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthRoleRevokePermissionRequest,
};

use super::user::{auth, show_role};
use super::{Context, bytes, no_arguments, one, text};
use crate::connect::Safety;
use crate::failure::Failure;
use crate::keys::{OPEN, from_interval, prefix_interval};
use crate::show::Answer;

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Role {
    Add(Add),
    Delete(Delete),
    Get(Get),
    List(List),
    GrantPermission(Grant),
    RevokePermission(Revoke),
}

/// Create a role
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role add writers                  permits nothing yet: see role grant-permission")]
pub(crate) struct Add {
    #[arg(value_name = "ROLE")]
    args: Vec<OsString>,
}

/// Remove a role
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role delete writers")]
pub(crate) struct Delete {
    #[arg(value_name = "ROLE")]
    args: Vec<OsString>,
}

/// Show the permissions of a role
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role get writers")]
pub(crate) struct Get {
    #[arg(value_name = "ROLE")]
    args: Vec<OsString>,
}

/// Show all roles
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role list")]
pub(crate) struct List {
    #[arg(hide = true)]
    args: Vec<OsString>,
}

/// Permit a role to read or write a key, or the keys in [KEY, END)
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role grant-permission writers readwrite /jobs/ --prefix
  role grant-permission readers read greeting
  role grant-permission all read '' --prefix")]
pub(crate) struct Grant {
    #[arg(value_name = "ROLE read|write|readwrite KEY [END]")]
    args: Vec<OsString>,
    #[command(flatten)]
    span: Span,
}

/// Revoke a permission from a role; KEY and END must match the grant
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  role revoke-permission writers /jobs/ --prefix")]
pub(crate) struct Revoke {
    #[arg(value_name = "ROLE KEY [END]")]
    args: Vec<OsString>,
    #[command(flatten)]
    span: Span,
}

/// Which keys.
#[derive(Args, Clone, Debug)]
struct Span {
    /// Select all keys with the prefix KEY
    #[arg(long)]
    prefix: bool,
    /// Select all keys greater than or equal to KEY
    #[arg(long)]
    from_key: bool,
}

impl Span {
    fn interval(&self, key: &OsString, end: Option<&OsString>) -> Result<(Bytes, Bytes), Failure> {
        if self.prefix && self.from_key {
            let text = "--from-key and --prefix flags are mutually exclusive";
            return Err(Failure::bad_args(text));
        }
        for (is_set, flag) in [(self.prefix, "--prefix"), (self.from_key, "--from-key")] {
            if is_set && end.is_some() {
                let text = format!("unexpected endkey argument with {flag} flag");
                return Err(Failure::bad_args(text));
            }
        }
        let key = bytes(key);
        Ok(match () {
            () if self.prefix => prefix_interval(key),
            () if self.from_key => from_interval(key),
            // No permission has an empty key; nothing is before this one.
            () if key.is_empty() => (Bytes::from_static(OPEN), end.map(bytes).unwrap_or_default()),
            () => (key, end.map(bytes).unwrap_or_default()),
        })
    }
}

impl Role {
    pub(crate) async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        match self {
            Self::Add(command) => command.run(ctx).await,
            Self::Delete(command) => command.run(ctx).await,
            Self::Get(command) => {
                let role = role_of(&command.args, "get")?;
                let session = ctx.global.connect().await?;
                show_role(ctx, &session, &role).await
            }
            Self::List(command) => command.run(ctx).await,
            Self::GrantPermission(command) => command.run(ctx).await,
            Self::RevokePermission(command) => command.run(ctx).await,
        }
    }
}

/// The one argument: a role's name.
fn role_of(args: &[OsString], command: &str) -> Result<String, Failure> {
    text(one(args, &format!("role {command} command requires role name as its argument"))?)
}

impl Add {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let name = role_of(&self.args, "add")?;
        let session = ctx.global.connect().await?;
        let request = AuthRoleAddRequest { name: name.clone() };
        let response = auth!(session, Safety::Write, role_add, request).await?;
        ctx.show(&Answer::RoleAdd(&name, &response))
    }
}

impl Delete {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let role = role_of(&self.args, "delete")?;
        let session = ctx.global.connect().await?;
        let request = AuthRoleDeleteRequest { role: role.clone() };
        let response = auth!(session, Safety::Write, role_delete, request).await?;
        ctx.show(&Answer::RoleDelete(&role, &response))
    }
}

impl List {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        no_arguments(&self.args, "role list command requires no arguments")?;
        let session = ctx.global.connect().await?;
        let response = auth!(session, Safety::Read, role_list, AuthRoleListRequest {}).await?;
        ctx.show(&Answer::RoleList(&response))
    }
}

impl Grant {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let [role, kind, key, more @ ..] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "role grant command requires role name, permission type, and key [endkey] as its \
                 argument",
            ));
        };
        let (role, kind) = (text(role)?, text(kind)?);
        let kind = match kind.to_uppercase().as_str() {
            "READ" => Type::Read,
            "WRITE" => Type::Write,
            "READWRITE" => Type::Readwrite,
            _ => {
                return Err(Failure::bad_args(format!("invalid permission type: {kind}"))
                    .hint("valid types are read, write and readwrite"));
            }
        };
        let (key, range_end) = self.span.interval(key, more.first())?;
        let perm = Permission { perm_type: kind.into(), key, range_end };
        let session = ctx.global.connect().await?;
        let request = AuthRoleGrantPermissionRequest { name: role.clone(), perm: Some(perm) };
        let response = auth!(session, Safety::Write, role_grant_permission, request).await?;
        ctx.show(&Answer::RoleGrant(&role, &response))
    }
}

impl Revoke {
    async fn run(&self, ctx: &Context) -> Result<(), Failure> {
        let [role, given, more @ ..] = self.args.as_slice() else {
            return Err(Failure::bad_args(
                "role revoke-permission command requires role name and key [endkey] as its \
                 argument",
            ));
        };
        let role = text(role)?;
        let (key, range_end) = self.span.interval(given, more.first())?;
        let request = AuthRoleRevokePermissionRequest {
            role: role.clone(),
            key,
            range_end: range_end.clone(),
        };
        let session = ctx.global.connect().await?;
        let response = auth!(session, Safety::Write, role_revoke_permission, request).await?;
        let key = bytes(given);
        let (role, key, range_end) = (role.as_str(), key.as_ref(), range_end.as_ref());
        ctx.show(&Answer::RoleRevoke { role, key, range_end, response: &response })
    }
}

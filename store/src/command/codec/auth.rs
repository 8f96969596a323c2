//! The bytes of the commands that are about users and roles, and of who asks.
//!
//! ```text
//! auth        │ 9 │ kind │ fields … │         kinds in the order of `AuthCommand`, from 1
//! on behalf   │ 10 │ 0 │ command │           the node itself
//!             │ 10 │ 1 │ user │ auth revision │ command │
//! ```

use bytes::Bytes;

use crate::auth::{Caller, Permission, PermissionKind};
use crate::command::{AuthCommand, OnBehalf};

use super::{DecodeError, Reader, Sink, TAG_AUTH, TAG_ON_BEHALF, Writer, flag};

const NODE: u8 = 0;
const USER: u8 = 1;

const NO_PASSWORD: u8 = 1;

impl<S: Sink> Writer<S> {
    pub(super) fn on_behalf(&mut self, on_behalf: &OnBehalf) {
        let OnBehalf { caller, command } = on_behalf;
        self.byte(TAG_ON_BEHALF);
        match caller {
            Caller::Anonymous => unreachable!("a command on behalf of nobody is just the command"),
            Caller::Node => self.byte(NODE),
            Caller::User { name, revision } => {
                self.byte(USER);
                self.bytes(name);
                self.varint(*revision);
            }
        }
        self.command(command);
    }

    pub(super) fn auth(&mut self, command: &AuthCommand) {
        self.byte(TAG_AUTH);
        match command {
            AuthCommand::Enable => self.kind(1, &[]),
            AuthCommand::Disable => self.kind(2, &[]),
            AuthCommand::Authenticate { user, letters, revision } => {
                self.kind(3, &[user, letters]);
                self.varint(*revision);
            }
            AuthCommand::UserAdd { name, password, no_password } => {
                self.kind(4, &[name, password]);
                self.byte(flag(*no_password, NO_PASSWORD));
            }
            AuthCommand::UserDelete { name } => self.kind(5, &[name]),
            AuthCommand::UserChangePassword { name, password } => self.kind(6, &[name, password]),
            AuthCommand::UserGrantRole { user, role } => self.kind(7, &[user, role]),
            AuthCommand::UserRevokeRole { user, role } => self.kind(8, &[user, role]),
            AuthCommand::RoleAdd { name } => self.kind(9, &[name]),
            AuthCommand::RoleDelete { name } => self.kind(10, &[name]),
            AuthCommand::RoleGrantPermission { role, permission } => {
                self.kind(11, &[role]);
                self.byte(match permission.kind {
                    PermissionKind::Read => 0,
                    PermissionKind::Write => 1,
                    PermissionKind::ReadWrite => 2,
                });
                self.key_range(&permission.range);
            }
            AuthCommand::RoleRevokePermission { role, range } => {
                self.kind(12, &[role]);
                self.key_range(range);
            }
        }
    }

    fn kind(&mut self, kind: u8, fields: &[&Bytes]) {
        self.byte(kind);
        fields.iter().for_each(|field| self.bytes(field));
    }
}

impl Reader {
    /// On behalf of one caller and no further.
    pub(super) fn on_behalf(&mut self) -> Result<OnBehalf, DecodeError> {
        let caller = match self.byte("a caller")? {
            NODE => Caller::Node,
            USER => Caller::User {
                name: self.bytes("a caller's name")?,
                revision: self.varint("a caller's auth revision")?,
            },
            _ => return Err(DecodeError::Malformed("caller")),
        };
        // Before it is read: callers of callers without end would use up the stack.
        if self.rest.first() == Some(&TAG_ON_BEHALF) {
            return Err(DecodeError::Malformed("caller"));
        }
        Ok(OnBehalf { caller, command: self.command()? })
    }

    pub(super) fn auth(&mut self) -> Result<AuthCommand, DecodeError> {
        let kind = self.byte("kind of auth command")?;
        if kind == 1 || kind == 2 {
            return Ok(if kind == 1 { AuthCommand::Enable } else { AuthCommand::Disable });
        }
        // All others begin with a name.
        let name = self.bytes("a name")?;
        Ok(match kind {
            3 => AuthCommand::Authenticate {
                user: name,
                letters: self.bytes("a token")?,
                revision: self.varint("an auth revision")?,
            },
            4 => AuthCommand::UserAdd {
                name,
                password: self.bytes("a password's hash")?,
                no_password: self.flags(NO_PASSWORD, "user's flags")? != 0,
            },
            5 => AuthCommand::UserDelete { name },
            6 => {
                AuthCommand::UserChangePassword { name, password: self.bytes("a password's hash")? }
            }
            7 => AuthCommand::UserGrantRole { user: name, role: self.bytes("a role")? },
            8 => AuthCommand::UserRevokeRole { user: name, role: self.bytes("a role")? },
            9 => AuthCommand::RoleAdd { name },
            10 => AuthCommand::RoleDelete { name },
            11 => {
                let kind = match self.byte("kind of permission")? {
                    0 => PermissionKind::Read,
                    1 => PermissionKind::Write,
                    2 => PermissionKind::ReadWrite,
                    _ => return Err(DecodeError::Malformed("kind of permission")),
                };
                let permission = Permission { kind, range: self.key_range()? };
                AuthCommand::RoleGrantPermission { role: name, permission }
            }
            12 => AuthCommand::RoleRevokePermission { role: name, range: self.key_range()? },
            _ => return Err(DecodeError::Malformed("kind of auth command")),
        })
    }
}

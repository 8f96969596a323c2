//! The Auth service: users, roles, and logging in.

use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use keelson_api::authpb;
use keelson_api::errors::Error as Etcd;
use keelson_api::etcdserverpb as pb;
use keelson_store::auth::{Caller, Need, ROOT};
use keelson_store::command::{AuthCommand, Command, KeyRange};
use keelson_store::response::{AuthResponse, Response as Stored};
use pb::auth_server::Auth;
use tonic::{Request, Response, Status};
use zeroize::Zeroizing;

use super::door::{caller_of, permit};
use super::kv::KvService;
use super::{convert, errors};
use crate::auth::{Password, Passwords, SimpleTokens, Tokens, is_hash};
use crate::tls::network_of;
use crate::transport::Origin;

/// Longer names fit no backup, whose file has them for keys: bbolt's bound.
const NAME_BYTES_MAX: usize = 32_768;

/// How often a login begins anew because users or roles have changed meanwhile.
const LOGIN_TRIES: usize = 8;

/// The Auth service of one runtime.
#[derive(Clone)]
pub(super) struct AuthService {
    pub(super) kv: KvService,
    pub(super) tokens: Arc<Tokens>,
    pub(super) passwords: Arc<Passwords>,
}

fn no_password() -> Status {
    Status::unknown("auth: authentication failed, password was given for no password user")
}

fn name(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

fn text(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into_owned()
}

/// The network that a request comes from; none if it comes by a socket file.
fn network<T>(request: &Request<T>) -> Option<IpAddr> {
    request.extensions().get::<Origin>()?.peer.ip().map(network_of)
}

impl AuthService {
    async fn run(
        &self,
        caller: Caller,
        command: AuthCommand,
    ) -> Result<(AuthResponse, pb::ResponseHeader), Status> {
        if let AuthCommand::UserAdd { name, .. } | AuthCommand::RoleAdd { name } = &command
            && name.len() > NAME_BYTES_MAX
        {
            // etcd's error takes precedence.
            self.kv.check_size(&Command::Auth(Box::new(command)))?;
            let text = format!("keelson: a name must not exceed {NAME_BYTES_MAX} bytes");
            return Err(Status::invalid_argument(text));
        }
        let command = Command::Auth(Box::new(command));
        let (stored, term) = self.kv.propose(command, &caller).await?;
        let Stored::Auth(response) = stored else { unreachable!("auth answers as auth") };
        Ok((response, self.kv.header_at(response.revision, term)))
    }

    /// The same for what is answered by a header alone.
    async fn change<T>(
        &self,
        request: &Request<T>,
        command: AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        Ok(Some(self.run(caller_of(request), command).await?.1))
    }

    /// A password's hash, for one who may change passwords: hashing is too dear to be done for
    /// anybody else.
    async fn hash<T>(
        &self,
        request: &Request<T>,
        password: &str,
        hashed: &str,
    ) -> Result<Bytes, Status> {
        permit(&self.kv.store.view(), &caller_of(request), Need::Root)?;
        if password.is_empty() && !hashed.is_empty() {
            let hash = BASE64.decode(hashed).ok().filter(|hash| is_hash(hash));
            return hash.map(Bytes::from).ok_or(Etcd::InvalidAuthMgmt.status());
        }
        let hash = self.passwords.hash(Password::from(password.to_owned())).await;
        hash.map(Bytes::from).map_err(errors::not_hashed)
    }

    /// Checks a password, and answers with the auth revision that it was right at.
    async fn check(&self, from: Option<IpAddr>, user: &str, password: &str) -> Result<u64, Status> {
        let view = self.kv.view(false).await?;
        let auth = Arc::clone(view.auth());
        // A view pins what it can read: it is not held while a password is checked.
        drop(view);
        if !auth.enabled() {
            return Err(Etcd::AuthNotEnabled.status());
        }
        let known = auth.user(user.as_bytes());
        if known.is_some_and(|user| user.no_password) {
            return Err(no_password());
        }
        let hash = known.map(|user| &user.password[..]);
        let password = Password::from(password.to_owned());
        let right =
            self.passwords.verify(from, password, hash).await.map_err(errors::not_hashed)?;
        if right { Ok(auth.revision()) } else { Err(Etcd::AuthFailed.status()) }
    }

    /// A token that all members know, or one that all can check.
    async fn token(
        &self,
        user: &str,
        revision: u64,
    ) -> Result<(String, pb::ResponseHeader), Status> {
        match &*self.tokens {
            Tokens::Jwt(signed) => {
                let token = signed.sign(user, revision).map_err(|error| {
                    tracing::error!(%error, "cannot sign a JWT");
                    Status::internal(format!("keelson: {error}"))
                })?;
                Ok((token, self.kv.header(self.kv.store.view().revision())))
            }
            Tokens::Simple(simple) => {
                let letters = simple.fresh();
                let command = AuthCommand::Authenticate {
                    user: name(user),
                    letters: name(&letters),
                    revision,
                };
                let (done, header) = self.run(Caller::Anonymous, command).await?;
                Ok((SimpleTokens::token(&letters, done.index.0), header))
            }
        }
    }

    fn root_or<T>(
        &self,
        request: &Request<T>,
        view: &keelson_store::View,
        own: impl FnOnce(&Bytes) -> bool,
    ) -> Result<(), Status> {
        let caller = caller_of(request);
        let refused = permit(view, &caller, Need::Root);
        match view.auth().standing(&caller).name() {
            Some(name) if own(name) => Ok(()),
            Some(_) | None => refused,
        }
    }
}

#[tonic::async_trait]
impl Auth for AuthService {
    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let header = self.change(&request, AuthCommand::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let header = self.change(&request, AuthCommand::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    /// Whoever wants to log in must know whether there is anything to log in to.
    async fn auth_status(
        &self,
        _request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let view = self.kv.view(false).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: Some(self.kv.header(view.revision())),
            enabled: view.auth().enabled(),
            auth_revision: view.auth().revision(),
        }))
    }

    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let from = network(&request);
        let pb::AuthenticateRequest { name: user, password } = request.into_inner();
        let password = Zeroizing::new(password);
        let old = Etcd::AuthOldRevision.status();
        for _ in 0..LOGIN_TRIES {
            let revision = self.check(from, &user, &password).await?;
            match self.token(&user, revision).await {
                Ok((token, header)) => {
                    let header = Some(header);
                    return Ok(Response::new(pb::AuthenticateResponse { header, token }));
                }
                // The password may be another one by now.
                Err(status) if status.message() == old.message() => {}
                Err(status) => return Err(status),
            }
        }
        Err(old)
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let asked = request.get_ref();
        if asked.name.is_empty() {
            return Err(Etcd::UserEmpty.status());
        }
        let no_password = asked.options.as_ref().is_some_and(|options| options.no_password);
        let password = match no_password {
            true => Bytes::new(),
            false => self.hash(&request, &asked.password, &asked.hashed_password).await?,
        };
        let command = AuthCommand::UserAdd { name: name(&asked.name), password, no_password };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let asked = request.get_ref().name.as_bytes();
        let view = self.kv.view(false).await?;
        self.root_or(&request, &view, |own| own == asked)?;
        let user = view.auth().user(asked).ok_or(Etcd::UserNotFound.status())?;
        Ok(Response::new(pb::AuthUserGetResponse {
            header: Some(self.kv.header(view.revision())),
            roles: user.roles.iter().map(text).collect(),
        }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let view = self.kv.view(false).await?;
        permit(&view, &caller_of(&request), Need::Root)?;
        Ok(Response::new(pb::AuthUserListResponse {
            header: Some(self.kv.header(view.revision())),
            users: view.auth().users().map(|user| text(&user.name)).collect(),
        }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let asked = name(&request.get_ref().name);
        let header = self.change(&request, AuthCommand::UserDelete { name: asked }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let asked = request.get_ref();
        let password = self.hash(&request, &asked.password, &asked.hashed_password).await?;
        let command = AuthCommand::UserChangePassword { name: name(&asked.name), password };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let asked = request.get_ref();
        let (user, role) = (name(&asked.user), name(&asked.role));
        let command = AuthCommand::UserGrantRole { user, role };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let asked = request.get_ref();
        let (user, role) = (name(&asked.name), name(&asked.role));
        let command = AuthCommand::UserRevokeRole { user, role };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let asked = name(&request.get_ref().name);
        let header = self.change(&request, AuthCommand::RoleAdd { name: asked }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    /// Everybody may know what their own roles permit.
    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let asked = request.get_ref().role.as_bytes();
        let view = self.kv.view(false).await?;
        let auth = view.auth();
        let has = |own: &Bytes| auth.user(own).is_some_and(|user| user.roles.contains(asked));
        self.root_or(&request, &view, has)?;
        let role = auth.role(asked).ok_or(Etcd::RoleNotFound.status())?;
        let perm = match asked {
            ROOT => vec![everything()],
            _ => role.permissions().map(convert::permission).collect(),
        };
        let header = Some(self.kv.header(view.revision()));
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let view = self.kv.view(false).await?;
        permit(&view, &caller_of(&request), Need::Root)?;
        Ok(Response::new(pb::AuthRoleListResponse {
            header: Some(self.kv.header(view.revision())),
            roles: view.auth().roles().map(|role| text(&role.name)).collect(),
        }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let asked = name(&request.get_ref().role);
        let header = self.change(&request, AuthCommand::RoleDelete { name: asked }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let asked = request.get_ref();
        let given = asked.perm.clone().ok_or(Etcd::PermissionNotGiven.status())?;
        let permission = convert::read_permission(given).ok_or(Etcd::InvalidAuthMgmt.status())?;
        let role = name(&asked.name);
        let command = AuthCommand::RoleGrantPermission { role, permission };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let asked = request.get_ref();
        let range = KeyRange { key: asked.key.clone(), end: asked.range_end.clone() };
        let command = AuthCommand::RoleRevokePermission { role: name(&asked.role), range };
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}

/// What the role `root` permits, whatever is noted of it.
fn everything() -> authpb::Permission {
    let perm_type = authpb::permission::Type::Readwrite.into();
    authpb::Permission { perm_type, key: Bytes::new(), range_end: Bytes::from_static(b"\0") }
}

//! Who asks, and whether they may: the door of every service. What a command needs is checked once
//! more where it is applied; what is read is checked here, against the view that it is read from.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;
use keelson_api::errors::Error as Etcd;
use keelson_store::auth::{Caller, Denied, Need};
use keelson_store::response::Rejection;
use keelson_store::{Store, View};
use tonic::{Request, Status};

use super::errors;
use crate::auth::{Credentials, Holder, Tokens};
use crate::raft::ReadBarrier;
use crate::transport::Origin;

/// Who is who, on one runtime.
#[derive(Clone, Debug)]
pub struct Door {
    /// Knows users by what they send.
    pub(crate) tokens: Arc<Tokens>,
    /// Knows what users may do.
    pub store: Store,
    /// Waits where this member has not come as far as a token.
    pub barrier: ReadBarrier,
}

/// What a request showed of who sent it.
#[derive(Clone, Debug, Default)]
pub(super) struct Shown {
    token: Option<Box<str>>,
    certificate_user: Option<Arc<str>>,
}

impl Shown {
    /// Kept for as long as it may be needed, also where nobody is asked: a stream may be older than the
    /// enabling of auth.
    pub(super) fn of(headers: &HeaderMap, origin: &Origin) -> Self {
        let Credentials { token, through_gateway } = Credentials::of(headers);
        let certificate_user =
            origin.certificate_user.as_ref().filter(|_| token.is_none() && !through_gateway);
        Self { token: token.map(Into::into), certificate_user: certificate_user.cloned() }
    }
}

/// Who asks: as it was found when the request came, and what it was found by.
#[derive(Clone, Copy)]
pub(super) struct Asker<'a> {
    pub(super) caller: &'a Caller,
    pub(super) shown: Option<&'a Shown>,
}

impl Door {
    /// Whether anybody is asked who it is.
    pub(super) fn asks(&self) -> bool {
        self.store.view().auth().enabled()
    }

    /// Whose request it is.
    ///
    /// # Errors
    /// The token is nobody's.
    pub(super) async fn caller(&self, shown: &Shown) -> Result<Caller, Status> {
        let Shown { token, certificate_user } = shown;
        match (token, certificate_user) {
            _ if !self.asks() => Ok(Caller::Anonymous),
            (Some(token), _) => Box::pin(self.holder(token)).await,
            (None, Some(user)) => Ok(user_at(&self.store.view(), user, None)),
            (None, None) => Ok(Caller::Anonymous),
        }
    }

    /// Whether whoever asks may, as things are at a view that its request had to wait for. Users and roles
    /// may have changed meanwhile, which is nothing to a simple token or a certificate: either is good as
    /// long as it is somebody's. And maybe nobody was asked yet when the request came.
    ///
    /// # Errors
    /// It may not.
    pub(super) fn permit(
        &self,
        view: &View,
        asker: Asker<'_>,
        need: Need<'_>,
    ) -> Result<(), Status> {
        use Rejection::{OldAuthRevision, UserEmpty};
        match (view.permit(asker.caller, need), asker.shown) {
            (Err(Denied::Rejected(OldAuthRevision | UserEmpty)), Some(shown)) => {
                permit(view, &self.caller_at(view, shown)?, need)
            }
            (permitted, _) => permitted.map_err(denied),
        }
    }

    /// Whose request it is at a view, by the tokens that are known here.
    fn caller_at(&self, view: &View, shown: &Shown) -> Result<Caller, Status> {
        let Shown { token, certificate_user } = shown;
        match (token, certificate_user) {
            (Some(token), _) => {
                let holder = self.tokens.who(token).map_err(|_| Etcd::InvalidAuthToken.status())?;
                Ok(user_at(view, &holder.user, holder.revision))
            }
            (None, Some(user)) => Ok(user_at(view, user, None)),
            (None, None) => Ok(Caller::Anonymous),
        }
    }

    /// Whose a token is.
    pub(crate) async fn holder(&self, token: &str) -> Result<Caller, Status> {
        let mut known = self.tokens.who(token);
        if known.is_err()
            && let Some(index) = self.tokens.index_of(token)
        {
            self.caught_up(index).await?;
            known = self.tokens.who(token);
        }
        match known {
            Ok(Holder { user, revision }) => Ok(user_at(&self.store.view(), &user, revision)),
            Err(error) => {
                tracing::debug!(%error, "rejected an auth token");
                Err(Etcd::InvalidAuthToken.status())
            }
        }
    }

    /// A member that lags has not heard of the token yet. Whoever holds one was answered after its
    /// entry was committed, so what has been committed by now is enough to know it. Anybody can
    /// write any index: all that ask for one from the future share a round, and none waits for it.
    ///
    /// What the store has applied is no answer: tokens are told of a moment later.
    async fn caught_up(&self, index: u64) -> Result<(), Status> {
        if self.barrier.has_applied(index) {
            return Ok(());
        }
        self.barrier.pass().await.map_err(errors::not_current)
    }
}

/// A user who is known as of an auth revision; as of a view's, if none is given.
fn user_at(view: &View, name: &str, revision: Option<u64>) -> Caller {
    let revision = revision.unwrap_or(view.auth().revision());
    Caller::User { name: Bytes::copy_from_slice(name.as_bytes()), revision }
}

/// Whether a caller may, as things are at a view.
pub(super) fn permit(view: &View, caller: &Caller, need: Need<'_>) -> Result<(), Status> {
    view.permit(caller, need).map_err(denied)
}

pub(super) fn denied(denied: Denied) -> Status {
    match denied {
        Denied::Rejected(rejection) => errors::rejected(rejection),
        Denied::Store(error) => errors::not_read(&error.into()),
    }
}

/// Who asks, as the router has found out.
pub(super) fn caller_of<T>(request: &Request<T>) -> Caller {
    request.extensions().get::<Caller>().cloned().unwrap_or_default()
}

/// What it has found that out by.
pub(super) fn shown_by<T>(request: &Request<T>) -> Shown {
    request.extensions().get::<Shown>().cloned().unwrap_or_default()
}

//! Who says to hold a lock, and whether it is so.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use keelson_api::etcdserverpb as pb;
use keelson_store::View;
use keelson_store::command::Range;
use keelson_store::types::{KeyValue, KeyValueRef, Revision};
use tonic::Status;

use super::errors;
use super::kv::blocking;
use super::queue::{Queues, places};

/// What somebody says to hold: a lock's name, the create revision of a place under it, and the
/// place's key, if it is known.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) name: Bytes,
    pub(super) key: Option<Bytes>,
    pub(super) token: Revision,
}

/// How a claim stands in a view.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// Its place is at the head, and is so for as long as it exists.
    Held(KeyValue),
    /// Others are before it.
    Waiting(KeyValue),
    /// There is no such place; if the view is current, there will be none.
    Gone,
}

impl Queues {
    /// How a claim stands in a view.
    pub(super) async fn standing(
        &self,
        view: &Arc<View>,
        claim: &Claim,
    ) -> Result<Standing, Status> {
        let Claim { name, key, token } = claim;
        let known = self.heads.key(name, *token);
        let known = known.filter(|known| key.as_ref().is_none_or(|key| key == known));
        if let Some(key) = known.as_ref().or(key.as_ref()) {
            let own = view.get(key).map_err(|error| errors::not_read(&error.into()))?;
            let Some(own) = own.filter(|own| own.create_revision == *token) else {
                return Ok(Standing::Gone);
            };
            if known.is_some() {
                return Ok(Standing::Held(own));
            }
        }
        let standing = survey(view, claim).await?;
        if let Standing::Held(own) = &standing {
            self.heads.note(name, *token, &own.key);
        }
        Ok(standing)
    }

    /// How a claim stands now. That it stands at the head may be any view's word: if the place is
    /// there at all, it is there still.
    pub(super) async fn holder(
        &self,
        claim: &Claim,
    ) -> Result<(Standing, Option<pb::ResponseHeader>), Status> {
        let seen = self.kv.store.view();
        self.permit(&seen, &claim.name)?;
        if let standing @ Standing::Held(_) = self.standing(&seen, claim).await? {
            return Ok((standing, None));
        }
        drop(seen);
        let view = self.view(&claim.name).await?;
        let header = self.kv.header(view.revision());
        Ok((self.standing(&view, claim).await?, Some(header)))
    }
}

/// Looks through the queue, from its beginning to the claim's place.
async fn survey(view: &Arc<View>, claim: &Claim) -> Result<Standing, Status> {
    let (view, Claim { name, key, token }) = (Arc::clone(view), claim.clone());
    blocking(move || {
        let range = Range { range: places(&name), max_create_revision: token, ..Range::default() };
        let (mut older, mut own) = (false, None);
        let sink = &mut |row: KeyValueRef<'_>| {
            if row.create_revision < token {
                older = true;
            } else if key.as_ref().is_none_or(|key| key == row.key) {
                own = Some(row.to_owned());
            }
            ControlFlow::Continue(())
        };
        view.range(&range, sink).map_err(|error| errors::not_read(&error))?;
        Ok(match own {
            None => Standing::Gone,
            Some(own) if older => Standing::Waiting(own),
            Some(own) => Standing::Held(own),
        })
    })
    .await
}

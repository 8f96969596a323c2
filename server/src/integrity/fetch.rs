//! Fetches a copy of another member's store.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::wire::{Answer, PIECE_BYTES_MAX, Question};
use crate::peer::{Call, PeerTransport};
use crate::raft::{FileRow, MemberId};

/// A checkpoint costs a flush.
const OFFER_TIMEOUT: Duration = Duration::from_secs(60);

/// A piece is a read and a megabyte on the wire.
const PIECE_TIMEOUT: Duration = Duration::from_secs(20);

/// What fetches.
pub(crate) struct Fetch<'a> {
    pub(crate) transport: &'a dyn PeerTransport,
    pub(crate) from: MemberId,
    pub(crate) bytes_per_second: u64,
    /// Bytes that may lie beside the store for a while.
    pub(crate) to_spare: &'a (dyn Fn() -> u64 + Send + Sync),
}

/// Asks another member about its data.
pub(super) async fn ask(
    transport: &dyn PeerTransport,
    to: MemberId,
    question: &Question,
    timeout: Duration,
) -> io::Result<Answer> {
    let body = transport.call(to, Call::Integrity, question.encode(), timeout).await;
    let answer = Answer::decode(body.map_err(io::Error::other)?).map_err(io::Error::other)?;
    if let Answer::Cannot(why) = &answer {
        return Err(io::Error::other(format!("member {to} cannot provide its store: {why}")));
    }
    Ok(answer)
}

/// Whether another member answers, and has not quarantined itself.
pub(crate) async fn is_sound(
    transport: &dyn PeerTransport,
    member: MemberId,
    timeout: Duration,
) -> bool {
    ask(transport, member, &Question::Digests(Vec::new()), timeout).await.is_ok()
}

fn odd(answer: &Answer) -> io::Error {
    io::Error::other(format!("unexpected response: {answer:?}"))
}

/// Puts a copy of the other member's store into `dir`, durably, in the place of whatever is there.
/// Nothing of this member's own files is used: they are what is in doubt. Nothing stays of half a copy.
///
/// # Errors
/// `StorageFull`: there is no room for it. Others: it cannot be had now.
pub(crate) async fn fetch(fetch: Fetch<'_>, dir: &Path) -> io::Result<()> {
    let fetched = fetch_all(&fetch, dir).await;
    if fetched.is_err() {
        let dir = dir.to_owned();
        if let Err(error) = blocking(move || clear(&dir)).await {
            tracing::warn!(%error, "cannot remove a partial store copy");
        }
    }
    fetched
}

async fn fetch_all(fetch: &Fetch<'_>, dir: &Path) -> io::Result<()> {
    let offer = fetch.ask(&Question::Offer, OFFER_TIMEOUT).await?;
    let Answer::Offer { number, files } = offer else { return Err(odd(&offer)) };
    FileRow::check(&files)?;
    let bytes: u64 = files.iter().map(|file| file.size).sum();
    fetch.check_room(bytes)?;
    tracing::info!(from = %fetch.from, bytes, "fetching a copy of another member's store");
    let made = dir.to_owned();
    blocking(move || {
        clear(&made)?;
        fs::create_dir_all(&made)
    })
    .await?;
    let began = Instant::now();
    let mut taken = 0_u64;
    for (place, file) in (0_u32..).zip(&files) {
        let path = dir.join(&file.name);
        let open = Arc::new(blocking(move || File::create(path)).await?);
        let mut offset = 0;
        while offset < file.size {
            fetch.check_room(1)?;
            let piece = fetch.piece(number, place, offset, file.size).await?;
            let len = piece.len() as u64;
            let file = Arc::clone(&open);
            blocking(move || file.write_all_at(&piece, offset)).await?;
            offset += len;
            taken += len;
            tokio::time::sleep_until(began + due(taken, fetch.bytes_per_second)).await;
        }
        blocking(move || open.sync_all()).await?;
    }
    let dir = dir.to_owned();
    blocking(move || File::open(dir)?.sync_all()).await?;
    // It forgets the copy by itself, if later.
    drop(fetch.ask(&Question::Done(number), PIECE_TIMEOUT).await);
    Ok(())
}

/// When so many bytes may have been taken.
fn due(bytes: u64, bytes_per_second: u64) -> Duration {
    let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(bytes_per_second.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

impl Fetch<'_> {
    /// A copy takes no room that log and store need next: the alarm that comes of that would stop all
    /// writing, of a cluster that can do without this member.
    fn check_room(&self, bytes: u64) -> io::Result<()> {
        let to_spare = (self.to_spare)();
        if bytes <= to_spare {
            return Ok(());
        }
        let missing = bytes - to_spare;
        let text = format!(
            "the store copy needs {bytes} more bytes of disk space, but {to_spare} are available: \
             free {missing} bytes"
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
    }

    async fn ask(&self, question: &Question, timeout: Duration) -> io::Result<Answer> {
        ask(self.transport, self.from, question, timeout).await
    }

    async fn piece(&self, number: u64, file: u32, offset: u64, size: u64) -> io::Result<Bytes> {
        let len = u32::try_from(size - offset).unwrap_or(u32::MAX).min(PIECE_BYTES_MAX);
        let question = Question::Piece { number, file, offset, len };
        let piece = self.ask(&question, PIECE_TIMEOUT).await?;
        let Answer::Piece(bytes) = piece else { return Err(odd(&piece)) };
        if bytes.len() as u64 == u64::from(len) {
            Ok(bytes)
        } else {
            Err(io::Error::other(format!("{} bytes instead of {len}", bytes.len())))
        }
    }
}

fn clear(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_is_kept() {
        assert_eq!(due(5 << 20, 1 << 20), Duration::from_secs(5));
        assert_eq!(due(0, 0), Duration::ZERO);
    }
}

//! Whether this member's data can be relied on, as everybody here learns it.
//!
//! A finding quarantines the member until its store has been replaced. The marker outlives the
//! process:
//!
//! ```text
//! <data-dir>/member/quarantine    keelson-quarantine 1
//!                                 <kind> <what was found>
//!                                 crc32 <of the lines before>
//! ```

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use keelson_wal::SegmentSeq;
use keelson_wal::disk::Disk;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::small_file;

const MARKER: &str = "quarantine";
const FORMAT: &str = "keelson-quarantine 1";

/// What tells that something is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A file on disk is not what was written.
    Scrub,
    /// The store met damage while it worked, or could not be opened.
    Store,
    /// This member has applied an entry otherwise than most members.
    Digest,
    /// Its history is another one than that of most members.
    Hash,
    /// A sealed segment of the log is not what was written. The store has what was in it, so this
    /// costs nobody anything.
    Log,
}

impl Kind {
    pub(crate) const ALL: [Self; 5] =
        [Self::Scrub, Self::Store, Self::Digest, Self::Hash, Self::Log];

    /// Its word in metrics, logs and the marker.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Scrub => "scrub",
            Self::Store => "store",
            Self::Digest => "digest",
            Self::Hash => "hash",
            Self::Log => "log",
        }
    }

    fn of(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.word() == word)
    }
}

/// What is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Who tells.
    pub kind: Kind,
    /// For people: file and place, or the entry and the members that differ.
    pub what: String,
}

/// Damage to a sealed segment of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogDamage {
    /// Which one.
    pub(crate) segment: SegmentSeq,
    /// For people: file, place and what is wrong.
    pub(crate) what: String,
}

/// What has been counted since the process began.
#[derive(Debug, Default)]
pub struct Counts {
    findings: [AtomicU64; Kind::ALL.len()],
    /// Times that this member's store was put right.
    pub heals: AtomicU64,
    /// Bytes of files that were read again.
    pub scrubbed_bytes: AtomicU64,
    /// Passes over all files.
    pub passes: AtomicU64,
    /// When the last of them ended, in seconds since 1970.
    pub last_pass_unix: AtomicU64,
    /// Comparisons of digests with another member that could be made.
    pub digests_compared: AtomicU64,
    /// Comparisons of hashes.
    pub hashes_compared: AtomicU64,
    /// Comparisons with a peer that gave no result.
    pub uncompared: AtomicU64,
}

impl Counts {
    /// Findings of a kind.
    #[must_use]
    pub fn findings(&self, kind: Kind) -> u64 {
        self.findings[kind as usize].load(Ordering::Relaxed)
    }
}

/// See the module. One for the process.
pub struct Integrity {
    disk: Arc<dyn Disk>,
    member: PathBuf,
    /// The same as whether there is a finding, where requests look at it.
    quarantined: AtomicBool,
    finding: watch::Sender<Option<Arc<Finding>>>,
    log_damage: Mutex<Option<LogDamage>>,
    /// What has been counted.
    pub counts: Counts,
}

impl std::fmt::Debug for Integrity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Integrity")
            .field("finding", &*self.finding.borrow())
            .finish_non_exhaustive()
    }
}

impl Integrity {
    /// Of the member whose folder this is. A marker that its last process left counts.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, member: &Path) -> Arc<Self> {
        let finding = match small_file::read(&*disk, &member.join(MARKER)) {
            Ok(text) => text.map(|text| parse(&text)),
            Err(error) => Some(unreadable(&error)),
        };
        let finding = finding.map(Arc::new);
        Arc::new(Self {
            disk,
            member: member.to_owned(),
            quarantined: AtomicBool::new(finding.is_some()),
            finding: watch::Sender::new(finding),
            log_damage: Mutex::default(),
            counts: Counts::default(),
        })
    }

    /// Whether this member's data is not to be relied on.
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.quarantined.load(Ordering::Acquire)
    }

    /// Why it is not, if so.
    #[must_use]
    pub fn finding(&self) -> Option<Arc<Finding>> {
        self.finding.borrow().clone()
    }

    /// What clients are told, if they are not answered.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        if !self.is_quarantined() {
            return None;
        }
        let what = self.finding().map_or_else(String::new, |finding| finding.what.clone());
        Some(format!("keelson: this member is quarantined for repair, use another member: {what}"))
    }

    /// Follows the finding.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<Arc<Finding>>> {
        self.finding.subscribe()
    }

    /// Returns once the member is quarantined, or once it is not.
    pub(crate) async fn wait(&self, quarantined: bool) {
        let mut finding = self.subscribe();
        // The sender lives as long as `self`.
        drop(finding.wait_for(|finding| finding.is_some() == quarantined).await);
    }

    /// Where the marker is, for people.
    #[must_use]
    pub fn marker(&self) -> PathBuf {
        self.member.join(MARKER)
    }

    /// From now on nobody is answered from this member's store. The first finding stands.
    pub fn quarantine(&self, finding: Finding) {
        let Finding { kind, what } = &finding;
        self.counts.findings[*kind as usize].fetch_add(1, Ordering::Relaxed);
        let first = self.finding.send_if_modified(|known| {
            let first = known.is_none();
            if first {
                *known = Some(Arc::new(finding.clone()));
                self.quarantined.store(true, Ordering::Release);
            }
            first
        });
        if !first {
            return;
        }
        tracing::error!(
            kind = kind.word(),
            what,
            "data corruption detected: this member is quarantined until it is repaired"
        );
        let text = format!("{FORMAT}\n{} {}\n", kind.word(), what.replace('\n', " "));
        if let Err(error) = small_file::write(&*self.disk, &self.member, MARKER, &text) {
            tracing::error!(%error, "cannot write the quarantine marker: a restart may lift the quarantine");
        }
    }

    /// A sealed segment of the log is damaged: what is in it is in the store, or will be, and then
    /// the log is purged beyond it.
    pub(crate) fn log_damaged(&self, damage: LogDamage) {
        let mut known = self.log_damage.lock();
        if known.as_ref() == Some(&damage) {
            return;
        }
        self.counts.findings[Kind::Log as usize].fetch_add(1, Ordering::Relaxed);
        let LogDamage { segment, what } = &damage;
        tracing::error!(
            what,
            segment = segment.0,
            "a WAL segment is corrupt: it will be purged once its entries are applied"
        );
        *known = Some(damage);
    }

    pub(crate) fn log_damage(&self) -> Option<LogDamage> {
        self.log_damage.lock().clone()
    }

    /// The file of the damaged segment is not there any more.
    pub(crate) fn log_mended(&self) {
        if let Some(LogDamage { segment, what }) = self.log_damage.lock().take() {
            self.counts.heals.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(what, segment = segment.0, "purged the corrupt WAL segment");
        }
    }

    /// The store has been replaced by a sound one.
    pub(crate) fn healed(&self) {
        if !self.is_quarantined() {
            return;
        }
        if let Err(error) = small_file::remove(&*self.disk, &self.marker()) {
            tracing::error!(%error, "cannot remove the quarantine marker");
        }
        self.counts.heals.fetch_add(1, Ordering::Relaxed);
        self.quarantined.store(false, Ordering::Release);
        let finding = self.finding.send_replace(None);
        let what = finding.as_deref().map(|finding| finding.what.as_str());
        tracing::warn!(what, "repair complete: this member is serving again");
    }
}

fn parse(text: &str) -> Finding {
    let row = text.strip_prefix(FORMAT).and_then(|rest| rest.trim().split_once(' '));
    match row.and_then(|(kind, what)| Some((Kind::of(kind)?, what))) {
        Some((kind, what)) => Finding { kind, what: what.to_owned() },
        None => unreadable(&io::Error::from(io::ErrorKind::InvalidData)),
    }
}

/// That there is a marker is what counts.
fn unreadable(error: &io::Error) -> Finding {
    Finding {
        kind: Kind::Store,
        what: format!("quarantined before the restart; cannot read the reason: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use keelson_wal::disk::RealDisk;

    use super::*;

    fn open(dir: &Path) -> Arc<Integrity> {
        Integrity::new(Arc::new(RealDisk), dir)
    }

    #[test]
    fn a_quarantine_outlives_the_process_and_ends_with_healing() {
        let dir = tempfile::tempdir().unwrap();
        let first =
            Finding { kind: Kind::Scrub, what: "000012.sst is not what was written".into() };
        let integrity = open(dir.path());
        assert!(!integrity.is_quarantined() && integrity.refusal().is_none());
        integrity.quarantine(first.clone());
        integrity.quarantine(Finding { kind: Kind::Hash, what: "later".into() });
        for integrity in [&integrity, &open(dir.path())] {
            assert!(integrity.is_quarantined());
            assert_eq!(integrity.finding().as_deref(), Some(&first));
            assert!(integrity.refusal().unwrap().contains("000012.sst"));
        }
        assert_eq!(
            (integrity.counts.findings(Kind::Scrub), integrity.counts.findings(Kind::Hash)),
            (1, 1)
        );
        integrity.healed();
        for integrity in [&integrity, &open(dir.path())] {
            assert!(!integrity.is_quarantined() && integrity.finding().is_none());
        }
    }

    /// A marker that cannot be read must not let the member serve.
    #[test]
    fn a_damaged_marker_still_counts() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "keelson-quarantine 1\n", "keelson-quarantine 1\nwhat ever\ncrc32 0\n"] {
            std::fs::write(dir.path().join(MARKER), text).unwrap();
            assert!(open(dir.path()).is_quarantined(), "{text:?}");
        }
    }
}

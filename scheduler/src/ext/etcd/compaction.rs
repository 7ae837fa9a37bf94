//! Compaction, by request and automatic, and the history that running watches may read after it.
//!
//! A compaction to a revision makes the earlier ones unreadable, and deletes from the disk what their changes have
//! replaced. A watch reads its events some time after they are committed, so a compaction can overtake one that keeps
//! up. Memory therefore forgets a change only when no running watch needs it, or when the watches lag too far.
//!
//! Owner: [`Etcd`]. Invariants: a compaction leaves every readable change its previous version, and its work is linear
//! in the changes that go.

use proto::etcdserverpb::{CompactionRequest, CompactionResponse};
use storage::Engine;

use super::commits::Effect;
use super::transaction::header;
use super::{Etcd, MAX_BYTES, Refusal};
use crate::state::Result;

/// The memory limit of the old versions that new reads and watches can get.
pub(super) const MAX_PAST_BYTES: usize = MAX_BYTES / 2;
/// What an automatic compaction leaves of them, so that not every write needs one.
const TRIMMED_PAST_BYTES: usize = MAX_PAST_BYTES - MAX_PAST_BYTES / 16;

/// How far compaction has come, including writes that are not committed.
pub(super) struct Progress {
    /// The revision of the last compaction.
    compacted: i64,
    /// What the changes before this revision have replaced is deleted from the disk.
    deleted_before: i64,
    /// The revision of the last compaction that a client has requested in this session.
    pub(super) requested: Option<i64>,
}

impl Progress {
    /// An interrupted compaction may have left versions on the disk, which the next one deletes.
    pub(super) fn new(compacted: i64) -> Self {
        Self { compacted, deleted_before: 0, requested: None }
    }
}

impl<E: Engine> Etcd<E> {
    /// Makes older revisions unreadable, and frees what only they had.
    pub fn compact(&mut self, request: &CompactionRequest) -> Result<CompactionResponse> {
        if request.revision > self.history.sealed() {
            return Err(Refusal::FutureRevision.into());
        }
        if request.revision <= self.compaction.compacted {
            return Err(Refusal::Compacted.into());
        }
        self.compact_to(request.revision)?;
        self.compaction.requested = Some(request.revision);
        Ok(CompactionResponse { header: header(self.history.sealed()) })
    }

    /// Keeps the most recent history that fits, and always the newest committed revision.
    pub(super) fn trim_history(&mut self) -> Result<()> {
        if self.history.past_bytes_from(self.compaction.compacted) <= MAX_PAST_BYTES {
            return Ok(());
        }
        let revision = self.history.oldest_within(TRIMMED_PAST_BYTES).min(self.revision());
        if revision > self.compaction.compacted { self.compact_to(revision) } else { Ok(()) }
    }

    /// Deletes each key's older versions first, so an interruption only leaves work for the next compaction.
    fn compact_to(&mut self, revision: i64) -> Result<()> {
        let obsolete = self.history.obsolete(self.compaction.deleted_before..revision);
        let mut pieces = obsolete.chunks(self.writer.deletions_per_piece());
        self.writer.compact(revision, pieces.next().unwrap_or_default())?;
        self.compaction.compacted = revision;
        self.once_committed(Effect::Compaction(revision));
        pieces.try_for_each(|piece| self.writer.compact(revision, piece))?;
        self.compaction.deleted_before = revision;
        if self.writer.commits.is_none() {
            // No owner says what the watches have read.
            self.forget_compacted(0);
        }
        Ok(())
    }

    /// Frees the memory of the compacted changes that precede `unread_from`, the oldest revision that a running watch
    /// needs. A watch keeps up while it lags by less than the deletion of a full quota and the readable history.
    pub(crate) fn forget_compacted(&mut self, unread_from: i64) {
        let unreadable_before = self.history.compacted().min(self.compaction.deleted_before);
        let kept_from = self.history.oldest_within(2 * self.quota + MAX_PAST_BYTES).max(unread_from);
        self.history.forget_before(kept_from.min(unreadable_before));
    }
}

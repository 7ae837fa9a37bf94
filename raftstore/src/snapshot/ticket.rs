//! The handle through which a peer cancels the generation of a snapshot.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

/// A shared handle to one snapshot generation.
#[derive(Clone, Debug, Default)]
pub struct Ticket {
    shared: Arc<(AtomicBool, AtomicU64)>,
}

impl Ticket {
    /// Cancels the generation.
    pub fn cancel(&self) {
        self.shared.0.store(true, Ordering::Relaxed);
    }

    /// Whether the generation was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.shared.0.load(Ordering::Relaxed)
    }

    /// Records the snapshot's index.
    pub fn set_index(&self, index: u64) {
        self.shared.1.store(index, Ordering::Relaxed);
    }

    /// Of which index the snapshot will be, once that is known.
    pub fn index(&self) -> Option<u64> {
        Some(self.shared.1.load(Ordering::Relaxed)).filter(|index| *index > 0)
    }

    /// Whether both handles belong to the same generation.
    pub fn is(&self, other: &Ticket) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }
}

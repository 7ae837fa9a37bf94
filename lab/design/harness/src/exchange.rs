//! Detects messages that cause each other for ever.
//!
//! Each event carries the [`Chain`] of messages that led to it. Brent's algorithm finds a cycle of any length in that
//! chain with constant space. A retry that a timer starts has a new chain, so it is never a loop.

use std::hash::{DefaultHasher, Hash, Hasher};

/// Shorter chains are the usual ones, and are not hashed.
const FIRST_ANCHOR: u32 = 4;

/// A summary of messages of which each was sent in reaction to the one before.
#[derive(Clone, Copy, Default)]
pub struct Chain {
    length: u32,
    /// The digest of the message at the last length that was a power of two.
    anchor: u64,
    /// How often that message has occurred again.
    pub repetitions: u32,
}

impl Chain {
    pub fn followed_by(self, message: impl Hash) -> Self {
        let length = self.length + 1;
        if length < FIRST_ANCHOR {
            return Self { length, ..self };
        }
        let mut hasher = DefaultHasher::new();
        message.hash(&mut hasher);
        match hasher.finish() {
            digest if digest == self.anchor => Self { length, repetitions: self.repetitions + 1, ..self },
            anchor if length.is_power_of_two() => Self { length, anchor, repetitions: 0 },
            _ => Self { length, ..self },
        }
    }
}

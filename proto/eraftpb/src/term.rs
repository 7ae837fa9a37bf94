//! A term's high bits count how often its group has recovered from the loss of a majority.
//!
//! Such a recovery skips [`TERMS_AHEAD`] terms. Invariant: the survivors never reuse a term in which the lost members
//! may have elected a leader. Terms are stored, so the constant never changes.

/// More terms than a group goes through by elections alone.
pub const TERMS_AHEAD: u64 = 1 << 20;

/// How often a group had recovered from a lost majority when this term began.
pub const fn losses_before(term: u64) -> u64 {
    term / TERMS_AHEAD
}

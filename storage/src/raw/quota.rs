//! The memory quota of a response that is being built.
//!
//! A response is complete or an error, never truncated: clients take a short scan for the end of the region. The quota
//! is therefore charged pair by pair, and fails the whole command before the response grows too large.

use crate::Result;

/// The memory quota of one response.
pub trait MemoryQuota: Send + Sync + 'static {
    /// Charges the quota for a pair of `bytes` bytes.
    ///
    /// # Errors
    /// The quota is exhausted. The command fails with this error.
    fn take(&self, bytes: usize) -> Result<()>;

    /// Checks that the client is still waiting. For commands that can run long without adding to their response.
    ///
    /// # Errors
    /// The request was cancelled. The command fails with this error.
    fn check_wanted(&self) -> Result<()> {
        Ok(())
    }
}

/// A quota without a limit.
#[derive(Clone, Copy, Debug)]
pub struct Unlimited;

impl MemoryQuota for Unlimited {
    fn take(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }
}

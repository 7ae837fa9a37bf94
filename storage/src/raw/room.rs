//! The memory that an answer takes while it is put together.
//!
//! An answer is whole or an error, never cut short: clients take a short scan for the end of the region. So whoever counts the
//! memory is asked pair by pair and can only refuse all of it, before it has grown too large.

use crate::Result;

/// Room for one answer.
pub trait Room: Send + Sync + 'static {
    /// The answer grows by a pair of `bytes`.
    ///
    /// # Errors
    /// There is no room. The command ends with this error.
    fn take(&self, bytes: usize) -> Result<()>;

    /// For a command that may work for long without adding to its answer: does anybody still wait for it?
    ///
    /// # Errors
    /// Nobody does. The command ends with this error.
    fn check_wanted(&self) -> Result<()> {
        Ok(())
    }
}

/// Room for everything.
#[derive(Clone, Copy, Debug)]
pub struct Unlimited;

impl Room for Unlimited {
    fn take(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }
}

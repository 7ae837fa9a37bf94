//! Compare-and-swap. The decision is a pure function of a reader and the request, so the standalone store and every
//! replica of a replicated one decide alike.

use super::value;
use crate::{CasOutcome, CompareAndSwap, Modify, Reader, Result};

/// Decides `cas` on the current value in `reader`. Returns the outcome and, on success, the change to write. The caller
/// must prevent other writes to the key between this read and that write.
pub fn compare_and_swap(reader: &impl Reader, cas: CompareAndSwap) -> Result<(CasOutcome, Option<Modify>)> {
    let previous = match reader.get(cas.cf, &cas.key)? {
        Some(stored) => value::live(&stored, cas.now)?,
        None => None,
    };
    let succeeded = previous == cas.previous;
    let op = succeeded.then_some(Modify::Put { cf: cas.cf, key: cas.key, value: cas.value });
    Ok((CasOutcome { succeeded, previous }, op))
}

//! Replaces the lookups of a command that writes many adjacent keys by one pass over their range.
//!
//! Such a command looks up each key's lock and newest write record several times. In a bulk load the range has no
//! write records, and no locks but the command's own. Stateless.

use crate::mvcc::Key;
use crate::txn::steps::Plan;
use crate::{Cf, Reader};

/// With fewer keys, lookups are cheaper: they use the bloom filters, and a pass reads a block of every level.
const MIN_KEYS: usize = 8;
/// A pass gives up after about this many records that the command may not need.
const SPARE_RECORDS: usize = 4;

pub(super) fn for_command(reader: &mut impl Reader, plan: &Plan) {
    if !plan.kind.writes() || plan.keys.len() < MIN_KEYS {
        return;
    }
    let (Some(first), Some(last)) = (plan.keys.iter().min(), plan.keys.iter().max()) else { return };
    let end = Key::from_encoded(last).end();
    reader.preload(Cf::Lock, first, &end, plan.keys.len() + SPARE_RECORDS);
    reader.preload(Cf::Write, first, &end, SPARE_RECORDS);
}

//! Damaged pairs: a failing disk has made of them what nobody can read.
//!
//! The damage belongs to the pairs and not to the place: who removes or overwrites them is rid of it, as with table files, where newer data
//! hides the older. Whoever meets a damaged pair is told so; a cursor ends there with an error.

use bytes::Bytes;

use super::{MemEngine, table};
use crate::{Cf, Error, Result, WriteBatch};

/// What stands in place of a value that cannot be read; no real value is like this.
static DAMAGED: &[u8] = b"\xde\xad damaged pair of a modelled disk \xbe\xef";

/// The value, if it can be read.
pub(super) fn readable(key: &[u8], value: &Bytes) -> Result<Bytes> {
    match value == DAMAGED {
        true => Err(Error::Corrupted { message: format!("key \"{}\" is corrupted", key.escape_ascii()) }),
        false => Ok(value.clone()),
    }
}

impl MemEngine {
    /// Damages the pairs of column family `cf` with keys in `[lower, upper)`, on the disk. Returns how many there are.
    pub fn damage_pairs(&self, cf: Cf, lower: &[u8], upper: &[u8]) -> usize {
        let mut state = self.state();
        let mut damage = WriteBatch::new();
        for (key, _) in table::range(state.visible.get(cf), Some(lower), Some(upper)) {
            damage.put(cf, key.clone(), DAMAGED);
        }
        state.apply(&damage);
        state.make_durable();
        damage.len()
    }
}

//! S-ANSWER: an acknowledged write is in the KV engine of the store that acknowledged it.
//!
//! This is checked inside the callback, because the client may read at once, under a lease, on another thread.

use bytes::Bytes;
use raftstore::Write;
use storage::{CasOutcome, Cf, Modify, Reader};

use crate::show::Show;
use crate::sim::disk::SimDisk;

/// What a key held when a write to it came in. Nobody writes the same value twice, so it cannot be there again when the
/// write is done.
pub struct PriorValue {
    kv: SimDisk,
    key: Bytes,
    before: Bytes,
    after: Option<Bytes>,
}

impl PriorValue {
    /// `None` if the key holds nothing, which may come again.
    pub fn new(write: &Write, kv: &SimDisk) -> Option<Self> {
        let (key, after) = match write {
            Write::Changes(changes) => match &changes[..] {
                [Modify::Put { key, value, .. }] => (key, Some(value.clone())),
                [Modify::Delete { key, .. }] => (key, None),
                _ => return None,
            },
            Write::CompareAndSwap(swap) => (&swap.key, Some(swap.value.clone())),
        };
        let before = kv.get(Cf::Raw, key).ok()??;
        Some(Self { kv: kv.clone(), key: key.clone(), before, after })
    }

    /// The write is said to be done.
    ///
    /// # Errors
    /// It is not.
    pub fn check(&self, outcome: Option<&CasOutcome>) -> Result<(), String> {
        let is_written = outcome.is_none_or(|outcome| outcome.succeeded);
        if !is_written || self.after.as_ref() == Some(&self.before) {
            return Ok(());
        }
        match self.kv.get(Cf::Raw, &self.key) {
            Ok(Some(now)) if now == self.before => {
                let key = self.key.show();
                Err(format!("a write to key {key} was acknowledged, but the KV engine still has the old value"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::{Durability, Engine, WriteBatch};

    use super::*;

    #[test]
    fn an_answer_that_comes_before_the_write_is_noticed() {
        let kv = SimDisk::new(None);
        let put = |value: &'static str| Modify::Put { cf: Cf::Raw, key: "k".into(), value: value.into() };
        let write =
            |change: &Modify| kv.write([change.clone()].into_iter().collect::<WriteBatch>(), Durability::Buffered);
        let second = Write::Changes(vec![put("second")]);
        assert!(PriorValue::new(&second, &kv).is_none(), "nothing is there");
        write(&put("first")).unwrap();
        let prior = PriorValue::new(&second, &kv).unwrap();
        assert!(prior.check(None).is_err());
        let failed = CasOutcome { succeeded: false, previous: None };
        assert_eq!(prior.check(Some(&failed)), Ok(()), "nothing was to be written");
        write(&put("second")).unwrap();
        assert_eq!(prior.check(None), Ok(()));
        write(&put("third")).unwrap();
        assert_eq!(prior.check(None), Ok(()), "somebody else has written since");
    }
}

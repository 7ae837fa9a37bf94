//! A sorted list of keys that is searched without touching most of them.
//!
//! Keys of neighbouring regions begin alike. Behind what they have in common, eight bytes of each stand in one row of numbers, which a processor
//! searches in its cache; only where these are equal the keys themselves are compared.

use std::cmp::Ordering;

use bytes::Bytes;

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Starts {
    keys: Vec<Bytes>,
    /// What all keys but the first begin with. The first one is often empty.
    shared: Box<[u8]>,
    /// The eight bytes behind that.
    marks: Vec<u64>,
}

/// The first eight bytes as a number that is ordered as they are. Of two keys with different numbers the one with the smaller number comes first.
fn mark(rest: &[u8]) -> u64 {
    match rest.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => {
            let mut bytes = [0; 8];
            bytes[..rest.len()].copy_from_slice(rest);
            u64::from_be_bytes(bytes)
        }
    }
}

impl Starts {
    /// Of keys in ascending order.
    pub(super) fn new(keys: impl Iterator<Item = Bytes>) -> Self {
        let keys: Vec<Bytes> = keys.collect();
        let shared = match (keys.get(1), keys.last()) {
            (Some(second), Some(last)) => second.iter().zip(last).take_while(|(one, other)| one == other).count(),
            _ => 0,
        };
        let marks = keys.iter().map(|key| mark(key.get(shared..).unwrap_or_default())).collect();
        let shared = keys.last().map_or(&[][..], |last| &last[..shared]).into();
        Self { keys, shared, marks }
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The smallest one. There is one in every part.
    pub(super) fn first(&self) -> &Bytes {
        &self.keys[0]
    }

    /// How many keys are not behind `key`.
    pub(super) fn up_to(&self, key: &[u8]) -> usize {
        self.count(key, |start| start <= key)
    }

    /// How many keys are in front of `key`.
    pub(super) fn before(&self, key: &[u8]) -> usize {
        self.count(key, |start| start < key)
    }

    fn count(&self, key: &[u8], is_counted: impl Fn(&[u8]) -> bool) -> usize {
        let Some((first, others)) = self.keys.split_first() else { return 0 };
        let (head, rest) = key.split_at(key.len().min(self.shared.len()));
        let counted = match head.cmp(&self.shared) {
            Ordering::Less => 0,
            Ordering::Greater => others.len(),
            Ordering::Equal => {
                let (marks, wanted) = (&self.marks[1..], mark(rest));
                let from = marks.partition_point(|mark| *mark < wanted);
                let is_in_doubt = marks.get(from) == Some(&wanted);
                let equal = if is_in_doubt { marks[from..].partition_point(|mark| *mark == wanted) } else { 0 };
                from + others[from..from + equal].partition_point(|start| is_counted(start))
            }
        };
        counted + usize::from(counted > 0 || is_counted(first))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_counts_as_a_plain_search_does(
            mut keys in prop::collection::btree_set("(ab)?[abc]{0,10}", 0..40),
            wanted in "(ab)?[abc]{0,10}",
        ) {
            keys.insert("abz".to_owned());
            let starts = Starts::new(keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())));
            let wanted = wanted.as_bytes();
            prop_assert_eq!(starts.up_to(wanted), keys.iter().filter(|key| key.as_bytes() <= wanted).count());
            prop_assert_eq!(starts.before(wanted), keys.iter().filter(|key| key.as_bytes() < wanted).count());
        }
    }
}

//! Failure domains. Replicas in one zone, rack or host can fail together, so placement separates them where it can.
//!
//! The stores' [`LocationLabels`] name their failure domains (`tinykv-server --labels zone=a,host=b`). A store without
//! one of them is a failure domain of its own at that level.

use proto::metapb::{Store, StoreLabel};

use super::labels::{LocationLabels, MAX_LEVELS};

/// For each level, from the widest: how many other stores share that failure domain. The smaller, the better.
pub(crate) type Proximity = [u32; MAX_LEVELS];

/// A store's label at each level.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Location<'a>([Option<&'a StoreLabel>; MAX_LEVELS]);

impl<'a> Location<'a> {
    pub(super) fn of(store: &'a Store, levels: &LocationLabels) -> Self {
        Self(std::array::from_fn(|level| {
            let key = levels.keys().get(level)?;
            store.labels.iter().find(|label| label.key == *key)
        }))
    }

    /// Increments `near` at each level at which the two stores share a failure domain.
    pub(super) fn count(self, other: Location<'_>, near: &mut Proximity) {
        for (level, places) in self.0.iter().zip(other.0).enumerate() {
            match places {
                (Some(here), Some(there)) if here.value == there.value => near[level] += 1,
                (Some(_), Some(_)) => return, // a host of the same name in another zone is another one
                _ => {}
            }
        }
    }

    /// The narrowest failure domain that the two share, for display.
    pub(crate) fn shared(self, other: Location<'_>) -> Option<String> {
        let mut near = Proximity::default();
        self.count(other, &mut near);
        let level = near.iter().rposition(|count| *count > 0)?;
        self.0[level].map(|label| format!("{} {}", label.key, label.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(labels: &[(&str, &str)]) -> Store {
        let label = |(key, value): &(&str, &str)| StoreLabel { key: (*key).into(), value: (*value).into() };
        Store { labels: labels.iter().map(label).collect(), ..Default::default() }
    }

    #[test]
    fn stores_are_near_as_far_as_their_labels_agree() {
        for (one, other, near, shared) in [
            (&[("zone", "a"), ("host", "x")][..], &[("zone", "a"), ("host", "x")][..], [1, 0, 1], Some("host x")),
            (&[("zone", "a"), ("host", "x")], &[("zone", "b"), ("host", "x")], [0, 0, 0], None),
            (&[("zone", "a"), ("rack", "1")], &[("host", "x"), ("zone", "a")], [1, 0, 0], Some("zone a")),
            (&[("host", "x")], &[("host", "x")], [0, 0, 1], Some("host x")),
            (&[], &[], [0, 0, 0], None),
        ] {
            let (one, other) = (store(one), store(other));
            let [one, other] = [&one, &other].map(|store| Location::of(store, &LocationLabels::default()));
            let mut counted = Proximity::default();
            one.count(other, &mut counted);
            assert_eq!(counted[..3], near, "{one:?} {other:?}");
            assert_eq!(one.shared(other).as_deref(), shared);
        }
    }
}

//! The store labels that name failure domains, and the warning about all others.
//!
//! The list comes from the leader's configuration and is not stored. Invariant: it has at most [`MAX_LEVELS`] keys, all
//! different.

use std::collections::BTreeMap;
use std::str::FromStr;

use proto::metapb::Store;
use storage::Engine;

use crate::state::Cluster;
use crate::state::error::stores_text;
use crate::state::health::{HealthProblem, Kind, Severity, Subject};

/// The most location labels.
pub(super) const MAX_LEVELS: usize = 8;

/// The keys of the labels by which replicas are spread, from the widest failure domain to the narrowest.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "shell", derive(serde::Serialize, serde::Deserialize), serde(try_from = "Vec<String>"))]
pub struct LocationLabels(Vec<String>);

impl LocationLabels {
    /// The keys, the widest first.
    pub fn keys(&self) -> &[String] {
        &self.0
    }
}

impl Default for LocationLabels {
    fn default() -> Self {
        Self(["zone", "rack", "host"].map(str::to_owned).into())
    }
}

impl TryFrom<Vec<String>> for LocationLabels {
    type Error = String;

    fn try_from(keys: Vec<String>) -> Result<Self, String> {
        if keys.len() > MAX_LEVELS {
            return Err(format!("location-labels has {} keys, but the limit is {MAX_LEVELS}", keys.len()));
        }
        for (level, key) in keys.iter().enumerate() {
            if key.is_empty() || !is_plain(key) {
                return Err(format!(
                    "location-labels: {key:?} is not a label key such as \"zone\"; use ASCII letters, digits and -_./"
                ));
            }
            if keys[..level].contains(key) {
                return Err(format!("location-labels has {key:?} twice; remove one"));
            }
        }
        Ok(Self(keys))
    }
}

/// Parses comma-separated keys. The empty text is the empty list.
impl FromStr for LocationLabels {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.trim().split_terminator(',').map(|key| key.trim().to_owned()).collect::<Vec<_>>().try_into()
    }
}

impl<E: Engine> Cluster<E> {
    /// The labels by which replicas are spread.
    pub fn location_labels(&self) -> &LocationLabels {
        &self.location_labels
    }

    /// Replaces them, in memory only.
    pub fn set_location_labels(&mut self, labels: LocationLabels) {
        self.location_labels = labels;
    }

    /// One problem for each label key that placement ignores. Clients may select stores by any label, so it is only a
    /// notice unless it looks like a mistake.
    pub(in crate::state) fn label_problems(&self) -> Vec<HealthProblem> {
        let levels = self.location_labels.keys();
        if levels.is_empty() {
            return Vec::new();
        }
        let mut unused: BTreeMap<&str, Vec<&Store>> = BTreeMap::new();
        for store in self.stores.iter().filter(|store| !store.is_tombstone()) {
            for label in store.meta.labels.iter().filter(|label| !levels.contains(&label.key)) {
                unused.entry(&label.key).or_default().push(&store.meta);
            }
        }
        let has_location = |store: &&Store| store.labels.iter().any(|label| levels.contains(&label.key));
        let problem = |(key, stores): (&str, Vec<&Store>)| {
            let is_misspelt = levels.iter().any(|level| level.eq_ignore_ascii_case(key.trim()));
            let is_mistake = is_misspelt || !stores.iter().all(has_location);
            HealthProblem::new(
                Kind::UnusedLabel,
                if is_mistake { Severity::Warning } else { Severity::Notice },
                Subject::Cluster,
                format!(
                    "The label {key:?} of {} has no effect on placement: the location labels are {}.",
                    stores_text(stores.iter().map(|store| store.id)),
                    levels.join(", ")
                ),
                format!(
                    "If it names a failure domain, add it to location-labels on every scheduler. Or replace it with a \
                     location label in each store's configuration, and delete it from each, as in: tinykv-ctl store \
                     label {} {}=",
                    stores[0].id,
                    shell_word(key)
                ),
            )
        };
        unused.into_iter().map(problem).collect()
    }
}

fn is_plain(key: &str) -> bool {
    key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
}

/// A store may register any key, and operators paste the remedy into a shell.
fn shell_word(key: &str) -> String {
    if is_plain(key) { key.to_owned() } else { format!("'{}'", key.replace('\'', r"'\''")) }
}

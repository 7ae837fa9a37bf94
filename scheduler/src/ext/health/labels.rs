//! The problems of store labels that name no failure domain.

use std::collections::BTreeMap;

use proto::metapb::Store;
use storage::Engine;

use super::{HealthProblem, Kind, Severity, Subject};
use crate::state::Cluster;
use crate::state::error::stores_text;
use crate::state::placement::labels::is_plain;

impl<E: Engine> Cluster<E> {
    /// One problem for each label key that placement ignores. Clients may select stores by any label, so it is only a
    /// notice unless it looks like a mistake.
    pub(crate) fn label_problems(&self) -> Vec<HealthProblem> {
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

/// A store may register any key, and operators paste the remedy into a shell.
fn shell_word(key: &str) -> String {
    if is_plain(key) { key.to_owned() } else { format!("'{}'", key.replace('\'', r"'\''")) }
}

//! The cluster's health as plain text, derived from [`crate::ext::health`].

use std::collections::BTreeMap;

use storage::Engine;

use crate::ext::health::HealthProblem;
use crate::ext::health::stores::all_stores_silent;
use crate::state::{Cluster, StoreInfo};

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
#[deprecated(note = "use `Cluster::problems`")]
pub struct Problem {
    /// What, in a sentence.
    pub what: String,
    /// What helps, in a sentence.
    pub remedy: String,
    /// The scheduler is at work on it: nobody has to do anything.
    pub heals: bool,
}

/// How the cluster is, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[deprecated(note = "use `Cluster::problems`")]
pub struct Condition {
    /// Each store's state, in the words of TiKV's scheduler: `Up`, `Disconnected`, `Offline` (it is to leave), `Down`,
    /// `Tombstone`.
    pub stores: BTreeMap<u64, &'static str>,
    /// What is wrong, the worst first.
    pub problems: Vec<Problem>,
}

impl From<HealthProblem> for Problem {
    fn from(problem: HealthProblem) -> Self {
        Self { heals: problem.heals(), what: problem.cause, remedy: problem.remedy }
    }
}

impl<E: Engine> Cluster<E> {
    /// The store states, and [`Cluster::problems`] as text. Inspects the placement of the first `regions` regions.
    #[deprecated(note = "use `Cluster::problems`")]
    pub fn condition(&self, regions: usize) -> Condition {
        let mut problems: Vec<Problem> = self.problems_within(regions).into_iter().map(Problem::from).collect();
        problems.sort_by_key(|problem| problem.heals);
        Condition { stores: self.store_states(), problems }
    }

    /// Whether no store reports any more. How long each of them is silent counts only while others report, as the
    /// scheduler may be the one that is cut off. It listens since `since_ms`.
    #[deprecated(note = "use `Cluster::problems`")]
    pub fn silence(&self, since_ms: u64, now_ms: u64) -> Option<Problem> {
        let there = || self.stores.iter().filter(|store| !store.is_tombstone());
        let last_ms = there().map(|store| store.last_heartbeat_ms.unwrap_or_default().max(since_ms)).max()?;
        let patience_ms = 2 * there().map(StoreInfo::disconnect_timeout_ms).min()?;
        let silent_ms = now_ms.saturating_sub(last_ms);
        (silent_ms >= patience_ms).then(|| all_stores_silent(silent_ms).into())
    }
}

//! Makes any scenario large in one respect, without a change to the scenario.
//!
//! Invariant: no transaction of the scenario gets a rival or a shard that it does not have in a small run.

use design_harness::{Checked, SECOND};

use crate::client::Txn;
use crate::inputs::{MAX_LENGTH, MAX_WRITES, padded};
use crate::interrupted::OTHER;
use crate::mishap::TTL;
use crate::races::{DIES_COMMITTED, DIES_LOCKED};
use crate::sim::{ClientId, Sim};
use crate::workload::WITNESS;

/// The versions of a key, and the locks that the crowd leaves on one shard, are more than a byte can count.
const VERSIONS: usize = 260;
const CROWD: std::ops::Range<ClientId> = 10..36;
const LOCKS_OF_EACH: usize = 10;

/// How many commits of a run are widened. Only random workloads and long histories have more.
pub const WIDE_COMMITS: usize = 24;

#[derive(Clone, Copy, PartialEq)]
pub enum Size {
    Small,
    Long,
    Wide,
    Deep,
    Crowded,
}

/// The large sizes in which no client dies.
pub const WITHOUT_DEATHS: &[Size] = &[Size::Long, Size::Wide, Size::Deep];
pub const ALL_LARGE: &[Size] = &[Size::Long, Size::Wide, Size::Deep, Size::Crowded];

impl Size {
    pub fn describe(self) -> Option<&'static str> {
        match self {
            Self::Small => None,
            Self::Long => Some("keys and values have 1,000 bytes"),
            Self::Wide => Some("commits have 100 keys, such as a+07 beside a"),
            Self::Deep => Some("the keys a and h start with 260 versions"),
            Self::Crowded => Some("26 dead clients have left locks on keys that start with s"),
        }
    }

    /// Whether one operation may need hundreds of calls and writes in a row. Such a run slows only single ones down,
    /// and asks for no promptness.
    pub fn has_many_keys(self) -> bool {
        matches!(self, Self::Wide | Self::Crowded)
    }
}

/// The keys of a dead client. The first is on another shard than the rest.
fn keys_of(client: ClientId) -> Vec<String> {
    [format!("d{client}")].into_iter().chain((0..LOCKS_OF_EACH).map(|number| format!("s{client}-{number}"))).collect()
}

impl Sim {
    /// Writes the keys that [`Sim::add_past`] may add, so that a measure of live data includes them.
    pub(crate) async fn load_keys_of_past(&self) -> Checked {
        for client in CROWD.filter(|_| self.inputs.size == Size::Crowded) {
            self.load(OTHER, &keys_of(client)).await?;
        }
        Ok(())
    }

    /// Leaves the long histories or the many locks with which the scenario starts.
    pub(crate) async fn add_past(&self) -> Checked {
        match self.inputs.size {
            Size::Deep => {
                for _ in 0..VERSIONS {
                    self.load(OTHER, &[b"a", b"h"]).await?;
                }
            }
            Size::Crowded => {
                for client in CROWD {
                    let ending = if client % 3 == 0 { DIES_LOCKED } else { DIES_COMMITTED };
                    self.start_commit(self.begin_writer(client, &keys_of(client)).await, ending).await?.wait().await;
                }
                self.sleep(TTL).await;
                // The versions that may hold the outcomes become garbage.
                self.overwrite(OTHER, &Vec::from_iter(CROWD.map(|client| keys_of(client).remove(0)))).await?;
            }
            _ => return Ok(()),
        }
        self.sleep(SECOND).await;
        Ok(())
    }

    /// Fills a transaction up with neighbours of its keys, which it puts or deletes like those.
    pub(crate) fn widen(&self, txn: &mut Txn) {
        let Some(left) = self.state().wide_commits.checked_sub(1) else { return };
        self.state().wide_commits = left;
        let writes = self.state().record(txn.start_ts).writes.clone();
        let stems: Vec<_> = writes.iter().filter(|(key, _)| *key != WITNESS).collect();
        for (index, (stem, value)) in stems.iter().cycle().take(MAX_WRITES - writes.len()).enumerate() {
            let key = [stem, format!("+{:02}", index / stems.len()).as_bytes()].concat();
            let key = padded(&key, if index == 0 { MAX_LENGTH } else { 0 });
            if value.is_some() { txn.put_padded(&key, MAX_LENGTH) } else { txn.delete(&key) }
        }
    }
}

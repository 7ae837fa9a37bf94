//! `store list` and `store show`: each store's registration, its latest heartbeat, and its share of the regions.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::metapb::{Leadership, Store, StoreState};
use proto::pdpb::StoreStats;
use serde_json::json;

use super::error::is_denied;
use super::{Cell, Ctl, Error, Output, Result, escape, versions};

/// The JSON name and the heading of each column of `store list`. Scripts depend on the order, so new ones go last.
const COLUMNS: [(&str, &str); 10] = [
    ("store", "store"),
    ("state", "state"),
    ("address", "address"),
    ("status port", "status address"),
    ("damaged regions", "corrupted regions"),
    ("regions", "regions"),
    ("leaders", "leaders"),
    ("mib", "mib"),
    ("labels", "labels"),
    ("version", "version"),
];

/// A store's replicas, according to the regions' leaders.
#[derive(Clone, Copy, Default)]
struct Load {
    regions: u64,
    leaders: u64,
    mib: u64,
}

/// The loads by store id; `None` if the caller may not list all regions.
type Loads = Option<BTreeMap<u64, Load>>;

/// The scheduler's verdicts by store id; empty for an earlier release, or a certificate that is limited to keyspaces.
type States = BTreeMap<u64, String>;

impl Ctl {
    /// One line for each store.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn stores(&self) -> Result<Output> {
        self.stores_with(&self.states().await).await
    }

    pub(super) async fn stores_with(&self, states: &States) -> Result<Output> {
        let (loads, mut rows) = (self.loads().await?, Vec::new());
        let now = self.scheduler.cluster_time().await?;
        for store in self.scheduler.get_all_stores().await? {
            let stats = self.scheduler.get_store_stats(store.id).await?;
            rows.push(summary(&store, stats.as_ref(), &loads, states, now));
        }
        Ok(Output::list_with_headings(COLUMNS, rows))
    }

    /// Everything that the scheduler knows about a store, which may have been removed.
    ///
    /// # Errors
    /// The scheduler, or an unknown id.
    pub async fn store(&self, id: u64) -> Result<Output> {
        let (store, stats) = (self.scheduler.get_store(id).await?, self.scheduler.get_store_stats(id).await?);
        let now = self.scheduler.cluster_time().await?;
        let headings = COLUMNS.into_iter().map(|(_, heading)| heading);
        let mut facts: Vec<_> =
            headings.zip(summary(&store, stats.as_ref(), &self.loads().await?, &self.states().await, now)).collect();
        let leadership = match store.leadership() {
            Leadership::Balanced => "balanced",
            Leadership::Evicted => "none",
            Leadership::Granted => "all",
        };
        let disk = stats.filter(|stats| stats.capacity > 0);
        let mib = |bytes: Option<u64>| bytes.map_or_else(Cell::none, |bytes| (bytes >> 20).into());
        facts.extend([
            ("leadership", leadership.into()),
            ("data directory", Cell::new(escape(store.deploy_path.as_bytes()), store.deploy_path.as_str())),
            ("disk capacity mib", mib(disk.as_ref().map(|stats| stats.capacity))),
            ("disk available mib", mib(disk.as_ref().map(|stats| stats.available))),
            ("seconds since start", age(Duration::from_secs(u64::try_from(store.start_timestamp).unwrap_or(0)), now)),
            ("seconds since heartbeat", age(last_heartbeat(&store), now)),
        ]);
        Ok(Output::Facts(facts))
    }

    async fn states(&self) -> States {
        self.scheduler.get_health().await.unwrap_or_default().store_states
    }

    async fn loads(&self) -> Result<Loads> {
        let regions = match self.scan_regions(b"", b"").await {
            Err(Error::Scheduler(client::Error::NotBootstrapped { .. })) => Vec::new(),
            Err(Error::Scheduler(error)) if is_denied(&error) => return Ok(None),
            regions => regions?,
        };
        let mut loads = BTreeMap::<u64, Load>::new();
        for known in &regions {
            for peer in known.region.iter().flat_map(|region| &region.peers) {
                let load = loads.entry(peer.store_id).or_default();
                load.regions += 1;
                load.leaders += u64::from(known.leader.is_some_and(|leader| leader.id == peer.id));
                load.mib += known.approximate_size;
            }
        }
        Ok(Some(loads))
    }
}

/// The cells for [`COLUMNS`].
fn summary(store: &Store, stats: Option<&StoreStats>, loads: &Loads, states: &States, now: Duration) -> [Cell; 10] {
    let load = loads.as_ref().map(|loads| loads.get(&store.id).copied().unwrap_or_default());
    let count = |field: fn(Load) -> u64| load.map_or_else(Cell::none, |load| field(load).into());
    [
        store.id.into(),
        state_of(store, states, now).into(),
        store.address.as_str().into(),
        store.status_address.as_str().into(),
        Cell::ids(stats.into_iter().flat_map(|stats| stats.damaged_regions_id.iter().copied())),
        count(|load| load.regions),
        count(|load| load.leaders),
        count(|load| load.mib),
        labels(store),
        versions::cell(&store.git_hash),
    ]
}

fn labels(store: &Store) -> Cell {
    let labels: BTreeMap<_, _> = store.labels.iter().map(|label| (&label.key, &label.value)).collect();
    let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    Cell::new(if pairs.is_empty() { "-".to_owned() } else { escape(pairs.join(",").as_bytes()) }, json!(labels))
}

/// A running store sends heartbeats at the interval that it registered, and at once to a new scheduler leader. So a
/// store without any heartbeat is disconnected too.
fn state_of(store: &Store, states: &States, now: Duration) -> &'static str {
    let is_connected = match states.get(&store.id) {
        Some(state) => state == "Up" && store.last_heartbeat != 0,
        None => !is_overdue(store, now),
    };
    match StoreState::try_from(store.state) {
        Ok(StoreState::Up) if !is_connected => "Disconnected",
        Ok(state) => state.as_str_name(),
        Err(_) => "?",
    }
}

/// Judges a store by its last heartbeat, for want of the scheduler's verdict.
pub(super) fn is_overdue(store: &Store, now: Duration) -> bool {
    let silence = Duration::from_secs(30).max(3 * Duration::from_millis(store.report_every_ms));
    now > last_heartbeat(store) + silence
}

fn last_heartbeat(store: &Store) -> Duration {
    Duration::from_nanos(u64::try_from(store.last_heartbeat).unwrap_or(0))
}

/// The seconds since a Unix time, where zero means unknown.
fn age(time: Duration, now: Duration) -> Cell {
    if time.is_zero() { Cell::none() } else { now.saturating_sub(time).as_secs().into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_with_a_recent_heartbeat_is_up() {
        let now = Duration::from_secs(1_000);
        let state = |at: Duration| {
            state_of(&Store { last_heartbeat: at.as_nanos() as i64, ..Store::default() }, &States::new(), now)
        };
        assert_eq!(state(now), "Up");
        assert_eq!(state(now - Duration::from_secs(31)), "Disconnected");
        assert_eq!(state(Duration::ZERO), "Disconnected", "this scheduler leader has never heard from it");
        let store = Store { id: 1, last_heartbeat: 1, ..Store::default() };
        assert_eq!(
            state_of(&store, &[(1, "Up".to_owned())].into(), now),
            "Up",
            "the scheduler's verdict needs no clock"
        );
    }
}

//! Stores and regions: lists, details, and splits.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use proto::kvrpcpb::SplitRegionRequest;
use proto::metapb::{PeerRole, Region, Store, StoreState};
use proto::pdpb;

use super::keyspaces::split_in;
use super::status_port::read_status;
use super::{Cell, Ctl, Error, Output, Result};
use crate::blocking::in_pool;

/// Where a region is to be split.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SplitAt {
    /// Before a key of the raw API.
    Raw(Bytes),
    /// Before a key of the transactional API.
    Transactional(Bytes),
    /// In the middle of this region.
    Middle(u64),
}

/// What the scheduler takes a store for. One that runs reports every few seconds, or as often as it says, and at once to a new scheduler
/// leader. So a store without any heartbeat is disconnected too.
fn state_of(store: &Store) -> &'static str {
    let silence = Duration::from_secs(30).max(3 * Duration::from_millis(store.report_every_ms));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let last = Duration::from_nanos(u64::try_from(store.last_heartbeat).unwrap_or(0));
    match StoreState::try_from(store.state) {
        Ok(StoreState::Up) if now > last + silence => "Disconnected",
        Ok(state) => state.as_str_name(),
        Err(_) => "?",
    }
}

impl Ctl {
    /// One line for each store, with the regions whose replica there is damaged and waits to be replaced.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn stores(&self) -> Result<Output> {
        let mut rows = Vec::new();
        for store in self.scheduler.get_all_stores().await? {
            let state = state_of(&store);
            let Store { id, address, status_address, .. } = store;
            let stats = self.scheduler.get_store_stats(id).await?.unwrap_or_default();
            rows.push([
                id.into(),
                state.into(),
                address.into(),
                status_address.into(),
                Cell::ids(stats.damaged_regions_id),
            ]);
        }
        let columns = [
            ("store", "store"),
            ("state", "state"),
            ("address", "address"),
            ("status port", "status address"),
            ("damaged regions", "corrupted regions"),
        ];
        Ok(Output::list_with_headings(columns, rows))
    }

    /// One line for each region, or for each region of this connection's keyspace.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn regions(&self) -> Result<Output> {
        let mut all = self.scheduler.scan_regions(b"", b"", 0).await?;
        if let Some(id) = self.client.keyspace_id() {
            all.retain(|known| known.region.as_ref().and_then(proto::keyspace::of_region) == Some(id));
        }
        all.retain(|known| known.region.is_some());
        let keyspaces = self.keyspace_cells(&all.iter().flat_map(|known| &known.region).collect::<Vec<_>>()).await?;
        let rows = all.into_iter().map(|known| {
            let region = known.region.clone().unwrap_or_default();
            [
                region.id.into(),
                Cell::epoch(&region),
                leader(&known),
                known.approximate_size.into(),
                known.approximate_keys.into(),
                Cell::ids(region.peers.iter().map(|peer| peer.store_id)),
                Cell::range(&region),
            ]
        });
        let list = Output::list(["region", "epoch", "leader", "mib", "keys", "stores", "range"], rows);
        Ok(match keyspaces {
            Some(cells) => list.with_column("keyspace", cells),
            None => list,
        })
    }

    /// All that the scheduler knows of one region.
    ///
    /// # Errors
    /// The scheduler, or it does not know the region.
    pub async fn region(&self, id: u64) -> Result<Output> {
        let all = self.scheduler.scan_regions(b"", b"", 0).await?;
        let is_wanted = |known: &pdpb::Region| known.region.as_ref().is_some_and(|region| region.id == id);
        let known = all.into_iter().find(is_wanted).ok_or(Error::UnknownRegion(id))?;
        let region = known.region.clone().unwrap_or_default();
        let mut facts = vec![
            ("region", id.into()),
            ("epoch", Cell::epoch(&region)),
            ("range", Cell::range(&region)),
            ("mib", known.approximate_size.into()),
            ("keys", known.approximate_keys.into()),
            ("leader", leader(&known)),
            ("reads", self.reads_of(&known, id).await?),
            ("flashback", flashback(&region)),
        ];
        facts.extend(self.keyspace_cells(&[&region]).await?.into_iter().flatten().map(|cell| ("keyspace", cell)));
        let peers = region.peers.iter().map(|peer| {
            let role = PeerRole::try_from(peer.role).map_or("?", |role| role.as_str_name());
            let lags = known.pending_peers.iter().any(|other| other.id == peer.id);
            let lags = Cell::new(if lags { "yes" } else { "" }, lags);
            [peer.id.into(), peer.store_id.into(), role.into(), lags]
        });
        let columns = [("peer", "peer"), ("store", "store"), ("role", "role"), ("lags behind", "lagging")];
        let peers = Output::list_with_headings(columns, peers);
        Ok(Output::Page(vec![("region", Output::Facts(facts)), ("peers", peers)]))
    }

    /// Whether the leader of a region answers reads by itself.
    async fn reads_of(&self, known: &pdpb::Region, id: u64) -> Result<Cell> {
        let leader = known.leader.as_ref().map_or(0, |leader| leader.store_id);
        let stores = self.scheduler.get_all_stores().await?;
        let Some(store) = stores.into_iter().find(|store| store.id == leader) else { return Ok("-".into()) };
        let status = in_pool(move || read_status(&store.status_address)).await;
        let region = match status {
            Ok(Ok(report)) => report.regions.into_iter().find(|region| region.id == id),
            _ => return Ok("unknown: the leader's status port does not respond".into()),
        };
        Ok(match region.map(|region| (region.asleep, region.lease_millis)) {
            Some((_, Some(millis))) => Cell::new(
                format!("under a lease that expires in {millis} ms"),
                format!("under a lease, {millis} ms are left"),
            ),
            Some((true, None)) => Cell::new("none: the region is hibernating", "nobody uses the region, it sleeps"),
            _ => Cell::new("by ReadIndex: the leader has no lease", "the leader asks the others first"),
        })
    }

    /// Splits a region and lists its parts. Whoever else uses the region goes on; a split that is under way already is waited for.
    ///
    /// # Errors
    /// See [`Ctl::get`]; a store refuses to split where a region ends already, or a region without two keys that can be told apart.
    pub async fn split(&self, at: SplitAt) -> Result<Output> {
        let (key, split_keys, is_raw_kv) = match split_in(self.client.keyspace_id(), at) {
            // An encoding with the same effect adds one region instead of three, and every client can decode it.
            SplitAt::Raw(key) => (key.clone(), vec![storage::boundary::encoding_for_raw(&key).unwrap_or(key)], true),
            SplitAt::Transactional(key) => (storage::codec::encode_bytes(&key).into(), vec![key], false),
            SplitAt::Middle(id) => {
                let known = self.scheduler.get_region_by_id(id).await?.and_then(|known| known.region);
                (known.ok_or(Error::UnknownRegion(id))?.start_key, Vec::new(), true)
            }
        };
        let request = SplitRegionRequest { split_keys, is_raw_kv, ..Default::default() };
        let parts = self.client().await?.in_keyspace_id(None).split_region(&key, &request).await?;
        Ok(Output::regions(&parts))
    }
}

/// The timestamp at which somebody has closed the region, to take its data back.
fn flashback(region: &Region) -> Cell {
    match region.is_in_flashback {
        true => Cell::new(
            format!("in progress since timestamp {}; the region rejects reads and writes", region.flashback_start_ts),
            region.flashback_start_ts,
        ),
        false => Cell::none(),
    }
}

/// The store that leads.
fn leader(known: &pdpb::Region) -> Cell {
    let leader = known.leader.as_ref().filter(|leader| leader.id != 0);
    leader.map_or_else(Cell::none, |leader| leader.store_id.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_with_a_recent_heartbeat_is_up() {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let state = |at: Duration| state_of(&Store { last_heartbeat: at.as_nanos() as i64, ..Store::default() });
        assert_eq!(state(now), "Up");
        assert_eq!(state(now - Duration::from_secs(31)), "Disconnected");
        assert_eq!(state(Duration::ZERO), "Disconnected", "this scheduler leader has never heard from it");
    }
}

//! A new scheduler out of what the stores know, when the disks of the old one are gone.
//!
//! Each store is asked where it is: one that runs at its status port, one that is stopped in its data folder. The scheduler's own code, which this
//! crate does not link, writes the new directory.
//!
//! Two schedulers that both lead would give out the same ids and timestamps. So nothing is done while one of the old ones still does.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::SchedulerClient;
use proto::metapb::{Peer, PeerRole, Region, RegionEpoch, Store};
use proto::recoverypb::{RestoreRequest, RestoreResponse};
use storage::hex::unhex;
use storage::mvcc::physical;

use super::scheduler_program::restore_by_program;
use super::status_port::read_status;
use super::{Error, Output, Result, StoppedStore};
use crate::status::RegionStatus;

/// What one store knows.
pub(super) struct Known {
    pub(super) cluster_id: u64,
    pub(super) store_id: u64,
    pub(super) largest_id: u64,
    pub(super) newest_timestamp: u64,
    pub(super) regions: Vec<Region>,
    /// Where it is, if it runs.
    pub(super) address: Option<(String, String)>,
    /// Where it has found schedulers.
    pub(super) schedulers: Vec<String>,
}

/// [`recover_scheduler_with`], for callers that do not link the `scheduler` crate. It runs `tinykv-scheduler`, which must be
/// next to the current executable (or one directory up, as in a cargo target directory) or on the `PATH`.
///
/// # Errors
/// Those of [`recover_scheduler_with`], or that the program cannot be run.
pub async fn recover_scheduler(folder: &Path, stores: &[String], margin: Duration, with_holes: bool) -> Result<Output> {
    recover_scheduler_with(folder, stores, margin, with_holes, restore_by_program).await
}

/// Writes the state of a scheduler into `folder`, which has to be empty. `stores` are data folders and status ports. Timestamps begin `margin`
/// behind the clock, or behind the timestamps that the stores have taken if those are newer. `restore` is `scheduler::shell::restore`.
///
/// # Errors
/// A scheduler that leads, a store that cannot be asked, stores of different clusters, regions that contradict each other or, unless `with_holes`, do not cover all keys.
pub async fn recover_scheduler_with(
    folder: &Path,
    stores: &[String],
    margin: Duration,
    with_holes: bool,
    restore: fn(&Path, RestoreRequest) -> RestoreResponse,
) -> Result<Output> {
    let known = stores.iter().map(|store| ask(store)).collect::<Result<Vec<Known>>>()?;
    let cluster_id = known.first().map_or(0, |first| first.cluster_id);
    if let Some(other) = known.iter().find(|other| other.cluster_id != cluster_id) {
        let (store, its) = (other.store_id, other.cluster_id);
        return Err(Error::Recovery(format!(
            "store {store} belongs to cluster {its}, but the first store given belongs to cluster {cluster_id}"
        )));
    }
    no_scheduler_leads(cluster_id, known.iter().flat_map(|store| &store.schedulers).collect()).await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let taken = known.iter().map(|store| physical(store.newest_timestamp)).max().unwrap_or_default();
    let found = RestoreRequest {
        cluster_id,
        largest_id: known.iter().map(|store| store.largest_id.max(store.store_id)).max().unwrap_or_default(),
        stores: known.iter().filter_map(registered).collect(),
        regions: known.into_iter().flat_map(|store| store.regions).collect(),
        timestamp_ms: taken.max(now.as_millis() as u64) + margin.as_millis() as u64,
        with_holes,
    };
    let (ids, stores) = (found.largest_id, stores.len());
    let RestoreResponse { regions, error } = restore(folder, found);
    if !error.is_empty() {
        return Err(Error::Recovery(error));
    }
    let mut told = format!(
        "recovered cluster {cluster_id} (regions: {}, stores: {stores}); ids up to {ids} are in use\n\
         Start the scheduler with: tinykv-scheduler --data-dir {}",
        regions.len(),
        folder.display()
    );
    let keyspaces: BTreeSet<u32> = regions.iter().filter_map(proto::keyspace::of_region).collect();
    if !keyspaces.is_empty() {
        told += &format!(
            "\nThe keyspaces with the ids {keyspaces:?} have lost their names. Then name each one with: tinykv-ctl \
             keyspace restore ID NAME"
        );
    }
    let facts = vec![("cluster id", cluster_id.into()), ("largest id", ids.into())];
    Ok(Output::Page(vec![("regions", Output::regions(&regions)), ("scheduler", Output::Words(told, facts))]))
}

/// Asks the schedulers that the stores know.
async fn no_scheduler_leads(cluster_id: u64, addresses: BTreeSet<&String>) -> Result<()> {
    for address in addresses {
        let log = slog::Logger::root(slog::Discard, slog::o!());
        // One that does not lead, and hears nobody who does, is no obstacle.
        match SchedulerClient::connect(vec![address.clone()], log).await {
            Ok(scheduler) if scheduler.cluster_id() == cluster_id => {
                return Err(Error::Recovery(format!(
                    "cluster {cluster_id} still has a scheduler leader, reachable through {address}, so it needs no \
                     recovery. To add a scheduler, start it on an empty directory: tinykv-scheduler --join {address}"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A running store goes on without registering again, so that clients find it at once.
fn registered(known: &Known) -> Option<Store> {
    let (address, status_address) = known.address.clone()?;
    Some(Store { id: known.store_id, address, status_address, ..Default::default() })
}

fn ask(store: &str) -> Result<Known> {
    let path = Path::new(store);
    if path.is_dir() {
        return Ok(StoppedStore::open(path)?.known()?);
    }
    let unreachable = |reason: String| {
        Error::Recovery(format!(
            "{store} is neither a data directory nor the status address of a running store: {reason}"
        ))
    };
    let report = read_status(store).map_err(|error| unreachable(error.to_string()))?;
    if report.store_id == 0 {
        return Err(unreachable("it is a standalone store".to_owned()));
    }
    let regions = report.regions.iter().filter(|region| !region.peers.is_empty()).map(region_of);
    Ok(Known {
        cluster_id: report.cluster_id,
        store_id: report.store_id,
        largest_id: report.largest_id,
        newest_timestamp: report.newest_timestamp,
        regions: regions
            .collect::<Option<_>>()
            .ok_or_else(|| unreachable("the region keys in its response are not hexadecimal".to_owned()))?,
        address: Some((report.addr, store.to_owned())),
        schedulers: report.schedulers,
    })
}

fn region_of(status: &RegionStatus) -> Option<Region> {
    let role = |learner| if learner { PeerRole::Learner } else { PeerRole::Voter } as i32;
    let peers = status.peers.iter();
    Some(Region {
        id: status.id,
        start_key: unhex(&status.start_key)?.into(),
        end_key: unhex(&status.end_key)?.into(),
        region_epoch: Some(RegionEpoch { conf_ver: status.conf_ver, version: status.version }),
        peers: peers
            .map(|peer| Peer { id: peer.id, store_id: peer.store_id, role: role(peer.learner), ..Default::default() })
            .collect(),
        ..Default::default()
    })
}

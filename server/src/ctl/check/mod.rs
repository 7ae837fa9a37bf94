//! `region check`: runs the [consistency check](raftstore::ext::consistency) on one region after the other.
//!
//! Owner: the command. Invariant: a check of all regions accounts for every key, even while regions split and merge,
//! because it continues at the end of the range that the replicas have actually compared.

mod report;
mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use proto::checkpb::CheckRequest;
use proto::metapb::{Peer, Region};
use proto::pdpb;
use raftstore::ext::consistency::{Comparison, compare};
use raftstore::region::contains_key;
use tonic::{Code, Status};

pub use self::report::CheckReport;
use self::stores::{LAGGING, Stores, digest_from, is_transient, reason};
use super::{Ctl, Error, Result};

/// How long a region is retried after its first attempt, to outlast an election, a merge or a snapshot.
const RETRY_TIME: Duration = Duration::from_secs(8);
/// The same in a long job, to outlast the restart of a store too.
const JOB_RETRY_TIME: Duration = Duration::from_secs(45);
/// Waiting for a replica that has just been added or removed can use up that time.
const MIN_ATTEMPTS: usize = 5;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

enum Target {
    Id(u64),
    /// The region that contains this key.
    Key(Bytes),
}

struct Attempt {
    comparison: Comparison,
    leader: Option<Peer>,
    /// Whether another attempt might check more replicas.
    may_improve: bool,
}

impl Attempt {
    fn failed(region: &Region, reason: &str) -> Self {
        let results = region.peers.iter().map(|peer| (peer.id, Err(reason.to_owned()))).collect();
        Self { comparison: compare(region, &results), leader: None, may_improve: true }
    }

    fn stores_without_digest(&self) -> BTreeSet<u64> {
        let missing = self.comparison.replicas.iter().filter(|(_, _, digest)| digest.is_none());
        missing.map(|(peer, ..)| peer.store_id).collect()
    }
}

impl Ctl {
    /// Compares the replicas of one region, or of all. Each store reads at most `bytes_per_second`. `on_mismatch`
    /// gets the id of each inconsistent region at once, because a long check may be interrupted.
    ///
    /// # Errors
    /// The scheduler fails before the first region is checked, the region is unknown, the rate is below
    /// [`MIN_CHECK_RATE`](super::MIN_CHECK_RATE), or the certificate is not an administrator's. All other
    /// failures are in the report.
    pub async fn check_regions(
        &self,
        id: Option<u64>,
        bytes_per_second: u64,
        mut on_mismatch: impl FnMut(u64),
    ) -> Result<CheckReport> {
        self.client().await?;
        let mut checker = Checker { ctl: self, stores: Stores::new(self), bytes_per_second, failing: BTreeSet::new() };
        let mut report = CheckReport::default();
        let mut attempt = checker.check(&id.map_or(Target::Key(Bytes::new()), Target::Id)).await?;
        loop {
            let next = attempt.comparison.region.end_key.clone();
            if attempt.comparison.has_mismatch() {
                on_mismatch(attempt.comparison.region.id);
            }
            report.add(attempt.comparison, attempt.leader);
            if id.is_some() || next.is_empty() {
                return Ok(report);
            }
            attempt = match checker.check(&Target::Key(next.clone())).await {
                Ok(attempt) => attempt,
                Err(error) => {
                    report.skip(&Region { start_key: next, ..Default::default() }, &error.to_string());
                    return Ok(report);
                }
            };
        }
    }
}

struct Checker<'a> {
    ctl: &'a Ctl,
    stores: Stores<'a>,
    bytes_per_second: u64,
    /// The stores whose last replica stayed unchecked. No further region is retried for them alone.
    failing: BTreeSet<u64>,
}

impl Checker<'_> {
    async fn check(&mut self, target: &Target) -> Result<Attempt> {
        let mut attempt = self.attempt(target).await?;
        let deadline = Instant::now() + if self.ctl.is_long_job { JOB_RETRY_TIME } else { RETRY_TIME };
        for attempts in 1.. {
            let missing = attempt.stores_without_digest();
            let is_expected = !missing.is_empty() && missing.is_subset(&self.failing);
            if !attempt.may_improve || is_expected || (attempts >= MIN_ATTEMPTS && Instant::now() >= deadline) {
                break;
            }
            if self.ctl.is_long_job {
                self.stores.retry(missing.difference(&self.failing)).await;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            attempt = self.attempt(target).await?;
        }
        self.failing.retain(|store| attempt.comparison.region.peers.iter().all(|peer| peer.store_id != *store));
        self.failing.extend(attempt.stores_without_digest());
        Ok(attempt)
    }

    async fn attempt(&self, target: &Target) -> Result<Attempt> {
        let scheduler = &self.ctl.scheduler;
        let pdpb::Region { region, leader, .. } = match target {
            Target::Id(id) => scheduler.get_region_by_id(*id).await?.ok_or(Error::UnknownRegion(*id))?,
            Target::Key(key) => scheduler.scan_regions(key, b"", 1).await?.pop().unwrap_or_default(),
        };
        let region = region.unwrap_or_default();
        let misses_key = |region: &Region| matches!(target, Target::Key(key) if !contains_key(region, key));
        if let Target::Key(key) = target
            && (region.id == 0 || misses_key(&region))
        {
            let gap = Region { start_key: key.clone(), end_key: region.start_key, ..Default::default() };
            return Ok(Attempt::failed(&gap, ""));
        }
        let Some(leader) = leader.filter(|leader| leader.id != 0) else {
            return Ok(Attempt::failed(&region, "the scheduler knows no leader of the region"));
        };
        let attempt = self.compare_replicas(&region, leader).await?;
        Ok(match misses_key(&attempt.comparison.region) {
            true => Attempt::failed(&region, "the region has split, and the scheduler does not know its parts yet"),
            false => attempt,
        })
    }

    async fn compare_replicas(&self, region: &Region, leader: Peer) -> Result<Attempt> {
        let check_id = self.ctl.client.transactions().snapshot().await?.ts();
        let request = |peer: &Peer| CheckRequest {
            cluster_id: self.ctl.scheduler.cluster_id(),
            region_id: region.id,
            peer: Some(*peer),
            check_id,
            bytes_per_second: self.bytes_per_second,
        };
        let streams = join_all(region.peers.iter().map(|peer| self.stores.expect(request(peer)))).await;
        let failures = || streams.iter().filter_map(|stream| stream.as_ref().err());
        if let Some(denied) = failures().find(|it| matches!(it.code(), Code::PermissionDenied | Code::InvalidArgument))
        {
            return Err(Error::Refused(denied.message().to_owned()));
        }
        let may_elect = 2 * failures().filter(|status| !is_transient(status)).count() < region.peers.len();
        let marked = self.stores.mark(request(&leader)).await.map_err(|status| {
            let code = if may_elect && status.code() != Code::Unimplemented { Code::Aborted } else { Code::Cancelled };
            Status::new(
                code,
                format!("the leader on store {} cannot start the check: {}", leader.store_id, reason(&status)),
            )
        });
        let digests =
            join_all(streams.into_iter().map(|stream| async { digest_from(stream?, marked.clone()?).await })).await;
        for (peer, digest) in region.peers.iter().zip(&digests) {
            let code = digest.as_ref().err().map(Status::code);
            if code == Some(Code::DeadlineExceeded) || (code == Some(LAGGING) && self.failing.contains(&peer.store_id))
            {
                self.stores.skip(peer.store_id).await;
            }
        }
        let may_restart = |status: &Status| {
            self.ctl.is_long_job && matches!(status.code(), Code::Unavailable | Code::Unknown | Code::DeadlineExceeded)
        };
        let has_transient =
            digests.iter().any(|digest| digest.as_ref().is_err_and(|it| is_transient(it) || may_restart(it)));
        let results =
            region.peers.iter().zip(digests).map(|(peer, digest)| (peer.id, digest.map_err(|it| reason(&it))));
        let comparison = compare(region, &BTreeMap::from_iter(results));
        let is_decided = comparison.is_consistent() || comparison.has_mismatch();
        let may_improve = !is_decided && (has_transient || comparison.region.peers != region.peers);
        Ok(Attempt { comparison, leader: Some(leader), may_improve })
    }
}

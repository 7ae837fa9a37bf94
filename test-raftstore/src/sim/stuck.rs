//! The report of a run that makes no progress: which liveness invariant failed, and who waits for whom.

use std::fmt::Write as _;

use super::admin::ADMIN;
use super::checks::regions::check_cover;
use super::driver::{Broken, Simulation};
use super::finish::RunPhase;
use super::hooks;
use crate::show::{Show, error_counts, peer_or_none};
use crate::verdict::FailureKind;
use crate::view::{PeerRole, PeerView};

impl Simulation {
    /// Who waits for whom.
    pub(crate) fn stuck(&self) -> Broken {
        if let (RunPhase::Settling, true, Err(unanswered)) = (self.phase, self.has_settled(), self.check_callbacks()) {
            return unanswered;
        }
        let leaderless = |region: u64| !self.view.region(region).any(|peer| peer.role == PeerRole::Leader);
        let regions = self.newest_regions();
        let members = self.unsettled_members();
        let too_large = self.too_large_region();
        let pending = hooks::pending_work(self);
        let awaits_requests = matches!(self.phase, RunPhase::Draining | RunPhase::Reading | RunPhase::Settling);
        let requests = hooks::unfinished_requests(self).filter(|_| awaits_requests);
        let unmet: Vec<&str> = pending.iter().map(|(id, _)| *id).chain(requests).collect();
        let id = match self.phase {
            // A range that is in no region on any disk has no store to wait for.
            _ if check_cover(&regions).is_err() => "S-COVER",
            _ if regions.iter().any(|region| leaderless(region.id)) => "L-LEADER",
            _ if !unmet.is_empty() => unmet[0],
            RunPhase::Settling if check_cover(&self.scheduler.regions()).is_err() => "L-REGION-KNOWN",
            RunPhase::Settling if self.outstanding.keys().any(|call| call.client == ADMIN) => "S-CB-ONCE",
            RunPhase::Settling if too_large.is_some() => "L-SPLIT",
            RunPhase::Resting => "L-APPLY",
            RunPhase::Settling => members.as_ref().map_or("L-APPLY", |(id, _)| id),
            _ => "L-COMMIT",
        };
        let (healed, now, goal) = (self.heal_at, self.clock.now(), self.phase.goal());
        let mut details = match self.settings.scripted {
            true => format!("state of the cluster at {now}:\n"),
            false => format!("the faults ended at {healed}; at {now} the run still waits for {goal}\n"),
        };
        details += &hooks::describe_requests(self);
        for (_, reason) in pending.into_iter().chain(members) {
            let _ = writeln!(details, "{reason}");
        }
        if let Some(region) = too_large {
            let _ = writeln!(details, "{} exceeds its size limit", region.show());
        }
        if let Err(gap) = check_cover(&self.scheduler.regions()) {
            let _ = writeln!(details, "the scheduler does not know all regions: {gap}");
        }
        for region in &regions {
            let (start, end) = (region.start_key.show(), region.end_key.show());
            let (epoch, peers) = (region.region_epoch.unwrap_or_default().show(), region.peers.show());
            let _ = writeln!(details, "region {} [{start}, {end}) ({epoch}), members {peers}:", region.id);
            for peer in self.view.region(region.id) {
                let running = self.stores.get(&peer.key.store).and_then(|store| store.running.as_ref());
                let reads = running.map(|running| running.reads.describe(region.id)).unwrap_or_default();
                let _ = writeln!(details, "  {}", describe(peer, !reads.is_empty()));
                for line in reads {
                    let _ = writeln!(details, "    {line}");
                }
            }
            if leaderless(region.id) {
                let _ = writeln!(details, "  the region has no leader");
            }
            if let Some(leader) = self.scheduler.leader(region.id) {
                let _ = writeln!(details, "  last leader known to the scheduler: {}", leader.show());
            }
        }
        for client in self.clients.values().filter(|client| client.current.is_some()) {
            let waits_for = client.current.as_ref().map(|current| current.operation.to_string()).unwrap_or_default();
            let errors = error_counts(&client.causes);
            let _ = writeln!(details, "client {} waits for `{waits_for}`; its errors in this run: {errors}", client.id);
        }
        Broken { kind: FailureKind::Stuck, id, details }
    }
}

fn describe(peer: &PeerView, has_reads: bool) -> String {
    let role = match peer.role {
        PeerRole::Follower => "follower",
        PeerRole::Candidate => "candidate",
        PeerRole::Leader => "leader",
    };
    let waits = match peer.role {
        _ if peer.applied < peer.commit => "waits for its apply worker",
        PeerRole::Leader if peer.commit < peer.last => "waits for a quorum",
        PeerRole::Candidate => "waits for votes",
        PeerRole::Follower if peer.leader == 0 => "waits for a leader",
        _ if has_reads => "has unanswered reads",
        _ => "idle",
    };
    format!(
        "store {} peer {}: {role} in term {} (vote: {}, leader: {}), applied {}, commit {}, last {}: {waits}",
        peer.key.store,
        peer.peer,
        peer.term,
        peer_or_none(peer.vote),
        peer_or_none(peer.leader),
        peer.applied,
        peer.commit,
        peer.last
    )
}

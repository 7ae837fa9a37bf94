//! Adjusts remedies that are right for a single fault, but would cost a quorum in combination with another.
//!
//! It runs over the finished list and keeps no state. Invariant: it changes only remedies.

use proto::pdpb::Member;
use storage::Engine;

use super::redundancy::Redundancy;
use super::replicas::Evidence;
use super::stores::SAMPLED_REGIONS;
use super::{HealthProblem, Kind, Subject};
use crate::ext::corruption::advice::NO_INTACT_QUORUM;
use crate::state::{Cluster, RegionInfo, records};

impl<E: Engine> Cluster<E> {
    pub(super) fn add_cautions(&self, problems: &mut [HealthProblem]) {
        let is_absent = |it: &&HealthProblem| {
            matches!(it.subject, Subject::Scheduler(_))
                && matches!(
                    it.kind,
                    Kind::SchedulerUnreachable
                        | Kind::SchedulerDiverged
                        | Kind::SchedulerOutdated
                        | Kind::HungDisk
                        | Kind::LowDisk
                )
        };
        let absent = Vec::from_iter(problems.iter().filter(is_absent).map(|it| it.to_wire().scheduler_id));
        let lacks_member = !absent.is_empty() || problems.iter().any(|it| it.kind == Kind::StoreDisconnected);
        for problem in problems {
            match (problem.kind, &problem.subject) {
                // Only a restart ends that outage.
                (Kind::ReplicaCorrupted, _) if problem.remedy == NO_INTACT_QUORUM => {}
                (
                    Kind::SlowDisk | Kind::StoreStalled | Kind::StoreLagging | Kind::ReplicaCorrupted,
                    &Subject::Store(id),
                ) => {
                    if let Some(region_id) = self.region_relying_on(id) {
                        problem.remedy +=
                            &format!(" Keep it running for now: the quorum of region {region_id} needs it.");
                    }
                }
                (Kind::SchedulerCorrupted, _) => {
                    if let Some(remedy) = self.remedy_for_needed_scheduler(problem.to_wire().scheduler_id, &absent) {
                        problem.remedy = remedy.to_owned();
                    }
                }
                (Kind::SlowDisk | Kind::SchedulerLagging, Subject::Scheduler(_))
                    if self.remedy_for_needed_scheduler(problem.to_wire().scheduler_id, &absent).is_some() =>
                {
                    problem.remedy += " Keep it running for now: the schedulers' quorum needs it.";
                }
                (Kind::UpgradeIncomplete, _) if lacks_member => {
                    problem.remedy += " Begin with the members that are down: stopping another one may cost a quorum.";
                }
                _ => {}
            }
        }
    }

    /// A region that has a quorum, but only with this store.
    fn region_relying_on(&self, store_id: u64) -> Option<u64> {
        let redundancy = Redundancy::of(self, None);
        let relies = |region: &&RegionInfo| {
            let evidence = self.evidence(region).unwrap_or(Evidence::Heartbeat);
            !self.has_lost_quorum(region) && !redundancy.can_spare(evidence, region, &[store_id])
        };
        self.regions.all_on_store(store_id).take(SAMPLED_REGIONS).find(relies).map(RegionInfo::id)
    }

    /// A corrupted scheduler still votes, and can only rejoin a group that has a quorum without it.
    fn remedy_for_needed_scheduler(&self, member_id: u64, absent: &[u64]) -> Option<&'static str> {
        let members: Vec<Member> = self.records.load_all(records::MEMBERS).ok()?;
        let others = members.iter().filter(|it| it.member_id != member_id && !absent.contains(&it.member_id)).count();
        match members.len() {
            0 => None,
            1 => Some(
                "It is the only scheduler, so keep its data directory. Restore a backup of it, or rebuild its \
                 state from the stores: tinykv-ctl scheduler recover",
            ),
            all => (2 * others <= all).then_some(
                "Keep it running for now: the schedulers' quorum needs its vote. First restore or add another \
                 scheduler, then check again.",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::{Durability, MemEngine, WriteBatch};

    use super::*;
    use crate::ext::health::Observations;
    use crate::state::tests::bootstrapped;

    #[test]
    fn a_corrupted_scheduler_is_wiped_only_if_the_others_have_a_quorum() {
        for (members, unreachable, may_wipe) in
            [(1, 0, false), (2, 0, false), (3, 0, true), (3, 1, false), (5, 1, true)]
        {
            let (mut cluster, mut batch) = (bootstrapped(&MemEngine::new()), WriteBatch::new());
            let member = |member_id| Member { member_id, ..Default::default() };
            for id in 1..=members {
                records::put_message(&mut batch, records::key_of(records::MEMBERS, id), &member(id));
            }
            cluster.records.commit(batch, Durability::Sync).unwrap();
            cluster.observe(Observations {
                corrupted_schedulers: vec![member(1)],
                unreachable_schedulers: (2..2 + unreachable).map(member).collect(),
                ..Default::default()
            });
            let problem = cluster.problems().into_iter().find(|it| it.kind == Kind::SchedulerCorrupted).unwrap();
            assert_eq!(problem.remedy.contains("--join"), may_wipe, "{members} members: {problem:?}");
        }
    }
}

//! `health`, and the problems in `status`.
//!
//! The scheduler leader computes the problems. The tool adds only what no leader can report: that there is none, or
//! that it is of an earlier release. Invariant: a cluster whose health is unknown is not reported as healthy.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use client::Endpoints;
use proto::healthpb::{GetHealthResponse, Problem, Severity};
use proto::metapb::{PeerRole, Region, Store};
use security::Security;
use serde_json::{Value, json};

use super::error::is_denied;
use super::stores::is_overdue;
use super::{Cell, Ctl, Error, Output, Result};

/// The kind of problem which says that the list is incomplete.
const UNKNOWN: &str = "health-unknown";
const NO_LEADER: &str = "no-scheduler-leader";
const DENIED: &str = "health-denied";

/// A cluster's problems, the most severe first.
#[derive(Clone, Debug, PartialEq)]
pub struct HealthReport(Vec<Problem>);

impl HealthReport {
    fn new(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| Reverse((problem.severity() == Severity::Critical, needs_operator(problem))));
        Self(problems)
    }

    /// The report on a cluster that could not be asked.
    pub fn of_error(error: &Error) -> Self {
        Self(vec![match error {
            Error::Scheduler(cause) if cause.is_retryable() => problem(
                NO_LEADER,
                Severity::Critical,
                format!("No scheduler leader responds ({cause})."),
                "Check --scheduler and the certificates, and make sure that a majority of the schedulers run and can \
                 write to their disks.",
            ),
            Error::Scheduler(cause) if is_denied(cause) => problem(
                DENIED,
                Severity::Warning,
                "This certificate may not read the cluster's health.",
                "Use one that is not limited to keyspaces.",
            ),
            _ => problem(
                UNKNOWN,
                Severity::Critical,
                format!("The cluster's health cannot be read ({error})."),
                "Check --scheduler, the certificates and the scheduler's log.",
            ),
        }])
    }

    /// If no scheduler leads, adds the faults that the schedulers at `addresses` know of.
    pub async fn with_outage_causes(
        mut self,
        addresses: Vec<String>,
        security: &security::Settings,
        timeout: Option<Duration>,
    ) -> Self {
        let log = slog::Logger::root(slog::Discard, slog::o!());
        if self.0.iter().all(|problem| problem.kind != NO_LEADER) {
            return self;
        }
        let Ok(security) = Security::open(security, &log) else { return self };
        let endpoints = Endpoints::new(addresses, security).with_timeout(timeout.unwrap_or(Duration::MAX));
        self.0.extend(endpoints.scheduler_problems().await);
        Self::new(self.0)
    }

    /// Whether no problem needs an operator.
    pub fn is_healthy(&self) -> bool {
        !self.0.iter().any(needs_operator)
    }

    /// Whether some data is unavailable or wrong.
    pub fn is_critical(&self) -> bool {
        self.0.iter().any(|problem| problem.severity() == Severity::Critical)
    }

    /// The list for programs.
    pub fn to_list(&self) -> Output {
        let cell = |value: Value| match value {
            Value::String(text) => Cell::from(text),
            value => Cell::new(value.to_string(), value),
        };
        Output::list(Problem::JSON_KEYS, self.0.iter().map(|problem| problem.json_values::<Value>().map(cell)))
    }

    /// Two lines for each problem. As JSON, it has the problems as one `message`, and as a `list`.
    pub fn to_words(&self) -> Output {
        let joined = |line: fn(&Problem) -> String| self.0.iter().map(line).collect::<Vec<_>>().join("\n");
        let text = joined(|it| {
            format!("{} {}: {}\n  {}", it.severity().name(), it.kind, it.cause, it.remedy).trim_end().into()
        });
        let message = joined(|it| format!("{} {}", it.cause, it.remedy).trim_end().into());
        let facts = vec![("message", message.into()), ("list", Cell::new("", json!(self.to_list())))];
        Output::Words(if self.0.is_empty() { "healthy: no problems".to_owned() } else { text }, facts)
    }

    /// By region id, the position in this report and the kind of the region's worst problem.
    pub(super) fn region_problems(&self) -> BTreeMap<u64, (usize, &str)> {
        let mut worst = BTreeMap::new();
        for (rank, problem) in self.0.iter().enumerate() {
            for &id in &problem.region_ids {
                worst.entry(id).or_insert((rank, problem.kind.as_str()));
            }
        }
        worst
    }

    /// Whether `status` shows the report. It leaves out whatever a certificate may not read.
    pub(super) fn concerns_status(&self) -> bool {
        self.0.iter().any(|problem| problem.kind != DENIED)
    }
}

impl Ctl {
    /// The cluster's problems. A failure to read them is itself a problem.
    pub async fn health(&self) -> HealthReport {
        self.health_from(self.scheduler.get_health().await).await
    }

    pub(super) async fn health_from(&self, response: client::Result<GetHealthResponse>) -> HealthReport {
        let problems = match response {
            Ok(response) => Ok(response.problems),
            Err(client::Error::Status { code: tonic::Code::Unimplemented, .. }) => self.earlier_problems().await,
            Err(error) => Err(error.into()),
        };
        let mut problems = problems.unwrap_or_else(|error| HealthReport::of_error(&error).0);
        problems.extend(self.foreign_schedulers().await);
        HealthReport::new(problems)
    }

    /// What can be learned from a scheduler leader without the health service.
    async fn earlier_problems(&self) -> Result<Vec<Problem>> {
        let cause = "The scheduler leader runs an earlier release, which does not report all problems.";
        let remedy = "Upgrade all members. The newer features are off until then.";
        let mut problems = vec![problem(UNKNOWN, Severity::Warning, cause, remedy)];
        // The first releases reject this request, and all do without an operator's certificate.
        let text = self.scheduler.explain(0, 0).await.unwrap_or_default();
        let rate = |line: &str| if line.contains("without a quorum") { Severity::Critical } else { Severity::Warning };
        problems.extend(text.lines().map(|line| problem("unclassified", rate(line), line, "")));
        if self.scheduler.is_bootstrapped().await? {
            let stores = self.scheduler.get_all_stores().await?;
            // Either this machine's clock or the timestamps may be ahead of the clock that dated the heartbeats.
            let timestamp_ms = self.now().await.map_or(u64::MAX, storage::mvcc::physical);
            let now = self.scheduler.cluster_time().await?.min(Duration::from_millis(timestamp_ms));
            // A leader that has just taken over has no heartbeats yet.
            let may_run = |store: &&Store| store.last_heartbeat == 0 || !is_overdue(store, now);
            let live: Vec<u64> = stores.iter().filter(may_run).map(|store| store.id).collect();
            let regions = self.scan_regions(b"", b"").await?.into_iter().filter_map(|known| known.region);
            problems.extend(missing_quorums(regions, &live));
        }
        Ok(problems)
    }
}

fn missing_quorums(regions: impl Iterator<Item = Region>, live_stores: &[u64]) -> Option<Problem> {
    let lacks_quorum = |region: &Region| {
        // A joint configuration needs a majority in both halves.
        [PeerRole::IncomingVoter, PeerRole::DemotingVoter].into_iter().any(|half| {
            let voters = || region.peers.iter().filter(|peer| [PeerRole::Voter, half].contains(&peer.role()));
            2 * voters().filter(|peer| live_stores.contains(&peer.store_id)).count() <= voters().count()
        })
    };
    let region_ids: Vec<u64> = regions.filter(lacks_quorum).map(|region| region.id).collect();
    let cause = format!("Regions without a quorum of connected stores: {}.", region_ids.len());
    let found = problem("region-no-quorum", Severity::Critical, cause, "Restart the disconnected stores.");
    (!region_ids.is_empty()).then_some(Problem { region_ids, ..found })
}

fn problem(kind: &str, severity: Severity, cause: impl Into<String>, remedy: impl Into<String>) -> Problem {
    let (cause, remedy) = (cause.into(), remedy.into());
    Problem { kind: kind.to_owned(), severity: severity.into(), cause, remedy, ..Default::default() }
}

fn needs_operator(problem: &Problem) -> bool {
    problem.severity() != Severity::Notice
}

#[cfg(test)]
mod tests {
    use proto::metapb::Peer;

    use super::*;

    #[test]
    fn only_notices_leave_a_cluster_healthy() {
        let verdict = |severity: i32| {
            let report = HealthReport::new(vec![Problem { severity, ..Default::default() }]);
            (report.is_healthy(), report.is_critical())
        };
        let severities = [Severity::Notice.into(), Severity::Warning.into(), Severity::Critical.into(), 99];
        assert_eq!(severities.map(verdict), [(true, false), (false, false), (false, true), (false, false)]);
    }

    #[test]
    fn under_an_earlier_scheduler_the_tool_finds_missing_quorums() {
        let peer = |store_id| Peer { store_id, role: i32::from(store_id == 4), ..Default::default() };
        let region = Region { id: 7, peers: (1..=4).map(peer).collect(), ..Default::default() };
        let named = |live: &[u64]| missing_quorums([region.clone()].into_iter(), live).map(|it| it.region_ids);
        assert_eq!((named(&[1, 2]), named(&[1, 4])), (None, Some(vec![7])), "store 4 has a learner");
    }

    #[test]
    fn a_joint_configuration_needs_a_quorum_in_each_half() {
        let roles = [PeerRole::Voter, PeerRole::Voter, PeerRole::DemotingVoter, PeerRole::IncomingVoter];
        let peer = |(store_id, role): (u64, PeerRole)| Peer { store_id, role: role.into(), ..Default::default() };
        let region = Region { peers: (1..).zip(roles).map(peer).collect(), ..Default::default() };
        let is_named = |live: [u64; 2]| missing_quorums([region.clone()].into_iter(), &live).is_some();
        assert_eq!([[1, 2], [1, 3], [1, 4]].map(is_named), [false, true, true]);
    }

    #[test]
    fn the_json_names_each_kind_of_subject() {
        let plain = || problem("k", Severity::Notice, "c", "r");
        for (found, subject) in [
            (plain(), json!({})),
            (Problem { store_id: 3, ..plain() }, json!({ "store": 3 })),
            (Problem { scheduler: "s".to_owned(), ..plain() }, json!({ "scheduler": "s" })),
            (Problem { region_ids: vec![4, 8], ..plain() }, json!({ "regions": [4, 8] })),
        ] {
            let row = json!({ "kind": "k", "severity": "notice", "subject": subject, "cause": "c", "remedy": "r" });
            assert_eq!(json!(HealthReport::new(vec![found]).to_list()), json!([row]));
        }
    }
}

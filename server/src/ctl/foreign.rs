//! Reports scheduler addresses that belong to another cluster. Only the tool can, because it has the user's list.

use proto::healthpb::{Problem, Severity};

use super::Ctl;

impl Ctl {
    pub(super) async fn foreign_schedulers(&self) -> Vec<Problem> {
        let own = self.scheduler.cluster_id();
        let problem = |(address, other): (String, u64)| Problem {
            kind: "foreign-scheduler".to_owned(),
            severity: Severity::Warning.into(),
            cause: format!("The schedulers disagree: {address} belongs to cluster {other}, not to cluster {own}."),
            remedy: "If it lost its data, stop it, and start it on an empty directory with --join and another \
                     scheduler's address. Otherwise correct --scheduler."
                .to_owned(),
            scheduler: address,
            ..Default::default()
        };
        self.scheduler.foreign_endpoints().await.into_iter().map(problem).collect()
    }
}

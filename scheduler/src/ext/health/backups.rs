//! The problems that scheduled backups report about their pruning.

use proto::pruning_record::PruningRecord;
use storage::text::escape;

use super::{HealthProblem, Kind, Severity, Subject};

pub(super) fn problems(record: &PruningRecord) -> impl Iterator<Item = HealthProblem> + use<> {
    let (destination, key) = (escape(record.destination.as_bytes()), escape(&record.key()));
    let problem = |kind, cause: String, remedy| {
        let remedy = format!("{remedy}. If the job no longer uses this destination, delete the etcd key {key}");
        HealthProblem::new(kind, Severity::Warning, Subject::Cluster, cause, remedy)
    };
    let shrunk = problem(
        Kind::BackupShrunk,
        format!("A backup in {destination} has less than half of an earlier one's data, so the earlier chain stays."),
        "If data was lost, restore the backup that the job's log names. Then add --accept-shrink to one run",
    );
    let unpruned = problem(
        Kind::BackupUnpruned,
        format!("The backups in {destination} are not fully pruned."),
        "The job's log names the chain and the cause. Remove that cause; the next run then prunes",
    );
    record.has_shrunk.then_some(shrunk).into_iter().chain(record.has_failed.then_some(unpruned))
}

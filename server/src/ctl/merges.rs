//! Region merges: `region merge`, and the settings of automatic merges.

use std::time::Instant;

use proto::operatorpb::MergeSettings;
use proto::pdpb::OperatorStatus;

use super::operators::{PATIENCE, PAUSE, name, standing};
use super::schedule::Setting;
use super::{Ctl, Error, Output, Result};

/// The settings by name, with what they do.
pub(super) fn settings(merge: &mut MergeSettings) -> [(&'static str, Setting<'_>, &'static str); 4] {
    [
        ("merge", Setting::Switch(&mut merge.enabled), "merge small regions into their neighbours"),
        (
            "max-merge-region-size",
            Setting::Amount(&mut merge.max_region_mib, "a number of MiB"),
            "size in MiB up to which a region is small",
        ),
        (
            "max-merge-region-keys",
            Setting::Amount(&mut merge.max_region_keys, "a number of keys"),
            "number of keys up to which a region is small",
        ),
        (
            "split-merge-interval-seconds",
            Setting::Seconds(&mut merge.split_merge_interval_seconds),
            "time after a split, or a change of the scheduler leader, in which a region does not merge",
        ),
    ]
}

/// How the scheduler's reason ends when it has cancelled a merge because a store is down.
const SILENT: &str = "has stopped reporting";

impl Ctl {
    /// Merges a region into its neighbour, after moving its replicas to the neighbour's stores, and waits for the result.
    ///
    /// # Errors
    /// The scheduler, which names the obstacle; [`Error::NotDone`] if the merge failed, or is still running after two
    /// minutes.
    pub async fn merge(&self, source_id: u64, target_id: u64) -> Result<Output> {
        let source = self.scheduler.get_region_by_id(source_id).await?.and_then(|known| known.region);
        let mut what = self.scheduler.merge_regions(source_id, target_id).await?;
        // Longer than the scheduler waits for the stores, so that its timeout is reported as one.
        let end = Instant::now() + 2 * PATIENCE;
        let (how, detail) = loop {
            let operators = self.scheduler.list_operators().await?;
            let own = operators.into_iter().find(|known| known.region_id == source_id && known.description == what);
            let Some(own) = own else {
                // A new scheduler leader knows no merges, and may need a while to learn of the regions' leaders.
                let resubmitted = self.scheduler.merge_regions(source_id, target_id).await;
                if let Some(source) = &source
                    && let Some(known) = self.scheduler.get_region(&source.start_key).await?
                    && known.region.is_some_and(|owner| owner.id == target_id)
                {
                    return Ok(standing(source_id, what, OperatorStatus::Success));
                }
                if Instant::now() >= end {
                    let cause = resubmitted.err().map(|error| error.to_string()).unwrap_or_default();
                    break ("outcome unknown, because the scheduler leader changed", cause);
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            match own.status() {
                OperatorStatus::Success => return Ok(standing(source_id, what, OperatorStatus::Success)),
                OperatorStatus::Running if Instant::now() < end => tokio::time::sleep(PAUSE).await,
                OperatorStatus::Running => break ("still running after two minutes", own.reason),
                OperatorStatus::Cancel if self.is_long_job && own.reason.ends_with(SILENT) && Instant::now() < end => {
                    // The scheduler refuses until the store has restarted.
                    if let Ok(resubmitted) = self.scheduler.merge_regions(source_id, target_id).await {
                        what = resubmitted;
                    }
                    tokio::time::sleep(PAUSE).await;
                }
                OperatorStatus::Timeout => break ("timed out; remove the cause and repeat the command", own.reason),
                status => break (name(status), own.reason),
            }
        };
        if !detail.is_empty() {
            what += &format!(" ({detail})");
        }
        Err(Error::NotDone { region_id: source_id, what, how })
    }

    /// `None` if the scheduler runs a version without merges.
    pub(super) async fn merge_settings(&self) -> Result<Option<MergeSettings>> {
        match self.scheduler.get_merge_settings().await {
            Err(client::Error::Status { code: tonic::Code::Unimplemented, .. }) => Ok(None),
            settings => Ok(Some(settings?)),
        }
    }
}

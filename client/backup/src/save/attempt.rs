//! Planning a backup, and resuming the plan of an interrupted one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::{BackupOptions, delete_all, not_empty};
use crate::chain::{Chain, unix_time};
use crate::cluster::{Hold, Source};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names::{self, Role};
use crate::format::{Checkpoint, DataFile, Decoded, Header, Plan};
use crate::model::{Dataset, KeyRange, Keyspace, Kind, Scope};
use crate::verify::find_damaged;
use crate::work::{Work, parallel};

/// The most ranges of one dataset. With more regions, a range spans several.
const MAX_RANGES: usize = 1024;
/// No run is assumed to work on an attempt of this age any more.
const ABANDONED_AFTER: Duration = Duration::from_secs(2 * 24 * 3600);
/// Timestamps stay ahead of the cluster time after a fast clock. Up to this lead, a timestamp dates its backup.
const NEGLIGIBLE_LEAD: Duration = Duration::from_secs(30);

/// A backup at one timestamp, and how far it is.
pub(super) struct Attempt {
    pub(super) id: String,
    pub(super) header: Header,
    /// Together with `finished`, these cover every key exactly once.
    pub(super) remaining: Vec<(Dataset, KeyRange)>,
    pub(super) finished: Vec<Checkpoint>,
}

/// A backup of one keyspace holds only that keyspace, which a certificate that is limited to it permits.
async fn hold<S: Source>(source: &S, attempt: &str, only: Option<&Keyspace>, timestamp: u64) -> Result<S::Hold> {
    let name = format!("tinykv_backup_{attempt}");
    match only {
        Some(keyspace) => source.hold_keyspace(keyspace, &name, timestamp).await,
        None => source.hold(&name, timestamp).await,
    }
}

async fn keyspaces_in<S: Source>(source: &S, scope: &Scope) -> Result<Vec<Keyspace>> {
    match scope {
        Scope::Everything => source.keyspaces().await,
        Scope::ApiV1 => Ok(Vec::new()),
        Scope::Keyspace(name) => source.keyspace(name).await?.map(|keyspace| vec![keyspace]).ok_or_else(|| {
            Error::Refused(format!("the cluster has no keyspace {name:?}; see `tinykv-ctl keyspace list`"))
        }),
    }
}

/// The age of a snapshot, by the cluster's clock.
async fn age<S: Source>(source: &S, header: &Header) -> Result<Duration> {
    Ok(unix_time(source.timestamp().await?).saturating_sub(unix_time(header.timestamp)))
}

/// The keyspaces of the scope's transactional datasets.
fn transactional(scope: &Scope, keyspaces: &[Keyspace]) -> Vec<Option<u32>> {
    let datasets = scope.datasets(keyspaces).into_iter().filter(|dataset| dataset.kind == Kind::Transactional);
    datasets.map(|dataset| dataset.keyspace).collect()
}

impl Attempt {
    /// Chooses a timestamp, holds it, and writes the plan. An attempt starts right after a range deletion, to finish
    /// before the next. The last one instead waits for a series of them to end.
    pub(super) async fn start<S: Source>(
        source: &S,
        chain: &Chain,
        options: &BackupOptions,
        is_last: bool,
    ) -> Result<(Self, S::Hold)> {
        let keyspaces = keyspaces_in(source, &options.scope).await?;
        if !options.allow_range_deletions {
            let wait = |keyspace| {
                let source = source.clone();
                async move {
                    match is_last {
                        true => source.await_range_deletions(keyspace).await,
                        false => source.await_running_range_deletions(keyspace).await,
                    }
                }
            };
            parallel(options.work.jobs.get(), transactional(&options.scope, &keyspaces), wait).await?;
        }
        let (id, timestamp) = (names::new_id(), source.timestamp().await?);
        let hold = hold(source, &id, options.scope.only_keyspace(&keyspaces), timestamp).await?;
        match Self::write_plan(source, chain, options, &id, timestamp).await {
            Ok(Plan { header, ranges }) => {
                options.work.observer.note(&format!("Backing up at timestamp {timestamp}: {}", header.scope));
                Ok((Self { id, header, remaining: ranges, finished: Vec::new() }, hold))
            }
            Err(error) => {
                let _expires_otherwise = hold.release().await;
                Err(error)
            }
        }
    }

    async fn write_plan<S: Source>(
        source: &S,
        chain: &Chain,
        options: &BackupOptions,
        id: &str,
        timestamp: u64,
    ) -> Result<Plan> {
        let now = source.cluster_time().await?;
        // Listed after the timestamp was taken, so the list has every keyspace with data at that timestamp.
        let keyspaces = keyspaces_in(source, &options.scope).await?;
        let ranges_of = |dataset: Dataset| {
            let source = source.clone();
            async move {
                let boundaries = source.boundaries(dataset).await?;
                let stride = boundaries.len().div_ceil(MAX_RANGES).max(1);
                let ranges = KeyRange::default().cut(boundaries.into_iter().step_by(stride));
                Ok(ranges.into_iter().map(|range| (dataset, range)).collect::<Vec<_>>())
            }
        };
        let ranges = parallel(options.work.jobs.get(), options.scope.datasets(&keyspaces), ranges_of).await?.concat();
        let header = Header {
            number: chain.length() + 1,
            parent: chain.manifests.last().map(|parent| parent.id.clone()),
            cluster_id: source.cluster_id(),
            timestamp,
            unix_seconds: (unix_time(timestamp) > now + NEGLIGIBLE_LEAD).then_some(now.as_secs()),
            scope: options.scope.clone(),
            keyspaces,
        };
        let plan = Plan { header, ranges };
        let contents = plan.header.encode(&plan, chain.destination.keys());
        chain.destination.put(&names::plan(plan.header.number, id), contents).await?;
        Ok(plan)
    }
}

/// What earlier runs left in the directory of the next backup.
pub(super) struct Unfinished {
    paths: Vec<String>,
    /// The attempts with a readable plan, newest first.
    attempts: Vec<(String, Header)>,
}

impl Unfinished {
    pub(super) async fn find(destination: &Destination, number: u32) -> Result<Self> {
        let paths = destination.list(&names::directory(number)).await?;
        let mut attempts = Vec::new();
        for path in &paths {
            match names::parse(number, path) {
                None if *path == names::manifest(number) => return Err(super::commit::overtaken(destination, number)),
                None => return Err(not_empty(destination, path)),
                Some((id, Role::Plan)) => {
                    let plan = read::<Plan>(destination, path).await?;
                    attempts.extend(plan.map(|plan| (id.to_owned(), plan.document.header)));
                }
                Some(_) => {}
            }
        }
        attempts.sort_by_key(|(_, header)| std::cmp::Reverse(header.timestamp));
        Ok(Self { paths, attempts })
    }

    /// Continues the newest attempt at the same backup, if its timestamp can still be read. Otherwise says why not.
    pub(super) async fn resume<S: Source>(
        &self,
        source: &S,
        chain: &Chain,
        options: &BackupOptions,
    ) -> Result<Option<(Attempt, S::Hold)>> {
        let (destination, observer) = (&chain.destination, &options.work.observer);
        let afresh = |reason: &str| {
            observer.note(&format!("The unfinished backup in {destination} is not resumed: {reason}. Starting afresh"));
        };
        let parent = chain.manifests.last().map(|parent| &parent.id);
        let is_same = |header: &Header| {
            header.cluster_id == source.cluster_id()
                && header.scope == options.scope
                && header.parent.as_ref() == parent
        };
        let Some((id, header)) = self.attempts.iter().find(|(_, header)| is_same(header)) else {
            match self.attempts.first() {
                Some((_, other)) if other.cluster_id != source.cluster_id() => afresh("it is of another cluster"),
                Some((_, other)) if other.scope != options.scope => afresh(&format!("it covers {}", other.scope)),
                Some(_) => afresh("it belongs to another chain"),
                None if !self.paths.is_empty() => afresh("its plan is missing or damaged"),
                None => {}
            }
            return Ok(None);
        };
        let Some(plan) = read::<Plan>(destination, &names::plan(header.number, id)).await? else { return Ok(None) };
        if plan.is_encrypted != destination.keys().is_some() {
            afresh("it is not encrypted");
            return Ok(None);
        }
        if let Some(limit) = options.resume_within
            && age(source, header).await? >= limit
        {
            afresh("its snapshot is too old for this run; see --resume-within");
            return Ok(None);
        }
        // The earlier run may have allowed range deletions.
        for keyspace in transactional(&header.scope, &header.keyspaces) {
            if !options.allow_range_deletions && source.has_range_deletion_since(keyspace, header.timestamp).await? {
                afresh("a range deletion has removed data from its snapshot");
                return Ok(None);
            }
        }
        let hold = match hold(source, id, header.only_keyspace(), header.timestamp).await {
            Err(Error::HoldRefused(reason)) => {
                afresh(&format!("garbage collection has passed its timestamp ({reason})"));
                return Ok(None);
            }
            hold => hold?,
        };
        let attempt = self.progress(chain, id, plan.document, &options.work).await?;
        let saved: u64 = attempt.finished.iter().map(|checkpoint| checkpoint.contents.bytes()).sum();
        observer.note(&format!(
            "Resuming the backup at timestamp {}: {}; {saved} bytes are already saved",
            header.timestamp, header.scope
        ));
        Ok(Some((attempt, hold)))
    }

    /// Follows the checkpoints from the start of each planned range.
    async fn progress(&self, chain: &Chain, id: &str, plan: Plan, work: &Work) -> Result<Attempt> {
        let mut paths = self.paths.clone();
        paths.retain(|path| names::parse(plan.header.number, path) == Some((id, Role::Checkpoint)));
        let load = |path: String| {
            let destination = chain.destination.clone();
            async move { Ok(read::<Checkpoint>(&destination, &path).await?.map(|read| read.document)) }
        };
        let checkpoints: Vec<_> = parallel(work.jobs.get(), paths, load).await?.into_iter().flatten().collect();
        let files = checkpoints.iter().flat_map(|checkpoint| checkpoint.files.clone()).collect();
        let damaged = find_damaged(chain, files, work).await?;
        let damaged: BTreeSet<_> = damaged.into_iter().map(|DataFile { path, .. }| path).collect();
        // Concurrent runs may have saved the same part. Any of their checkpoints will do.
        let mut by_start: BTreeMap<(Dataset, Bytes), Checkpoint> = BTreeMap::new();
        for checkpoint in checkpoints {
            if !checkpoint.files.iter().any(|file| damaged.contains(&file.path)) {
                by_start.insert((checkpoint.dataset, checkpoint.range.start.clone()), checkpoint);
            }
        }
        let mut attempt =
            Attempt { id: id.to_owned(), header: plan.header, remaining: Vec::new(), finished: Vec::new() };
        for (dataset, mut rest) in plan.ranges {
            loop {
                let Some(checkpoint) = by_start.remove(&(dataset, rest.start.clone())) else {
                    attempt.remaining.push((dataset, rest));
                    break;
                };
                rest.start = checkpoint.range.end.clone();
                attempt.finished.push(checkpoint);
                if rest.start == rest.end {
                    break;
                }
            }
        }
        Ok(attempt)
    }

    /// Deletes old attempts, whose files could otherwise fill the destination so that no run ever completes.
    pub(super) async fn delete_abandoned<S: Source>(&self, source: &S, chain: &Chain) -> Result<()> {
        for (id, header) in &self.attempts {
            if age(source, header).await? >= ABANDONED_AFTER {
                // The plan goes last, because it dates the rest.
                let plan = names::plan(header.number, id);
                let is_part = |path: &&String| names::parse(header.number, path).is_some_and(|(of, _)| of == id);
                let others = self.paths.iter().filter(is_part).filter(|path| **path != plan).cloned().collect();
                delete_all(&chain.destination, others).await?;
                chain.destination.delete(&plan).await?;
                chain.destination.remove_temporaries(&format!("{}/{id}", names::directory(header.number))).await;
            }
        }
        Ok(())
    }

    /// Removes the holds of the attempts that `finished` has made obsolete. Those that remain expire.
    pub(super) async fn release_holds<S: Source>(&self, source: &S, finished: &str) {
        for (id, header) in &self.attempts {
            if id != finished
                && header.cluster_id == source.cluster_id()
                && let Ok(hold) = hold(source, id, header.only_keyspace(), header.timestamp).await
            {
                let _expires_otherwise = hold.release().await;
            }
        }
    }
}

/// Reads a plan or checkpoint. A damaged one counts as missing, which only repeats its work.
async fn read<T: serde::de::DeserializeOwned>(destination: &Destination, path: &str) -> Result<Option<Decoded<T>>> {
    match destination.document(path).await {
        Err(Error::Damaged { .. }) => Ok(None),
        other => other,
    }
}

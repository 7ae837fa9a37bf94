//! Taking a backup.
//!
//! An *attempt* is a plan at one timestamp. A *run* is one call of [`back_up`], which starts or resumes an attempt.
//!
//! Invariants, which also make concurrent runs safe:
//! - Every file but the manifest has a name that no other run writes, and is written before a file that refers to it.
//! - The manifest is written last, and only if there is none.
//! - Before that, every file that the backup needs has been written or read by this run.
//! - Nothing is deleted until there is a manifest, and then only files that it does not list. The exception is a
//!   scheduled run, which first deletes the attempts that were abandoned days ago.

mod attempt;
mod commit;
mod range;

use std::sync::Arc;
use std::time::Duration;

use self::attempt::{Attempt, Unfinished};
pub(crate) use self::commit::delete_all;
use self::range::Run;
use crate::chain::{BackupInfo, Chain, MAX_CHAIN, Survey};
use crate::cluster::{Hold, Source, retried};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::{DataFile, Header, Manifest, names};
use crate::model::{Contents, Scope};
use crate::verify::{Depth, check_each, verify_files};
use crate::work::{Work, parallel};

/// How many snapshots a run tries while range deletions tear them.
const MAX_ATTEMPTS: usize = 4;

/// What [`back_up`] saves, and how.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct BackupOptions {
    /// What the backup covers. All backups of a chain have the same scope.
    pub scope: Scope,
    /// Whether the backup may extend an existing chain. In an empty destination it is still a full one.
    pub incremental: bool,
    /// Parallelism, rate limit and progress.
    pub work: Work,
    /// An interrupted backup is resumed only if its snapshot is younger than this. `None` is no limit.
    pub resume_within: Option<Duration>,
    /// Whether the backup may lack any part of the data that a range deletion removes while it runs.
    pub allow_range_deletions: bool,
    pub(crate) is_scheduled: bool,
}

/// Adds a backup to `destination`, or resumes an interrupted one.
///
/// # Errors
/// [`Error::Refused`] if the destination holds other files, or a chain that this backup may not extend.
/// [`Error::Interrupted`] if the same call can resume the backup.
pub async fn back_up<S: Source>(source: &S, destination: &Destination, options: &BackupOptions) -> Result<BackupInfo> {
    if let Some(doubt) = destination.doubt() {
        options.work.observer.note(&format!("Warning: {doubt}"));
    }
    let top = destination.reach(&options.work.observer).await?;
    if top.iter().any(|name| names::chain_number_of(name).is_some()) {
        return Err(Error::Refused(format!(
            "{destination} holds scheduled backups; add to them with --keep, or give an empty destination"
        )));
    }
    let survey = Survey::of(destination, None).await?;
    check_destination(&survey, source.cluster_id(), options)?;
    if options.incremental && survey.chain.length() == 0 {
        options
            .work
            .observer
            .note(&format!("{destination} holds no complete backup yet, so this one is a full backup"));
    }
    let manifest = extend(source, survey.chain, options).await?;
    record(source, &manifest.header, options).await;
    Ok(manifest.info(destination))
}

/// Adds a backup to a chain that the caller has checked.
pub(crate) async fn extend<S: Source>(source: &S, chain: Chain, options: &BackupOptions) -> Result<Manifest> {
    let (chain, observer) = (Arc::new(chain), &options.work.observer);
    let unfinished = Unfinished::find(&chain.destination, chain.length() + 1).await?;
    // Before the timestamp is chosen, because a restore may finish in between.
    report_unfinished_restores(source, &options.work).await;
    let mut resumed = unfinished.resume(source, &chain, options).await?;
    if options.is_scheduled && resumed.is_none() {
        unfinished.delete_abandoned(source, &chain).await?;
    }
    // The holds of torn attempts stay too. A SQL layer deletes ranges as GC advances, and so runs out of them.
    let mut holds = Vec::new();
    let (outcome, attempt) = loop {
        let (attempt, hold) = match resumed.take() {
            Some(resumed) => resumed,
            None => Attempt::start(source, &chain, options, holds.len() + 1 == MAX_ATTEMPTS).await?,
        };
        let run = Arc::new(Run::new(source, &chain, &attempt, options));
        let outcome = finish(&run, attempt, &hold).await;
        holds.push(hold);
        match outcome {
            Err(Error::RangeDeleted) if holds.len() < MAX_ATTEMPTS => {
                observer.note("A range deletion has removed data from the snapshot. Starting afresh");
            }
            Err(error @ (Error::Storage { .. } | Error::Cluster { .. }))
                if options.resume_within != Some(Duration::ZERO) =>
            {
                // The hold stays until it expires, so that the backup can be resumed.
                return Err(Error::Interrupted(Box::new(error)));
            }
            // The run that has won has deleted this one's files.
            Err(Error::Damaged { .. }) if chain.destination.get(&names::manifest(run.number)).await?.is_some() => {
                break (Err(commit::overtaken(&chain.destination, run.number)), run.attempt.clone());
            }
            outcome => break (outcome, run.attempt.clone()),
        }
    };
    for hold in holds {
        if let Err(error) = hold.release().await {
            observer.note(&format!("The backup's service safe point could not be removed, and will expire: {error}"));
        }
    }
    if outcome.is_ok() {
        unfinished.release_holds(source, &attempt).await;
    }
    outcome
}

/// Tells the cluster's monitoring of a good backup. A failure only warns, because the backup is complete.
pub(crate) async fn record<S: Source>(source: &S, header: &Header, options: &BackupOptions) {
    let scope = header.recorded_scope();
    let name = format!("{}/{scope}", if options.is_scheduled { "scheduled" } else { "manual" });
    if let Err(error) = retried(|| source.record_backup(&name, header.time().as_secs())).await {
        options.work.observer.note(&format!("Warning: the cluster's status will not show this backup: {error}"));
    }
}

/// Only warns, because the rest of the cluster's data still needs its backup.
async fn report_unfinished_restores<S: Source>(source: &S, work: &Work) {
    match source.unfinished_restores().await {
        Ok(restores) => restores.iter().for_each(|restore| {
            work.observer.note(&format!(
                "Warning: the cluster has an unfinished restore ({restore}), so this backup may hold only part of \
                 that data. Finish the restore, and back up again"
            ));
        }),
        Err(error) => work.observer.note(&format!("Cannot check for unfinished restores: {error}")),
    }
}

fn check_destination(survey: &Survey, cluster_id: u64, options: &BackupOptions) -> Result<()> {
    let (chain, destination) = (&survey.chain, &survey.chain.destination);
    if chain.length() == 0 {
        return survey.foreign.as_ref().map_or(Ok(()), |name| Err(not_empty(destination, name)));
    }
    Err(Error::Refused(if !options.incremental {
        format!("{destination} already holds a backup; add to it with --incremental, or give an empty destination")
    } else if chain.lacks_encryption() {
        format!("the backups in {destination} are not encrypted; take an encrypted one into an empty destination")
    } else if chain.length() >= MAX_CHAIN {
        format!(
            "{destination} holds {MAX_CHAIN} backups, which is the limit; take a full backup into an empty destination"
        )
    } else {
        return check_origin(chain, cluster_id, &options.scope);
    }))
}

/// Checks that the chain's backups are of this cluster and scope.
pub(crate) fn check_origin(chain: &Chain, cluster_id: u64, scope: &Scope) -> Result<()> {
    let destination = &chain.destination;
    Err(Error::Refused(match chain.manifests.last().map(|manifest| &manifest.header) {
        Some(last) if last.cluster_id != cluster_id => format!(
            "{destination} holds a backup of another cluster ({}, and this is {cluster_id}); take a full backup into an \
             empty destination",
            last.cluster_id
        ),
        Some(last) if last.scope != *scope => format!(
            "the backups in {destination} cover {}, but this one would cover {scope}; use the same --keyspace, or an \
             empty destination",
            last.scope
        ),
        _ => return Ok(()),
    }))
}

pub(crate) fn not_empty(destination: &Destination, foreign: &str) -> Error {
    Error::Refused(format!(
        "{destination} is not empty: {foreign:?} is not part of a backup; give an empty or new directory or prefix"
    ))
}

/// Saves the remaining ranges, and writes the manifest.
async fn finish<S: Source>(run: &Arc<Run<S>>, attempt: Attempt, hold: &S::Hold) -> Result<Manifest> {
    let Attempt { header, remaining, finished, .. } = attempt;
    run.work.observer.phase("Backing up", remaining.len() as u64, None);
    let jobs = run.work.merging_jobs(run.chain.length());
    let saved = parallel(jobs, remaining, |(dataset, range)| run.clone().save(dataset, range)).await?;

    let (destination, contents) = (&run.chain.destination, Contents::default());
    let is_encrypted = destination.keys().is_some();
    let mut manifest = Manifest { id: run.id.clone(), header, contents, files: Vec::new(), is_encrypted };
    for checkpoint in finished.into_iter().chain(saved.into_iter().flatten()) {
        manifest.contents += checkpoint.contents;
        manifest.files.extend(checkpoint.files);
    }
    manifest.files.sort_unstable_by(|one, other| (one.dataset, &one.first).cmp(&(other.dataset, &other.first)));
    // If this process was suspended until the hold expired, the scans may have missed collected versions.
    hold.confirm().await?;

    // A restore checks every file of the chain, including those that the comparison did not need.
    let unread = run.chain.unread_files();
    if !unread.is_empty() {
        verify_files(&run.chain, unread, Depth::Records, &run.work).await?;
    }
    if run.reads_back {
        let read = |file: DataFile| {
            let destination = destination.clone();
            async move { destination.records(&file).await.map(drop) }
        };
        check_each(manifest.files.clone(), &run.work, read).await?;
    }
    commit::commit(run, &manifest).await?;
    Ok(manifest)
}

//! Taking a backup.
//!
//! An *attempt* is a plan at one timestamp. A *run* is one call of [`back_up`], which starts or resumes an attempt.
//!
//! Invariants, which also make concurrent runs safe:
//! - Every file but the manifest has a name that no other run writes, and is written before a file that refers to it.
//! - The manifest is written last, and only if there is none.
//! - Nothing is deleted until there is a manifest, and then only files that it does not list.

mod attempt;
mod commit;
mod range;

use std::sync::Arc;

use self::attempt::{Attempt, Unfinished};
use self::range::Run;
use crate::chain::{BackupInfo, MAX_CHAIN, Survey};
use crate::cluster::{Hold, Source};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::Manifest;
use crate::model::{Contents, Scope};
use crate::work::{Work, parallel};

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
}

/// Adds a backup to `destination`, or resumes an interrupted one.
///
/// # Errors
/// [`Error::Refused`] if the destination holds other files, or a chain that this backup may not extend.
/// [`Error::Interrupted`] if the same call can resume the backup.
pub async fn back_up<S: Source>(source: &S, destination: &Destination, options: &BackupOptions) -> Result<BackupInfo> {
    let survey = Survey::of(destination, None).await?;
    check_destination(&survey, source.cluster_id(), options)?;
    let (chain, observer) = (Arc::new(survey.chain), &options.work.observer);
    let unfinished = Unfinished::find(destination, chain.length() + 1).await?;
    if options.incremental && chain.length() == 0 {
        observer.note(&format!("{destination} holds no complete backup yet, so this one is a full backup"));
    }
    // Before the timestamp is chosen, because a restore may finish in between.
    report_unfinished_restores(source, &options.work).await;
    let (attempt, hold) = match unfinished.resume(source, &chain, options).await? {
        Some(resumed) => resumed,
        None => Attempt::start(source, &chain, options).await?,
    };
    let run = Arc::new(Run::new(source, &chain, &attempt, &options.work));

    let outcome = match finish(&run, attempt, &hold).await {
        Err(error @ (Error::Storage { .. } | Error::Cluster { .. })) => {
            // The hold stays until it expires, so that the backup can be resumed.
            return Err(Error::Interrupted(Box::new(error)));
        }
        outcome => outcome,
    };
    if let Err(error) = hold.release().await {
        observer.note(&format!("The backup's service safe point could not be removed, and will expire: {error}"));
    }
    if outcome.is_ok() {
        unfinished.release_holds(source, &run.attempt).await;
    }
    outcome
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
    let destination = &survey.chain.destination;
    Err(Error::Refused(match (survey.chain.manifests.last().map(|manifest| &manifest.header), &survey.foreign) {
        (None, None) => return Ok(()),
        (None, Some(name)) => return Err(not_empty(destination, name)),
        (Some(_), _) if !options.incremental => {
            format!("{destination} already holds a backup; add to it with --incremental, or give an empty destination")
        }
        (Some(last), _) if last.cluster_id != cluster_id => format!(
            "{destination} holds a backup of another cluster ({}, and this is {cluster_id}); take a full backup into an \
             empty destination",
            last.cluster_id
        ),
        (Some(last), _) if last.scope != options.scope => format!(
            "the backups in {destination} cover {}, but this one would cover {}; use the same --keyspace, or an empty \
             destination",
            last.scope, options.scope
        ),
        (Some(last), _) if last.number >= MAX_CHAIN => format!(
            "{destination} holds {MAX_CHAIN} backups, which is the limit; take a full backup into an empty destination"
        ),
        (Some(_), _) => return Ok(()),
    }))
}

fn not_empty(destination: &Destination, foreign: &str) -> Error {
    Error::Refused(format!(
        "{destination} is not empty: {foreign:?} is not part of a backup; give an empty or new directory or prefix"
    ))
}

/// Saves the remaining ranges, and writes the manifest.
async fn finish<S: Source>(run: &Arc<Run<S>>, attempt: Attempt, hold: &S::Hold) -> Result<BackupInfo> {
    let Attempt { header, remaining, finished, .. } = attempt;
    run.work.observer.phase("Backing up", remaining.len() as u64, None);
    let jobs = run.work.merging_jobs(run.chain.length());
    let saved = parallel(jobs, remaining, |(dataset, range)| run.clone().save(dataset, range)).await?;

    let mut manifest = Manifest { id: run.id.clone(), header, contents: Contents::default(), files: Vec::new() };
    for checkpoint in finished.into_iter().chain(saved.into_iter().flatten()) {
        manifest.contents += checkpoint.contents;
        manifest.files.extend(checkpoint.files);
    }
    manifest.files.sort_unstable_by(|one, other| (one.dataset, &one.first).cmp(&(other.dataset, &other.first)));
    // If this process was suspended until the hold expired, the scans may have missed collected versions.
    hold.confirm().await?;
    commit::commit(run, &manifest).await?;
    Ok(manifest.info())
}

//! Restoring a backup.
//!
//! Invariants:
//! - Nothing is written until all selected files are verified, and the target is known to hold no other data.
//! - A marker in the target names the backup and the selection from before the first write until after the last one.
//! - The marker only permits a resume. The progress comes from comparing the target with the backup, so a stale marker
//!   can neither skip keys nor overwrite foreign ones.
//! - A restore whose marker has vanished, or was set by another run, stops writing keys. It succeeds only after such a
//!   comparison.

mod keyspaces;
mod marker;
mod selection;
mod unit;
mod window;

use std::sync::Arc;

use self::keyspaces::Keyspaces;
use self::marker::Marker;
use self::selection::Selection;
use self::unit::{Loader, Tally, Unit};
use crate::chain::{BackupInfo, Chain};
use crate::cluster::Target;
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names::new_id;
use crate::model::{Contents, Dataset, KeyRange, Scope, State};
use crate::series::Series;
use crate::verify::{Depth, find_damaged, report_unused_key, verify_files};
use crate::work::{Work, parallel};

/// What [`restore`] writes, and how.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The number of the backup; by default the newest.
    pub backup: Option<u32>,
    /// The part of the backup; by default all that it covers.
    pub scope: Option<Scope>,
    /// Limits raw and transactional keys. In a backup of everything, a range without a scope selects API V1 data.
    pub range: KeyRange,
    /// Parallelism, rate limit and progress.
    pub work: Work,
    /// The name in the target of the one keyspace that is restored; by default its own.
    pub new_name: Option<String>,
    /// Whether the key ranges of damaged data files are left out, instead of failing the restore.
    pub skip_damaged: bool,
}

/// The result of a restore.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Restored {
    /// The backup.
    pub backup: BackupInfo,
    /// The part of it that was restored.
    pub scope: Scope,
    /// The names of the restored keyspaces.
    pub keyspaces: Vec<String>,
    /// The restored data, including what an interrupted restore wrote.
    pub contents: Contents,
    /// The raw keys that were skipped because they have expired.
    pub expired: u64,
    /// The key ranges of the damaged files that were skipped, in words.
    pub skipped: Vec<String>,
}

/// Writes a backup to an empty part of a cluster, or resumes an interrupted restore. It only reads `destination`. Of
/// scheduled backups, it restores the newest.
///
/// # Errors
/// [`Error::Interrupted`] if the same call can resume the restore. After any other error, nothing was written.
pub async fn restore<T: Target>(target: &T, destination: &Destination, options: &RestoreOptions) -> Result<Restored> {
    let work = &options.work;
    let chain = match Series::find(destination, options.backup, work).await? {
        Some(series) => series.newest(work).await?,
        None => Chain::up_to(destination, options.backup).await?,
    };
    report_unused_key(&chain, work);
    let manifest = chain.manifests.last().expect("invariant: the chain is not empty");
    let (backup, selection) = (manifest.info(&chain.destination), Selection::new(manifest, options)?);
    let keyspaces = Keyspaces::find(target, &selection).await?;
    let description = format!("backup {} in {}, run {}", backup.number, backup.location, new_id());
    let closed = selection.keyspaces.iter().filter(|keyspace| keyspace.state != State::Enabled);
    let closed_keyspaces = closed.map(|keyspace| keyspace.id).collect();
    let marker = Marker { name: selection.marker(manifest), description, closed_keyspaces };
    if !target.has_marker(&marker.name).await? {
        // Verification may take long, so the likeliest mistake is reported before it.
        check_empty(target, &selection, &keyspaces, work).await?;
    }
    let chain = verified(chain, &selection, options).await?;

    // Another run may have started or finished during the verification.
    let is_resumed = target.has_marker(&marker.name).await?;
    let mut keyspaces = Keyspaces::find(target, &selection).await?;
    let loader = Arc::new(Loader::new(target, &chain, work, marker.clone()));
    let mut units = selection.units(&chain, work.sizes.region);
    let mut tally = Tally::default();
    if is_resumed {
        work.observer.note(&format!("Resuming the restore of backup {}: {}", backup.number, selection.scope));
        marker.set(target).await?;
        keyspaces.load_claims(target, &marker).await?;
        units = unfinished(&loader, units, &keyspaces, &mut tally).await?;
    } else {
        check_empty(target, &selection, &keyspaces, work).await?;
        marker.begin(target).await?;
        work.observer.note(&format!("Restoring backup {}: {}", backup.number, selection.scope));
    }
    match keyspaces.create_missing(target, &marker, work.observer.as_ref()).await {
        // With an invalid name or without permission, there is nothing to resume.
        Err(error @ Error::Cluster { is_retryable: false, .. }) if !is_resumed && keyspaces.created.is_empty() => {
            marker.remove(target).await?;
            return Err(error);
        }
        created => created.map_err(|error| Error::Interrupted(Box::new(error)))?,
    }
    let is_whole = selection.scope == backup.scope && selection.range == KeyRange::default();
    let expected = (is_whole && !is_resumed).then(|| backup.contents.bytes());
    let written = async {
        tally += write(&loader, units, &keyspaces, expected).await?;
        // Either another restore has run meanwhile, or the scheduler has lost its etcd keys and keyspaces.
        if !marker.is_held(target).await? {
            check_complete(&loader, &selection, selection.units(&chain, work.sizes.region), &keyspaces).await?;
        }
        marker.finish(target).await
    };
    written.await.map_err(|error| Error::Interrupted(Box::new(error)))?;
    let keyspaces = selection.keyspaces.into_iter().map(|keyspace| keyspace.name).collect();
    let skipped = chain.skipped.iter().map(|(_, file)| chain.describe(file)).collect();
    let Tally { contents, expired } = tally;
    Ok(Restored { backup, scope: selection.scope, keyspaces, contents, expired, skipped })
}

/// Checks the files that the selection needs.
async fn verified(mut chain: Chain, selection: &Selection, options: &RestoreOptions) -> Result<Arc<Chain>> {
    let files = selection.datasets.iter().flat_map(|dataset| chain.files_in(*dataset, &selection.range));
    let files = files.cloned().collect();
    if options.skip_damaged {
        let damaged = find_damaged(&chain, files, &options.work).await?;
        chain.skip(&damaged);
        return Ok(Arc::new(chain));
    }
    // After a key rotation, a manifest's key need not be that of its files.
    let is_encrypted = chain.manifests.iter().any(|manifest| manifest.is_encrypted);
    let (chain, depth) = (Arc::new(chain), if is_encrypted { Depth::Records } else { Depth::Checksum });
    verify_files(&chain, files, depth, &options.work).await?;
    Ok(chain)
}

async fn check_empty<T: Target>(target: &T, selection: &Selection, keyspaces: &Keyspaces, work: &Work) -> Result<()> {
    let existing: Vec<Dataset> =
        selection.datasets.iter().filter_map(|dataset| keyspaces.in_target(*dataset)).collect();
    let probe = |dataset: Dataset| {
        let (target, range, place) = (target.clone(), selection.range.clone(), keyspaces.describe(dataset));
        async move {
            let Some(key) = target.any_key(dataset, range).await? else { return Ok(()) };
            Err(Error::Refused(format!(
                "the target is not empty: {place} include \"{}\". Nothing was written. Restore into a new cluster, \
                 select an empty part with --keyspace, --from and --to, or restore a keyspace under another name with --as",
                key.escape_ascii()
            )))
        }
    };
    parallel(work.jobs.get(), existing, probe).await.map(drop)
}

async fn check_complete<T: Target>(
    loader: &Arc<Loader<T>>,
    selection: &Selection,
    units: Vec<Unit>,
    earlier: &Keyspaces,
) -> Result<()> {
    let mut keyspaces = Keyspaces::find(&loader.target, selection).await?;
    keyspaces.created = earlier.created.clone();
    if !unfinished(loader, units, &keyspaces, &mut Tally::default()).await?.is_empty() {
        return loader.marker.fail_incomplete(&loader.target, &keyspaces.created).await;
    }
    if loader.marker.has_receipt(&loader.target).await? {
        return Ok(());
    }
    loader.marker.set(&loader.target).await?;
    keyspaces.create_missing(&loader.target, &loader.marker, loader.work.observer.as_ref()).await?;
    keyspaces.restore_states(&loader.target).await
}

/// Compares the target with the backup. Returns the units that lack keys, and adds the others to `tally`.
async fn unfinished<T: Target>(
    loader: &Arc<Loader<T>>,
    units: Vec<Unit>,
    keyspaces: &Keyspaces,
    tally: &mut Tally,
) -> Result<Vec<Unit>> {
    loader.work.observer.phase("Comparing", units.len() as u64, None);
    let compare = |unit: Unit| {
        let place = keyspaces.in_target(unit.dataset).map(|dataset| (dataset, keyspaces.describe(dataset)));
        let loader = loader.clone();
        async move {
            let complete = match place {
                Some((dataset, description)) => loader.compare(&unit, dataset, &description).await?,
                None => None,
            };
            loader.work.observer.advance(1, 0);
            Ok((unit, complete))
        }
    };
    let mut remaining = Vec::new();
    for (unit, complete) in parallel(loader.jobs(), units, compare).await? {
        match complete {
            Some(found) => *tally += found,
            None => remaining.push(unit),
        }
    }
    Ok(remaining)
}

/// Creates the regions, and writes the units.
async fn write<T: Target>(
    loader: &Arc<Loader<T>>,
    units: Vec<Unit>,
    keyspaces: &Keyspaces,
    expected_bytes: Option<u64>,
) -> Result<Tally> {
    let (target, observer) = (&loader.target, &loader.work.observer);
    let place = |unit: &Unit| keyspaces.in_target(unit.dataset).expect("invariant: all keyspaces exist by now");
    observer.phase("Restoring", units.len() as u64, expected_bytes);

    let mut splits = Vec::new();
    for group in units.chunk_by(|one, next| one.dataset == next.dataset).filter(|group| group.len() > 1) {
        splits.push((place(&group[0]), group[1..].iter().map(|unit| unit.range.start.clone()).collect::<Vec<_>>()));
    }
    for (dataset, keys) in splits {
        if let Err(error) = target.split(dataset, &keys).await {
            observer
                .note(&format!("Regions will split as they fill, because splitting them in advance failed: {error}"));
            break;
        }
    }

    let load = |unit: Unit| {
        let dataset = place(&unit);
        loader.clone().load(unit, dataset)
    };
    let mut tally = Tally::default();
    for loaded in parallel(loader.jobs(), units, load).await? {
        tally += loaded;
    }
    if loader.marker.is_held(target).await? {
        keyspaces.restore_states(target).await?;
    }
    Ok(tally)
}

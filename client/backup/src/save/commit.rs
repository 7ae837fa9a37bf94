//! Writing the manifest, and then removing the files that it does not list.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::range::Run;
use crate::cluster::Source;
use crate::destination::{Created, Destination};
use crate::error::{Error, Result};
use crate::format::Manifest;
use crate::format::names::{self, Role};
use crate::work::parallel;

const PARALLEL_DELETIONS: usize = 16;

pub(super) fn overtaken(destination: &Destination, number: u32) -> Error {
    Error::Refused(format!(
        "another process completed backup {number} in {destination} first. That backup is intact, and this one is \
         discarded; run one backup at a time for each destination"
    ))
}

/// Completes the backup, unless a concurrent run has done so first.
pub(super) async fn commit<S: Source>(run: &Run<S>, manifest: &Manifest) -> Result<()> {
    let (destination, path) = (&run.chain.destination, names::manifest(run.number));
    // The first read protects a destination that ignores the condition. The second one decides: a retried request
    // reports that the file exists even if its own first try wrote it.
    if destination.get(&path).await?.is_none() {
        destination.create(&path, manifest.header.encode(manifest, destination.keys())).await?;
    }
    let winner = Manifest::load(destination, run.number).await?;
    let winner = winner.ok_or_else(|| destination.damaged(&path, "is missing, although it was just written"))?;
    if let Err(error) = clean_up(run, &winner).await {
        run.work.observer.note(&format!("Some temporary files were not removed, which only wastes space: {error}"));
    }
    if winner.id == manifest.id { Ok(()) } else { Err(overtaken(destination, run.number)) }
}

async fn clean_up<S: Source>(run: &Run<S>, manifest: &Manifest) -> Result<()> {
    let (destination, directory) = (&run.chain.destination, names::directory(run.number));
    let listed: BTreeSet<&str> = manifest.files.iter().map(|file| file.path.as_str()).collect();
    let (mut obsolete, mut unlisted_data, mut attempts) = (Vec::new(), Vec::new(), BTreeSet::new());
    for path in destination.list(&directory).await? {
        let Some((attempt, role)) = names::parse(run.number, &path) else { continue };
        attempts.insert(format!("{directory}/{attempt}"));
        if role != Role::Data {
            obsolete.push(path);
        } else if !listed.contains(path.as_str()) {
            unlisted_data.push(path);
        }
    }
    // Where a concurrent run could still replace the manifest, its data files must stay.
    if !unlisted_data.is_empty() && honours_conditions(run).await? {
        obsolete.append(&mut unlisted_data);
    }
    delete_all(destination, obsolete).await?;
    for attempt in attempts {
        destination.remove_temporaries(&attempt).await;
    }
    Ok(())
}

pub(crate) async fn delete_all(destination: &Destination, paths: Vec<String>) -> Result<()> {
    let delete = |path: String| {
        let destination = destination.clone();
        async move { destination.delete(&path).await }
    };
    parallel(PARALLEL_DELETIONS, paths, delete).await.map(drop)
}

/// Whether the destination refuses to create a file twice.
async fn honours_conditions<S: Source>(run: &Run<S>) -> Result<bool> {
    let (destination, path, contents) = (&run.chain.destination, run.new_path("probe"), Bytes::from_static(b"probe"));
    destination.create(&path, contents.clone()).await?;
    let second = destination.create(&path, contents).await?;
    destination.delete(&path).await?;
    Ok(second == Created::AlreadyExists)
}

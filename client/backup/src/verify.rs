//! Checking a chain without a cluster.

use crate::chain::{BackupInfo, Chain};
use crate::destination::Destination;
use crate::error::Result;
use crate::format::{DataFile, Manifest};
use crate::work::{Work, parallel};

/// Reads and decodes every file of the chain up to backup `number`, or of the whole chain. Returns its backups, oldest
/// first.
///
/// # Errors
/// A backup is incomplete, damaged or of a newer format, or the destination fails.
pub async fn verify(destination: &Destination, number: Option<u32>, work: &Work) -> Result<Vec<BackupInfo>> {
    let chain = Chain::up_to(destination, number).await?;
    let files = chain.manifests.iter().flat_map(|manifest| &manifest.files).cloned().collect();
    verify_files(destination, files, Depth::Records, work).await?;
    Ok(chain.manifests.iter().map(Manifest::info).collect())
}

/// How far a file is checked.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    /// Its presence, size and checksum, which show that it is as it was written.
    Checksum,
    /// Also that it decompresses to the records that the manifest describes.
    Records,
}

pub(crate) async fn verify_files(
    destination: &Destination,
    files: Vec<DataFile>,
    depth: Depth,
    work: &Work,
) -> Result<()> {
    work.observer.phase("Verifying", files.len() as u64, Some(files.iter().map(|file| file.size).sum()));
    let job = |file: DataFile| {
        let (destination, observer) = (destination.clone(), work.observer.clone());
        async move {
            match depth {
                Depth::Checksum => destination.check(&file).await?,
                Depth::Records => drop(destination.records(&file).await?),
            }
            observer.advance(1, file.size);
            Ok(())
        }
    };
    parallel(work.jobs.get(), files, job).await.map(drop)
}

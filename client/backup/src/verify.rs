//! Checking backups without a cluster.

use std::sync::Arc;

use crate::chain::{BackupInfo, Chain};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::DataFile;
use crate::series::Series;
use crate::work::{Work, parallel};

/// Reads and decodes every file of the chain up to backup `number`, of the whole chain, or of all chains of scheduled
/// backups. Returns the backups, oldest first.
///
/// # Errors
/// A backup is incomplete, damaged or of a newer format, its key is missing, or the destination fails.
pub async fn verify(destination: &Destination, number: Option<u32>, work: &Work) -> Result<Vec<BackupInfo>> {
    match Series::find(destination, number, work).await? {
        Some(series) => series.verify(work).await,
        None => verify_chain(Chain::up_to(destination, number).await?, work).await,
    }
}

pub(crate) async fn verify_chain(chain: Chain, work: &Work) -> Result<Vec<BackupInfo>> {
    report_unused_key(&chain, work);
    let chain = Arc::new(chain);
    verify_files(&chain, chain.unread_files(), Depth::Records, work).await?;
    Ok(chain.manifests.iter().map(|manifest| manifest.info(&chain.destination)).collect())
}

pub(crate) fn report_unused_key(chain: &Chain, work: &Work) {
    if chain.lacks_encryption() {
        work.observer.note(&format!("Warning: {} is not encrypted, so the key is not used for it", chain.destination));
    }
}

/// How far a file is checked.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    /// Its presence, size and checksum, which show that it is as it was written.
    Checksum,
    /// Also that it decrypts and decompresses to the records that the manifest describes.
    Records,
}

pub(crate) async fn verify_files(chain: &Arc<Chain>, files: Vec<DataFile>, depth: Depth, work: &Work) -> Result<()> {
    let check = |file: DataFile| {
        let chain = chain.clone();
        async move {
            match depth {
                Depth::Checksum => chain.check(&file).await,
                Depth::Records => chain.records(&file).await.map(drop),
            }
        }
    };
    check_each(files, work, check).await.map(drop)
}

/// Like [`verify_files`], but it returns the damaged files instead of failing at the first.
pub(crate) async fn find_damaged(chain: &Chain, files: Vec<DataFile>, work: &Work) -> Result<Vec<DataFile>> {
    let check = |file: DataFile| {
        let destination = chain.destination.clone();
        async move {
            match destination.records(&file).await {
                Err(Error::Damaged { .. }) => Ok(Some(file)),
                other => other.map(|_| None),
            }
        }
    };
    Ok(check_each(files, work, check).await?.into_iter().flatten().collect())
}

/// Runs `check` on the files in parallel, as one phase of the progress.
pub(crate) async fn check_each<T, F>(files: Vec<DataFile>, work: &Work, check: impl Fn(DataFile) -> F) -> Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    work.observer.phase("Verifying", files.len() as u64, Some(files.iter().map(|file| file.size).sum()));
    let job = |file: DataFile| {
        let (observer, size, checked) = (work.observer.clone(), file.size, check(file));
        async move { checked.await.inspect(|_| observer.advance(1, size)) }
    };
    parallel(work.jobs.get(), files, job).await
}

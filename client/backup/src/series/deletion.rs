//! Deleting one chain.
//!
//! Invariants:
//! - A chain loses its newest backup first, and a backup its manifest, so every manifest that a kill leaves restores.
//! - The evidence of the chain's origin goes last, so the next run can finish the deletion.
//! - Only files with the names of a backup's files are deleted.

use super::inventory::{Origin, backup_numbers};
use crate::destination::Destination;
use crate::error::Result;
use crate::format::names;
use crate::save::delete_all;
use crate::work::Work;

/// A fixed id, so that failing deletions leave one probe.
const PROBE_ID: &str = "0000000000000000";

pub(super) async fn delete_chain(chain: &Destination, origin: &Origin, work: &Work) -> Result<()> {
    let probe = names::of_run(1, PROBE_ID, PROBE_ID, 0, "probe");
    // A full disk must not prevent the deletion. Without the probe, an interruption leaves the rest to the operator.
    let _optional = chain.create(&probe, origin.header.encode(origin, chain.keys())).await;
    for number in backup_numbers(chain).await?.into_iter().rev() {
        let (directory, manifest) = (names::directory(number), names::manifest(number));
        let paths = chain.list(&directory).await?.into_iter();
        let (own, foreign): (Vec<_>, Vec<_>) = paths.partition(|path| names::is_own(number, path));
        let (first, others): (Vec<_>, Vec<_>) = own.into_iter().partition(|path| *path == manifest);
        let (last, others) = others.into_iter().partition(|path| *path == probe);
        for paths in [first, others, last] {
            delete_all(chain, paths).await?;
        }
        if let Some(path) = foreign.first() {
            work.observer.note(&format!("Keeping {}, which is not part of a backup", chain.locate(path)));
        }
        for attempt in chain.names(&directory).await?.iter().filter(|name| names::is_id(name)) {
            chain.remove_temporaries(&format!("{directory}/{attempt}")).await;
        }
        chain.remove_temporaries(&directory).await;
    }
    chain.remove_temporaries("").await;
    Ok(())
}

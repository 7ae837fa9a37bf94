//! Deleting the chains of a series that its retention no longer needs.
//!
//! Invariants:
//! - A chain is deleted only if this run has verified enough newer backups.
//! - A chain loses its newest backup first, and a backup its manifest, so every manifest that a kill leaves restores.
//! - Only files with the names of a backup's files are deleted.

use super::{Pruned, Retention, Series};
use crate::chain::{Chain, Survey, has_files};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names;
use crate::save::delete_all;
use crate::verify::verify_chain;
use crate::work::Work;

/// Prunes the chains of `older`, which precede a chain of `verified` backups. The chain `damaged` does not count.
pub(super) async fn prune(
    older: &Series,
    verified: u32,
    damaged: Option<u32>,
    retention: Retention,
    work: &Work,
) -> Result<Pruned> {
    let (keep, mut chains) = (retention.keep.get(), Vec::new());
    for number in older.numbers.iter().rev() {
        let destination = older.chain(*number);
        if !has_files(&destination, backup_numbers(&destination).await?).await? {
            // It was pruned, and only directories or foreign files are left.
            continue;
        }
        let survey = usable(Survey::of(&destination, None).await, work)?.filter(|_| damaged != Some(*number));
        chains.push(survey.map_or_else(|| Chain::empty(&destination), |survey| survey.chain));
    }
    // Most runs delete nothing, and need not read the older chains.
    let without_oldest: u32 = chains.iter().rev().skip(1).map(Chain::length).sum();
    let may_delete = verified + without_oldest >= keep;

    let mut pruned = Pruned { kept: verified, deleted: Vec::new() };
    for chain in chains {
        if pruned.kept >= keep {
            delete_chain(&chain.destination, work).await?;
            pruned.deleted.push(chain.destination.to_string());
        } else if may_delete || chain.length() < retention.chain_length.get() {
            // A chain that has ended early was probably abandoned as damaged.
            pruned.kept += usable(verify_chain(chain, work).await, work)?.map_or(0, |backups| backups.len() as u32);
        } else {
            pruned.kept += chain.length();
        }
    }
    Ok(pruned)
}

/// `None`, with a warning, if the chain is damaged or cannot be decrypted.
fn usable<T>(result: Result<T>, work: &Work) -> Result<Option<T>> {
    match result {
        Err(error @ (Error::Damaged { .. } | Error::Refused(_))) => {
            work.observer.note(&format!("Warning: a chain does not count towards --keep: {error}"));
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// The numbers of a chain's directories, newest first.
async fn backup_numbers(chain: &Destination) -> Result<Vec<u32>> {
    let mut numbers: Vec<u32> = chain.top().await?.iter().filter_map(|name| names::number_of(name)).collect();
    numbers.sort_unstable_by(|one, other| other.cmp(one));
    Ok(numbers)
}

async fn delete_chain(chain: &Destination, work: &Work) -> Result<()> {
    for number in backup_numbers(chain).await? {
        let (directory, manifest) = (names::directory(number), names::manifest(number));
        let paths = chain.list(&directory).await?.into_iter();
        let (own, foreign): (Vec<_>, Vec<_>) = paths.partition(|path| names::is_own(number, path));
        let (manifests, others) = own.into_iter().partition(|path| *path == manifest);
        delete_all(chain, manifests).await?;
        delete_all(chain, others).await?;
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

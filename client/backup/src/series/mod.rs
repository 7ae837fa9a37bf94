//! Scheduled backups. Their destination holds a series of numbered chains, of which only the newest grows.
//!
//! Invariants:
//! - A scheduled backup becomes complete only after every file that it needs was read back.
//! - All chains are of one cluster and scope, so that one job never prunes another's backups.

mod prune;

use std::num::NonZeroU32;

use crate::chain::{BackupInfo, Chain, MAX_CHAIN, Survey};
use crate::cluster::Source;
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names;
use crate::save::{self, BackupOptions};
use crate::verify::verify_chain;
use crate::work::Work;

/// One full backup a week, if a job runs daily.
const DEFAULT_CHAIN_LENGTH: NonZeroU32 = NonZeroU32::new(7).unwrap();

/// Which scheduled backups are full, and which are kept.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Retention {
    /// How many of the newest backups stay restorable. A chain is deleted whole, so more may remain.
    pub keep: NonZeroU32,
    /// The most backups in a chain, including its full one.
    pub chain_length: NonZeroU32,
}

impl Retention {
    /// Chains have seven backups, or `keep` if that is less.
    pub fn keeping(keep: NonZeroU32) -> Self {
        Self { keep, chain_length: keep.min(DEFAULT_CHAIN_LENGTH) }
    }
}

/// The result of [`back_up_and_prune`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Scheduled {
    /// The new backup.
    pub backup: BackupInfo,
    /// What pruning has done, or why it has failed. The new backup is good in either case.
    pub pruned: Result<Pruned>,
}

/// The result of pruning.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Pruned {
    /// The number of backups that remain, without those in chains that are known to be damaged.
    pub kept: u32,
    /// The paths or URLs of the deleted chains.
    pub deleted: Vec<String>,
}

/// Adds a full or incremental backup to a series, verifies it, and deletes the chains that `retention` no longer needs.
/// [`BackupOptions::incremental`] is ignored.
///
/// # Errors
/// Those of [`back_up`](crate::back_up). No complete backup is deleted then.
pub async fn back_up_and_prune<S: Source>(
    source: &S,
    destination: &Destination,
    options: &BackupOptions,
    retention: Retention,
) -> Result<Scheduled> {
    let (options, work) = (BackupOptions { is_scheduled: true, ..options.clone() }, &options.work);
    if let Some(doubt) = destination.doubt() {
        return Err(Error::Refused(doubt));
    }
    let top = destination.reach(work.observer.as_ref()).await?;
    let mut series = Series::of(destination, &top);
    if top.iter().any(|name| names::number_of(name) == Some(1)) {
        return Err(Error::Refused(format!(
            "{destination} holds a single chain; give --keep a new destination, or the directory that contains the \
             chains of earlier scheduled backups"
        )));
    }
    if let (None, Some(foreign)) = (series.numbers.last(), top.first()) {
        return Err(save::not_empty(destination, foreign));
    }

    let mut damaged = None;
    let chain = series.chain_to_extend(source.cluster_id(), &options, retention).await?;
    let is_incremental = chain.length() > 0;
    let manifest = match save::extend(source, chain, &options).await {
        Err(Error::Damaged { file, problem }) if is_incremental => {
            report_new_chain(&file, &problem, work);
            damaged = series.numbers.last().copied();
            save::extend(source, series.add_chain(), &options).await?
        }
        saved => saved?,
    };
    // A concurrent run may have pruned this chain meanwhile.
    let current = series.numbers.pop().expect("invariant: the backup is in a chain");
    let backup = manifest.info(&series.chain(current));
    Chain::up_to(&series.chain(current), Some(backup.number)).await?;
    save::record(source, &manifest.header, &options).await;
    let pruned = prune::prune(&series, backup.number, damaged, retention, work).await;
    Ok(Scheduled { backup, pruned })
}

fn report_new_chain(file: &str, problem: &str, work: &Work) {
    work.observer.note(&format!("Warning: starting a new chain, because {file} {problem}"));
}

/// See the module.
pub(crate) struct Series {
    root: Destination,
    /// The numbers of its chains, ascending.
    numbers: Vec<u32>,
}

impl Series {
    /// The series in a destination that is to be read, if it holds one. `backup` is the user's selection.
    pub(crate) async fn find(destination: &Destination, backup: Option<u32>, work: &Work) -> Result<Option<Self>> {
        let series = Self::of(destination, &destination.reach(work.observer.as_ref()).await?);
        match (series.numbers.last(), backup) {
            (None, _) => Ok(None),
            (Some(_), None) => Ok(Some(series)),
            (Some(newest), Some(_)) => Err(Error::Refused(format!(
                "{destination} holds chains of scheduled backups; with --backup, give one of them, such as {}. `tinykv \
                 backup --verify` lists them",
                series.chain(*newest)
            ))),
        }
    }

    fn of(root: &Destination, top: &[String]) -> Self {
        let mut numbers: Vec<u32> = top.iter().filter_map(|name| names::chain_number_of(name)).collect();
        numbers.sort_unstable();
        Self { root: root.clone(), numbers }
    }

    /// The chain with the newest complete backup.
    pub(crate) async fn newest(&self, work: &Work) -> Result<Chain> {
        for number in self.numbers.iter().rev() {
            let chain = self.complete_part(*number, work).await?;
            if chain.length() > 0 {
                return Ok(chain);
            }
        }
        Err(self.has_no_backup())
    }

    /// Checks every chain, so that the notes tell which ones are intact even if one is not.
    pub(crate) async fn verify(&self, work: &Work) -> Result<Vec<BackupInfo>> {
        let (mut backups, mut failure) = (Vec::new(), None);
        for &number in &self.numbers {
            match async { verify_chain(self.complete_part(number, work).await?, work).await }.await {
                Ok(intact) if intact.is_empty() => {}
                Ok(intact) => {
                    work.observer.note(&format!("{} is intact up to backup {}", self.chain(number), intact.len()));
                    backups.extend(intact);
                }
                Err(error @ Error::Storage { .. }) => return Err(error),
                Err(error) => {
                    if let Some(earlier) = failure.replace(error) {
                        work.observer.note(&format!("Error: {earlier}"));
                    }
                }
            }
        }
        match failure {
            Some(error) => Err(error),
            None if backups.is_empty() => Err(self.has_no_backup()),
            None => Ok(backups),
        }
    }

    /// A failed run is normal in a series, so its leftovers are only reported.
    async fn complete_part(&self, number: u32, work: &Work) -> Result<Chain> {
        let Survey { chain, has_unfinished, .. } = Survey::of(&self.chain(number), None).await?;
        if has_unfinished {
            let unfinished = chain.length() + 1;
            work.observer.note(&format!("Ignoring backup {unfinished} in {}, which is incomplete", chain.destination));
        }
        Ok(chain)
    }

    /// The newest chain if it can take another backup, and otherwise a new one. Either is then the last of `numbers`.
    async fn chain_to_extend(
        &mut self,
        cluster_id: u64,
        options: &BackupOptions,
        retention: Retention,
    ) -> Result<Chain> {
        let mut newest = None;
        // The newest backup that can be read shows whose series this is, and whether the key is right.
        for &number in self.numbers.iter().rev() {
            let first = match Survey::of(&self.chain(number), Some(1)).await {
                Err(Error::Damaged { .. }) => continue,
                survey => survey?.chain,
            };
            save::check_origin(&first, cluster_id, &options.scope)?;
            if first.length() > 0 {
                break;
            }
        }
        if let Some(number) = self.numbers.last() {
            match Survey::of(&self.chain(*number), None).await {
                Err(Error::Damaged { file, problem }) => report_new_chain(&file, &problem, &options.work),
                survey => newest = Some(survey?.chain),
            }
        }
        let has_room = |chain: &Chain| chain.length() < retention.chain_length.get().min(MAX_CHAIN);
        Ok(newest.filter(|chain| has_room(chain) && !chain.lacks_encryption()).unwrap_or_else(|| self.add_chain()))
    }

    fn add_chain(&mut self) -> Chain {
        let number = self.numbers.last().map_or(1, |newest| newest.saturating_add(1));
        self.numbers.push(number);
        Chain::empty(&self.chain(number))
    }

    fn chain(&self, number: u32) -> Destination {
        self.root.join(&names::chain(number))
    }

    fn has_no_backup(&self) -> Error {
        Error::Refused(format!("{} holds no complete backup: no scheduled run has succeeded yet", self.root))
    }
}

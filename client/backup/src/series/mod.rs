//! Scheduled backups. Their destination holds a series of numbered chains, of which only the newest grows.
//!
//! Invariants:
//! - A scheduled backup becomes complete only after every file that it needs was read back.
//! - A job adds only to a series whose newest backup is of its own cluster and scope.

mod deletion;
mod inventory;
mod prune;
mod retention;
mod shrink;

use proto::pruning_record::PruningRecord;

use self::inventory::Owner;
pub use self::prune::Pruned;
use self::prune::Pruning;
use self::retention::Dated;
pub use self::retention::Retention;
use crate::chain::{BackupInfo, Chain, MAX_CHAIN, Survey};
use crate::cluster::{Source, retried};
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names;
use crate::save::{self, BackupOptions};
use crate::verify::verify_chain;
use crate::work::Work;

/// Ends the search in a directory that denies every lookup.
const MAX_DANGLING_LINKS: u32 = 16;

/// The result of [`back_up_and_prune`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Scheduled {
    /// The new backup.
    pub backup: BackupInfo,
    /// What pruning has done, or why it has failed. The new backup is good in either case.
    pub pruned: Result<Pruned>,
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
    let mut series = Series::open(destination, work).await?;
    let was_restoring = is_restoring(source).await;
    let chain = series.chain_to_extend(source, &options, retention).await?;
    let is_incremental = chain.length() > 0;
    let manifest = match save::extend(source, chain, &options).await {
        Err(Error::Damaged { file, problem }) if is_incremental => {
            report_new_chain(&file, &problem, work);
            save::extend(source, series.add_chain(), &options).await?
        }
        saved => saved?,
    };
    // A concurrent run may have pruned this chain meanwhile.
    let current = series.current();
    let backup = manifest.info(&series.chain(current));
    Chain::up_to(&series.chain(current), Some(backup.number)).await?;
    save::record(source, &manifest.header, &options).await;

    let newest = Dated::from(&manifest.header);
    let owner = Owner { cluster_id: source.cluster_id(), scope: options.scope.clone(), newest };
    let mut pruning = Pruning::new(&series, owner, retention, work);
    let pruned = pruning.run(was_restoring || is_restoring(source).await).await;
    let mut record = PruningRecord::new(manifest.header.recorded_scope(), &destination.recorded_name());
    (record.has_failed, record.has_shrunk) = (pruned.is_err() || pruning.has_doubts, pruning.has_shrunk);
    // An earlier release denies this record to a limited certificate.
    if let Err(error) = retried(|| source.record_pruning(&record)).await
        && record.value().is_some()
    {
        work.observer.note(&format!("Warning: the cluster's health will not show the result of pruning: {error}"));
    }
    Ok(Scheduled { backup, pruned })
}

/// What [`back_up_and_prune`] would keep and delete now, unless its backup shows that the data has shrunk. It changes
/// nothing.
///
/// # Errors
/// That call would refuse the destination, or fail to prune it.
pub async fn preview_pruning<S: Source>(
    source: &S,
    destination: &Destination,
    options: &BackupOptions,
    retention: Retention,
) -> Result<Pruned> {
    let mut series = Series::open(destination, &options.work).await?;
    series.chain_to_extend(source, options, retention).await?;
    let newest = Dated { timestamp: source.timestamp().await?, seconds: source.cluster_time().await?.as_secs() };
    let owner = Owner { cluster_id: source.cluster_id(), scope: options.scope.clone(), newest };
    Pruning::new(&series, owner, retention, &options.work).dry().run(is_restoring(source).await).await
}

/// Whether a restore into the cluster may be unfinished. A certificate that is limited to keyspaces may never ask.
async fn is_restoring<S: Source>(source: &S) -> bool {
    match source.unfinished_restores().await {
        Ok(restores) => !restores.is_empty(),
        Err(error) => matches!(error, Error::Cluster { is_retryable: true, .. }),
    }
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
    /// The series in a destination that is to be written.
    async fn open(destination: &Destination, work: &Work) -> Result<Self> {
        if let Some(doubt) = destination.doubt() {
            return Err(Error::Refused(doubt));
        }
        let top = destination.reach(&work.observer).await?;
        let series = Self::of(destination, &top, work).await;
        if top.iter().any(|name| names::number_of(name) == Some(1)) {
            return Err(Error::Refused(format!(
                "{destination} holds a single chain; give --keep a new destination, or the directory that contains the \
                 chains of earlier scheduled backups"
            )));
        }
        if let (None, Some(foreign)) = (series.numbers.last(), top.iter().find(|name| *name != names::ACCEPTANCE)) {
            return Err(save::not_empty(destination, foreign));
        }
        Ok(series)
    }

    /// The series in a destination that is to be read, if it holds one. `backup` is the user's selection.
    pub(crate) async fn find(destination: &Destination, backup: Option<u32>, work: &Work) -> Result<Option<Self>> {
        let series = Self::of(destination, &destination.reach(&work.observer).await?, work).await;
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

    async fn of(root: &Destination, top: &[String], work: &Work) -> Self {
        let mut numbers: Vec<u32> = top.iter().filter_map(|name| names::chain_number_of(name)).collect();
        numbers.sort_unstable();
        for name in top.iter().filter(|name| name.starts_with("chain") && names::chain_number_of(name).is_none()) {
            work.observer.note(&format!("Ignoring {}, which is not named like {}", root.locate(name), names::chain(1)));
        }
        // A listing omits dangling links, as to a disk that is not mounted.
        for next in numbers.last().map_or(0..0, |last| last.saturating_add(1)..last.saturating_add(MAX_DANGLING_LINKS))
        {
            let Some(obstacle) = root.join(&names::chain(next)).deletion_obstacle().await else { break };
            work.observer.note(&format!("Warning: the newest backups may be missing, because {obstacle}"));
            numbers.push(next);
        }
        Self { root: root.clone(), numbers }
    }

    /// The chain with the newest complete backup.
    pub(crate) async fn newest(&self, work: &Work) -> Result<Chain> {
        let mut numbers = self.numbers.iter().rev();
        let mut newest = Chain::empty(&self.root);
        while newest.length() == 0 {
            newest = self.complete_part(*numbers.next().ok_or_else(|| self.has_no_backup())?, work).await?;
        }
        // An operator may have put an old chain back under a new number.
        for number in numbers {
            if let Ok(Survey { chain, .. }) = Survey::of(&self.chain(*number), None).await
                && let (Some(found), Some(known)) = (chain.manifests.last(), newest.manifests.last())
                && found.header.follows(&known.header)
            {
                work.observer.note(&format!("{} is newer than {}", chain.destination, newest.destination));
                newest = chain;
            }
        }
        Ok(newest)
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
    async fn chain_to_extend<S: Source>(
        &mut self,
        source: &S,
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
            save::check_origin(&first, source.cluster_id(), &options.scope)?;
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
        // Timestamps can go back when the cluster's directories are restored.
        let now = source.timestamp().await?;
        newest.take_if(|chain| chain.manifests.iter().any(|manifest| manifest.header.timestamp > now));
        let has_room = |chain: &Chain| chain.length() < retention.chain_length.get().min(MAX_CHAIN);
        if let Some(chain) = newest.filter(|chain| has_room(chain) && !chain.lacks_encryption()) {
            let Some(obstacle) = chain.destination.deletion_obstacle().await else { return Ok(chain) };
            options.work.observer.note(&format!("Starting a new chain, because {obstacle}"));
        }
        Ok(self.add_chain())
    }

    /// The chain that [`chain_to_extend`](Self::chain_to_extend) has chosen.
    fn current(&self) -> u32 {
        *self.numbers.last().expect("invariant: a chain was chosen")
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

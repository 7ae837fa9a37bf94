//! Deciding which chains of a series are surplus, and deleting them.
//!
//! Invariant: a chain is deleted only if it is the job's own, this run has read all of the job's chains that stay, and
//! neither the retention nor a collapse needs it, whether damaged chains are counted or not.

use std::collections::{BTreeMap, BTreeSet};

use super::Series;
use super::deletion::delete_chain;
use super::inventory::{Backup, Integrity, Owner, StoredChain};
use super::retention::{Dated, Retention};
use super::shrink::{self, Sizes};
use crate::chain::Survey;
use crate::error::{Error, Result};
use crate::verify::verify_chain;
use crate::work::Work;

/// The result of pruning.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Pruned {
    /// The number of the job's backups that remain, without those in chains that are known to be damaged.
    pub kept: u32,
    /// The paths or URLs of the deleted chains.
    pub deleted: Vec<String>,
    /// The path or URL of each chain that remains, and why it does.
    pub reasons: Vec<(String, String)>,
}

/// One run's pruning.
pub(super) struct Pruning<'a> {
    /// Its last chain has the new backup, and was verified with it.
    series: &'a Series,
    owner: Owner,
    retention: Retention,
    work: &'a Work,
    chains: Vec<StoredChain>,
    /// In a dry run, the backup that a real run would have added.
    imagined: Option<Backup>,
    accepted: u64,
    /// Whether a chain waits for the operator to accept a collapse.
    pub(super) has_shrunk: bool,
    /// Whether a chain stays because it may not be the job's own, or not superseded.
    pub(super) has_doubts: bool,
}

impl<'a> Pruning<'a> {
    pub(super) fn new(series: &'a Series, owner: Owner, retention: Retention, work: &'a Work) -> Self {
        Self {
            series,
            owner,
            retention,
            work,
            chains: Vec::new(),
            imagined: None,
            accepted: 0,
            has_shrunk: false,
            has_doubts: false,
        }
    }

    /// The same as a dry run, which changes no file.
    pub(super) fn dry(self) -> Self {
        let backup =
            Backup { chain: self.series.current(), number: 0, date: self.owner.newest, sizes: Sizes::default() };
        Self { imagined: Some(backup), ..self }
    }

    /// During a restore, the new backup is partial, and the restore may be reading any chain.
    pub(super) async fn run(&mut self, is_restoring: bool) -> Result<Pruned> {
        let unreadable = self.read_chains().await?;
        self.review_collapses().await?;
        // That chain may be the evidence of a collapse.
        unreadable.map_or(Ok(()), Err)?;
        let reasons = if is_restoring { self.keep_all() } else { self.establish_reasons().await? };
        let deleted = self.delete_surplus(&reasons).await?;
        let stays = |chain: &StoredChain| reasons.contains_key(&chain.number) && chain.integrity != Integrity::Damaged;
        let kept = dates(&self.backups(stays)).len() as u32;
        let reasons = reasons.into_iter().map(|(number, why)| (self.series.chain(number).to_string(), why)).collect();
        Ok(Pruned { kept, deleted, reasons })
    }

    /// Returns the error of an older chain that the destination fails to read.
    async fn read_chains(&mut self) -> Result<Option<Error>> {
        let mut unreadable = None;
        for &number in &self.series.numbers {
            let read = match StoredChain::read(number, self.series.chain(number), &self.owner).await {
                // A second failure suggests an outage, in which every request takes minutes.
                Err(error) if unreadable.is_none() && number != self.series.current() => {
                    unreadable = Some(error);
                    continue;
                }
                read => read?,
            };
            let Some(mut chain) = read else { continue };
            if let Err(doubt) = &chain.origin {
                self.has_doubts = true;
                self.work.observer.note(&format!(
                    "Warning: keeping {}, which this job cannot claim: {doubt}. Move it away, or delete it yourself",
                    chain.destination
                ));
            }
            if number == self.series.current() && self.imagined.is_none() {
                chain.integrity = Integrity::Intact;
            }
            self.chains.push(chain);
        }
        if self.backups(|_| true).last().is_none_or(|last| last.date.timestamp != self.owner.newest.timestamp) {
            let current = self.series.chain(self.series.current());
            return Err(Error::Refused(format!("another process is changing {current}; run one backup at a time")));
        }
        Ok(unreadable)
    }

    /// Reports the collapses, and records the operator's agreement.
    async fn review_collapses(&mut self) -> Result<()> {
        self.accepted = shrink::accepted(&self.series.root, &self.owner).await;
        let mut reported = BTreeSet::new();
        for collapse in shrink::collapses(&self.backups(|_| true), self.accepted) {
            if reported.insert(collapse.before.date.timestamp) {
                let (chain, number) = (self.series.chain(collapse.before.chain), collapse.before.number);
                self.work.observer.note(&match self.retention.accept_shrink {
                    true => format!("Accepting that {collapse} since backup {number} in {chain}"),
                    false => format!(
                        "Warning: {collapse}, so {chain} stays. `tinykv restore {chain} --backup {number}` has the \
                         data. When you no longer need it, add --accept-shrink to one run"
                    ),
                });
            }
        }
        self.has_shrunk = !reported.is_empty();
        if self.retention.accept_shrink {
            if self.imagined.is_none() {
                shrink::accept(&self.series.root, &self.owner).await?;
            }
            (self.accepted, self.has_shrunk) = (self.owner.newest.timestamp, false);
        }
        Ok(())
    }

    fn keep_all(&mut self) -> BTreeMap<u32, String> {
        const REASON: &str = "the cluster may have an unfinished restore";
        let mut reasons = self.reasons();
        for chain in &self.chains {
            reasons.entry(chain.number).or_insert_with(|| {
                self.has_doubts = true;
                self.work.observer.note(&format!("Warning: keeping {}, because {REASON}", chain.destination));
                REASON.to_owned()
            });
        }
        reasons
    }

    /// Verifies the chains that stay, until no further damage makes an older chain necessary.
    async fn establish_reasons(&mut self) -> Result<BTreeMap<u32, String>> {
        loop {
            let reasons = self.reasons();
            // Most runs delete nothing, and need not read the older chains.
            let mut may_delete = false;
            for chain in self.chains.iter().filter(|chain| !reasons.contains_key(&chain.number)) {
                may_delete = may_delete || chain.destination.deletion_obstacle().await.is_none();
            }
            let mut has_found_damage = false;
            for chain in self.chains.iter_mut().filter(|chain| reasons.contains_key(&chain.number)) {
                // A chain that has ended early was probably abandoned as damaged.
                let is_short = chain.backups.len() < self.retention.chain_length.get() as usize;
                if chain.is_unverified() && (may_delete || is_short) {
                    chain.integrity = verify(chain, self.work).await?;
                    has_found_damage |= chain.integrity == Integrity::Damaged;
                }
            }
            if !has_found_damage {
                return Ok(reasons);
            }
        }
    }

    /// The numbers of the chains that stay, and why.
    fn reasons(&self) -> BTreeMap<u32, String> {
        let all = self.backups(|_| true);
        let adjacent = all.windows(2).filter(|pair| self.has_all_chains(pair[0].chain, pair[1].chain));
        let neighbours: Vec<_> = adjacent.map(|pair| (pair[0].date, pair[1].date)).collect();
        let mut reasons = BTreeMap::<u32, BTreeSet<&str>>::new();
        // A damaged chain displaces no other. It stays for its own time, because most of it may still restore.
        for backups in [self.backups(|chain| chain.integrity != Integrity::Damaged), all] {
            let mut named = self.retention.name(&dates(&backups), &neighbours);
            for collapse in shrink::collapses(&backups, self.accepted) {
                named.insert(collapse.before.date.timestamp, "from before the data shrank");
                // Without it, new data could hide the collapse from a later run.
                named.entry(collapse.after.date.timestamp).or_insert("shows that the data shrank");
            }
            // All copies of a backup stay, because one may be a link to another.
            for backup in &backups {
                if let Some(reason) = named.get(&backup.date.timestamp) {
                    reasons.entry(backup.chain).or_default().insert(reason);
                }
            }
        }
        for chain in &self.chains {
            if let Err(doubt) = &chain.origin {
                reasons.entry(chain.number).or_default().insert(doubt);
            }
        }
        reasons.into_iter().map(|(number, all)| (number, Vec::from_iter(all).join("; "))).collect()
    }

    fn has_all_chains(&self, first: u32, last: u32) -> bool {
        (first..last).all(|number| self.chains.binary_search_by_key(&number, |chain| chain.number).is_ok())
    }

    /// The backups of some chains, by timestamp. An operator may have copied or renumbered chains.
    fn backups(&self, includes: impl Fn(&StoredChain) -> bool) -> Vec<&Backup> {
        let stored = self.chains.iter().filter(|chain| includes(chain)).flat_map(|chain| &chain.backups);
        let mut backups: Vec<_> = stored.chain(&self.imagined).collect();
        backups.sort_by_key(|backup| backup.date.timestamp);
        backups
    }

    /// Deletes the chains without a reason to stay, oldest first.
    async fn delete_surplus(&self, reasons: &BTreeMap<u32, String>) -> Result<Vec<String>> {
        let (staying, surplus): (Vec<_>, Vec<_>) = self.chains.iter().partition(|it| reasons.contains_key(&it.number));
        let (mut deleted, mut failure) = (Vec::new(), None);
        for StoredChain { destination, origin, .. } in surplus {
            let Ok(origin) = origin else { continue };
            let result = match destination.deletion_obstacle().await {
                Some(obstacle) => Err(Error::Refused(format!(
                    "{obstacle}. To keep {destination}, move it out of the destination; otherwise delete it yourself"
                ))),
                // Its obstacle has just been removed.
                None if staying.iter().any(|chain| chain.is_unverified()) => continue,
                None if self.imagined.is_some() => Ok(()),
                None => delete_chain(destination, origin, self.work).await,
            };
            match result {
                Ok(()) => deleted.push(destination.to_string()),
                Err(error) if failure.is_some() => self.work.observer.note(&format!("Error: {error}")),
                Err(error) => failure = Some(error),
            }
            // A job that retries this failure fills the count with its retries.
            if failure.is_some() && !self.retention.uses_dates() {
                break;
            }
        }
        let Some(error) = failure else { return Ok(deleted) };
        let verb = if self.imagined.is_some() { "Would delete" } else { "Deleted" };
        deleted.iter().for_each(|chain| self.work.observer.note(&format!("{verb} {chain}")));
        Err(error)
    }
}

/// A copy of a backup counts once.
fn dates(backups: &[&Backup]) -> Vec<Dated> {
    let mut dates: Vec<_> = backups.iter().map(|backup| backup.date).collect();
    dates.dedup_by_key(|date| date.timestamp);
    dates
}

async fn verify(chain: &StoredChain, work: &Work) -> Result<Integrity> {
    let problem = match async { verify_chain(Survey::of(&chain.destination, None).await?.chain, work).await }.await {
        Ok(backups) if backups.len() >= chain.backups.len() => return Ok(Integrity::Intact),
        Ok(_) => "it has just lost backups".to_owned(),
        Err(error @ (Error::Damaged { .. } | Error::Refused(_))) => error.to_string(),
        Err(error) => return Err(error),
    };
    work.observer.note(&format!("Warning: {} does not count towards --keep: {problem}", chain.destination));
    Ok(Integrity::Damaged)
}

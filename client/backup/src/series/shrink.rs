//! Finding the backups that have less than half of an earlier one's data, and so do not supersede it.
//!
//! Invariant: every run derives this from the manifests. Only the operator's agreement is stored, so a lost file or a
//! killed run can only keep more.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::inventory::{Backup, Owner};
use crate::destination::Destination;
use crate::error::Result;
use crate::format::{self, Manifest, names};
use crate::model::{Contents, Dataset, Kind};

/// An amount that is compared.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Keys,
    Bytes,
    KeysOfKind(Kind),
    KeysOfDataset(Dataset),
}

impl Measure {
    fn has_collapsed(self, before: u64, after: u64) -> bool {
        // Smaller amounts halve in ordinary use.
        let least = match self {
            Self::Keys if after == 0 => 1,
            Self::Keys => 10,
            Self::Bytes => 64 << 10,
            Self::KeysOfKind(_) | Self::KeysOfDataset(_) => 100,
        };
        before >= least && after.saturating_mul(2) < before
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Keys => out.write_str("keys"),
            Self::Bytes => out.write_str("bytes"),
            Self::KeysOfKind(Kind::Etcd) => out.write_str("etcd keys"),
            Self::KeysOfKind(Kind::Raw) => out.write_str("raw keys"),
            Self::KeysOfKind(Kind::Transactional) => out.write_str("transactional keys"),
            Self::KeysOfDataset(Dataset { kind, keyspace }) => match keyspace {
                Some(id) => write!(out, "{} of keyspace {id}", Self::KeysOfKind(kind)),
                None => write!(out, "{} outside all keyspaces", Self::KeysOfKind(kind)),
            },
        }
    }
}

/// An incremental backup does not tell new keys from changed ones, so it only bounds a dataset's size.
#[derive(Clone, Copy, Default)]
struct Bounds {
    least: u64,
    most: u64,
}

/// The amounts that a backup restores. By default none is known.
#[derive(Default)]
pub(super) struct Sizes {
    amounts: BTreeMap<Measure, Bounds>,
    /// The manifest's id, if all earlier manifests were read, so that a missing dataset is empty.
    complete_at: Option<String>,
}

impl Sizes {
    pub(super) fn of(manifest: &Manifest, previous: Option<&Self>) -> Self {
        let mut sizes = Self::default();
        if manifest.header.parent == previous.and_then(|previous| previous.complete_at.clone()) {
            sizes.complete_at = Some(manifest.id.clone());
            sizes.amounts = previous.map(|previous| previous.amounts.clone()).unwrap_or_default();
            for files in manifest.files.chunk_by(|one, next| one.dataset == next.dataset) {
                let puts: u64 = files.iter().map(|file| file.puts).sum();
                let deletions: u64 = files.iter().map(|file| file.deletions).sum();
                let keys = sizes.amounts.entry(Measure::KeysOfDataset(files[0].dataset)).or_default();
                keys.least = keys.least.saturating_sub(deletions).max(puts);
                keys.most = (keys.most + puts).saturating_sub(deletions);
            }
        }
        let Contents { transactional, raw, etcd } = manifest.contents;
        let exact = [
            (Measure::Keys, transactional.keys + raw.keys),
            (Measure::Bytes, transactional.bytes + raw.bytes),
            (Measure::KeysOfKind(Kind::Transactional), transactional.keys),
            (Measure::KeysOfKind(Kind::Raw), raw.keys),
            (Measure::KeysOfKind(Kind::Etcd), etcd.keys),
        ];
        sizes.amounts.extend(exact.map(|(measure, amount)| (measure, Bounds { least: amount, most: amount })));
        sizes
    }

    fn get(&self, measure: Measure) -> Bounds {
        let most = if self.complete_at.is_some() { 0 } else { u64::MAX };
        self.amounts.get(&measure).copied().unwrap_or(Bounds { least: 0, most })
    }
}

/// A loss of more than half of some amount.
pub(super) struct Collapse<'a> {
    /// A backup with more than twice as much as `after`.
    pub(super) before: &'a Backup,
    pub(super) after: &'a Backup,
    measure: Measure,
}

impl fmt::Display for Collapse<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { before, after, measure } = *self;
        let (from, to) = (before.sizes.get(measure).least, after.sizes.get(measure).most);
        write!(out, "the data has shrunk from {from} to {to} {measure}")
    }
}

/// The collapses since the timestamp `accepted`. `backups` ascend by timestamp.
pub(super) fn collapses<'a>(backups: &[&'a Backup], accepted: u64) -> Vec<Collapse<'a>> {
    let backups = &backups[backups.partition_point(|backup| backup.date.timestamp < accepted)..];
    let (mut found, mut peaks) = (Vec::new(), BTreeMap::<Measure, u64>::new());
    for (index, &after) in backups.iter().enumerate() {
        for (&measure, peak) in &mut peaks {
            let is_lost = |amount| measure.has_collapsed(amount, after.sizes.get(measure).most);
            if is_lost(*peak) {
                // The last larger backup may already lack part of the data, if it was taken during the loss.
                for least in [*peak - *peak / 10, 0] {
                    let qualifies = |amount| is_lost(amount) && amount >= least;
                    let before = backups[..index].iter().rfind(|backup| qualifies(backup.sizes.get(measure).least));
                    found.extend(before.map(|before| Collapse { before, after, measure }));
                }
                *peak = 0;
            }
        }
        for (measure, amount) in &after.sizes.amounts {
            let peak = peaks.entry(*measure).or_default();
            *peak = amount.least.max(*peak);
        }
    }
    found
}

/// The operator's agreement to all collapses up to a backup.
#[derive(Serialize, Deserialize)]
struct Acceptance {
    cluster_id: u64,
    timestamp: u64,
}

/// The timestamp of the last agreement, or 0 if none is readable.
pub(super) async fn accepted(root: &Destination, owner: &Owner) -> u64 {
    let found = root.document::<Acceptance>(names::ACCEPTANCE).await.ok().flatten().map(|read| read.document);
    let applies =
        |found: &Acceptance| found.cluster_id == owner.cluster_id && found.timestamp <= owner.newest.timestamp;
    found.filter(applies).map_or(0, |found| found.timestamp)
}

pub(super) async fn accept(root: &Destination, owner: &Owner) -> Result<()> {
    let acceptance = Acceptance { cluster_id: owner.cluster_id, timestamp: owner.newest.timestamp };
    root.put(names::ACCEPTANCE, format::encode_in_format_3(&acceptance, None)).await
}

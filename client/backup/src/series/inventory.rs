//! What each chain of a series holds, and whose it is.
//!
//! Invariant: a chain is the job's own only if one of its documents says so, none says otherwise, and all its
//! manifests are readable.

use serde::{Deserialize, Serialize};

use super::retention::Dated;
use super::shrink::Sizes;
use crate::destination::Destination;
use crate::error::{Error, Result};
use crate::format::names::{self, Role};
use crate::format::{Header, Manifest};
use crate::model::Scope;

/// The job that prunes.
pub(super) struct Owner {
    pub(super) cluster_id: u64,
    pub(super) scope: Scope,
    /// Its new backup, which supersedes only earlier ones.
    pub(super) newest: Dated,
}

/// A backup whose manifest is readable.
pub(super) struct Backup {
    pub(super) chain: u32,
    pub(super) number: u32,
    pub(super) date: Dated,
    pub(super) sizes: Sizes,
}

/// Whether all of a chain's backups restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Integrity {
    Unknown,
    Intact,
    Damaged,
}

/// The part of a plan or probe that shows whose it is.
#[derive(Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) header: Header,
}

/// A chain that has files.
pub(super) struct StoredChain {
    pub(super) number: u32,
    pub(super) destination: Destination,
    /// The evidence that it is the job's own, or the reason for doubt.
    pub(super) origin: Result<Origin, String>,
    /// Oldest first. None in case of doubt.
    pub(super) backups: Vec<Backup>,
    pub(super) integrity: Integrity,
}

impl StoredChain {
    /// `None` if only directories or foreign files are left of it.
    pub(super) async fn read(number: u32, destination: Destination, owner: &Owner) -> Result<Option<Self>> {
        let origin = Err("no readable manifest shows whose it is".to_owned());
        let mut chain = Self { number, destination, origin, backups: Vec::new(), integrity: Integrity::Unknown };
        let doubt = match chain.read_documents(owner).await {
            Err(doubt @ (Error::Refused(_) | Error::NewerFormat { .. })) => doubt.to_string(),
            Err(Error::Damaged { file, problem }) => format!("{file} {problem}"),
            has_files => return Ok(has_files?.then_some(chain)),
        };
        Ok(Some(Self { origin: Err(doubt), backups: Vec::new(), ..chain }))
    }

    pub(super) fn is_unverified(&self) -> bool {
        self.integrity == Integrity::Unknown && !self.backups.is_empty()
    }

    /// Returns whether the chain has any file of a backup.
    async fn read_documents(&mut self, owner: &Owner) -> Result<bool> {
        let mut has_files = false;
        for number in backup_numbers(&self.destination).await? {
            if let Some(manifest) = Manifest::load(&self.destination, number).await? {
                if manifest.header.timestamp > owner.newest.timestamp {
                    return Err(Error::Refused("it has a later timestamp than the new backup".to_owned()));
                }
                let sizes = Sizes::of(&manifest, self.backups.last().map(|previous| &previous.sizes));
                self.backups.push(Backup { chain: self.number, number, date: Dated::from(&manifest.header), sizes });
                self.origin = Ok(owner.claim(manifest.header)?);
                has_files = true;
                continue;
            }
            for path in self.destination.list(&names::directory(number)).await? {
                has_files |= names::is_own(number, &path);
                if matches!(names::parse(number, &path), Some((_, Role::Plan | Role::Probe)))
                    && let Some(found) = unless_damaged(self.destination.document::<Origin>(&path).await)?
                {
                    self.origin = Ok(owner.claim(found.document.header)?);
                }
            }
        }
        Ok(has_files)
    }
}

impl Owner {
    fn claim(&self, header: Header) -> Result<Origin> {
        Err(Error::Refused(if header.cluster_id != self.cluster_id {
            format!("it holds a backup of another cluster ({})", header.cluster_id)
        } else if header.scope != self.scope {
            format!("it covers {}", header.scope)
        } else {
            return Ok(Origin { header });
        }))
    }
}

impl From<&Header> for Dated {
    fn from(header: &Header) -> Self {
        Self { timestamp: header.timestamp, seconds: header.time().as_secs() }
    }
}

/// The numbers of a chain's directories, ascending.
pub(super) async fn backup_numbers(chain: &Destination) -> Result<Vec<u32>> {
    let mut numbers: Vec<u32> = chain.top().await?.iter().filter_map(|name| names::number_of(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn unless_damaged<T>(read: Result<Option<T>>) -> Result<Option<T>> {
    match read {
        Err(Error::Damaged { .. }) => Ok(None),
        other => other,
    }
}

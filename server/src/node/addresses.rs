//! Where the other stores are.
//!
//! The addresses of all stores are kept in the data folder (`STORES`), and read back at the start. So a store reaches the others at once,
//! whether the scheduler answers or not: an election must not wait for it. One task asks the scheduler again from time to time, and soon
//! after an address was of no use.
//!
//! The file is written for the first time when the store has its part of the cluster's first regions. Whoever finds it has joined, and can
//! start and serve while the scheduler is away.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::SchedulerClient;
use proto::metapb::{Store, StoreState};
use slog::{Logger, debug, warn};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::known_schedulers;
use crate::data_dir::replace_file;
use crate::transport::{Addresses, Lookup};
use crate::{Error, Result};

const FILE: &str = "STORES";
/// First line of the file; each other line is the id of a store and its address.
const FORMAT: &str = "tinykv-stores 1";
/// How often the scheduler is asked without a reason.
const REFRESH: Duration = Duration::from_secs(10);
/// The least time between two questions, whatever the reasons.
const PAUSE: Duration = Duration::from_millis(100);
const SCHEDULER_CHECK: Duration = Duration::from_millis(500);

type Known = BTreeMap<u64, Place>;

/// What is known of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    At(String),
    /// It has left the cluster for good.
    Gone,
}

struct Shared {
    folder: PathBuf,
    scheduler: SchedulerClient,
    known: Mutex<Known>,
    /// What the file says; empty if there is none.
    saved: Mutex<String>,
    /// Rung when an address was of no use.
    doubt: Notify,
    log: Logger,
}

/// See the module. Clones share what they know.
#[derive(Clone)]
pub(super) struct StoreAddresses {
    shared: Arc<Shared>,
}

/// The task that keeps the addresses up to date; it ends when this is dropped.
pub(super) struct Upkeep(JoinHandle<()>);

impl Drop for Upkeep {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Whether the store of this data folder has joined its cluster, so that it can start without the scheduler.
pub(super) fn has_joined(data_dir: &Path, log: &Logger) -> bool {
    read(data_dir, log).is_some()
}

/// Whether the store of this data directory was its cluster's only one when it last ran.
#[cfg(feature = "rocksdb")]
pub(super) fn was_only_store(data_dir: &Path, log: &Logger) -> bool {
    read(data_dir, log).is_some_and(|known| known.len() == 1)
}

/// What the file says; `None` if there is none, or none that makes sense.
fn read(folder: &Path, log: &Logger) -> Option<Known> {
    let text = std::fs::read_to_string(folder.join(FILE)).ok()?;
    let known = parse(&text);
    if known.is_none() {
        warn!(log, "cannot parse the cached store addresses, fetching them from the scheduler";
            "path" => %folder.join(FILE).display());
    }
    known
}

fn parse(text: &str) -> Option<Known> {
    let mut lines = text.strip_suffix('\n')?.lines();
    (lines.next()? == FORMAT).then_some(())?;
    lines
        .map(|line| {
            let (id, address) = line.split_once(' ')?;
            Some((id.parse().ok()?, Place::At(address.to_owned())))
        })
        .collect()
}

fn print(known: &Known) -> String {
    let mut text = format!("{FORMAT}\n");
    for (id, place) in known {
        if let Place::At(address) = place {
            writeln!(text, "{id} {address}").expect("invariant: writing into a string cannot fail");
        }
    }
    text
}

impl StoreAddresses {
    /// What the data folder knows.
    pub(super) fn open(data_dir: &Path, scheduler: &SchedulerClient, log: &Logger) -> Self {
        let read = read(data_dir, log);
        let saved = Mutex::new(read.as_ref().map(print).unwrap_or_default());
        let known = Mutex::new(read.unwrap_or_default());
        let (folder, scheduler, doubt) = (data_dir.to_path_buf(), scheduler.clone(), Notify::new());
        Self { shared: Arc::new(Shared { folder, scheduler, known, saved, doubt, log: log.clone() }) }
    }

    /// Whether the store has joined its cluster.
    pub(super) fn has_joined(&self) -> bool {
        !self.shared.saved().is_empty()
    }

    /// Whether a store of the cluster has this address. If none does, the addresses are refreshed soon.
    pub(super) fn contains(&self, address: &str) -> bool {
        let is_known = self.shared.known().values().any(|place| matches!(place, Place::At(known) if known == address));
        if !is_known {
            self.shared.doubt.notify_one();
        }
        is_known
    }

    /// Asks the scheduler for all stores, and keeps what it says.
    ///
    /// # Errors
    /// The scheduler does not answer, or the file cannot be written.
    async fn refresh(&self) -> Result<()> {
        self.update(self.shared.scheduler.get_all_stores().await.map_err(super::bootstrap::scheduler_error)?).await
    }

    /// Keeps the scheduler's list of stores.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) async fn update(&self, stores: Vec<Store>) -> Result<()> {
        let shared = &self.shared;
        let mut next: Known = stores.into_iter().map(place_of).collect();
        let before = shared.known().clone();
        // Stores that have left are not in the list, nor are those that a scheduler with an old backup has forgotten.
        for (id, place) in before {
            if next.contains_key(&id) {
                continue;
            }
            let asked = if place == Place::Gone { None } else { shared.scheduler.get_store(id).await.ok() };
            next.insert(id, asked.map_or(place, |store| place_of(store).1));
        }
        let text = print(&next);
        *shared.known() = next;
        self.save(text).await
    }

    async fn save(&self, text: String) -> Result<()> {
        let shared = self.shared.clone();
        let write = move || {
            let mut saved = shared.saved();
            if *saved != text {
                replace_file(&shared.folder, FILE, &text)?;
                *saved = text;
            }
            Ok(())
        };
        let written = tokio::task::spawn_blocking(write).await;
        written.unwrap_or_else(|e| Err(Error::Raftstore(format!("cannot save the store addresses: {e}"))))
    }

    /// Keeps the addresses up to date from now on.
    pub(super) fn keep(&self) -> Upkeep {
        let addresses = self.clone();
        Upkeep(tokio::spawn(async move {
            tokio::join!(addresses.clone().upkeep(), addresses.save_schedulers());
        }))
    }

    /// Saves the schedulers' addresses whenever they have changed.
    async fn save_schedulers(&self) {
        let mut saved = Vec::new();
        loop {
            let (shared, current) = (self.shared.clone(), self.shared.scheduler.addresses());
            if current != saved {
                let write = move || known_schedulers::write(&shared.folder, &current).map(|()| current);
                match tokio::task::spawn_blocking(write).await {
                    Ok(Ok(written)) => saved = written,
                    Ok(Err(error)) => debug!(self.shared.log, "cannot save the scheduler addresses"; "error" => %error),
                    Err(_) => return,
                }
            }
            tokio::time::sleep(SCHEDULER_CHECK).await;
        }
    }

    async fn upkeep(self) {
        loop {
            if let Err(error) = self.refresh().await {
                debug!(self.shared.log, "cannot refresh the store addresses"; "error" => %error);
            }
            tokio::time::sleep(PAUSE).await;
            let _elapsed = tokio::time::timeout(REFRESH, self.shared.doubt.notified()).await;
        }
    }
}

fn place_of(store: Store) -> (u64, Place) {
    let place = if store.state == StoreState::Tombstone as i32 { Place::Gone } else { Place::At(store.address) };
    (store.id, place)
}

impl Shared {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn saved(&self) -> MutexGuard<'_, String> {
        self.saved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Addresses for StoreAddresses {
    async fn lookup(&self, store_id: u64) -> Lookup {
        if let Some(place) = self.shared.known().get(&store_id).cloned() {
            return place.into();
        }
        match self.shared.scheduler.get_store(store_id).await {
            Ok(store) => {
                let (_, place) = place_of(store);
                self.shared.known().insert(store_id, place.clone());
                // It has to get to the disk as well.
                self.doubt(store_id);
                place.into()
            }
            Err(error) => Lookup::Unknown(error.to_string()),
        }
    }

    fn doubt(&self, _store_id: u64) {
        self.shared.doubt.notify_one();
    }
}

impl From<Place> for Lookup {
    fn from(place: Place) -> Self {
        match place {
            Place::At(address) => Lookup::At(address),
            Place::Gone => Lookup::Gone,
        }
    }
}

#[cfg(test)]
mod tests {
    use fuzz::{bytes_like, proptest::prelude::*};

    use super::*;

    #[test]
    fn the_file_is_read_as_it_was_written_and_not_if_it_was_cut() {
        let known = Known::from([
            (1, Place::At("127.0.0.1:20160".to_owned())),
            (4, Place::Gone),
            (11, Place::At("[::1]:20161".to_owned())),
        ]);
        let text = print(&known);
        let read = parse(&text).unwrap();
        assert_eq!(read, known.into_iter().filter(|(id, _)| *id != 4).collect());
        assert_eq!(parse(&format!("{FORMAT}\n")), Some(Known::new()));
        for cut in 0..text.len() {
            assert!(parse(&text[..cut]).is_none_or(|known| known.len() < read.len()), "{cut}");
        }
        for wrong in ["", "\n", "1 127.0.0.1:20160\n", "tinykv-stores 2\n", "tinykv-stores 1\nx y\n"] {
            assert_eq!(parse(wrong), None, "{wrong:?}");
        }
    }
    proptest! {
        #![proptest_config(fuzz::cases(500))]

        #[test]
        fn a_damaged_file_is_read_or_refused(bytes in bytes_like(format!("{FORMAT}\n1 a:1\n11 [::1]:2\n").into_bytes())) {
            if let Some(known) = parse(&String::from_utf8_lossy(&bytes)) {
                prop_assert_eq!(parse(&print(&known)), Some(known));
            }
        }
    }
}

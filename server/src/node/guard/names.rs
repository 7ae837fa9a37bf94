//! The ids of the keyspaces that certificates name.
//!
//! A keyspace keeps its name and id for ever, so an id is cached for good, and callers that the store has seen before do
//! not depend on the scheduler. A name that the scheduler does not know is asked for again after a second.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use client::{Error, SchedulerClient};
use proto::pdpb::ErrorType;
use tonic::Status;

const RETRY_UNKNOWN: Duration = Duration::from_secs(1);
/// The cache is emptied at this size, which only names that are no keyspace can make it reach.
const CAPACITY: usize = 2 * proto::keyspace::MAX_ID as usize;

#[derive(Clone, Copy)]
enum Lookup {
    Found(u32),
    UnknownAt(Instant),
}

/// See the module.
pub(in crate::node) struct KeyspaceNames {
    scheduler: SchedulerClient,
    cache: Mutex<BTreeMap<String, Lookup>>,
}

impl KeyspaceNames {
    pub(in crate::node) fn new(scheduler: SchedulerClient) -> Self {
        Self { scheduler, cache: Mutex::default() }
    }

    /// The ids of those of the keyspaces that exist.
    pub(super) async fn ids(&self, names: &[String]) -> Result<Vec<u32>, Status> {
        let mut ids = Vec::new();
        for name in names {
            let cached = self.cache().get(name).copied();
            match cached {
                Some(Lookup::Found(id)) => ids.push(id),
                Some(Lookup::UnknownAt(time)) if time.elapsed() < RETRY_UNKNOWN => {}
                _ => ids.extend(self.load(name).await?),
            }
        }
        Ok(ids)
    }

    async fn load(&self, name: &str) -> Result<Option<u32>, Status> {
        let id = match self.scheduler.load_keyspace(name).await {
            Ok(keyspace) => Some(keyspace.id),
            Err(Error::Refused { kind: ErrorType::EntryNotFound, .. }) => None,
            Err(error) => {
                let message =
                    format!("the store cannot look up keyspace {name:?} of the caller's certificate: {error}");
                return Err(Status::unavailable(message));
            }
        };
        let mut cache = self.cache();
        if cache.len() >= CAPACITY {
            cache.clear();
        }
        cache.insert(name.to_owned(), id.map_or_else(|| Lookup::UnknownAt(Instant::now()), Lookup::Found));
        Ok(id)
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<String, Lookup>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

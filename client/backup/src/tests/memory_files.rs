//! A destination in memory, with injected failures and delays.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;

use futures_util::future::BoxFuture;
use tokio::sync::oneshot;

use super::*;
use crate::destination::{Created, Files, ReadError};

#[derive(Default)]
pub(super) struct Inner {
    pub(super) files: BTreeMap<String, Bytes>,
    /// After this many writes and deletions, all further ones fail.
    pub(super) writes_left: Option<u64>,
    pub(super) ignores_conditions: bool,
    /// Whether data files lose their last byte.
    pub(super) garbles_data: bool,
    pub(super) manifest_fails: bool,
    /// The directories that are write-protected.
    pub(super) protected: BTreeSet<String>,
    /// Stops the next write of a manifest: it reports that it has arrived, and waits for permission.
    pub(super) manifest_gate: Option<(oneshot::Sender<()>, oneshot::Receiver<()>)>,
}

#[derive(Clone, Default)]
pub(super) struct MemoryFiles(Arc<Mutex<Inner>>);

impl MemoryFiles {
    pub(super) fn new() -> (Self, Destination) {
        let files = Self::default();
        (files.clone(), Destination::new("dest", Arc::new(files)))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap()
    }

    pub(super) fn contents(&self) -> BTreeMap<String, Bytes> {
        self.state().files.clone()
    }

    fn modify<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> Result<T, String> {
        let mut state = self.state();
        state.writes_left = state.writes_left.map(|left| left.checked_sub(1).ok_or("the disk is full")).transpose()?;
        Ok(change(&mut state))
    }
}

impl Files for MemoryFiles {
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, ReadError>> {
        Box::pin(async move { Ok(self.state().files.get(path).cloned()) })
    }

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.modify(|state| {
                let contents =
                    contents.slice(..contents.len() - usize::from(state.garbles_data && path.ends_with(".data")));
                let is_new = state.files.insert(path.to_owned(), contents).is_none();
                assert!(is_new || path == format::names::ACCEPTANCE, "{path} is overwritten")
            })
        })
    }

    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>> {
        Box::pin(async move {
            if self.state().manifest_fails {
                return Err("the disk is full".to_owned());
            }
            let gate = self.state().manifest_gate.take_if(|_| path.ends_with("manifest.json"));
            if let Some((arrived, proceed)) = gate {
                arrived.send(()).unwrap();
                proceed.await.unwrap();
            }
            self.modify(|state| {
                if state.files.contains_key(path) && !state.ignores_conditions {
                    return Created::AlreadyExists;
                }
                state.files.insert(path.to_owned(), contents);
                Created::Written
            })
        })
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.modify(|state| drop(state.files.remove(path))) })
    }

    fn deletion_obstacle<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move { self.state().protected.get(directory).map(|name| format!("{name} is write-protected")) })
    }

    fn names<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        Box::pin(async move {
            let name =
                |path: &String| path[directory.len()..].split('/').find(|part| !part.is_empty()).map(str::to_owned);
            Ok(BTreeSet::from_iter(self.list(directory).await?.iter().filter_map(name)).into_iter().collect())
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{}/", directory.trim_end_matches('/')) };
        let inside = |(path, _): (&String, &Bytes)| path.starts_with(&prefix).then(|| path.clone());
        let paths = self.state().files.range(prefix.clone()..).map_while(inside).collect();
        Box::pin(async move { Ok(paths) })
    }
}

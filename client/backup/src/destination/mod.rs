//! Where backups are kept: a directory, or a prefix in an S3 bucket.
//!
//! Invariant: a file appears whole or not at all, and is durable when its write returns.

mod access;
mod bucket;
mod directory;
mod location;
mod outage;
mod problem;
mod retry;
mod s3;
mod store;
mod transport;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use object_store::client::{HttpConnector, ReqwestConnector};
use serde::de::DeserializeOwned;

use self::location::Location;
pub use self::s3::S3Options;
use self::store::Store;
use crate::error::{Error, Result};
use crate::format::data_file::{self, Records};
use crate::format::{self, DataFile, Decoded};
use crate::keys::{self, Keys};
use crate::work::{Observer, blocking};

/// The result of [`Files::create`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Created {
    Written,
    AlreadyExists,
}

/// The failure of [`Files::get`].
pub(crate) enum ReadError {
    /// The disk cannot read this file, as with a bad sector.
    Unreadable(String),
    Other(String),
}

/// The operations on a destination's files. Paths are relative to the destination, and errors are plain text.
pub(crate) trait Files: Send + Sync {
    /// From now on, tells `observer` of requests that wait. `name` is the destination's.
    fn report_to(&self, _name: &str, _observer: &Arc<dyn Observer>) {}

    /// The canonical path, if the files are in a local directory.
    fn local_path(&self) -> Option<&std::path::Path> {
        None
    }

    /// `None` if the file does not exist.
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, ReadError>>;

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>>;

    /// Writes a file unless it exists. Some servers and file systems ignore the condition.
    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>>;

    /// Succeeds if the file does not exist.
    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// The names of the files and directories in a directory, which is empty for the top. In a bucket, a directory
    /// exists only while it has a file.
    fn names<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>>;

    /// The paths of all files below a directory.
    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>>;

    /// Removes what killed writers left in a directory that [`list`](Self::list) does not show, and then the directory
    /// if it is empty.
    fn remove_temporaries<'a>(&'a self, _directory: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }

    /// See [`Destination::deletion_obstacle`].
    fn deletion_obstacle<'a>(&'a self, _directory: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async { None })
    }
}

/// See the module. Clones share the connection.
#[derive(Clone)]
pub struct Destination {
    name: Arc<str>,
    files: Arc<dyn Files>,
    /// Its place among `files`: empty, or a path that ends with a slash.
    prefix: Arc<str>,
    keys: Option<Arc<Keys>>,
    signs_of_bucket: Option<&'static str>,
    ignores_s3_flags: bool,
}

impl Destination {
    /// Opens a directory, a `file://` URL or `s3://bucket/prefix`. It sends no request and creates nothing. S3 is
    /// configured by `s3` and the `AWS_*` environment variables.
    ///
    /// # Errors
    /// [`Error::Refused`] if the location is invalid, or S3 credentials are missing.
    pub fn open(location: &str, s3: &S3Options) -> Result<Self> {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Self::open_with(location, s3, std::env::vars_os().filter_map(text).collect())
    }

    pub(crate) fn open_with(location: &str, s3: &S3Options, variables: Vec<(String, String)>) -> Result<Self> {
        Self::open_over(ReqwestConnector::default(), location, s3, variables)
    }

    pub(crate) fn open_over(
        network: impl HttpConnector,
        location: &str,
        s3: &S3Options,
        variables: Vec<(String, String)>,
    ) -> Result<Self> {
        let signs_of_bucket = location::signs_of_bucket(location, s3, &variables);
        let (store, ignores_s3_flags) = match Location::parse(location, s3)? {
            Location::Directory(path) => (Store::directory(&path)?, s3.is_set()),
            Location::S3(rest) => (s3::open(rest, s3, variables, network)?, false),
        };
        Ok(Self { signs_of_bucket, ignores_s3_flags, ..Self::new(location, Arc::new(store)) })
    }

    pub(crate) fn new(name: &str, files: Arc<dyn Files>) -> Self {
        Self { name: name.into(), files, prefix: "".into(), keys: None, signs_of_bucket: None, ignores_s3_flags: false }
    }

    /// The same destination, which encrypts new backups and can read encrypted ones.
    pub fn with_keys(self, keys: Keys) -> Self {
        Self { keys: Some(Arc::new(keys)), ..self }
    }

    pub(crate) fn keys(&self) -> Option<&Keys> {
        self.keys.as_deref()
    }

    /// The same for a relative and an absolute path, so that a job can clear the problem of a manual run.
    pub(crate) fn recorded_name(&self) -> String {
        self.files.local_path().map_or_else(|| self.to_string(), |path| path.display().to_string())
    }

    /// Why the user may have meant S3, although this is a directory.
    pub(crate) fn doubt(&self) -> Option<String> {
        self.signs_of_bucket.map(|settings| {
            format!("{self} is a local directory, but {settings} are set; write s3://{self} for S3, or else ./{self}")
        })
    }

    /// A directory in this destination.
    pub(crate) fn join(&self, name: &str) -> Self {
        Self { name: self.locate(name).into(), prefix: format!("{}/", self.inside(name)).into(), ..self.clone() }
    }

    fn inside(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    /// The full path or URL of a file, for messages.
    pub(crate) fn locate(&self, path: &str) -> String {
        format!("{}/{path}", self.name.trim_end_matches('/'))
    }

    pub(crate) fn damaged(&self, path: &str, problem: impl Into<String>) -> Error {
        Error::Damaged { file: self.locate(path), problem: problem.into() }
    }

    fn failed(&self, path: &str, reason: String) -> Error {
        Error::Storage { location: self.locate(path), reason }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>> {
        self.files.get(&self.inside(path)).await.map_err(|error| match error {
            ReadError::Unreadable(reason) => self.damaged(path, format!("is unreadable ({reason})")),
            ReadError::Other(reason) => self.failed(path, reason),
        })
    }

    pub(crate) async fn put(&self, path: &str, contents: Bytes) -> Result<()> {
        self.files.put(&self.inside(path), contents).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn create(&self, path: &str, contents: Bytes) -> Result<Created> {
        self.files.create(&self.inside(path), contents).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        self.files.delete(&self.inside(path)).await.map_err(|reason| self.failed(path, reason))
    }

    /// The names of the files and directories in a directory.
    pub(crate) async fn names(&self, directory: &str) -> Result<Vec<String>> {
        self.files.names(&self.inside(directory)).await.map_err(|reason| self.failed(directory, reason))
    }

    /// The names at the top.
    pub(crate) async fn top(&self) -> Result<Vec<String>> {
        let mut names = self.names("").await?;
        // The root of a mounted file system is not empty.
        names.retain(|name| name != "lost+found");
        Ok(names)
    }

    /// Like [`top`](Self::top), as an operation's first request. From then on, `observer` learns of outages.
    pub(crate) async fn reach(&self, observer: &Arc<dyn Observer>) -> Result<Vec<String>> {
        if self.ignores_s3_flags {
            observer.note(&format!("Warning: {self} is a directory, so the --s3 flags have no effect"));
        }
        self.files.report_to(&self.name, observer);
        self.top().await
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<String>> {
        let files = self.files.list(&self.inside(directory)).await.map_err(|reason| self.failed(directory, reason))?;
        Ok(files.iter().filter_map(|path| Some(path.strip_prefix(&*self.prefix)?.to_owned())).collect())
    }

    pub(crate) async fn remove_temporaries(&self, directory: &str) {
        self.files.remove_temporaries(&self.inside(directory)).await;
    }

    /// Why deleting this directory would follow a symbolic link or stop halfway, as in "PATH is write-protected". S3
    /// reveals no obstacle before a deletion fails.
    pub(crate) async fn deletion_obstacle(&self) -> Option<String> {
        self.files.deletion_obstacle(self.prefix.trim_end_matches('/')).await
    }

    /// Reads a manifest, plan or checkpoint, if it exists.
    pub(crate) async fn document<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Decoded<T>>> {
        self.get(path).await?.map(|bytes| format::decode(&bytes, &self.locate(path), self.keys())).transpose()
    }

    /// Reads a data file, and checks its size and checksum.
    pub(crate) async fn stored(&self, file: &DataFile) -> Result<Bytes> {
        let stored = self.get(&file.path).await?.ok_or_else(|| self.damaged(&file.path, "is missing"))?;
        let description = file.clone();
        let checked = blocking(move || data_file::check(&description, &stored).map(|()| stored));
        checked.await.map_err(|problem| self.damaged(&file.path, problem))
    }

    /// Reads, decrypts and validates a data file.
    pub(crate) async fn records(&self, file: &DataFile) -> Result<Records> {
        let (mut frame, file, destination) = (self.stored(file).await?, file.clone(), self.clone());
        blocking(move || {
            if keys::is_encrypted(&frame) {
                frame = keys::decrypt(destination.keys(), &frame, &destination.locate(&file.path))?.into();
            }
            Records::open(&file, &frame).map_err(|problem| destination.damaged(&file.path, problem))
        })
        .await
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.name)
    }
}

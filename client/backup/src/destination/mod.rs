//! Where backups are kept: a directory, or a prefix in an S3 bucket.
//!
//! Invariant: a file appears whole or not at all, and is durable when its write returns.

mod s3;
mod store;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

pub use self::s3::S3Options;
use self::store::Store;
use crate::error::{Error, Result};
use crate::format::DataFile;
use crate::format::data_file::{self, Records};
use crate::work::blocking;

/// The result of [`Files::create`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Created {
    Written,
    AlreadyExists,
}

/// The operations on a destination's files. Paths are relative to the destination, and errors are plain text.
pub(crate) trait Files: Send + Sync {
    /// `None` if the file does not exist.
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, String>>;

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>>;

    /// Writes a file unless it exists. Some servers and file systems ignore the condition.
    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>>;

    /// Succeeds if the file does not exist.
    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// The names of the files and directories at the top.
    fn top(&self) -> BoxFuture<'_, Result<Vec<String>, String>>;

    /// The paths and sizes of all files below a directory.
    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<(String, u64)>, String>>;

    /// Removes what killed writers left in an attempt's directory that [`list`](Self::list) does not show.
    fn remove_temporaries<'a>(&'a self, _directory: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// See the module. Clones share the connection.
#[derive(Clone)]
pub struct Destination {
    name: Arc<str>,
    files: Arc<dyn Files>,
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
        let scheme = location.split_once("://").map(|(scheme, rest)| (scheme.to_ascii_lowercase(), rest));
        let store = match scheme.as_ref().map(|(scheme, rest)| (scheme.as_str(), *rest)) {
            None => Store::directory(Path::new(location))?,
            Some(("file", _)) => {
                let url = reqwest::Url::parse(location).ok();
                let url = url.filter(|url| url.query().is_none() && url.fragment().is_none());
                let path = url.and_then(|url| url.to_file_path().ok()).ok_or_else(|| {
                    Error::Refused("invalid file URL: write file:///absolute/path, or just the path".to_owned())
                })?;
                Store::directory(&path)?
            }
            Some(("s3", rest)) => s3::open(rest, s3, variables)?,
            Some((other, _)) => {
                return Err(Error::Refused(format!(
                    "{other}:// is not supported: give a directory, file:///path or s3://bucket/prefix. The address of \
                     an S3 server goes into --s3-endpoint"
                )));
            }
        };
        Ok(Self::new(location, Arc::new(store)))
    }

    pub(crate) fn new(name: &str, files: Arc<dyn Files>) -> Self {
        Self { name: name.into(), files }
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
        self.files.get(path).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn put(&self, path: &str, contents: Bytes) -> Result<()> {
        self.files.put(path, contents).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn create(&self, path: &str, contents: Bytes) -> Result<Created> {
        self.files.create(path, contents).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        self.files.delete(path).await.map_err(|reason| self.failed(path, reason))
    }

    pub(crate) async fn top(&self) -> Result<Vec<String>> {
        self.files.top().await.map_err(|reason| self.failed("", reason))
    }

    pub(crate) async fn list(&self, directory: &str) -> Result<Vec<(String, u64)>> {
        self.files.list(directory).await.map_err(|reason| self.failed(directory, reason))
    }

    pub(crate) async fn remove_temporaries(&self, directory: &str) {
        self.files.remove_temporaries(directory).await;
    }

    /// Checks a data file's presence, size and checksum.
    pub(crate) async fn check(&self, file: &DataFile) -> Result<()> {
        self.read(file, data_file::check).await
    }

    /// Reads and validates a data file.
    pub(crate) async fn records(&self, file: &DataFile) -> Result<Records> {
        self.read(file, Records::open).await
    }

    async fn read<T: Send + 'static>(
        &self,
        file: &DataFile,
        open: fn(&DataFile, &[u8]) -> Result<T, String>,
    ) -> Result<T> {
        let stored = self.get(&file.path).await?.ok_or_else(|| self.damaged(&file.path, "is missing"))?;
        let description = file.clone();
        blocking(move || open(&description, &stored)).await.map_err(|problem| self.damaged(&file.path, problem))
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.name)
    }
}

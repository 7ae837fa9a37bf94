//! [`Files`] on top of the `object_store` crate.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ListResult, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode};

use super::access::Access;
use super::bucket::Bucket;
use super::outage::Outages;
use super::problem::{self, Problem, Secrets, causes};
use super::{Created, Files, ReadError, directory};
use crate::error::{Error, Result};
use crate::work::{Observer, blocking};

const PARALLEL_LISTINGS: usize = 16;

pub(super) struct Store {
    prefix: Path,
    backend: Backend,
    outages: Outages,
}

enum Backend {
    Directory { root: PathBuf, access: Access, objects: LocalFileSystem },
    Bucket(Box<Bucket>, Secrets),
}

/// A failed request.
struct Failure {
    error: object_store::Error,
    /// For the user.
    text: String,
    /// See [`Problem::is_missing_object`].
    is_missing_object: bool,
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.text
    }
}

impl Store {
    pub(super) fn remote(bucket: Bucket, prefix: Path, secrets: Secrets) -> Self {
        Self { prefix, backend: Backend::Bucket(Box::new(bucket), secrets), outages: Outages::default() }
    }

    /// The first write creates the directory and its parents.
    pub(super) fn directory(path: &std::path::Path) -> Result<Self> {
        let invalid = |reason: String| Error::Refused(format!("{path:?} cannot hold backups: {reason}"));
        let absolute = std::path::absolute(path).map_err(|error| invalid(error.to_string()))?;
        let existing = absolute.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(&absolute);
        if !existing.is_dir() {
            return Err(invalid(format!("{} is not a directory", existing.display())));
        }
        let mut directory = existing.canonicalize().map_err(|error| invalid(error.to_string()))?;
        let access = Access::below(&directory).map_err(|error| invalid(error.to_string()))?;
        directory.extend(absolute.components().skip(existing.components().count()));
        let prefix = Path::from_absolute_path(&directory).map_err(|error| invalid(error.to_string()))?;
        // Without this option, neither files nor directories are synced.
        let objects = LocalFileSystem::new().with_fsync(true);
        Ok(Self {
            prefix,
            backend: Backend::Directory { root: directory, access, objects },
            outages: Outages::default(),
        })
    }

    async fn read(&self, path: &Path) -> object_store::Result<Bytes> {
        match &self.backend {
            Backend::Bucket(bucket, _) => bucket.get(path).await,
            Backend::Directory { objects, .. } => objects.get(path).await?.bytes().await,
        }
    }

    async fn remove(&self, path: &Path) -> object_store::Result<()> {
        match &self.backend {
            Backend::Bucket(bucket, _) => bucket.delete(path).await,
            Backend::Directory { objects, .. } => objects.delete(path).await,
        }
    }

    async fn objects_below(&self, directory: &Path) -> object_store::Result<Vec<ObjectMeta>> {
        match &self.backend {
            Backend::Bucket(bucket, _) => Ok(bucket.list(directory, None).await?.objects),
            Backend::Directory { objects, .. } => objects.list(Some(directory)).try_collect().await,
        }
    }

    /// The directories and objects in a directory. An empty local directory counts, as the sign of an unfinished copy.
    async fn entries(&self, path: &str) -> Result<ListResult, Failure> {
        let directory = self.absolute(path);
        let bucket = match &self.backend {
            Backend::Bucket(bucket, _) => bucket,
            Backend::Directory { objects, .. } => {
                return self.request("list", path, objects.list_with_delimiter(Some(&directory))).await;
            }
        };
        let listed = self.request("list", path, bucket.list(&directory, Some("/"))).await?;
        let unless_empty = |inner: Path| async move {
            let is_empty = self.request("list", &self.relative(&inner), bucket.is_empty(&inner)).await?;
            Ok::<_, Failure>((!is_empty).then_some(inner))
        };
        let checked = stream::iter(listed.common_prefixes).map(unless_empty).buffered(PARALLEL_LISTINGS);
        let common_prefixes = checked.try_collect::<Vec<_>>().await?.into_iter().flatten().collect();
        Ok(ListResult { common_prefixes, ..listed })
    }

    async fn write(&self, path: &str, contents: Bytes, mode: PutMode) -> object_store::Result<()> {
        let (file, access, objects) = match &self.backend {
            Backend::Bucket(bucket, _) => return bucket.put(&self.absolute(path), contents, mode).await,
            Backend::Directory { root, access, objects } => (root.join(path), *access, objects),
        };
        let failed = |error: std::io::Error| object_store::Error::Generic { store: "directory", source: error.into() };
        let parent = file.parent().unwrap_or(&file).to_owned();
        blocking(move || access.create_directory(&parent)).await.map_err(failed)?;
        objects.put_opts(&self.absolute(path), contents.into(), mode.into()).await?;
        blocking(move || access.apply(&file)).await.map_err(failed)
    }

    fn absolute(&self, path: &str) -> Path {
        path.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), Path::join)
    }

    fn relative(&self, path: &Path) -> String {
        let path = path.as_ref();
        path.strip_prefix(self.prefix.as_ref()).unwrap_or(path).trim_start_matches('/').to_owned()
    }

    /// Runs a request, reports it while it waits, and describes its failure.
    async fn request<T>(
        &self,
        verb: &str,
        path: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Failure> {
        let action = format!("{verb} {}", if path.is_empty() { "its files" } else { path });
        self.outages.watch(&action, request).await.map_err(|(error, problem)| {
            let is_missing_object = problem.as_ref().is_some_and(|problem| problem.is_missing_object);
            let reason = match &self.backend {
                Backend::Directory { .. } => problem::of_directory(&error),
                Backend::Bucket(_, secrets) => {
                    problem.unwrap_or_else(|| Problem::unusable(&error, secrets)).to_string()
                }
            };
            Failure { error, text: format!("cannot {verb} it: {reason}"), is_missing_object }
        })
    }

    /// Succeeds if the request has failed because the file does not exist. A proxy without its server responds with 404
    /// too, which must neither make a backup look damaged nor a file deleted.
    async fn confirm_missing(&self, path: &str, failure: Failure) -> Result<(), String> {
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        let is_certain = failure.is_missing_object || matches!(self.backend, Backend::Directory { .. });
        let is_missing = matches!(failure.error, object_store::Error::NotFound { .. })
            && (is_certain || self.names(parent).await.is_ok_and(|names| names.iter().all(|other| other != name)));
        if is_missing { Ok(()) } else { Err(failure.text) }
    }
}

impl Files for Store {
    fn report_to(&self, name: &str, observer: &Arc<dyn Observer>) {
        self.outages.report_to(name, observer);
    }

    fn local_path(&self) -> Option<&std::path::Path> {
        if let Backend::Directory { root, .. } = &self.backend { Some(root) } else { None }
    }

    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, ReadError>> {
        Box::pin(async move {
            match self.request("read", path, self.read(&self.absolute(path))).await {
                Ok(contents) => Ok(Some(contents)),
                Err(Failure { error, .. }) if is_media_error(&error) => {
                    Err(ReadError::Unreadable(problem::innermost(&error)))
                }
                Err(failure) => self.confirm_missing(path, failure).await.map(|()| None).map_err(ReadError::Other),
            }
        })
    }

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { Ok(self.request("write", path, self.write(path, contents, PutMode::Overwrite)).await?) })
    }

    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>> {
        Box::pin(async move {
            match self.request("write", path, self.write(path, contents.clone(), PutMode::Create)).await {
                Ok(()) => Ok(Created::Written),
                Err(Failure { error: object_store::Error::AlreadyExists { .. }, .. }) => Ok(Created::AlreadyExists),
                Err(failure) if lacks_conditional_writes(&failure.error) => {
                    self.put(path, contents).await.map(|()| Created::Written)
                }
                Err(failure) => Err(failure.text),
            }
        })
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            match self.request("delete", path, self.remove(&self.absolute(path))).await {
                Ok(()) => Ok(()),
                Err(failure) => self.confirm_missing(path, failure).await,
            }
        })
    }

    fn names<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        Box::pin(async move {
            let directory = self.absolute(path);
            let top = self.entries(path).await?;
            let paths = top.common_prefixes.iter().chain(top.objects.iter().map(|object| &object.location));
            // S3 consoles create a directory as an empty object with the directory's own name.
            Ok(paths.filter(|path| **path != directory).filter_map(|path| Some(path.filename()?.to_owned())).collect())
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        Box::pin(async move {
            let objects = self.request("list", directory, self.objects_below(&self.absolute(directory))).await?;
            Ok(objects.iter().map(|object| self.relative(&object.location)).collect())
        })
    }

    fn remove_temporaries<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Backend::Directory { root, .. } = &self.backend {
                let path = root.join(directory);
                blocking(move || directory::remove_temporaries(&path)).await;
            }
        })
    }

    fn deletion_obstacle<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let path = self.local_path()?.join(directory);
            blocking(move || directory::deletion_obstacle(&path)).await
        })
    }
}

fn is_media_error(error: &object_store::Error) -> bool {
    const EIO: i32 = 5;
    let is_eio = |cause: &(dyn std::error::Error + 'static)| {
        cause.downcast_ref::<std::io::Error>().is_some_and(|io| io.raw_os_error() == Some(EIO))
    };
    matches!(error, object_store::Error::Generic { store: "LocalFileSystem", .. }) && causes(error).any(is_eio)
}

/// Whether conditional writes are switched off or not implemented, or the file system has no hard links (as exFAT has not).
fn lacks_conditional_writes(error: &object_store::Error) -> bool {
    use std::io::ErrorKind::{PermissionDenied, Unsupported};
    match error {
        object_store::Error::NotImplemented { .. } => true,
        object_store::Error::Generic { store: "LocalFileSystem", .. } => causes(error).any(|cause| {
            cause.downcast_ref::<std::io::Error>().is_some_and(|io| matches!(io.kind(), PermissionDenied | Unsupported))
        }),
        _ => false,
    }
}

//! [`Files`] on top of the `object_store` crate.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::bucket::Bucket;
use super::{Created, Files, ReadError, directory};
use crate::error::{Error, Result};
use crate::work::blocking;

pub(super) struct Store {
    objects: Arc<dyn ObjectStore>,
    prefix: Path,
    backend: Backend,
    /// Removed from errors, because S3 servers quote the request in theirs.
    secrets: Vec<String>,
}

enum Backend {
    Directory(PathBuf),
    Bucket(Box<Bucket>),
}

impl Store {
    pub(super) fn remote(bucket: Bucket, prefix: Path, secrets: Vec<String>) -> object_store::Result<Self> {
        Ok(Self { objects: bucket.reader()?, prefix, backend: Backend::Bucket(Box::new(bucket)), secrets })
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
        directory.extend(absolute.components().skip(existing.components().count()));
        let prefix = Path::from_absolute_path(&directory).map_err(|error| invalid(error.to_string()))?;
        // Without this option, neither files nor directories are synced.
        let objects = Arc::new(LocalFileSystem::new().with_fsync(true));
        Ok(Self { objects, prefix, backend: Backend::Directory(directory), secrets: Vec::new() })
    }

    async fn write(&self, path: &str, contents: Bytes, mode: PutMode) -> object_store::Result<()> {
        let file = match &self.backend {
            Backend::Bucket(bucket) => return bucket.put(&self.absolute(path), contents, mode).await,
            Backend::Directory(root) => root.join(path),
        };
        let failed = |error: std::io::Error| object_store::Error::Generic { store: "directory", source: error.into() };
        let parent = file.parent().unwrap_or(&file).to_owned();
        blocking(move || directory::create_private(&parent)).await.map_err(failed)?;
        self.objects.put_opts(&self.absolute(path), contents.into(), mode.into()).await?;
        blocking(move || directory::make_private(&file)).await.map_err(failed)
    }

    fn absolute(&self, path: &str) -> Path {
        path.split('/').filter(|part| !part.is_empty()).fold(self.prefix.clone(), Path::join)
    }

    fn relative(&self, path: &Path) -> String {
        let path = path.as_ref();
        path.strip_prefix(self.prefix.as_ref()).unwrap_or(path).trim_start_matches('/').to_owned()
    }

    fn describe(&self, error: object_store::Error) -> String {
        let mut text = error.to_string();
        // The innermost cause, such as a refused connection, is often not part of the message.
        if let Some(cause) = causes(&error).last().map(ToString::to_string).filter(|cause| !text.contains(cause)) {
            text = format!("{text}: {cause}");
        }
        self.secrets.iter().fold(text, |text, secret| text.replace(secret, "[secret]"))
    }
}

impl Files for Store {
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, ReadError>> {
        Box::pin(async move {
            match async { self.objects.get(&self.absolute(path)).await?.bytes().await }.await {
                Ok(contents) => Ok(Some(contents)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) if is_media_error(&error) => Err(ReadError::Unreadable(self.describe(error))),
                Err(error) => Err(ReadError::Other(self.describe(error))),
            }
        })
    }

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(
            async move { self.write(path, contents, PutMode::Overwrite).await.map_err(|error| self.describe(error)) },
        )
    }

    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>> {
        Box::pin(async move {
            match self.write(path, contents.clone(), PutMode::Create).await {
                Ok(()) => Ok(Created::Written),
                Err(object_store::Error::AlreadyExists { .. }) => Ok(Created::AlreadyExists),
                Err(error) if lacks_conditional_writes(&error) => {
                    self.put(path, contents).await.map(|()| Created::Written)
                }
                Err(error) => Err(self.describe(error)),
            }
        })
    }

    fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            match self.objects.delete(&self.absolute(path)).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(self.describe(error)),
            }
        })
    }

    fn names<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        Box::pin(async move {
            let directory = self.absolute(directory);
            let top = self.objects.list_with_delimiter(Some(&directory)).await.map_err(|error| self.describe(error))?;
            let paths = top.common_prefixes.iter().chain(top.objects.iter().map(|object| &object.location));
            // S3 consoles create a directory as an empty object with the directory's own name.
            Ok(paths.filter(|path| **path != directory).filter_map(|path| Some(path.filename()?.to_owned())).collect())
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<String>, String>> {
        Box::pin(async move {
            let objects = self.objects.list(Some(&self.absolute(directory)));
            let files = objects.map_ok(|object| self.relative(&object.location));
            files.try_collect().await.map_err(|error| self.describe(error))
        })
    }

    fn remove_temporaries<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Backend::Directory(root) = &self.backend {
                let path = root.join(directory);
                blocking(move || directory::remove_temporaries(&path)).await;
            }
        })
    }

    fn deletion_obstacle<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let Backend::Directory(root) = &self.backend else { return None };
            let path = root.join(directory);
            blocking(move || directory::deletion_obstacle(&path)).await
        })
    }
}

fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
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

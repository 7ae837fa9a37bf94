//! [`Files`] on top of the `object_store` crate.

use std::path::PathBuf;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, PutMode};

use super::{Created, Files};
use crate::error::{Error, Result};
use crate::work::blocking;

pub(super) struct Store {
    objects: Box<dyn ObjectStore>,
    prefix: Path,
    /// Set for a local directory.
    directory: Option<PathBuf>,
    /// Removed from errors, because S3 servers quote the request in theirs.
    secrets: Vec<String>,
}

impl Store {
    pub(super) fn remote(objects: impl ObjectStore, prefix: Path, secrets: Vec<String>) -> Self {
        Self { objects: Box::new(objects), prefix, directory: None, secrets }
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
        let objects = Box::new(LocalFileSystem::new().with_fsync(true));
        Ok(Self { objects, prefix, directory: Some(directory), secrets: Vec::new() })
    }

    fn absolute(&self, path: &str) -> Path {
        path.split('/').fold(self.prefix.clone(), Path::join)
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
    fn get<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Option<Bytes>, String>> {
        Box::pin(async move {
            match self.objects.get(&self.absolute(path)).await {
                Ok(found) => found.bytes().await.map(Some).map_err(|error| self.describe(error)),
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                Err(error) => Err(self.describe(error)),
            }
        })
    }

    fn put<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.objects
                .put(&self.absolute(path), contents.into())
                .await
                .map(drop)
                .map_err(|error| self.describe(error))
        })
    }

    fn create<'a>(&'a self, path: &'a str, contents: Bytes) -> BoxFuture<'a, Result<Created, String>> {
        Box::pin(async move {
            match self.objects.put_opts(&self.absolute(path), contents.clone().into(), PutMode::Create.into()).await {
                Ok(_) => Ok(Created::Written),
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

    fn top(&self) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async move {
            let top =
                self.objects.list_with_delimiter(Some(&self.prefix)).await.map_err(|error| self.describe(error))?;
            let paths = top.common_prefixes.iter().chain(top.objects.iter().map(|object| &object.location));
            // S3 consoles create a directory as an empty object with the directory's own name.
            Ok(paths.map(|path| self.relative(path)).filter(|name| !name.is_empty()).collect())
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, Result<Vec<(String, u64)>, String>> {
        Box::pin(async move {
            let objects = self.objects.list(Some(&self.absolute(directory)));
            let files = objects.map_ok(|object| (self.relative(&object.location), object.size));
            files.try_collect().await.map_err(|error| self.describe(error))
        })
    }

    fn remove_temporaries<'a>(&'a self, directory: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some(directory) = self.directory.as_ref().map(|root| root.join(directory)) else { return };
            // Failures only waste space. `object_store` writes `NAME#1`, and then renames it.
            blocking(move || {
                for entry in std::fs::read_dir(&directory).into_iter().flatten().flatten() {
                    let name = entry.file_name();
                    if name.to_string_lossy().split_once('#').is_some_and(|(_, count)| count.parse::<u32>().is_ok()) {
                        let _ = std::fs::remove_file(entry.path());
                    }
                }
                let _fails_unless_empty = std::fs::remove_dir(&directory);
            })
            .await;
        })
    }
}

fn causes<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> impl Iterator<Item = &'a (dyn std::error::Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

/// Whether conditional writes are switched off, or the file system has no hard links (as exFAT has not).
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

//! The Unix socket in a cluster's directory, through which `--restart-store` reaches the running `tinykv up`.
//!
//! A request is a store's id in eight bytes, and the response a [`Response`] in JSON. Invariant: only the process that
//! has locked the directory creates or removes the socket.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use super::cluster::RESTART_TIMEOUT;
use super::directory::Directory;
use super::report::Report;
use crate::error::{Error, Result};

const SOCKET_FILE: &str = ".up.sock";
/// How long a silent caller may delay the others.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

type Response = Result<Report, String>;

/// The listening side.
pub struct Control<'a> {
    directory: &'a Directory,
    listener: Option<UnixListener>,
}

impl<'a> Control<'a> {
    /// A failure is only a warning, because a cluster also runs on a file system without sockets.
    pub fn listen(directory: &'a Directory) -> Self {
        let file = directory.path().join(SOCKET_FILE);
        let _usually_absent = fs::remove_file(&file);
        let listener = socket_path(directory.path())
            .and_then(|(path, _open)| UnixListener::bind(path))
            .inspect_err(|error| eprintln!("warning: {}: {error}; --restart-store will not work", file.display()));
        Self { directory, listener: listener.ok() }
    }

    /// Waits for a caller. Cancelling it loses none.
    pub async fn accept(&self) -> Result<Caller> {
        let Some(listener) = &self.listener else { return std::future::pending().await };
        let failed = |source| Error::File { path: self.directory.path().join(SOCKET_FILE), source };
        Ok(Caller(listener.accept().await.map_err(failed)?.0))
    }
}

impl Drop for Control<'_> {
    fn drop(&mut self) {
        let _next_start_removes_it = fs::remove_file(self.directory.path().join(SOCKET_FILE));
    }
}

/// A connection from `--restart-store`.
pub struct Caller(UnixStream);

impl Caller {
    /// The store to restart; `None` if the caller names none, or has left while it waited for its turn.
    pub async fn store_id(&mut self) -> Option<u64> {
        let id = tokio::time::timeout(REQUEST_TIMEOUT, self.0.read_u64()).await.ok()?.ok()?;
        self.0.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock).then_some(id)
    }

    pub async fn respond(mut self, response: &Response) {
        let bytes = serde_json::to_vec(response).expect("invariant: numbers and strings can be serialised as JSON");
        let _caller_has_left = tokio::time::timeout(REQUEST_TIMEOUT, self.0.write_all(&bytes)).await;
    }
}

/// Has the `tinykv up` that runs in `directory` restart a store, and waits for the result.
pub async fn restart_store(directory: &Path, id: u64) -> Result<Report> {
    let exchange = async {
        let (path, _open) = socket_path(directory)?;
        let (mut stream, mut bytes) = (UnixStream::connect(path).await?, Vec::new());
        stream.write_u64(id).await?;
        stream.read_to_end(&mut bytes).await?;
        io::Result::Ok(serde_json::from_slice::<Response>(&bytes)?)
    };
    let name = directory.display();
    // Another restart may be ahead of this one.
    let Ok(response) = tokio::time::timeout(2 * RESTART_TIMEOUT, exchange).await else {
        return Err(Error::Usage(format!("the `tinykv up` in {name} does not respond; see its output")));
    };
    let response = response.map_err(|source| match source.kind() {
        ErrorKind::NotFound | ErrorKind::ConnectionRefused => Error::Usage(format!(
            "no `tinykv up` runs in {name}, or it is not ready yet; start it, or pass its --data-dir"
        )),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            Error::Usage(format!("the `tinykv up` in {name} has stopped during the restart; see its output"))
        }
        _ => Error::File { path: directory.join(SOCKET_FILE), source },
    })?;
    response.map_err(Error::Usage)
}

/// A path of the socket that is valid while the file is open. An address holds only about 100 bytes.
fn socket_path(directory: &Path) -> io::Result<(PathBuf, File)> {
    let (mut path, open) = (directory.join(SOCKET_FILE), File::open(directory)?);
    if cfg!(target_os = "linux") && SocketAddr::from_pathname(&path).is_err() {
        path = format!("/proc/self/fd/{}/{SOCKET_FILE}", open.as_raw_fd()).into();
    }
    Ok((path, open))
}

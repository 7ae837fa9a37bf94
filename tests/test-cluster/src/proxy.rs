//! A TCP proxy on loopback that can drop the traffic of chosen processes, as a firewall would, without root or network namespaces.
//!
//! All processes connect from the same address, so the proxy identifies a process by the socket it owns, in `/proc`. A connection that is cut
//! stays open and silent, and is closed when the cut ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};

use crate::{Link, ports};

/// Forwards connections to one address until it is dropped.
pub struct Proxy {
    addr: String,
    cut: watch::Sender<Arc<Cut>>,
    hold: watch::Sender<Option<Held>>,
    accepted: Arc<AtomicUsize>,
    task: AbortHandle,
}

/// One direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Direction {
    /// From the client to the server.
    Requests,
    /// From the server to the client.
    Responses,
}

/// One direction of the connections from some ports.
struct Held {
    direction: Direction,
    ports: BTreeSet<u16>,
    /// Data passes until some contains these bytes.
    trigger: &'static [u8],
}

impl Held {
    fn stops(&self, direction: Direction, data: &[u8]) -> bool {
        self.direction == direction
            && (self.trigger.is_empty() || data.windows(self.trigger.len()).any(|bytes| bytes == self.trigger))
    }
}

type Hold = watch::Receiver<Option<Held>>;

/// The processes that are cut off.
#[derive(Default)]
struct Cut {
    pids: Vec<u32>,
    /// The bytes per second and the delay of new connections, in each direction.
    slowness: Option<(u32, Duration)>,
    /// When their connections were last listed, and the source ports of those. Listing is so slow that doing it for each
    /// connection would stall the links that are not cut.
    sources: Mutex<Option<(Instant, BTreeSet<u16>)>>,
}

/// The ports of an accepted connection.
#[derive(Clone, Copy)]
struct Ends {
    from: u16,
    to: u16,
    accepted: Instant,
}

impl Proxy {
    /// Listens on a free port and forwards to `target`.
    pub async fn start(target: String) -> Self {
        Self::start_over(target, None).await
    }

    pub(crate) async fn start_over(target: String, link: Option<Arc<Link>>) -> Self {
        let addr = ports::free_address();
        let listener = TcpListener::bind(&addr).await.expect("bind a proxy");
        let (cut, changes) = watch::channel(Arc::default());
        let (hold, held) = watch::channel(None);
        let accepted = Arc::new(AtomicUsize::new(0));
        let counter = accepted.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                counter.fetch_add(1, Ordering::Relaxed);
                connections.spawn(forward(client, target.clone(), link.clone(), changes.clone(), held.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { addr, cut, hold, accepted, task: task.abort_handle() }
    }

    /// `host:port` of the proxy.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// How many connections it has accepted.
    pub fn connections(&self) -> usize {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Slows down the connections that are opened until the next [`cut`](Self::cut).
    pub fn slow_down(&self, bytes_per_second: u32, delay: Duration) {
        self.cut.send_replace(Arc::new(Cut { slowness: Some((bytes_per_second, delay)), ..Cut::default() }));
    }

    /// Holds back one direction of this process's open connections, as packet loss does. New connections work.
    pub fn hold(&self, direction: Direction) {
        self.hold_from(direction, b"");
    }

    /// Like [`hold`](Self::hold), from the first response on that contains these words.
    pub fn lose_response_with(&self, words: &'static str) {
        self.hold_from(Direction::Responses, words.as_bytes());
    }

    fn hold_from(&self, direction: Direction, trigger: &'static [u8]) {
        let port = self.addr.parse::<std::net::SocketAddr>().expect("the address of a socket").port();
        self.hold.send_replace(Some(Held { direction, ports: source_ports(&[std::process::id()], port), trigger }));
    }

    /// Delivers what was held back, even if its sender has given up.
    pub fn release(&self) {
        self.hold.send_replace(None);
    }

    /// From now on drops the traffic of exactly these processes.
    pub fn cut(&self, pids: &[u32]) {
        self.cut.send_replace(Arc::new(Cut { pids: pids.to_vec(), ..Cut::default() }));
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// An error only ends the connection, which both ends notice.
async fn forward(
    mut client: TcpStream,
    target: String,
    link: Option<Arc<Link>>,
    mut cut: watch::Receiver<Arc<Cut>>,
    hold: Hold,
) -> std::io::Result<()> {
    let ends = Ends { from: client.peer_addr()?.port(), to: client.local_addr()?.port(), accepted: Instant::now() };
    if !is_cut(&mut cut, ends).await {
        let mut server = TcpStream::connect(target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let slowness = cut.borrow().slowness;
        let mut copy = std::pin::pin!(async {
            if let Some(link) = link {
                return link.relay(&mut client, &mut server).await;
            }
            let (near, far) = (client.split(), server.split());
            let Some(slowness) = slowness else {
                let requests = copy_unless_held(near.0, far.1, (Direction::Requests, ends.from), hold.clone());
                let responses = copy_unless_held(far.0, near.1, (Direction::Responses, ends.from), hold);
                return tokio::try_join!(requests, responses).map(drop);
            };
            tokio::try_join!(copy_slowly(near.0, far.1, slowness), copy_slowly(far.0, near.1, slowness)).map(drop)
        });
        // Nothing is copied while a change is examined, so a cut takes effect at once.
        loop {
            tokio::select! {
                biased;
                Ok(()) = cut.changed() => if is_cut(&mut cut, ends).await { break },
                copied = &mut copy => return copied,
            }
        }
        // Both ends stay open, so that neither learns of the cut.
        wait_for_end(&mut cut, ends).await;
        return Ok(());
    }
    wait_for_end(&mut cut, ends).await;
    Ok(())
}

async fn copy_unless_held(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    (direction, port): (Direction, u16),
    mut hold: Hold,
) -> std::io::Result<()> {
    let (mut buffer, mut was_held) = (vec![0; 8 << 10], false);
    loop {
        let read = from.read(&mut buffer).await;
        let is_free = hold.wait_for(|hold| {
            let held = hold.as_ref().filter(|held| held.ports.contains(&port));
            was_held |= held.is_some();
            held.is_none_or(|held| !held.stops(direction, &buffer[..*read.as_ref().unwrap_or(&0)]))
        });
        is_free.await.map(drop).map_err(std::io::Error::other)?;
        return match read {
            Ok(bytes @ 1..) => match to.write_all(&buffer[..bytes]).await {
                Ok(()) => continue,
                Err(error) if was_held && direction == Direction::Responses => {
                    return tokio::io::copy(&mut from, &mut tokio::io::sink()).await.and(Err(error));
                }
                failed => failed,
            },
            // The server must not learn that the client has given up, or it would cancel the late requests.
            _ if was_held && direction == Direction::Requests => Ok(()),
            Ok(0) => to.shutdown().await,
            Err(error) => Err(error),
        };
    }
}

/// Buffers without a limit, so that the sender cannot tell how far its data has come.
#[allow(clippy::disallowed_methods, reason = "HTTP/2 flow control bounds the delayed bytes")]
async fn copy_slowly(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    (rate, delay): (u32, Duration),
) -> std::io::Result<()> {
    let (queue, mut queued) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    let receive = async move {
        let (mut buffer, mut free_at) = ([0; 4096], Instant::now());
        while let bytes @ 1.. = from.read(&mut buffer).await? {
            free_at = free_at.max(Instant::now()) + Duration::from_secs(bytes as u64) / rate;
            queue.send((free_at + delay, buffer[..bytes].to_vec())).map_err(std::io::Error::other)?;
        }
        std::io::Result::Ok(())
    };
    let send = async {
        while let Some((due, data)) = queued.recv().await {
            tokio::time::sleep_until(due.into()).await;
            to.write_all(&data).await?;
        }
        to.shutdown().await
    };
    tokio::try_join!(receive, send).map(drop)
}

/// Waits for the end of the cut or of the proxy.
async fn wait_for_end(cut: &mut watch::Receiver<Arc<Cut>>, ends: Ends) {
    while cut.changed().await.is_ok() && is_cut(cut, ends).await {}
}

async fn is_cut(cut: &mut watch::Receiver<Arc<Cut>>, ends: Ends) -> bool {
    let cut = cut.borrow_and_update().clone();
    if cut.pids.is_empty() {
        return false;
    }
    let mut sources = cut.sources.lock().await;
    if sources.as_ref().is_none_or(|(listed, _)| *listed < ends.accepted) {
        let (pids, listed) = (cut.pids.clone(), Instant::now());
        let ports = tokio::task::spawn_blocking(move || source_ports(&pids, ends.to)).await;
        *sources = ports.ok().map(|ports| (listed, ports));
    }
    sources.as_ref().is_some_and(|(_, ports)| ports.contains(&ends.from))
}

/// The ports from which these processes are connected to the port `to`.
fn source_ports(pids: &[u32], to: u16) -> BTreeSet<u16> {
    let files = pids.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/fd"))).flatten().flatten();
    let targets: BTreeSet<_> =
        files.filter_map(|file| Some(std::fs::read_link(file.path()).ok()?.into_os_string())).collect();
    let table = std::fs::read_to_string("/proc/net/tcp").expect("read the table of TCP sockets");
    // The remote port is followed by the state, where 01 is established.
    let established = format!(":{to:04X} 01 ");
    let rows =
        table.lines().filter(|line| line.contains(&established)).map(|line| Vec::from_iter(line.split_whitespace()));
    let owned = rows.filter(|row| targets.contains(std::ffi::OsStr::new(&format!("socket:[{}]", row[9]))));
    owned.filter_map(|row| u16::from_str_radix(row[1].rsplit_once(':')?.1, 16).ok()).collect()
}

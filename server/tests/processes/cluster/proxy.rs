//! A TCP proxy on loopback that can drop the traffic of chosen processes, as a firewall would, without root or network namespaces.
//!
//! All processes connect from the same address, so the proxy identifies a process by the socket it owns, in `/proc`. A connection that is cut
//! stays open and silent, and is closed when the cut ends.

use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use super::ports;

/// Forwards connections to one address until it is dropped.
pub struct Proxy {
    addr: String,
    /// The ids of the processes that are cut off.
    cut: watch::Sender<Vec<u32>>,
    task: AbortHandle,
}

impl Proxy {
    /// Listens on a free port and forwards to `target`.
    pub async fn start(target: String) -> Self {
        let addr = ports::free_address();
        let listener = TcpListener::bind(&addr).await.expect("bind a proxy");
        let (cut, changes) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, target.clone(), changes.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { addr, cut, task: task.abort_handle() }
    }

    /// `host:port` of the proxy.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// From now on drops the traffic of exactly these processes.
    pub fn cut(&self, pids: &[u32]) {
        self.cut.send_replace(pids.to_vec());
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// An error only ends the connection, which both ends notice.
async fn forward(mut client: TcpStream, target: String, mut cut: watch::Receiver<Vec<u32>>) -> std::io::Result<()> {
    let ends = (client.peer_addr()?, client.local_addr()?);
    if !is_cut(&mut cut, ends).await {
        let mut server = TcpStream::connect(target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let mut copy = std::pin::pin!(tokio::io::copy_bidirectional(&mut client, &mut server));
        // Nothing is copied while a change is examined, so a cut takes effect at once.
        loop {
            tokio::select! {
                biased;
                Ok(()) = cut.changed() => if is_cut(&mut cut, ends).await { break },
                copied = &mut copy => return copied.map(drop),
            }
        }
        // Both ends stay open, so that neither learns of the cut.
        wait_for_end(&mut cut, ends).await;
        return Ok(());
    }
    wait_for_end(&mut cut, ends).await;
    Ok(())
}

/// Waits for the end of the cut or of the proxy.
async fn wait_for_end(cut: &mut watch::Receiver<Vec<u32>>, ends: (SocketAddr, SocketAddr)) {
    while cut.changed().await.is_ok() && is_cut(cut, ends).await {}
}

async fn is_cut(cut: &mut watch::Receiver<Vec<u32>>, ends: (SocketAddr, SocketAddr)) -> bool {
    let pids = cut.borrow_and_update().clone();
    // Reading the socket table is slow, and must not hold up other connections.
    !pids.is_empty() && tokio::task::spawn_blocking(move || owns_connection(&pids, ends)).await.unwrap_or(false)
}

/// Whether one of the processes has the socket that is connected from the first address to the second.
fn owns_connection(pids: &[u32], (from, to): (SocketAddr, SocketAddr)) -> bool {
    let (from, to) = (format!(":{:04X}", from.port()), format!(":{:04X}", to.port()));
    let table = std::fs::read_to_string("/proc/net/tcp").expect("read the table of TCP sockets");
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let sockets: Vec<String> = rows
        .filter(|row| row[1].ends_with(&from) && row[2].ends_with(&to))
        .map(|row| format!("socket:[{}]", row[9]))
        .collect();
    let files = pids.iter().flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/fd"))).flatten().flatten();
    let mut targets = files.filter_map(|file| std::fs::read_link(file.path()).ok());
    targets.any(|target| sockets.iter().any(|socket| target.as_os_str() == socket.as_str()))
}

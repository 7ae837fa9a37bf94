//! Waits for the stages of a member's start, by polling. The caller watches for the member's exit, and sets any limit.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::directory::StorePorts;
use super::ports::address;

const POLL: Duration = Duration::from_millis(20);

async fn poll<T>(probe: impl AsyncFn() -> Option<T>) -> T {
    loop {
        if let Some(value) = probe().await {
            return value;
        }
        tokio::time::sleep(POLL).await;
    }
}

pub async fn connect(scheduler: &str) -> Client {
    poll(async || {
        // The client backs off after a refused connection, which would delay the start.
        TcpStream::connect(scheduler).await.ok()?;
        Client::connect(vec![scheduler.to_owned()], slog::Logger::root(slog::Discard, slog::o!())).await.ok()
    })
    .await
}

/// Waits until the scheduler knows a store on these ports.
pub async fn registered(client: &Client, ports: StorePorts) {
    poll(async || {
        let stores = client.scheduler().get_all_stores().await.ok()?;
        stores.iter().any(|store| store.address == address(ports.grpc)).then_some(())
    })
    .await;
}

/// Waits until a store serves requests, and returns its id.
pub async fn started(ports: StorePorts) -> u64 {
    poll(async || {
        let status: serde_json::Value = serde_json::from_str(&get(ports.status, "/status").await.ok()??).ok()?;
        status["store_id"].as_u64()
    })
    .await
}

/// Waits until a store's replicas have caught up, which needs a quorum.
pub async fn caught_up(ports: StorePorts) {
    poll(async || get(ports.status, "/ready").await.ok()?).await;
}

/// Waits until every region has a leader that the scheduler knows: official clients fail without.
pub async fn serving(client: &Client) {
    poll(async || {
        let regions = client.scheduler().scan_regions(b"", b"", 0).await.ok()?;
        let have_leaders = regions.iter().all(|region| region.leader.is_some_and(|leader| leader.store_id != 0));
        // Unlike a get, this read does not appear as traffic on the dashboard.
        let serves = async || client.maintenance().locks(..Bytes::from_static(b"\0"), 1).await.is_ok();
        (!regions.is_empty() && have_leaders && serves().await).then_some(())
    })
    .await;
}

/// The body of a response with status 200. With HTTP/1.0, it is not chunked, and ends with the connection.
async fn get(port: u16, path: &str) -> io::Result<Option<String>> {
    let (mut stream, mut response) = (TcpStream::connect(address(port)).await?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {}\r\n\r\n", address(port)).as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let parts = response.split_once("\r\n\r\n").filter(|(head, _)| head.split(' ').nth(1) == Some("200"));
    Ok(parts.map(|(_, body)| body.to_owned()))
}

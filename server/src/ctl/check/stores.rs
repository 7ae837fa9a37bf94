//! The calls of a check to the stores.
//!
//! Owner: the command. Invariant: every call has a deadline, and a silent store does not delay each of its regions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::checkpb::consistency_client::ConsistencyClient;
use proto::checkpb::{CheckRequest, ChecksumResponse, Digest};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::ctl::Ctl;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest silence during a scan.
const SCAN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a store is skipped after a timeout.
const SKIP_TIME: Duration = Duration::from_secs(120);
/// The status of a replica that has not reached the marker in time.
pub(super) const LAGGING: Code = Code::OutOfRange;

#[derive(Clone)]
enum Link {
    Open(Channel),
    SilentSince(Instant),
}

pub(super) struct Stores<'a> {
    ctl: &'a Ctl,
    links: Mutex<BTreeMap<u64, Link>>,
}

impl<'a> Stores<'a> {
    pub(super) fn new(ctl: &'a Ctl) -> Self {
        Self { ctl, links: Mutex::default() }
    }

    /// Returns once the store waits for the marker.
    pub(super) async fn expect(&self, request: CheckRequest) -> Result<Streaming<ChecksumResponse>, Status> {
        let store_id = request.peer.unwrap_or_default().store_id;
        let mut client = self.client(store_id).await?;
        let open = async {
            let mut stream = client.checksum(request).await?.into_inner();
            stream.message().await.map(|_| stream)
        };
        let Ok(opened) = timeout(CALL_TIMEOUT, open).await else {
            self.skip(store_id).await;
            return Err(silent(CALL_TIMEOUT));
        };
        opened
    }

    pub(super) async fn skip(&self, store_id: u64) {
        self.links.lock().await.insert(store_id, Link::SilentSince(Instant::now()));
    }

    pub(super) async fn mark(&self, request: CheckRequest) -> Result<(), Status> {
        let mut client = self.client(request.peer.unwrap_or_default().store_id).await?;
        timeout(CALL_TIMEOUT, client.mark(request)).await.map_err(|_| silent(CALL_TIMEOUT))?.map(drop)
    }

    async fn client(&self, store_id: u64) -> Result<ConsistencyClient<Channel>, Status> {
        let link = self.links.lock().await.get(&store_id).cloned();
        match link {
            Some(Link::Open(channel)) => return Ok(ConsistencyClient::new(channel)),
            Some(Link::SilentSince(time)) if time.elapsed() < SKIP_TIME => {
                return Err(Status::cancelled("the store is skipped, because it has timed out"));
            }
            Some(Link::SilentSince(_)) | None => {}
        }
        let store = self.ctl.scheduler.get_store(store_id).await.map_err(|error| Status::aborted(error.to_string()))?;
        let endpoint = self.ctl.security.endpoint(&store.address);
        let channel = endpoint.map_err(|error| Status::unavailable(error.to_string()))?.connect_lazy();
        self.links.lock().await.insert(store_id, Link::Open(channel.clone()));
        Ok(ConsistencyClient::new(channel))
    }
}

pub(super) async fn digest_from(mut stream: Streaming<ChecksumResponse>) -> Result<Digest, Status> {
    while let Some(response) = timeout(SCAN_TIMEOUT, stream.message()).await.map_err(|_| silent(SCAN_TIMEOUT))?? {
        if let Some(digest) = response.digest {
            return Ok(digest);
        }
    }
    Err(Status::unavailable("it stopped during the check"))
}

fn silent(time: Duration) -> Status {
    Status::deadline_exceeded(format!("no response within {time:?}"))
}

/// Whether a failure is likely to end within seconds.
pub(super) fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Aborted | LAGGING)
}

pub(super) fn reason(status: &Status) -> String {
    match status.code() {
        Code::Unimplemented => "the store runs an earlier release; upgrade it".to_owned(),
        Code::Unavailable | Code::Unknown => format!("the store is unreachable: {}", status.message()),
        _ => status.message().to_owned(),
    }
}

//! Keeping one other store connected: look up its address, connect, stream, and start again when that ends.
//!
//! One task a store. It sleeps while the stream runs; the messages do not pass through it (see [`super::queue`]).

use std::sync::Arc;
use std::time::{Duration, Instant};

use client::link::Keepalive;
use proto::tikvpb::tikv_client::TikvClient;
use security::Security;
use slog::{Logger, debug, error, info, warn};
use tokio::sync::Notify;
use tonic::Code;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};

use super::queue::SendQueue;
use super::tasks::Tasks;
use super::{Addresses, Lookup, Unreachable};
use crate::identity::Identity;
use crate::metrics::Metrics;

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const LONGEST_BACKOFF: Duration = Duration::from_secs(2);
/// A store that does not want this one is asked again, as its address may be given back; but not often.
const LONGEST_AFTER_REFUSALS: Duration = Duration::from_secs(30);
/// A store that cannot be reached is tried again for so long after the last message for it.
const UNUSED: Duration = Duration::from_secs(30);
/// HTTP/2 windows: several full frames may be on their way.
const WINDOW: u32 = 8 << 20;
const KEEPALIVE: Keepalive = Keepalive::from_secs(5, 5);

/// A client of another store that says on each stream who it is.
pub(crate) type StoreClient = TikvClient<InterceptedService<Channel, Identity>>;

/// In whose name, and with which certificates, a store connects to others.
#[derive(Clone)]
pub struct Dialer {
    /// This store.
    pub identity: Identity,
    /// Its certificates.
    pub security: Security,
}

/// Without certificates.
impl From<Identity> for Dialer {
    fn from(identity: Identity) -> Self {
        Self { identity, security: Security::default() }
    }
}

/// Connects to a store.
///
/// # Errors
/// Why that is not possible.
pub(crate) async fn connect(dialer: impl Into<Dialer>, address: &str) -> Result<StoreClient, String> {
    channel(dialer, address).await.map(TikvClient::new)
}

/// A connection to a store, for any of its services.
///
/// # Errors
/// Why that is not possible.
pub(crate) async fn channel(
    dialer: impl Into<Dialer>,
    address: &str,
) -> Result<InterceptedService<Channel, Identity>, String> {
    dial(dialer.into(), address, |endpoint| endpoint).await
}

async fn dial(
    Dialer { identity, security }: Dialer,
    address: &str,
    configure: impl FnOnce(Endpoint) -> Endpoint,
) -> Result<InterceptedService<Channel, Identity>, String> {
    let endpoint = store_endpoint(&security, address).map_err(|e| format!("address `{address}`: {e}"))?;
    let channel = KEEPALIVE.connect(configure(endpoint)).await.map_err(|e| {
        let cause = std::error::Error::source(&e).map_or_else(|| e.to_string(), ToString::to_string);
        format!("{address}: {cause}")
    })?;
    Ok(InterceptedService::new(channel, identity))
}

/// The settings of a connection to another store.
///
/// # Errors
/// The address is malformed.
pub(crate) fn store_endpoint(security: &Security, address: &str) -> Result<Endpoint, tonic::transport::Error> {
    Ok(security.endpoint(address)?.initial_stream_window_size(WINDOW).initial_connection_window_size(WINDOW))
}

/// The task of one store.
pub(super) struct Connection<A, U> {
    pub dialer: Dialer,
    pub store_id: u64,
    pub queue: Arc<SendQueue>,
    pub tasks: Tasks,
    /// Rung when the other store is heard from, so that a backoff ends early.
    pub heard_from: Arc<Notify>,
    pub addresses: A,
    pub unreachable: U,
    pub metrics: Arc<Metrics>,
    pub log: Logger,
    pub max_message_size: usize,
}

/// How an attempt ended.
enum Ended {
    /// After the stream had been up for this long.
    Broken(Duration, String),
    /// Before it was up.
    Failed(String),
    /// The other side does not want it: it is another store, or of another cluster.
    Refused(String),
    /// The store has left the cluster.
    Gone,
}

impl<A: Addresses, U: Unreachable> Connection<A, U> {
    /// Runs until the future is dropped, or until nobody has anything for a store that cannot be reached. It may not even exist.
    pub(super) async fn run(self) {
        let mut backoff = FIRST_BACKOFF;
        let (mut failures, mut has_left) = (0_u64, false);
        loop {
            let mut longest = LONGEST_BACKOFF;
            match self.tasks.drive(self.attempt()).await {
                // For good, as a rule. A scheduler that has lost its disk may have taken it back.
                Ended::Gone => {
                    if !std::mem::replace(&mut has_left, true) {
                        info!(self.log, "store has been removed, dropping messages to it"; "to_store" => self.store_id);
                    }
                    longest = LONGEST_AFTER_REFUSALS;
                }
                Ended::Broken(lasted, reason) => {
                    info!(self.log, "connection broken"; "to_store" => self.store_id, "reason" => reason);
                    self.metrics.raft_disconnects.inc();
                    failures = 0;
                    // Whoever refuses the stream at once is not asked again at once.
                    if lasted > LONGEST_BACKOFF {
                        backoff = FIRST_BACKOFF;
                    }
                }
                Ended::Refused(reason) => {
                    error!(self.log, "store rejected the Raft stream"; "to_store" => self.store_id, "reason" => reason);
                    longest = LONGEST_AFTER_REFUSALS;
                }
                Ended::Failed(reason) => {
                    // Once when it begins, then rarely: a store that is down stays down for a while.
                    if failures.is_multiple_of(30) {
                        warn!(self.log, "store cannot be reached"; "to_store" => self.store_id, "reason" => reason);
                    } else {
                        debug!(self.log, "store cannot be reached"; "to_store" => self.store_id, "reason" => reason);
                    }
                    failures += 1;
                }
            }
            self.report_lost();
            self.addresses.doubt(self.store_id);
            let _elapsed = tokio::time::timeout(backoff, self.heard_from.notified()).await;
            backoff = (backoff * 2).min(longest);
            if tokio::time::timeout(UNUSED, self.queue.open()).await.is_err() {
                self.queue.close();
                return;
            }
        }
    }

    async fn attempt(&self) -> Ended {
        let address = match self.addresses.lookup(self.store_id).await {
            Lookup::At(address) => address,
            Lookup::Gone => return Ended::Gone,
            Lookup::Unknown(reason) => return Ended::Failed(reason),
        };
        let client = match dial(self.dialer.clone(), &address, |it| it.executor(self.tasks.clone())).await {
            Ok(channel) => TikvClient::new(channel),
            Err(reason) => return Ended::Failed(reason),
        };
        info!(self.log, "connected"; "to_store" => self.store_id, "addr" => &address);
        let frames = self.queue.stream().counted(self.metrics.raft_frames.clone(), self.metrics.raft_sent.clone());
        let mut client = client.max_encoding_message_size(self.max_message_size);
        let start = Instant::now();
        let reason = match client.batch_raft(frames).await {
            Ok(_) => "the remote store closed the stream".to_owned(),
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::PermissionDenied) => {
                return Ended::Refused(format!("{address}: {}", status.message()));
            }
            Err(status) => format!("{}: {}", status.code(), status.message()),
        };
        Ended::Broken(start.elapsed(), reason)
    }

    /// Closes the queue and tells raft that what was waiting, or on its way, is lost.
    fn report_lost(&self) {
        let lost = self.queue.close();
        self.metrics.raft_dropped.with_label_values(&["disconnected"]).inc_by(lost as u64);
        self.unreachable.report(self.store_id);
    }
}

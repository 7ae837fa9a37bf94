//! What `tinykv-ctl` does: a thin client for people. It asks the scheduler where a key is, sends one request there, and asks again
//! when the region has moved. Programs use a real client library. It also looks into the data folder of a stopped store.
//!
//! What is found has one form for all commands, [`Output`]. The command line itself is the program's (the crate `tinykv-ctl`).

#[cfg(feature = "rocksdb")]
mod aside;
mod certificates;
mod error;
mod flashback;
mod gc;
mod locks;
mod operators;
mod output;
mod raw;
#[cfg(feature = "rocksdb")]
mod recover;
mod regions;
mod schedule;
#[cfg(feature = "rocksdb")]
mod scheduler_program;
mod schedulers;
mod status_port;
#[cfg(feature = "rocksdb")]
mod stopped;
mod transactions;

use std::time::Duration;

use bytes::Bytes;
use client::{Endpoints, SchedulerClient};
use proto::kvrpcpb::Context;
use proto::metapb::Region;
use proto::tikvpb::tikv_client::TikvClient;
use proto::{errorpb, pdpb};
use security::Security;
use storage::mvcc::Key;
use tonic::Code;
use tonic::transport::Channel;

#[cfg(feature = "rocksdb")]
pub use aside::show_aside;
pub use error::{Error, Result};
pub use gc::Collected;
pub use operators::Order;
pub use output::{Cell, Output, print_pairs};
#[cfg(feature = "rocksdb")]
pub use recover::{recover_scheduler, recover_scheduler_with};
pub use regions::SplitAt;
#[cfg(feature = "rocksdb")]
pub use stopped::StoppedStore;
pub use storage::text::escape;

/// Bytes as people write them on a command line.
///
/// # Errors
/// [`Error::Escape`] for a backslash that begins nothing.
pub fn unescape(text: &str) -> Result<Bytes> {
    storage::text::unescape(text).ok_or_else(|| Error::Escape(text.to_owned()))
}

/// Tries of one command; with the pauses below about five seconds.
const TRIES: u32 = 14;
const PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
const DEADLINE: Duration = Duration::from_secs(5);

/// A connection to a cluster. Clones share it.
#[derive(Clone)]
pub struct Ctl {
    scheduler: SchedulerClient,
    security: Security,
    /// How long a store may take for an answer.
    deadline: Duration,
}

/// How one try ended.
enum Outcome<T> {
    Done(T),
    Refused(String),
    /// The region has moved, or its store does not answer.
    Again(String),
}

impl<T> Outcome<T> {
    /// From the error fields that every response has.
    fn new(region_error: Option<errorpb::Error>, error: String, value: T) -> Self {
        match region_error {
            Some(e)
                if e.raft_entry_too_large.is_some() || e.disk_full.is_some() || e.flashback_in_progress.is_some() =>
            {
                Self::Refused(e.message)
            }
            Some(e) => Self::Again(e.message),
            None if !error.is_empty() => Self::Refused(error),
            None => Self::Done(value),
        }
    }

    fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Self::Done(value) => Outcome::Done(change(value)),
            Self::Refused(reason) => Outcome::Refused(reason),
            Self::Again(reason) => Outcome::Again(reason),
        }
    }
}

impl Ctl {
    /// Connects to the scheduler.
    ///
    /// # Errors
    /// No scheduler answers at these addresses, or the certificates are of no use.
    pub async fn connect(endpoints: Vec<String>, security: &security::Settings) -> Result<Self> {
        let log = slog::Logger::root(slog::Discard, slog::o!());
        let security = Security::open(security, &log)?;
        let scheduler = SchedulerClient::connect(Endpoints::new(endpoints, security.clone()), log).await?;
        Ok(Self::new(scheduler, security))
    }

    /// The same for who has a connection to the scheduler.
    pub(crate) fn new(scheduler: SchedulerClient, security: Security) -> Self {
        Self { scheduler, security, deadline: DEADLINE }
    }

    /// Cluster, stores and regions on one page, and the certificates that run out soon.
    ///
    /// # Errors
    /// The scheduler.
    pub async fn status(&self) -> Result<Output> {
        let bootstrapped = self.scheduler.is_bootstrapped().await?;
        let (id, leader) = (self.scheduler.cluster_id(), self.scheduler.get_members().await?.1);
        let url = leader.and_then(|leader| leader.client_urls.into_iter().next()).unwrap_or_default();
        let standing = if bootstrapped { "" } else { "not bootstrapped yet, it needs more stores; " };
        let told = format!("cluster {id}: {standing}{url}/ shows it in a browser");
        let facts = vec![("id", id.into()), ("bootstrapped", Cell::new("", bootstrapped)), ("page", url.into())];
        let mut page = vec![("cluster", Output::Words(told, facts))];
        page.push(("stores", self.stores().await?));
        if bootstrapped {
            page.push(("regions", self.regions().await?));
        }
        if let Some(old) = self.old_certificates().await? {
            page.push(("certificates to replace", old));
        }
        Ok(Output::Page(page))
    }

    /// Sends a request to the leader of the region of `key`, again with pauses while the region moves or its store is away.
    async fn at_region<T, F, R>(&self, key: &[u8], send: F) -> Result<T>
    where
        F: Fn(TikvClient<Channel>, Context, &Region) -> R,
        R: Future<Output = std::result::Result<Outcome<T>, tonic::Status>>,
    {
        let mut last = String::new();
        let mut pause = PAUSE;
        for attempt in 0..TRIES {
            match self.one_try(key, attempt as usize, &send).await? {
                Outcome::Done(value) => return Ok(value),
                Outcome::Refused(reason) => return Err(Error::Refused(reason)),
                Outcome::Again(reason) => last = reason,
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        Err(Error::Unavailable { tries: TRIES, last })
    }

    /// Sends a request to each region that has transactional keys in `[start, end)` ("" = unbounded), one after the other. It is told with which key to begin.
    async fn in_each_region<F, R>(&self, start: &Bytes, end: &Bytes, send: F) -> Result<()>
    where
        F: Fn(TikvClient<Channel>, Context, Bytes) -> R,
        R: Future<Output = std::result::Result<Outcome<()>, tonic::Status>>,
    {
        let mut from = start.clone();
        loop {
            let region_end = self
                .at_region(&Key::bound(&from), |store, context, region| {
                    let (sent, region_end) = (send(store, context, from.clone()), region.end_key.clone());
                    async move { Ok(sent.await?.map(|()| region_end)) }
                })
                .await?;
            from = locks::user_key(&region_end)?;
            if from.is_empty() || (!end.is_empty() && from >= *end) {
                return Ok(());
            }
        }
    }

    async fn one_try<T, F, R>(&self, key: &[u8], attempt: usize, send: &F) -> Result<Outcome<T>>
    where
        F: Fn(TikvClient<Channel>, Context, &Region) -> R,
        R: Future<Output = std::result::Result<Outcome<T>, tonic::Status>>,
    {
        let Some(pdpb::Region { region: Some(region), leader, .. }) = self.scheduler.get_region(key).await? else {
            return Ok(Outcome::Again("the scheduler knows no region for the key yet".to_owned()));
        };
        // Without a known leader the peers are asked in turn.
        let in_turn = || region.peers.get(attempt % region.peers.len().max(1)).cloned();
        let Some(peer) = leader.filter(|leader| leader.store_id != 0).or_else(in_turn) else {
            return Ok(Outcome::Again(format!("region {} has no peers", region.id)));
        };
        let address = self.scheduler.get_store(peer.store_id).await?.address;
        let endpoint = match self.security.endpoint(&address) {
            Ok(endpoint) => endpoint.connect_timeout(DEADLINE).timeout(self.deadline),
            Err(e) => return Ok(Outcome::Again(format!("address `{address}`: {e}"))),
        };
        let context = Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: Some(peer),
            cluster_id: self.scheduler.cluster_id(),
            ..Default::default()
        };
        let client = TikvClient::new(endpoint.connect_lazy()).max_decoding_message_size(usize::MAX);
        match send(client, context, &region).await {
            Ok(outcome) => Ok(outcome),
            Err(status) if status.code() == Code::PermissionDenied => Ok(Outcome::Refused(status.message().to_owned())),
            Err(status) => Ok(Outcome::Again(format!("{address}: {}", status.message()))),
        }
    }
}

//! The client's link to each store: direct, or through another store while a partition blocks the direct route.
//!
//! After a store has failed, a background task asks other stores to forward a health check to it. If one succeeds, the
//! client sends through that store, and returns to the direct route as soon as it passes a health check again.
//!
//! Owner: shared by all calls of a client. Invariants: a store has at most one such task, no call waits for it, and a
//! forwarded link never replaces a healthy direct one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard, Weak};
use std::time::Duration;

use client_core::Unreachable;
use proto::metapb::{Store, StoreState};
use security::Security;
use tokio::sync::OnceCell;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::connection::with_sources;
use crate::link::{Keepalive, Path, address_of};
use crate::store_stream::StoreStream;

const KEEPALIVE: Keepalive = Keepalive::from_secs(1, 2);
/// Stores that one search asks to forward.
const CANDIDATES: usize = 4;
/// The shortest time between two searches for one store, which is usually just down.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// How often a client that sends through another store tries the direct route.
const DIRECT_CHECK: Duration = Duration::from_secs(5);

/// A connection whose requests reach one store.
pub(crate) type StoreChannel = InterceptedService<Channel, ForwardTo>;

/// Names the store that requests are for, if that is not the one at the other end of the connection.
#[derive(Clone)]
pub(crate) struct ForwardTo(Option<AsciiMetadataValue>);

impl Interceptor for ForwardTo {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(address) = &self.0 {
            request.metadata_mut().insert(proto::FORWARDED_HOST, address.clone());
        }
        Ok(request)
    }
}

/// A way to reach a store.
#[derive(Clone)]
pub(crate) struct Route {
    first_hop: Endpoint,
    target: ForwardTo,
}

impl Route {
    pub(crate) fn direct(endpoint: Endpoint) -> Self {
        Self { first_hop: endpoint, target: ForwardTo(None) }
    }

    pub(crate) fn through(first_hop: Endpoint, target: &str) -> Option<Self> {
        Some(Self { first_hop, target: ForwardTo(Some(target.parse().ok()?)) })
    }

    pub(crate) fn is_forwarded(&self) -> bool {
        self.target.0.is_some()
    }

    pub(crate) fn path(&self) -> Path {
        Path::of(self.first_hop.uri())
    }

    pub(crate) async fn connect(&self) -> Result<StoreChannel, String> {
        let address = address_of(self.first_hop.uri());
        let connected = KEEPALIVE.connect(self.first_hop.clone()).await;
        let channel = connected.map_err(|error| format!("{address}: {}", with_sources(&error)))?;
        Ok(InterceptedService::new(channel, self.target.clone()))
    }
}

/// The connections to one store, over one route.
#[derive(Clone)]
pub(crate) struct Link {
    /// Shared, because every call clones its link.
    pub(crate) route: Arc<Route>,
    pub(crate) stream: StoreStream,
    /// For calls that have no place in the stream.
    pub(crate) channel: Arc<OnceCell<StoreChannel>>,
    pub(crate) heartbeats: Arc<OnceCell<StoreChannel>>,
}

impl Link {
    fn open(route: Route, has_failed: bool) -> Self {
        Self {
            stream: StoreStream::open(route.clone(), has_failed),
            route: Arc::new(route),
            channel: Arc::default(),
            heartbeats: Arc::default(),
        }
    }

    /// Opens a link, and returns it if the store passes a health check over it.
    async fn probe(route: Route) -> Option<Self> {
        let link = Self::open(route, true);
        link.stream.passes_check().await.then_some(link)
    }
}

type ByStore = RwLock<BTreeMap<u64, Link>>;

fn write(links: &ByStore) -> RwLockWriteGuard<'_, BTreeMap<u64, Link>> {
    links.write().unwrap_or_else(PoisonError::into_inner)
}

/// See the module.
#[derive(Default)]
pub(crate) struct Links {
    security: Security,
    by_store: Arc<ByStore>,
    searches: Mutex<BTreeMap<u64, JoinHandle<()>>>,
}

impl Links {
    pub(crate) fn new(security: Security) -> Self {
        Self { security, ..Self::default() }
    }

    /// The link to a store, which may be broken.
    pub(crate) fn get(&self, store: u64) -> Option<Link> {
        self.by_store.read().unwrap_or_else(PoisonError::into_inner).get(&store).cloned()
    }

    /// The stream to a store, if it needs no reconnection or health check.
    pub(crate) fn ready_stream(&self, store: u64) -> Option<StoreStream> {
        let links = self.by_store.read().unwrap_or_else(PoisonError::into_inner);
        links.get(&store).map(|link| &link.stream).filter(|stream| stream.is_healthy()).cloned()
    }

    pub(crate) fn is_connected(&self, store: u64) -> bool {
        let links = self.by_store.read().unwrap_or_else(PoisonError::into_inner);
        links.get(&store).is_some_and(|link| link.stream.is_connected())
    }

    /// Opens a direct link, unless another call has opened one in the meantime.
    pub(crate) fn open(&self, store: u64, address: &str, has_failed: bool) -> Result<Link, Unreachable> {
        let invalid = |error| Unreachable::unsent(format!("address `{address}`: {error}"));
        let route = Route::direct(self.security.endpoint(address).map_err(invalid)?);
        let mut links = write(&self.by_store);
        if let Some(link) = links.get(&store).filter(|link| !link.stream.is_broken()) {
            return Ok(link.clone());
        }
        let link = Link::open(route, has_failed);
        links.insert(store, link.clone());
        Ok(link)
    }

    pub(crate) fn forget(&self, store: u64) {
        write(&self.by_store).remove(&store);
    }

    /// Starts to look for a store that forwards to `store`, unless a search is running.
    pub(crate) fn search(&self, store: u64, directory: &BTreeMap<u64, Store>) {
        let mut searches = self.searches.lock().unwrap_or_else(PoisonError::into_inner);
        if searches.get(&store).is_some_and(|task| !task.is_finished()) {
            return;
        }
        let Some(target) = directory.get(&store).map(|target| &target.address) else { return };
        let Ok(direct) = self.security.endpoint(target).map(Route::direct) else { return };
        let mut others: Vec<&Store> =
            directory.values().filter(|other| other.id != store && other.state() != StoreState::Tombstone).collect();
        // Stores that the client already reaches come first, in random order.
        let is_reached = |link: Link| link.stream.is_healthy() && !link.route.is_forwarded();
        others.sort_by_cached_key(|other| (!self.get(other.id).is_some_and(is_reached), rand::random::<u32>()));
        let through = |other: &&Store| Route::through(self.security.endpoint(&other.address).ok()?, target);
        let routes = others.iter().filter_map(through).take(CANDIDATES).collect();
        searches.insert(store, tokio::spawn(bypass(Arc::downgrade(&self.by_store), store, direct, routes)));
    }
}

/// Sends a store's requests over the first of `routes` that works, for as long as `direct` does not.
async fn bypass(links: Weak<ByStore>, store: u64, direct: Route, routes: Vec<Route>) {
    let next_search = Instant::now() + SEARCH_INTERVAL;
    if let Some(forwarded) = first_healthy(routes).await
        && install(&links, store, forwarded.clone())
    {
        tokio::select! {
            () = forwarded.stream.broken() => {}
            () = return_to_direct(&links, store, direct) => {}
        }
    }
    sleep_until(next_search).await;
}

async fn first_healthy(routes: Vec<Route>) -> Option<Link> {
    let mut probes: JoinSet<_> = routes.into_iter().map(Link::probe).collect();
    while let Some(probed) = probes.join_next().await {
        if let Ok(Some(link)) = probed {
            return Some(link);
        }
    }
    None
}

/// False if the client is gone, or the store has become reachable in the meantime.
fn install(links: &Weak<ByStore>, store: u64, forwarded: Link) -> bool {
    let Some(links) = links.upgrade() else { return false };
    let mut links = write(&links);
    let is_needed = !links.get(&store).is_some_and(|link| link.stream.is_healthy());
    if is_needed {
        links.insert(store, forwarded);
    }
    is_needed
}

/// Ends when the client uses no forwarded link to the store any more.
async fn return_to_direct(links: &Weak<ByStore>, store: u64, direct: Route) {
    loop {
        sleep(DIRECT_CHECK).await;
        let probed = Link::probe(direct.clone()).await;
        let Some(links) = links.upgrade() else { return };
        let mut links = write(&links);
        let Some(current) = links.get_mut(&store).filter(|link| link.route.is_forwarded()) else { return };
        if let Some(link) = probed {
            // Calls in flight keep the forwarded link open until they have their responses.
            *current = link;
            return;
        }
    }
}

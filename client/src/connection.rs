//! The connection to the scheduler's leader: discovery, deadlines, retries.
//!
//! Shared by all clones of a client. The leader is looked up through `GetMembers` at the start and again after each transport error, at all
//! schedulers at once: those that were configured, and those that the others have named since. The cluster id never changes, a scheduler of
//! another cluster is refused. Who knows the cluster's id already can begin while the scheduler is away.
//!
//! An application's client that reaches only followers has one of them forward its requests. A store does not: it hands its leaderships over.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, Weak};
use std::time::{Duration, Instant};

use proto::memberpb::{self, members_client::MembersClient};
use proto::operatorpb::{self, operators_client::OperatorsClient};
use proto::pdpb::{self, pd_client::PdClient};
use security::Security;
use slog::{Logger, debug, error, info, warn};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint as Remote};
use tonic::{Code, Response, Status};

use crate::backoff::Backoff;
use crate::error::{Error, Result};

/// Establishing one TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// One attempt of one call.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Calls ride out so long without a scheduler. Another one may lead after one second, and nobody should wait for much longer than that.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
const FIRST_DELAY: Duration = Duration::from_millis(50);
const LONGEST_DELAY: Duration = Duration::from_millis(250);
/// A new client waits for so long for schedulers that elect a leader.
const ELECTION: Duration = Duration::from_secs(5);
/// How often a client that sends through a follower tries the leader again.
const FORWARDING_CHECK: Duration = Duration::from_secs(5);
/// Idle connections are probed, so that a dead scheduler is noticed before the next call needs it.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Responses carry a header with the cluster id and, on failure, an error.
pub(crate) trait Answer {
    fn header(&self) -> Option<&pdpb::ResponseHeader>;
}

macro_rules! answers {
    ($package:ident: $($response:ident),* $(,)?) => {
        $(impl Answer for $package::$response {
            fn header(&self) -> Option<&pdpb::ResponseHeader> {
                self.header.as_ref()
            }
        })*
    };
}

answers!(
    pdpb:
    AllocIdResponse,
    AskBatchSplitResponse,
    BootstrapResponse,
    GetAllStoresResponse,
    GetClusterConfigResponse,
    GetGcSafePointResponse,
    GetGcStateResponse,
    GetMembersResponse,
    GetOperatorResponse,
    GetRegionResponse,
    GetStoreResponse,
    IsBootstrappedResponse,
    PutStoreResponse,
    ReportBatchSplitResponse,
    ScanRegionsResponse,
    StoreHeartbeatResponse,
    TsoResponse,
    UpdateGcSafePointResponse,
    UpdateServiceGcSafePointResponse,
);

answers!(
    operatorpb:
    AddOperatorResponse,
    ChangeStoreResponse,
    ExplainResponse,
    GetScheduleResponse,
    KeepStoreResponse,
    ListOperatorsResponse,
    PutScheduleResponse,
    RemoveStoreResponse,
);
answers!(memberpb: JoinResponse, RemoveResponse);

/// Where the schedulers are, and with which certificates they are spoken to.
#[derive(Clone, Default)]
pub struct Endpoints {
    addresses: Vec<String>,
    security: Security,
    /// A follower may forward requests to a leader that cannot be reached.
    may_forward: bool,
}

impl Endpoints {
    /// Schedulers at `addresses`: `host:port`, or a URL of it.
    pub fn new(addresses: Vec<String>, security: Security) -> Self {
        Self { addresses, security, may_forward: false }
    }

    /// The same for a client that sends through a follower while it cannot reach the leader.
    pub(crate) fn with_forwarding(self) -> Self {
        Self { may_forward: true, ..self }
    }

    /// The certificates.
    pub(crate) fn security(&self) -> &Security {
        &self.security
    }

    /// The same with all addresses in the form `host:port`.
    fn normalised(mut self) -> Result<Self> {
        for address in &mut self.addresses {
            *address = normalise(address, &self.security)?;
        }
        if self.addresses.is_empty() { Err(Error::NoEndpoint) } else { Ok(self) }
    }

    fn remote(&self, address: &str) -> Result<Remote> {
        let remote = self.security.endpoint(address);
        let remote = remote
            .map_err(|error| Error::BadEndpoint { endpoint: address.to_owned(), reason: with_sources(&error) })?;
        Ok(remote.connect_timeout(CONNECT_TIMEOUT).http2_keep_alive_interval(KEEP_ALIVE).keep_alive_while_idle(true))
    }
}

/// Without certificates.
impl From<Vec<String>> for Endpoints {
    fn from(addresses: Vec<String>) -> Self {
        Self::new(addresses, Security::default())
    }
}

/// The scheduler that leads, as far as this client knows.
#[derive(Clone)]
struct Leader {
    address: String,
    channel: Channel,
    /// This is a follower that forwards to the leader.
    is_forwarded: bool,
}

/// What one scheduler says of all.
struct Found {
    cluster_id: u64,
    leader: Leader,
    members: Vec<String>,
}

/// See the module's documentation.
pub(crate) struct Connection {
    /// As configured; the addresses of all members once a scheduler has named them.
    endpoints: Endpoints,
    members: RwLock<Vec<String>>,
    cluster_id: u64,
    leader: RwLock<Leader>,
    /// Signals that `leader` has another address.
    moves: watch::Sender<()>,
    /// A call was given up, and no scheduler has been found since.
    is_silent: AtomicBool,
    logger: Logger,
}

impl Connection {
    /// Asks all endpoints until one leads to the leader. While they elect one it waits.
    pub(crate) async fn open(endpoints: Endpoints, logger: Logger) -> Result<Self> {
        let endpoints = endpoints.normalised()?;
        let begin = Instant::now();
        let Found { cluster_id, leader, members } = loop {
            match discover(&endpoints, &[], None).await {
                Err(Error::NoLeader { .. }) if begin.elapsed() < ELECTION => tokio::time::sleep(ELECTION / 50).await,
                result => break result?,
            }
        };
        debug!(logger, "connected to the scheduler"; "leader" => &leader.address, "cluster_id" => cluster_id);
        let (members, leader) = (RwLock::new(members), RwLock::new(leader));
        Ok(Self {
            endpoints,
            members,
            cluster_id,
            leader,
            moves: watch::Sender::new(()),
            is_silent: AtomicBool::default(),
            logger,
        })
    }

    /// A connection to the scheduler of a known cluster, which may be away: the first call looks for it.
    pub(crate) fn unopened(endpoints: Endpoints, cluster_id: u64, logger: Logger) -> Result<Self> {
        let endpoints = endpoints.normalised()?;
        let address = endpoints.addresses.first().ok_or(Error::NoEndpoint)?.clone();
        let channel = endpoints.remote(&address)?.connect_lazy();
        let leader = RwLock::new(Leader { address, channel, is_forwarded: false });
        let members = RwLock::default();
        Ok(Self {
            endpoints,
            members,
            cluster_id,
            leader,
            moves: watch::Sender::new(()),
            is_silent: AtomicBool::default(),
            logger,
        })
    }

    pub(crate) fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// As the schedulers have named themselves, and as configured.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let mut addresses = self.members.read().unwrap_or_else(PoisonError::into_inner).clone();
        addresses.extend(self.endpoints.addresses.iter().cloned());
        addresses.sort_unstable();
        addresses.dedup();
        addresses
    }

    pub(crate) fn logger(&self) -> &Logger {
        &self.logger
    }

    /// The header that every request carries.
    pub(crate) fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }

    fn channel(&self) -> Channel {
        self.leader.read().unwrap_or_else(PoisonError::into_inner).channel.clone()
    }

    /// A handle on the current leader; clones share the connection.
    pub(crate) fn leader(&self) -> PdClient<Channel> {
        PdClient::new(self.channel())
    }

    /// The same for the service of operators.
    pub(crate) fn operators(&self) -> OperatorsClient<Channel> {
        OperatorsClient::new(self.channel())
    }

    /// The same for the service through which schedulers are one group.
    pub(crate) fn members(&self) -> MembersClient<Channel> {
        MembersClient::new(self.channel())
    }

    /// Signals each later change of the leader. A stream to a former leader that is cut off gets no error, so it has to watch this.
    pub(crate) fn moves(&self) -> watch::Receiver<()> {
        self.moves.subscribe()
    }

    /// Looks for the leader again. A failure leaves the old one in place: its channel reconnects by itself.
    pub(crate) async fn refresh(&self) {
        let members = self.members.read().unwrap_or_else(PoisonError::into_inner).clone();
        match discover(&self.endpoints, &members, Some(self.cluster_id)).await {
            Ok(found) => {
                *self.members.write().unwrap_or_else(PoisonError::into_inner) = found.members;
                let mut leader = self.leader.write().unwrap_or_else(PoisonError::into_inner);
                if leader.address != found.leader.address {
                    info!(self.logger, "another scheduler leads"; "address" => &found.leader.address);
                    self.moves.send_replace(());
                }
                *leader = found.leader;
                self.is_silent.store(false, Ordering::Relaxed);
            }
            Err(error @ Error::ClusterMismatch { .. }) => {
                error!(self.logger, "another cluster's scheduler has the address of this one's"; "error" => %error);
            }
            Err(error) => debug!(self.logger, "looking for the scheduler"; "error" => %error),
        }
    }

    /// Returns to the leader once it can be reached again. Runs until the connection is dropped.
    pub(crate) async fn end_forwarding(connection: Weak<Self>) {
        loop {
            tokio::time::sleep(FORWARDING_CHECK).await;
            let Some(connection) = connection.upgrade() else { return };
            if connection.leader.read().unwrap_or_else(PoisonError::into_inner).is_forwarded {
                connection.refresh().await;
            }
        }
    }

    /// Nobody waits for the same silence twice: after a call was given up the next ones look for the scheduler once.
    async fn look_again(&self) {
        if self.is_silent.load(Ordering::Relaxed) {
            tokio::time::sleep(LONGEST_DELAY).await;
            self.refresh().await;
        }
    }

    /// Makes one call, again with backoff while the transport fails; checks the response's header.
    pub(crate) async fn call<Req, Resp, F, Fut>(&self, method: &'static str, request: Req, send: F) -> Result<Resp>
    where
        Req: Clone,
        Resp: Answer,
        F: Fn(PdClient<Channel>, Req) -> Fut,
        Fut: Future<Output = std::result::Result<Response<Resp>, Status>>,
    {
        let (mut backoff, began) = (Backoff::new(FIRST_DELAY, LONGEST_DELAY), Instant::now());
        self.look_again().await;
        let mut attempt = 1;
        loop {
            let error = match tokio::time::timeout(CALL_TIMEOUT, send(self.leader(), request.clone())).await {
                Ok(Ok(response)) => return checked(method, response.into_inner()),
                Ok(Err(status)) => Error::from_status(method, &status),
                Err(_) => Error::Timeout { method, after: CALL_TIMEOUT },
            };
            if !error.is_transport() {
                return Err(error);
            }
            if self.is_silent.load(Ordering::Relaxed) || began.elapsed() >= PATIENCE {
                self.is_silent.store(true, Ordering::Relaxed);
                return Err(error);
            }
            let delay = backoff.step();
            warn!(self.logger, "scheduler call failed, trying again"; "method" => method, "attempt" => attempt,
                "delay_ms" => delay.as_millis() as u64, "error" => %error);
            attempt += 1;
            tokio::time::sleep(delay).await;
            self.refresh().await;
        }
    }
}

/// Turns an error in the response's header into one of ours.
pub(crate) fn checked<Resp: Answer>(method: &'static str, response: Resp) -> Result<Resp> {
    let header = response.header().ok_or(Error::MissingField { method, field: "header" })?;
    match &header.error {
        Some(error) if error.r#type() != pdpb::ErrorType::Ok => Err(Error::from_header(method, error)),
        _ => Ok(response),
    }
}

/// `host:port` of `host:port` or of a URL; the only form that endpoints have inside this crate.
fn normalise(endpoint: &str, security: &Security) -> Result<String> {
    let bad = |reason: &str| Error::BadEndpoint { endpoint: endpoint.to_owned(), reason: reason.to_owned() };
    let address = endpoint.trim().trim_end_matches('/');
    let address = match address.strip_prefix("https://") {
        Some(_) if !security.is_on() => return Err(bad("TLS needs certificates: ca-path, cert-path and key-path")),
        Some(address) => address,
        None => address.strip_prefix("http://").unwrap_or(address),
    };
    let (host, port) = address.rsplit_once(':').ok_or_else(|| bad("the port is missing"))?;
    if host.is_empty() || host.contains(['/', ' ']) {
        return Err(bad("the host is missing or malformed"));
    }
    match port.parse::<u16>() {
        Ok(1..) => Ok(address.to_owned()),
        _ => Err(bad("the port is not a number from 1 to 65535")),
    }
}

/// Finds the leader through whichever scheduler names one first; one that is gone holds nobody up. `expected` is the cluster this client belongs to,
/// if it knows yet.
async fn discover(endpoints: &Endpoints, members: &[String], expected: Option<u64>) -> Result<Found> {
    let others = members.iter().filter(|member| !endpoints.addresses.contains(member));
    let addresses: Vec<String> = endpoints.addresses.iter().chain(others).cloned().collect();
    let (count, endpoints) = (addresses.len(), Arc::new(endpoints.clone()));
    let mut questions = JoinSet::new();
    for (at, address) in addresses.into_iter().enumerate() {
        let endpoints = endpoints.clone();
        questions.spawn(async move { (at, leader_through(&endpoints, &address, expected).await) });
    }
    let (mut failures, mut through_follower) = (Vec::new(), None);
    while let Some(answer) = questions.join_next().await {
        match answer {
            Ok((_, Ok(found))) if found.leader.is_forwarded => _ = through_follower.get_or_insert(found),
            Ok((_, Ok(found))) => return Ok(found),
            Ok((at, Err(error))) => failures.push((at, error)),
            Err(error) => failures.push((count, Error::Unreachable { causes: error.to_string() })),
        }
    }
    if let Some(found) = through_follower {
        return Ok(found);
    }
    // With several endpoints one wrong address must not hide that the others are only down for a moment.
    match failures.pop() {
        Some((_, error)) if count == 1 => Err(error),
        last => {
            failures.extend(last);
            failures.sort_by_key(|(at, _)| *at);
            let is_electing = failures.iter().any(|(_, error)| matches!(error, Error::NoLeader { .. }));
            let causes = failures.into_iter().map(|(_, error)| match error {
                Error::NoLeader { causes } | Error::Unreachable { causes } => causes,
                error => error.to_string(),
            });
            let causes = causes.collect::<Vec<String>>().join("; ");
            Err(if is_electing { Error::NoLeader { causes } } else { Error::Unreachable { causes } })
        }
    }
}

/// Asks one endpoint who leads, and connects to that member.
async fn leader_through(endpoints: &Endpoints, endpoint: &str, expected: Option<u64>) -> Result<Found> {
    let (channel, answer) = members_of(endpoints, endpoint).await?;
    let cluster_id = answer.header.as_ref().map_or(0, |header| header.cluster_id);
    if cluster_id == 0 {
        return Err(Error::NotAScheduler { endpoint: endpoint.to_owned(), reason: "no cluster id".into() });
    }
    if let Some(expected) = expected
        && expected != cluster_id
    {
        return Err(Error::ClusterMismatch { endpoint: endpoint.to_owned(), expected, actual: cluster_id });
    }
    let addresses_of = |member: &pdpb::Member| {
        let urls = member.client_urls.iter();
        urls.filter_map(|url| normalise(url, &endpoints.security).ok()).collect::<Vec<String>>()
    };
    let members: Vec<String> = answer.members.iter().flat_map(addresses_of).collect();
    let urls = answer.leader.as_ref().map(addresses_of).unwrap_or_default();
    let found = |address: String, channel, is_forwarded| Found {
        cluster_id,
        leader: Leader { address, channel, is_forwarded },
        members,
    };
    if answer.members.len() <= 1 || urls.iter().any(|address| address == endpoint) {
        // A single scheduler leads by itself, also where its advertised address cannot be reached from here.
        return Ok(found(endpoint.to_owned(), channel, false));
    }
    for address in &urls {
        // The one that is named may be gone already, and the others not know it yet.
        if let Ok((channel, _)) = members_of(endpoints, address).await {
            return Ok(found(address.clone(), channel, false));
        }
    }
    if endpoints.may_forward && !urls.is_empty() {
        let remote = endpoints.remote(endpoint)?.user_agent(proto::FORWARDING_USER_AGENT);
        if let Ok(channel) = proto::client::connect(remote.expect("invariant: a valid header value")).await {
            return Ok(found(endpoint.to_owned(), channel, true));
        }
    }
    let named =
        if urls.is_empty() { "no leader".to_owned() } else { format!("{}, which does not answer", urls.join(" or ")) };
    Err(Error::NoLeader { causes: format!("{endpoint} names {named}") })
}

async fn members_of(endpoints: &Endpoints, address: &str) -> Result<(Channel, pdpb::GetMembersResponse)> {
    let unreachable = |reason: String| Error::Unreachable { causes: format!("{address}: {reason}") };
    let channel =
        proto::client::connect(endpoints.remote(address)?).await.map_err(|error| unreachable(with_sources(&error)))?;
    let mut client = PdClient::new(channel.clone());
    let request = pdpb::GetMembersRequest::default();
    let response = match tokio::time::timeout(CALL_TIMEOUT, client.get_members(request)).await {
        Ok(Ok(response)) => response.into_inner(),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            return Err(Error::NotAScheduler { endpoint: address.to_owned(), reason: status.message().to_owned() });
        }
        Ok(Err(status)) => return Err(unreachable(with_sources(&status))),
        Err(_) => return Err(unreachable(format!("no answer within {CALL_TIMEOUT:?}"))),
    };
    Ok((channel, checked("GetMembers", response)?))
}

/// tonic's errors say "transport error" and keep the reason in their sources.
pub(crate) fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_host_and_port_with_an_optional_scheme() {
        let normalise = |endpoint| super::normalise(endpoint, &Security::default());
        assert_eq!(normalise("127.0.0.1:2379").unwrap(), "127.0.0.1:2379");
        assert_eq!(normalise("http://pd.local:2379/").unwrap(), "pd.local:2379");
        for bad in ["", "127.0.0.1", "127.0.0.1:", ":2379", "host:0", "host:70000", "https://host:1", "a b:1"] {
            let error = normalise(bad).unwrap_err();
            assert!(!error.is_retryable(), "{bad:?}: {error}");
        }
    }

    #[tokio::test]
    async fn a_closed_port_is_named_in_the_error() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        drop(listener);
        let logger = Logger::root(slog::Discard, slog::o!());
        let error = Connection::open(vec![address.to_string()].into(), logger).await.err().unwrap();
        assert!(error.is_retryable());
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }
}

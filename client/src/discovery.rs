//! Finds the scheduler leader: asks all known schedulers at once with `GetMembers`, and connects to the member they name.
//!
//! Stateless; `connection.rs` owns the result. Invariant: a scheduler of another cluster is never returned.

use std::sync::Arc;
use std::time::Duration;

use proto::pdpb::{self, pd_client::PdClient};
use security::Security;
use tokio::task::JoinSet;
use tonic::Code;
use tonic::transport::{Channel, Endpoint as Remote};

use crate::connection::{CALL_TIMEOUT, checked, with_sources};
use crate::error::{Error, Result};
use crate::link::{Keepalive, Path};

/// Calls have shorter timeouts of their own, so this matters only to streams and idle connections.
pub(crate) const KEEPALIVE: Keepalive = Keepalive::from_secs(10, 20);
/// A timeout that suits a read may be too short to find a leader.
const SHORTEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The addresses of a cluster's schedulers, and the [TLS](crate#tls) certificates with which to connect.
#[derive(Clone, Default)]
pub struct Endpoints {
    pub(crate) addresses: Vec<String>,
    /// Members from an earlier run, which are replaced by those that a scheduler names.
    pub(crate) remembered: Vec<String>,
    security: Security,
    /// A follower may forward requests to a leader that cannot be reached.
    pub(crate) may_forward: bool,
    pub(crate) cluster_id: Option<u64>,
    pub(crate) distrusts_empty_minority: bool,
    timeout: Option<Duration>,
}

impl Endpoints {
    /// Creates endpoints from addresses of the form `host:port`, optionally with `http://` or `https://`.
    pub fn new(addresses: Vec<String>, security: Security) -> Self {
        Self { addresses, security, ..Self::default() }
    }

    /// Sets the expected cluster id. Schedulers of other clusters are ignored.
    pub fn with_cluster_id(self, cluster_id: u64) -> Self {
        Self { cluster_id: Some(cluster_id), ..self }
    }

    /// Also asks these former members for the leader. Set the cluster id too, because an address may have been reused.
    #[doc(hidden)]
    pub fn with_remembered(self, members: &[String]) -> Self {
        let remembered = members.iter().filter_map(|member| normalise(member, &self.security).ok()).collect();
        Self { remembered, ..self }
    }

    /// Treats a cluster without data as unreachable, unless it has a majority of the addresses. It may be a scheduler
    /// that lost its disk while the others are down. [`Client::connect`](crate::Client::connect) always sets this.
    pub fn without_empty_minority(self) -> Self {
        Self { distrusts_empty_minority: true, ..self }
    }

    /// Sends requests through a follower while the leader is unreachable. Followers forward only the methods that every
    /// client may call. [`Client::connect`](crate::Client::connect) always sets this.
    pub fn with_forwarding(self) -> Self {
        Self { may_forward: true, ..self }
    }

    /// Limits connecting, and each call to the scheduler with its retries, to `timeout`, but at least one second.
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout.max(SHORTEST_TIMEOUT)), ..self }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(Duration::MAX)
    }

    /// The certificates.
    pub(crate) fn security(&self) -> &Security {
        &self.security
    }

    /// The same with all addresses in the form `host:port`.
    pub(crate) fn normalised(mut self) -> Result<Self> {
        for address in &mut self.addresses {
            *address = normalise(address, &self.security)?;
        }
        if self.addresses.is_empty() { Err(Error::NoEndpoint) } else { Ok(self) }
    }

    /// The valid addresses of these members.
    pub(crate) fn addresses_of(&self, members: &[pdpb::Member]) -> Vec<String> {
        let urls = members.iter().flat_map(|member| &member.client_urls);
        urls.filter_map(|url| normalise(url, &self.security).ok()).collect()
    }

    pub(crate) fn remote(&self, address: &str) -> Result<Remote> {
        let remote = self.security.endpoint(address);
        remote.map_err(|error| Error::BadEndpoint { endpoint: address.to_owned(), reason: with_sources(&error) })
    }
}

/// Endpoints without TLS.
impl From<Vec<String>> for Endpoints {
    fn from(addresses: Vec<String>) -> Self {
        Self::new(addresses, Security::default())
    }
}

/// The scheduler that leads, as far as this client knows.
#[derive(Clone)]
pub(crate) struct Leader {
    pub(crate) address: String,
    pub(crate) channel: Channel,
    pub(crate) path: Path,
    /// This is a follower that forwards to the leader.
    pub(crate) is_forwarded: bool,
}

/// What one scheduler says of all.
pub(crate) struct Found {
    pub(crate) cluster_id: u64,
    pub(crate) leader: Leader,
    pub(crate) members: Vec<String>,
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

/// Finds the leader through the first scheduler that names one, so an unreachable scheduler causes no delay. `expected` is
/// the client's cluster id, if it has one yet.
pub(crate) async fn discover(endpoints: &Endpoints, members: &[String], expected: Option<u64>) -> Result<Found> {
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
    through_follower.ok_or_else(|| combine(failures, count))
}

/// One error for the failures of `count` endpoints, each with its position.
pub(crate) fn combine(mut failures: Vec<(usize, Error)>, count: usize) -> Error {
    // With several endpoints one wrong address must not hide that the others are only down for a moment.
    let are_all_foreign = failures.iter().all(|(_, error)| matches!(error, Error::ClusterMismatch { .. }));
    match failures.pop() {
        Some((_, error)) if count == 1 || are_all_foreign => error,
        last => {
            failures.extend(last);
            failures.sort_by_key(|(at, _)| *at);
            let is_electing = failures.iter().any(|(_, error)| matches!(error, Error::NoLeader { .. }));
            let causes = failures.into_iter().map(|(_, error)| match error {
                Error::NoLeader { causes } | Error::Unreachable { causes } => causes,
                error => error.to_string(),
            });
            let causes = causes.collect::<Vec<String>>().join("; ");
            if is_electing { Error::NoLeader { causes } } else { Error::Unreachable { causes } }
        }
    }
}

/// Asks one endpoint who leads, and connects to that member.
async fn leader_through(endpoints: &Endpoints, endpoint: &str, expected: Option<u64>) -> Result<Found> {
    let (channel, answer) = members_of(endpoints, endpoint).await?;
    let cluster_id = cluster_of(endpoint, &answer)?;
    if let Some(expected) = expected
        && expected != cluster_id
    {
        return Err(Error::ClusterMismatch { endpoint: endpoint.to_owned(), expected, actual: cluster_id });
    }
    let members = endpoints.addresses_of(&answer.members);
    let urls = endpoints.addresses_of(answer.leader.as_slice());
    let found = |address: String, channel, is_forwarded| Found {
        cluster_id,
        leader: Leader { path: Path::to(&address), address, channel, is_forwarded },
        members,
    };
    if answer.members.len() <= 1 || urls.iter().any(|address| address == endpoint) {
        // A single scheduler leads by itself, also where its advertised address cannot be reached from here.
        return Ok(found(endpoint.to_owned(), channel, false));
    }
    for address in &urls {
        // The one that is named may be gone or wiped already, and the others not know it yet.
        if let Ok((channel, group)) = members_of(endpoints, address).await
            && cluster_of(address, &group).is_ok_and(|id| id == cluster_id)
        {
            return Ok(found(address.clone(), channel, false));
        }
    }
    if endpoints.may_forward && !urls.is_empty() {
        let remote = endpoints.remote(endpoint)?.user_agent(proto::FORWARDING_USER_AGENT);
        if let Ok(channel) = KEEPALIVE.connect(remote.expect("invariant: a valid header value")).await {
            return Ok(found(endpoint.to_owned(), channel, true));
        }
    }
    let named = if urls.is_empty() {
        "no leader".to_owned()
    } else {
        format!("the leader {}, which does not respond", urls.join(" or "))
    };
    Err(Error::NoLeader { causes: format!("{endpoint} reports {named}") })
}

pub(crate) fn cluster_of(endpoint: &str, response: &pdpb::GetMembersResponse) -> Result<u64> {
    let cluster_id = response.header.as_ref().map(|header| header.cluster_id).filter(|id| *id != 0);
    cluster_id.ok_or_else(|| Error::NotAScheduler { endpoint: endpoint.to_owned(), reason: "no cluster id".into() })
}

pub(crate) async fn connect(endpoints: &Endpoints, address: &str) -> Result<Channel> {
    let connected = KEEPALIVE.connect(endpoints.remote(address)?).await;
    connected.map_err(|error| Error::Unreachable { causes: format!("{address}: {}", with_sources(&error)) })
}

pub(crate) async fn members_of(endpoints: &Endpoints, address: &str) -> Result<(Channel, pdpb::GetMembersResponse)> {
    let channel = connect(endpoints, address).await?;
    Ok((channel.clone(), members_over(channel, endpoints, address).await?))
}

pub(crate) async fn members_over(
    channel: Channel,
    endpoints: &Endpoints,
    address: &str,
) -> Result<pdpb::GetMembersResponse> {
    let unreachable = |reason: String| Error::Unreachable { causes: format!("{address}: {reason}") };
    let mut client = PdClient::new(channel);
    let request = pdpb::GetMembersRequest::default();
    let response = match Path::to(address).timeout(CALL_TIMEOUT, client.get_members(request)).await {
        Some(Ok(response)) => response.into_inner(),
        Some(Err(status)) if status.code() == Code::Unimplemented => {
            let reason = if status.message().is_empty() { "it does not serve the PD API" } else { status.message() };
            return Err(Error::NotAScheduler { endpoint: address.to_owned(), reason: reason.to_owned() });
        }
        Some(Err(status)) => return Err(unreachable(describe_failure(&status, endpoints.security.is_on()))),
        None => return Err(unreachable(format!("no response within {CALL_TIMEOUT:?}"))),
    };
    checked("GetMembers", response)
}

/// Describes the failure of the first call on a connection. The `Display` of a status would dump its source with
/// `Debug`.
fn describe_failure(status: &tonic::Status, has_tls: bool) -> String {
    let message = if status.message().is_empty() { status.code().description() } else { status.message() };
    let source = std::error::Error::source(status);
    let mut text = message.to_owned();
    if let Some(source) = source {
        let cause = with_sources(source);
        text = if cause.contains(message) { cause } else { format!("{message}: {cause}") };
    }
    // A TLS server accepts a plaintext connection, and breaks it at the first request.
    if !has_tls && (source.is_some() || status.code() == Code::Unknown) {
        text.push_str(" (if the scheduler uses TLS, pass --ca-path, --cert-path and --key-path)");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_plaintext_connection_suggests_the_certificate_flags() {
        let broken = tonic::Status::from_error(Box::new(std::io::Error::other("broken pipe")));
        assert_eq!(describe_failure(&broken, true), "broken pipe");
        let text = describe_failure(&broken, false);
        assert!(text.starts_with("broken pipe (") && text.contains("--ca-path"), "{text}");
        assert_eq!(describe_failure(&tonic::Status::unavailable("stopping"), false), "stopping");
    }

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
}

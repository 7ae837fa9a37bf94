//! Chooses the cluster when a client does not know its id, and finds endpoints that belong to another one.
//!
//! A scheduler that starts on an empty directory without `--join` creates a second cluster at a configured address, so
//! the first response proves nothing. A complete group is accepted at once. Otherwise a cluster with data wins, then
//! the larger group, then the earlier endpoint.
//!
//! Stateless. Invariant: a dead endpoint delays the choice of a cluster with data by at most [`GRACE`].

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proto::pdpb::{IsBootstrappedRequest, pd_client::PdClient};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connection::CALL_TIMEOUT;
use crate::discovery::{Endpoints, cluster_of, combine, connect, members_of, members_over};
use crate::error::{Error, Result};
use crate::link::Path;

/// How long an endpoint that sends nothing is waited for after another has responded.
const GRACE: Duration = Duration::from_millis(250);
/// The same in a search for other clusters.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(1);
/// A group is complete with this many members, or with one for each endpoint.
const COMPLETE_GROUP: usize = 3;

/// One endpoint's cluster. The greatest is chosen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// Only a leader reports this.
    has_data: bool,
    members: usize,
    position: Reverse<usize>,
    cluster_id: u64,
}

/// The id of the cluster to connect to; `None` if a single endpoint leaves no choice.
pub(crate) async fn choose_cluster(endpoints: &Endpoints) -> Result<Option<u64>> {
    let count = endpoints.addresses.len();
    if endpoints.cluster_id.is_some() || count == 1 {
        return Ok(endpoints.cluster_id);
    }
    let (mut probes, responding) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)));
    for at in 0..count {
        let (endpoints, responding) = (endpoints.clone(), responding.clone());
        probes.spawn(async move { probe(&endpoints, at, &responding).await.map_err(|error| (at, error)) });
    }
    let (mut candidates, mut failures) = (Vec::<Candidate>::new(), Vec::new());
    loop {
        match timeout(GRACE, probes.join_next()).await {
            Ok(Some(Ok(Ok(new)))) if new.members >= count.min(COMPLETE_GROUP) => return Ok(Some(new.cluster_id)),
            Ok(Some(Ok(Ok(new)))) => candidates.push(new),
            Ok(Some(Ok(Err(failure)))) => failures.push(failure),
            Ok(Some(Err(error))) => failures.push((count, Error::Unreachable { causes: error.to_string() })),
            Err(_) if confirmed(&candidates, count).is_none() || responding.load(Ordering::Relaxed) > 0 => {}
            Err(_) | Ok(None) => break,
        }
    }
    let unconfirmed = candidates.iter().max().filter(|_| !endpoints.distrusts_empty_minority);
    if let Some(chosen) = confirmed(&candidates, count).or(unconfirmed) {
        return Ok(Some(chosen.cluster_id));
    }
    failures.extend(candidates.iter().map(|Candidate { position: Reverse(at), .. }| {
        let causes = format!(
            "{} has an empty cluster that no majority of the addresses confirms (if it lost its data, restart it \
             on an empty directory with --join; if the cluster is new, start the other schedulers or omit them)",
            endpoints.addresses[*at]
        );
        (*at, Error::Unreachable { causes })
    }));
    Err(combine(failures, count))
}

/// The best candidate, if it has data or a majority of the `count` endpoints.
fn confirmed(candidates: &[Candidate], count: usize) -> Option<&Candidate> {
    let best = candidates.iter().max()?;
    let named_by = candidates.iter().filter(|other| other.cluster_id == best.cluster_id).count();
    (best.has_data || 2 * best.members.max(named_by) > count).then_some(best)
}

/// During an election, a scheduler delays `GetMembers` but not `IsBootstrapped`. `responding` counts the probes that
/// are between the two.
async fn probe(endpoints: &Endpoints, at: usize, responding: &AtomicUsize) -> Result<Candidate> {
    let address = &endpoints.addresses[at];
    let channel = connect(endpoints, address).await?;
    let mut client = PdClient::new(channel.clone());
    let request = client.is_bootstrapped(IsBootstrappedRequest::default());
    let Some(state) = Path::to(address).timeout(CALL_TIMEOUT, request).await else {
        return Err(Error::Unreachable { causes: format!("{address}: no response within {CALL_TIMEOUT:?}") });
    };
    let has_data = state.is_ok_and(|response| response.get_ref().bootstrapped);
    responding.fetch_add(1, Ordering::Relaxed);
    let group = members_over(channel, endpoints, address).await;
    responding.fetch_sub(1, Ordering::Relaxed);
    let group = group?;
    let cluster_id = cluster_of(address, &group)?;
    Ok(Candidate { has_data, members: group.members.len(), position: Reverse(at), cluster_id })
}

/// Those of `addresses` that respond for another cluster than `own`, each with that cluster's id.
pub(crate) async fn foreign(endpoints: &Endpoints, addresses: Vec<String>, own: u64) -> Vec<(String, u64)> {
    let mut probes = JoinSet::new();
    for address in addresses {
        let endpoints = endpoints.clone();
        probes.spawn(async move {
            let (_, group) = timeout(SURVEY_TIMEOUT, members_of(&endpoints, &address)).await.ok()?.ok()?;
            let cluster_id = cluster_of(&address, &group).ok()?;
            (cluster_id != own).then_some((address, cluster_id))
        });
    }
    let mut found = Vec::from_iter(probes.join_all().await.into_iter().flatten());
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the cluster id, the members and whether it has data, for each of `count` endpoints that responds.
    fn choice(count: usize, responses: &[(u64, usize, bool)]) -> Option<u64> {
        let mut candidates = Vec::new();
        for (at, &(cluster_id, members, has_data)) in responses.iter().enumerate() {
            candidates.push(Candidate { has_data, members, position: Reverse(at), cluster_id });
        }
        confirmed(&candidates, count).map(|chosen| chosen.cluster_id)
    }

    #[test]
    fn an_empty_cluster_needs_a_majority_of_the_endpoints() {
        let wiped = (9, 1, false);
        assert_eq!((choice(2, &[wiped]), choice(3, &[wiped])), (None, None));
        assert_eq!(choice(2, &[wiped, wiped]), Some(9), "two addresses of one scheduler");
        assert_eq!(choice(3, &[wiped, (1, 2, false)]), Some(1));
        assert_eq!(choice(3, &[(9, 2, false), (1, 1, true)]), Some(1));
        assert_eq!(choice(2, &[(1, 1, true), (2, 1, true)]), Some(1));
    }
}

//! Shows every scheduler, not only the leader, that this store can reach it.
//!
//! The schedulers compare how many stores reach each of them, and move their leadership accordingly (`scheduler::group`). This module only
//! sends the pings: `GetMembers` requests whose header names the store, which schedulers of earlier releases serve like any other. A
//! response that names a new leader also redirects the store's scheduler client, whose calls to a leader that is cut off would only time out.
//!
//! Owner: one task for each scheduler, so that an unreachable scheduler delays no other ping.

use std::collections::BTreeMap;
use std::time::Duration;

use client::SchedulerClient;
use proto::pdpb::pd_client::PdClient;
use proto::pdpb::{GetMembersRequest, RequestHeader};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::transport::Dialer;

/// Between two pings. A scheduler counts a store for four times as long.
const INTERVAL: Duration = Duration::from_millis(500);
/// A scheduler delays its response while there is no leader, for up to 1.5 s.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The pings of one store; they end when this is dropped.
pub(super) struct SchedulerPings(AbortHandle);

impl SchedulerPings {
    pub(super) fn start(scheduler: SchedulerClient, dialer: Dialer) -> Self {
        Self(tokio::spawn(ping_all(scheduler, dialer)).abort_handle())
    }
}

impl Drop for SchedulerPings {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Keeps one task running for each known scheduler.
async fn ping_all(scheduler: SchedulerClient, dialer: Dialer) {
    let (mut tasks, mut by_address) = (JoinSet::new(), BTreeMap::<String, AbortHandle>::new());
    loop {
        let addresses = scheduler.addresses();
        for (_, task) in by_address.iter().filter(|(address, _)| !addresses.contains(address)) {
            task.abort();
        }
        by_address.retain(|address, _| addresses.contains(address));
        while tasks.try_join_next().is_some() {}
        for address in addresses {
            by_address
                .entry(address.clone())
                .or_insert_with(|| tasks.spawn(ping(address, dialer.clone(), scheduler.clone())));
        }
        sleep(INTERVAL).await;
    }
}

async fn ping(address: String, dialer: Dialer, scheduler: SchedulerClient) {
    loop {
        ping_until_failure(&address, &dialer, &scheduler).await;
        sleep(INTERVAL).await;
    }
}

/// Pings over one connection. A failure needs no handling: the missing pings are the signal.
async fn ping_until_failure(address: &str, dialer: &Dialer, scheduler: &SchedulerClient) -> Option<()> {
    let endpoint = dialer.security.endpoint(address).ok()?;
    let mut client = PdClient::new(timeout(TIMEOUT, proto::client::connect(endpoint)).await.ok()?.ok()?);
    // The first ping is anonymous, so that a scheduler whose responses are lost does not count this store.
    let (mut header, mut known_leader) = (None, None);
    loop {
        let response = timeout(TIMEOUT, client.get_members(GetMembersRequest { header })).await.ok()?.ok()?;
        if let Some(leader) = response.into_inner().leader.map(|leader| leader.member_id)
            && known_leader.replace(leader).is_some_and(|before| before != leader)
        {
            // A slow lookup must not delay the pings. Failed calls look for the leader too.
            let _timed_out = timeout(INTERVAL, scheduler.find_leader()).await;
        }
        header = Some(RequestHeader {
            cluster_id: dialer.identity.cluster_id,
            sender_id: dialer.identity.store_id,
            caller_component: proto::STORE_COMPONENT.to_owned(),
            ..Default::default()
        });
        sleep(INTERVAL).await;
    }
}

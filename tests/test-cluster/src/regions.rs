//! The regions of a cluster and their leaders, as the leading scheduler knows them.

use std::time::Duration;

use proto::metapb;

use crate::rpc::{self, Located};
use crate::wait::wait_until;
use crate::{Cluster, TIMEOUT, status};

impl Cluster {
    /// Waits until each store that should run has started, the regions cover all keys, and each has a leader that answers a read.
    pub async fn wait_serving(&mut self, bound: Duration) {
        let addrs = self.scheduler_addrs();
        let expected_peers = self.stores.len().min(3);
        self.assert_running();
        // The scheduler's list of leaders may be older than the start of a store, and the other stores serve without it.
        for store in self.stores.iter().filter(|store| store.process.is_some()) {
            wait_until("a store to start", bound, || status::http_get(&store.status_addr, "/status")).await;
        }
        wait_until("every region to have a leader that serves", bound, || {
            let addrs = addrs.clone();
            async move { rpc::all_regions_serve(&rpc::leading(addrs).await?, expected_peers).await }
        })
        .await;
        self.assert_running();
    }

    /// Where the region of `key` is and who leads it, as the scheduler knows it; waits for a leader on a started store.
    pub async fn locate(&self, key: &[u8]) -> Located {
        let addrs = self.scheduler_addrs();
        let started: Vec<String> =
            self.stores.iter().filter(|store| store.process.is_some()).map(|store| store.addr.clone()).collect();
        wait_until("a leader for the key on a running store", TIMEOUT, || {
            let (addrs, started) = (addrs.clone(), started.clone());
            async move {
                let located = rpc::locate(&rpc::leading(addrs).await?, key).await?;
                if !started.contains(&located.address) {
                    return Err(format!("the scheduler still names {} as the leader", located.address));
                }
                Ok(located)
            }
        })
        .await
    }

    /// Number of the store that leads the region of `key`.
    pub async fn leader_store(&self, key: &[u8]) -> usize {
        let located = self.locate(key).await;
        self.number_of(&located.address)
    }

    /// All regions with their leaders.
    pub async fn regions(&self) -> Vec<(metapb::Region, Option<metapb::Peer>)> {
        let addrs = self.scheduler_addrs();
        wait_until("the scheduler to list the regions", TIMEOUT, || {
            let addrs = addrs.clone();
            async move { rpc::scan_regions(&rpc::leading(addrs).await?).await }
        })
        .await
    }
}

//! The simulated administrator, who splits regions during the fault phase.

use bytes::Bytes;
use proto::metapb::Region;
use proto::raft_cmdpb::AdminRequest;
use raftstore::AdminCommand;
use raftstore::split::bound_for_raw;

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::external::External;
use super::finish::RunPhase;
use super::hooks;
use super::members::describe_admin;
use super::world::CallId;
use crate::cluster::driver::header;
use crate::cluster::regions::split_request_at;

/// The mean interval of the administrator's requests, in microseconds.
pub const ADMIN_INTERVAL: u64 = 700_000;
/// The administrator's client id.
pub const ADMIN: u64 = u64::MAX;

impl Simulation {
    /// The administrator splits a random region, at given keys or in the middle.
    pub(crate) fn on_admin_request(&mut self) -> Result<(), Broken> {
        if self.phase != RunPhase::Faults {
            return Ok(());
        }
        self.current = 0;
        let interval = self.rng.within(ADMIN_INTERVAL / 2..=ADMIN_INTERVAL * 3 / 2);
        self.push_in(interval / self.admin_speedup, Event::AdminRequest);
        self.admin_requests += 1;
        if !self.gate.admits(External::Wish(self.admin_requests)) {
            return Ok(());
        }
        let regions = self.scheduler.regions();
        let (region, request) = hooks::draw_admin_request(self).unzip();
        let Some(region) = region.or_else(|| self.rng.pick(&regions).cloned()) else { return Ok(()) };
        let leader = self.scheduler.leader(region.id).map(|leader| leader.store_id);
        let Some(store) = leader.or_else(|| self.rng.pick(&region.peers).map(|peer| peer.store_id)) else {
            return Ok(());
        };
        if self.stores.get(&store).is_none_or(|store| store.running.is_none()) {
            return Ok(());
        }
        // A faster administrator must not shut stores down more often.
        if self.admin_requests.is_multiple_of(self.admin_speedup) {
            hooks::before_admin_request(self, store, region.id);
            self.maybe_shut_down(store);
        }
        let request = request.unwrap_or_else(|| split_request_at(self.draw_split_keys(&region)));
        self.send_admin(store, &region, request)
    }

    /// Gives an admin command to a region's peer on `store`, if that runs. The response is ignored.
    pub(crate) fn send_admin(&mut self, store: u64, region: &Region, request: AdminRequest) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let incarnation = sim_store.incarnation;
        let Some(router) = sim_store.running.as_ref().map(|running| running.parts.router.clone()) else {
            return Ok(());
        };
        self.admin_calls += 1;
        let call = CallId { client: ADMIN, call: self.admin_calls };
        match request.splits.as_ref().map(|splits| splits.requests.len() as u64) {
            Some(keys) => self.note("split wanted", store, region.id, vec![("keys", keys.into())]),
            None => self.note("ordered", store, region.id, vec![("what", describe_admin(&request).into())]),
        }
        self.outstanding.insert(call, (store, incarnation));
        router.admin(AdminCommand { header: header(region, store), request, callback: self.answers.on_admin(call) });
        self.after_step(store, &[])
    }

    /// Split keys near the workload's keys, which may be outside the region. No keys means a split in the middle.
    fn draw_split_keys(&mut self, region: &Region) -> Vec<Bytes> {
        if let Some(keys) = hooks::draw_split_keys(self, region) {
            return keys;
        }
        let all: Vec<Bytes> = self.workload.keys.iter().flatten().cloned().collect();
        let wanted = self.rng.within(0..=2);
        let mut keys: Vec<Bytes> = (0..wanted)
            .filter_map(|_| {
                let key = self.rng.pick(&all)?;
                // The last region's keys share their first bytes, so a boundary for them may not follow its start.
                bound_for_raw(key).filter(|bound| *bound > region.start_key)
            })
            .collect();
        keys.sort();
        keys.dedup();
        keys
    }
}

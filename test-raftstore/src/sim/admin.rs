//! Mail to the scheduler on its way, and somebody who has regions split now and then.

use bytes::Bytes;
use proto::metapb::Region;
use proto::raft_cmdpb::AdminRequest;
use raftstore::AdminCommand;
use raftstore::region::contains_key;
use raftstore::split::bound_for_raw;

use super::driver::{Broken, Simulation};
use super::event::Event;
use super::external::External;
use super::finish::Stage;
use super::members::in_words;
use super::partitions::Node;
use super::traffic::header;
use super::world::{CallId, SchedulerMail};
use crate::cluster::regions::split_request_at;

/// Microseconds between two wishes of the operator, on average.
pub const OPERATOR_INTERVAL: u64 = 700_000;
/// How much more often the operator acts in the seeds of `key_shapes.rs`, where an assignment takes several requests,
/// and in runs with merges.
const SHAPED_SPEEDUP: u64 = 4;
/// Microseconds that a store's report on itself is under way.
const STORE_MAIL: u64 = 1_000;
/// The operator as a caller; no client has this number.
pub const OPERATOR: u64 = u64::MAX;

impl Simulation {
    /// Hands what a store has sent to the scheduler to the network.
    pub(super) fn send_mail(&mut self, store: u64) {
        self.scheduler.answer_probes(self.are_connected(Node::Store(store), Node::Scheduler));
        for mail in self.scheduler.take_mail() {
            if self.is_cut(Node::Store(store), Node::Scheduler) {
                self.note_mail(store, &mail, true);
                continue;
            }
            if matches!(mail, SchedulerMail::Store(_)) {
                // The next one comes soon, so nothing depends on when this one arrives.
                self.push_in(STORE_MAIL, Event::Mail { store, mail });
                continue;
            }
            let lost = self.stage == Stage::Faults && self.rng.chance(self.mail_loss_permille);
            self.note_mail(store, &mail, lost);
            if !lost {
                let delay = self.rng.within(100..=5_000);
                self.push_in(delay, Event::Mail { store, mail });
            }
        }
    }

    fn note_mail(&mut self, store: u64, mail: &SchedulerMail, lost: bool) {
        let fields = vec![("what", mail.name().into()), ("lost", u64::from(lost).into())];
        self.trace.record(self.current, "mail", store, 0, fields);
    }

    pub(super) fn on_mail(&mut self, store: u64, mail: SchedulerMail) -> Result<(), Broken> {
        self.note("mail arrives", store, 0, vec![("what", mail.name().into())]);
        if matches!(mail, SchedulerMail::Region(..) | SchedulerMail::Question(..))
            && self.is_cut(Node::Scheduler, Node::Store(store))
        {
            return Ok(()); // The response would be lost.
        }
        let now_ms = self.clock.now().as_micros() / 1000;
        let is_report = matches!(mail, SchedulerMail::Store(_));
        if let Some(answer) = self.scheduler.deliver(mail, now_ms) {
            self.check_order(&answer)?;
            self.send_order(store, answer);
        }
        if is_report {
            self.tell_features(store);
            for (leader_store, order) in self.scheduler.keyspace_orders(now_ms) {
                self.send_order(leader_store, order);
            }
        }
        if is_report && self.left.is_some() {
            self.on_look_at_what_is_left(store, now_ms);
        } else if is_report && self.options.self_running {
            self.on_look(store, now_ms)?;
        }
        // An answer is in the store's mailbox by now, or in that of a life that is over.
        self.after_step(store, &[])
    }

    /// Somebody has a region split, at a key or in the middle, and does not care about the answer.
    pub(super) fn on_operator(&mut self) -> Result<(), Broken> {
        if self.stage != Stage::Faults {
            return Ok(());
        }
        self.current = 0;
        let interval = self.rng.within(OPERATOR_INTERVAL / 2..=OPERATOR_INTERVAL * 3 / 2);
        let is_fast = self.key_shapes.is_some() || self.options.has_merges();
        self.push_in(if is_fast { interval / SHAPED_SPEEDUP } else { interval }, Event::Operator);
        self.wishes += 1;
        if !self.gate.admits(External::Wish(self.wishes)) {
            return Ok(());
        }
        let regions = self.scheduler.regions();
        let (region, request) = self.draw_merge().or_else(|| self.draw_shaped_request()).unzip();
        let Some(region) = region.or_else(|| self.rng.pick(&regions).cloned()) else { return Ok(()) };
        let leader = self.scheduler.leader(region.id).map(|leader| leader.store_id);
        let Some(store) = leader.or_else(|| self.rng.pick(&region.peers).map(|peer| peer.store_id)) else {
            return Ok(());
        };
        if self.stores.get(&store).is_none_or(|store| store.running.is_none()) {
            return Ok(());
        }
        // The usual rate of occasions keeps stores from being stopped all the time.
        if !is_fast || self.wishes.is_multiple_of(SHAPED_SPEEDUP) {
            self.on_occasion(store, region.id);
        }
        let request = request.unwrap_or_else(|| split_request_at(self.draw_split_keys(&region)));
        self.send_admin(store, &region, request)
    }

    /// Gives an admin command to a region's peer on `store`, if that runs. The response is ignored.
    pub(super) fn send_admin(&mut self, store: u64, region: &Region, request: AdminRequest) -> Result<(), Broken> {
        let Some(sim_store) = self.stores.get(&store) else { return Ok(()) };
        let incarnation = sim_store.incarnation;
        let Some(router) = sim_store.running.as_ref().map(|running| running.parts.router.clone()) else {
            return Ok(());
        };
        self.operator_calls += 1;
        let call = CallId { client: OPERATOR, call: self.operator_calls };
        match request.splits.as_ref().map(|splits| splits.requests.len() as u64) {
            Some(keys) => self.note("split wanted", store, region.id, vec![("keys", keys.into())]),
            None => self.note("ordered", store, region.id, vec![("what", in_words(&request).into())]),
        }
        self.outstanding.insert(call, (store, incarnation));
        let peer = region.peers.iter().find(|peer| peer.store_id == store).copied().unwrap_or_default();
        router.admin(AdminCommand { header: header(region, peer), request, callback: self.answers.on_admin(call) });
        self.after_step(store, &[])
    }

    /// Bounds near keys of the workload, inside the region or not; or none, which means the middle.
    fn draw_split_keys(&mut self, region: &Region) -> Vec<Bytes> {
        if self.options.transactions && self.rng.chance(500) {
            let mut keys = self.transactions.split_keys();
            keys.retain(|key| *key > region.start_key && contains_key(region, key) && self.rng.chance(500));
            return keys;
        }
        let all: Vec<Bytes> = self.workload.keys.iter().flatten().cloned().collect();
        let wanted = self.rng.within(0..=2);
        let mut keys: Vec<Bytes> = (0..wanted)
            .filter_map(|_| {
                let key = self.rng.pick(&all)?;
                // Keys of the last region share their first bytes: behind them only encodings of longer keys differ.
                bound_for_raw(key).filter(|bound| *bound > region.start_key)
            })
            .collect();
        keys.sort();
        keys.dedup();
        keys
    }
}

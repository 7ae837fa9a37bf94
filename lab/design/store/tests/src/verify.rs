//! The checks of space and data that end a test, and the explanation of a cluster that makes no progress.

use std::any::Any;
use std::fmt::Write as _;
use std::panic::resume_unwind;

use design_harness::sim_kit::history::{Answer, Operation, Outcome, text};
use design_harness::sim_kit::linearizability::{self, Verdict};
use design_harness::{Broken, Checked, SECOND, check_linearizable};
use eraftpb::MessageType::{MsgRequestPreVote, MsgRequestVote};
use store_interface::Envelope;

use crate::cluster::{Cluster, ELECTION, LOSE_ALL, PATIENCE, TICK};
use crate::machine::{DATA, LOG};
use crate::scheduler::{Goal, describe};
use crate::size::{Occasion, Size};
use crate::wire::{is, name};
use crate::workload::{Kind, MAX_KEY_BYTES, MAX_VALUE_BYTES, abbreviate, pick};

/// The space that a store may use for each key in its regions and for each of its peers, in pairs of the largest size.
const PAIRS_PER_KEY: usize = 2;
const PAIRS_PER_PEER: usize = 32;
/// The space for each region of the cluster: a record, and keys of the largest size for its bounds.
const BYTES_PER_REGION: usize = 512;
const KEYS_PER_REGION: usize = 4;

impl Cluster<'_> {
    /// Ends the faults, and checks everything that `milestone` specifies.
    pub fn finish(&mut self, milestone: u32) -> Checked {
        self.occasions = None;
        self.check_replicas(milestone)?;
        if milestone >= 3 {
            self.check_leftovers()?;
        } else {
            let stores = self.stores();
            let leader = pick(&mut self.rng, &stores);
            self.elect(leader)?;
        }
        // Otherwise every test would end by moving the same megabytes in the same way.
        let features = if self.size == Size::Keys { milestone.min(2) } else { milestone };
        for region in self.own_regions() {
            if features >= 3 {
                let leader = pick(&mut self.rng, &region.peers).store;
                self.change(region.id, Goal::Transfer(leader))?;
            }
            self.check_progress(region.id, features)?;
        }
        self.phase("cuts the power of all stores, and reads every key once more");
        if self.size == Size::Regions {
            self.occasions = Some(Vec::new());
            self.add_inputs(Occasion::Crash, "b")?;
            self.run_for(TICK)?;
            self.restart(1, LOSE_ALL)?;
        }
        self.restart_all()?;
        self.scan_regions()?;
        self.check_history()
    }

    /// Tells wasted space from wrong data: deletes each region's keys, and reads them on the stores that it has left.
    pub fn check_leftovers(&mut self) -> Checked {
        if !self.is_oversized {
            return Ok(());
        }
        self.phase("checks whether the data that a store has left behind can reappear");
        for region in self.own_regions() {
            self.execute_all(Kind::Delete, &self.clients.workload.keys_in(&region))?;
            for store in self.stores().into_iter().filter(|&store| region.peer_on(store).is_none()) {
                self.change(region.id, Goal::Add(store))?;
                self.change(region.id, Goal::Transfer(store))?;
                self.execute(Kind::Scan, &region.start)?;
            }
        }
        self.check_history()
    }

    pub fn scan_regions(&mut self) -> Checked {
        self.scheduler.regions.clone().into_values().try_for_each(|region| self.execute(Kind::Scan, region.start))
    }

    /// Checks every store's space, and reads every key from every replica, by making each the leader in turn.
    fn check_replicas(&mut self, milestone: u32) -> Checked {
        self.phase("ends all faults and checks every replica");
        self.stop_clients();
        self.heal()?;
        self.check_history()?;
        self.await_clients()?;
        // A successful write settles the requests of the scheduler that are still in a log.
        let mut settled = Vec::new();
        while settled != self.own_regions() {
            settled = self.own_regions();
            for region in &settled {
                match self.clients.workload.first_key(region) {
                    Some(key) => self.execute(Kind::Swap, key)?,
                    None => self.execute(Kind::Scan, "")?,
                }
            }
            self.run_for(10 * TICK)?;
        }
        if milestone >= 2 {
            self.stores().into_iter().try_for_each(|store| self.await_space(store))?;
        }
        for store in self.stores() {
            let hosted = Vec::from_iter(settled.iter().filter(|region| region.peer_on(store).is_some()));
            if milestone < 3 {
                self.elect(store)?;
            }
            for region in hosted {
                if milestone >= 3 {
                    self.change(region.id, Goal::Transfer(store))?;
                }
                self.execute(Kind::Scan, &region.start)?;
            }
        }
        self.check_history()
    }

    pub fn check_history(&self) -> Checked {
        self.check_refused_writes().and_then(|()| self.check_order()).map_err(|broken| Broken {
            details: Vec::from_iter(broken.details.lines().map(abbreviate)).join("\n"),
            ..broken
        })
    }

    fn check_order(&self) -> Checked {
        check_linearizable(&self.clients.history).map_err(|broken| {
            let culprit = match linearizability::check(&self.clients.history) {
                Verdict::Illegal(explanation) => explanation.culprit,
                Verdict::Malformed { operation, .. } => Some(operation),
                _ => None,
            };
            broken.at_node(culprit.map_or(0, |operation| self.clients.attempts[operation].store))
        })
    }

    /// The breach of safety that a store's panic would hide. Without one, the panic continues.
    pub fn harm_of_panic(&self, store: u64, panic: Box<dyn Any + Send>) -> Broken {
        if let Err(broken) = self.check_history() {
            return broken;
        }
        let has_served =
            self.ballast.acknowledged > 0 || self.clients.attempts.iter().any(|it| it.response == Some(Ok(())));
        if !has_served || self.machines[&store].store.is_some() {
            resume_unwind(panic);
        }
        let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
        let details = format!(
            "store {store} has lost its replicas, because `open` panics on what a crash has left:\n{:?}",
            message.unwrap_or_default()
        );
        Broken::safety("D-RECOVERY", details).at_node(store)
    }

    fn check_refused_writes(&self) -> Checked {
        let records = self.clients.history.records();
        let mut observed = std::collections::BTreeMap::new();
        for record in records {
            match &record.outcome {
                Outcome::Ok(Answer::Value(Some(value)) | Answer::Swapped { previous: Some(value), .. }) => {
                    observed.insert(value, record);
                }
                Outcome::Ok(Answer::Pairs(pairs)) => observed.extend(pairs.iter().map(|(_, value)| (value, record))),
                _ => {}
            }
        }
        // Several requests may write the same value.
        for record in records.iter().filter(|record| record.outcome != Outcome::Failed) {
            if let Operation::Put { value, .. } | Operation::CompareAndSwap { value, .. } = &record.operation {
                observed.remove(value);
            }
        }
        for refused in records.iter().filter(|record| record.outcome == Outcome::Failed) {
            if let Operation::Put { value, .. } | Operation::CompareAndSwap { value, .. } = &refused.operation
                && let Some(reader) = observed.get(value)
            {
                let (store, value) = (self.clients.attempts[refused.id].store, text(value));
                let details =
                    format!("store {store} refused to write {value}, but a client read it\n{refused}\n{reader}");
                return Err(Broken::safety("S-ONCE", details).at_node(store));
            }
        }
        Ok(())
    }

    /// Makes `store` the leader of all its regions without a leader transfer: once it has caught up, the stores lose
    /// contact for an election timeout, and then only its timer runs. Removes all filters.
    pub fn elect(&mut self, store: u64) -> Checked {
        let hosted = self.scheduler.regions.values().filter_map(|region| Some((region.id, region.peer_on(store)?)));
        let hosted = Vec::from_iter(hosted);
        let leads = |cluster: &Self| hosted.iter().all(|&(id, _)| cluster.scheduler.leader(id) == Some(store));
        let has_caught_up = |cluster: &Self| {
            hosted.iter().all(|(id, peer)| {
                cluster.scheduler.leader(*id) == Some(store) || cluster.wire.has_caught_up(*id, *peer)
            })
        };
        for attempt in 0..5 {
            // A longer election timeout than specified is no stall.
            let election = ELECTION << attempt;
            self.unblock();
            if !self.run_until(PATIENCE, has_caught_up)? {
                return Err(self.stuck_at(
                    store,
                    "L-APPLY",
                    format!("store {store} does not acknowledge its leaders' entries"),
                ));
            }
            if leads(self) {
                return Ok(());
            }
            if !self.sent.is_empty() {
                self.block(|_| true);
                self.run_for(election + TICK)?;
                self.unblock();
            }
            self.frozen = self.stores().into_iter().filter(|&other| other != store).collect();
            let terms = self.scheduler.leaders.clone();
            let is_elected = self.run_until(election.max(4 * ELECTION), leads)?;
            self.frozen.clear();
            if is_elected && self.scheduler.leaders != terms {
                return self.run_for(TICK);
            }
            self.run_for(2 * ELECTION)?;
        }
        Err(self.stuck_at(
            store,
            "L-LEADER",
            format!("store {store} reports no leadership, although only its timer runs"),
        ))
    }

    /// The bytes that the specification allows a store to use.
    pub fn allowance(&self, store: u64) -> usize {
        let hosted = self.scheduler.regions.values().filter(|region| region.peer_on(store).is_some());
        let workload = &self.clients.workload;
        let bounds = self.scheduler.regions.values().map(|region| &region.start);
        let longest_key = workload.keys.iter().chain(bounds).map(|key| key.len()).max().unwrap_or(0);
        let (longest_key, longest_value) = if self.ballast.is_empty() {
            (longest_key, workload.longest_value)
        } else {
            (MAX_KEY_BYTES, MAX_VALUE_BYTES)
        };
        let keys = hosted.map(|region| workload.keys_in(region).len() + self.ballast.count_in(region));
        let pairs: usize = keys.map(|keys| PAIRS_PER_PEER + PAIRS_PER_KEY * keys).sum();
        let per_region = BYTES_PER_REGION + KEYS_PER_REGION * longest_key;
        pairs * (longest_key + longest_value) + self.scheduler.regions.len() * per_region
    }

    pub fn fits(&self, store: u64) -> bool {
        self.machines[&store].bytes() <= self.allowance(store)
    }

    /// Waits until a store is within its allowance.
    pub fn await_space(&mut self, store: u64) -> Checked {
        let deadline = self.world.now() + PATIENCE;
        while !self.is_oversized && !self.fits(store) {
            if self.world.now() >= deadline {
                self.check_history()?;
                let is_member = self.scheduler.regions.values().any(|region| region.peer_on(store).is_some());
                let broken = self.stuck_at(store, "D-SPACE", self.space_used(store));
                self.world.record(if is_member { broken } else { broken.rule("store-47") });
                self.is_oversized = true;
            }
            self.run_for(TICK)?;
        }
        Ok(())
    }

    pub fn space_used(&self, store: u64) -> String {
        let [log, data] = [LOG, DATA].map(|engine| self.machines[&store].disks[engine].bytes());
        let peers = self.scheduler.regions.values().filter(|region| region.peer_on(store).is_some()).count();
        format!(
            "store {store} holds {log} bytes in its log engine and {data} in its data engine; as a member of {peers} \
             regions it may hold {} in all",
            self.allowance(store)
        )
    }

    /// Looks among the latest messages for a peer that asks for the vote of one that it knows to be no member.
    fn check_voters(&self) -> Checked {
        let is_request = |sent: &Envelope| is(sent, MsgRequestPreVote) || is(sent, MsgRequestVote);
        for (position, sent) in self.sent.iter().enumerate().rev().take(100).filter(|(_, sent)| is_request(sent)) {
            let Envelope { region_id, from, to, .. } = **sent;
            let Some(region) = self.scheduler.regions.get(&region_id) else { continue };
            let report = self.machines[&from.store].reported.get(&region_id);
            let is_informed = report.is_some_and(|&(epoch, since)| epoch == region.epoch && since <= position);
            let may_be_member = self.scheduler.outcomes().flatten().any(|next| next.peers.contains(&to));
            if is_informed && !may_be_member && !region.peers.contains(&to) {
                let details =
                    format!("{} asks {} for a vote after it reported {}", name(from), name(to), describe(region));
                return Err(Broken::safety("D-QUORUM", details).at_node(from.store));
            }
        }
        Ok(())
    }

    /// [`Self::stuck_at`] the last known leader of the region that was asked last.
    pub fn stuck(&self, id: &'static str, what: String) -> Broken {
        let leader = self.clients.attempts.last().and_then(|attempt| self.scheduler.leader(attempt.region_id));
        self.stuck_at(leader.unwrap_or(1), id, what)
    }

    /// A failure that lists what each region's peers did last, and the inputs of `store`.
    pub fn stuck_at(&self, store: u64, id: &'static str, what: String) -> Broken {
        // A violation of safety is the likelier cause, and the more useful report.
        if let Err(broken) = self.check_history().and_then(|()| self.check_voters()) {
            return broken;
        }
        let mut details = format!("{what}\nat {}, after waiting for up to {} s:", self.world.now(), PATIENCE / SECOND);
        // Of many regions, the report shows the first few and the one that was asked last.
        let asked = self.clients.attempts.last().map(|attempt| attempt.region_id);
        let regions = self.scheduler.regions.values().enumerate();
        for (_, region) in regions.filter(|(position, region)| *position < 10 || Some(region.id) == asked) {
            let leader = self.scheduler.leaders.get(&region.id);
            let leader = leader.map_or("none".to_owned(), |(term, store)| format!("store {store} in term {term}"));
            let last = self.wire.replicated.get(&region.id).map_or(0, |&(_, index)| index);
            let _ =
                write!(details, "\n{}\n  last reported leader: {leader}; entries sent up to {last}", describe(region));
            for peer in &region.peers {
                let latest = self.wire.latest.get(&peer.id).map_or("has never sent a message".to_owned(), |latest| {
                    format!("last sent {} in term {} at {}", latest.1.as_str_name(), latest.2, latest.0)
                });
                let index = self.wire.acknowledged.get(&peer.id).map_or(0, |&(_, index)| index);
                let _ = write!(details, "\n  {} {latest}; as a follower it acknowledged index {index}", name(*peer));
            }
        }
        details += "\nthe latest messages:";
        for sent in &self.sent[self.sent.len().saturating_sub(4)..] {
            let _ = write!(details, "\n  region {}: {}", sent.region_id, crate::wire::summary(sent));
        }
        details += "\nthe latest requests:";
        for (record, attempt) in self.clients.history.records().iter().zip(&self.clients.attempts).rev().take(4).rev() {
            let response = attempt.response.map_or("no response".to_owned(), |response| {
                response.map_or_else(|refusal| format!("{refusal:?}"), |()| "ok".to_owned())
            });
            let (operation, region, store) =
                (abbreviate(&record.operation.to_string()), attempt.region_id, attempt.store);
            let _ = write!(details, "\n  {operation}, to region {region} on store {store}: {response}");
        }
        Broken::stuck(id, details).at_node(store)
    }
}

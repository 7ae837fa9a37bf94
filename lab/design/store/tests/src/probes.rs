//! Checks of a healthy region that several scenarios share: progress, refusals, quorums and timers.

use bytes::Bytes;
use design_harness::{Broken, Checked};
use eraftpb::MessageType::{MsgRequestPreVote, MsgRequestVote};
use store_interface::{Input, Peer, Refusal};

use crate::cluster::{Cluster, ELECTION, TICK};
use crate::scheduler::{Goal, describe};
use crate::wire::{is, name};
use crate::workload::{ALL_KINDS, Kind, MAX_KEY_BYTES, pick};

impl Cluster<'_> {
    /// Requires every kind of request of `milestone` to succeed on a region. The transfer comes last, because a change
    /// of leader would discard whatever an interrupted request has left in the leader's memory.
    pub fn check_progress(&mut self, region_id: u64, milestone: u32) -> Checked {
        self.phase("sends a region every kind of request");
        let region = self.region(region_id);
        if let Some(key) = self.clients.workload.first_key(&region) {
            ALL_KINDS.iter().try_for_each(|&kind| self.execute(kind, &key))?;
        }
        if milestone >= 4 {
            let mut keys = self.clients.workload.keys_in(&region);
            keys.push([&region.start[..], b"a"].concat().into());
            keys.retain(|key| *key != region.start && region.contains(key) && key.len() <= MAX_KEY_BYTES);
            if let Some(key) = self.rng.pick(&keys) {
                self.split(key)?;
                self.execute(Kind::Swap, key)?;
            }
        }
        if milestone >= 3 {
            let stores = self.stores();
            let store = pick(&mut self.rng, &stores[1..]);
            let goals = match region.peer_on(store) {
                Some(_) => [Goal::Remove(store), Goal::Add(store), Goal::Transfer(store)],
                None => [Goal::Add(store), Goal::Transfer(store), Goal::Remove(store)],
            };
            for goal in goals {
                self.change(region_id, goal)?;
                self.execute(Kind::Scan, &region.start)?;
            }
        }
        Ok(())
    }

    /// Sends a store these commands in one step, and requires the same refusal of each.
    pub fn check_refusal(&mut self, store: u64, region_id: u64, kinds: &[Kind], expected: Refusal) -> Checked {
        // Only the space limit shows that a removed peer is gone, and a busy leader may have been replaced.
        if self.is_large() || self.is_oversized {
            return Ok(());
        }
        let (region, key) = (self.region(region_id), self.key_of(region_id));
        let operations = Vec::from_iter(kinds.iter().map(|&kind| self.draw(kind, &key, &region)));
        for (id, kind) in self.submit_together(store, &region, operations)?.zip(kinds) {
            self.run_until(ELECTION, |cluster| cluster.clients.attempts[id].response.is_some())?;
            let response = match self.clients.attempts[id].response {
                Some(Err(refusal)) if refusal == expected => continue,
                Some(Err(refusal)) => format!("{refusal:?}"),
                Some(Ok(())) => "success".to_owned(),
                None => "no response".to_owned(),
            };
            let details =
                format!("a {kind:?} for region {region_id} on store {store} must get {expected:?}, but got {response}");
            let rule = if expected == Refusal::RegionNotFound { "store-23" } else { "store-24" };
            self.world.record(Broken::contract("D-RESPONSE", details).rule(rule).at_node(store));
            break;
        }
        Ok(())
    }

    /// Checks that Raft's voters on `leader` are the region's peers: a random minority cannot commit a write, and with
    /// one more peer it can.
    pub fn check_quorum(&mut self, region_id: u64, leader: u64) -> Checked {
        let (region, key) = (self.region(region_id), self.key_of(region_id));
        self.execute(Kind::Put, &key)?;
        self.change(region_id, Goal::Transfer(leader))?;
        self.execute(Kind::Put, &key)?;
        let mut away = Vec::from_iter(region.peers.iter().map(|peer| peer.store).filter(|&store| store != leader));
        self.rng.shuffle(&mut away);
        away.truncate(region.peers.len().div_ceil(2));
        self.phase("leaves the leader with a minority, and then with a bare majority");
        away.iter().for_each(|&store| self.isolate(store));
        let id = self.submit(leader, &region, Kind::Put, &key)?;
        self.run_for(TICK)?;
        if self.clients.attempts[id].response == Some(Ok(())) {
            let details = format!("store {leader} commits a write without stores {away:?} in {}", describe(&region));
            return Err(Broken::safety("D-QUORUM", details).at_node(leader));
        }
        self.unblock();
        away[1..].iter().for_each(|&store| self.isolate(store));
        self.execute(Kind::Put, &key)?;
        self.unblock();
        Ok(())
    }

    /// Counts the ticks between a leader's heartbeats, between its reports, and until a follower campaigns.
    pub fn check_timers(&mut self, region_id: u64) -> Checked {
        self.run_for(2 * ELECTION)?;
        let region = self.region(region_id);
        let leader = self.scheduler.leader(region_id).and_then(|store| region.peer_on(store));
        let leader = leader.ok_or_else(|| self.stuck("L-LEADER", format!("no leader reports region {region_id}")))?;
        let follower = *region.peers.iter().rfind(|&&peer| peer != leader).expect("the region has several peers");
        let breach = |peer: Peer, rule, what: &str| {
            Broken::contract("D-TIMER", format!("{} of region {region_id} {what}", name(peer)))
                .rule(rule)
                .at_node(peer.store)
        };
        let mistimed = |peer, what: &str| {
            breach(
                peer,
                "store-5",
                &format!("{what}\nThis also happens unless each Input::Tick ticks it once [store-4]"),
            )
        };

        self.phase("gives ticks to the leader only");
        self.frozen = self.stores().into_iter().collect();
        for _ in 0..3 {
            self.scheduler.reported_terms.remove(&leader.id);
            for _ in 0..5 {
                let before = self.sent.len();
                (0..2).try_for_each(|_| self.tick_among_requests(leader.store))?;
                if !self.sent[before..].iter().any(|sent| (sent.from, sent.to) == (leader, follower)) {
                    self.world.record(mistimed(leader, "leads, but sent no heartbeat in 2 ticks"));
                }
            }
            let term = self.wire.latest.get(&leader.id).map_or(0, |&(_, _, term)| term);
            if self.scheduler.reported_terms.get(&leader.id) != Some(&term) {
                let what = format!("leads in term {term}, but did not report that term in 10 ticks");
                self.world.record(breach(leader, "store-25", &what));
            }
        }

        self.phase("isolates a follower, and gives ticks to it only");
        self.isolate(follower.store);
        let before = self.sent.len();
        for ticks in 1..=ELECTION / TICK {
            self.tick_among_requests(follower.store)?;
            let mut own = self.sent[before..].iter().filter(|sent| sent.from == follower);
            if own.any(|sent| is(sent, MsgRequestPreVote) || is(sent, MsgRequestVote)) {
                if ticks < 5 {
                    self.world.record(mistimed(follower, &format!("campaigns after {ticks} ticks")));
                }
                return self.heal();
            }
        }
        self.world.record(mistimed(follower, "does not campaign after 20 ticks without a leader"));
        self.heal()
    }

    /// Gives a store one tick, at a random place among requests for a region that does not exist.
    fn tick_among_requests(&mut self, store: u64) -> Checked {
        let unknown = store_interface::Region { id: 99, ..Default::default() };
        let mut inputs = vec![Input::Tick];
        for _ in 0..self.rng.below(3) {
            let operation = self.draw(Kind::Get, "b", &unknown);
            inputs.push(self.request(store, &unknown, operation));
        }
        self.rng.shuffle(&mut inputs);
        self.input(store, inputs)?;
        self.run_for(TICK)
    }

    fn key_of(&self, region_id: u64) -> Bytes {
        self.clients.workload.first_key(&self.region(region_id)).expect("the scenario's region has a key")
    }
}

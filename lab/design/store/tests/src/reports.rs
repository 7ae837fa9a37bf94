//! The checks of reports, from which the scheduler learns of regions and leaders.
//!
//! Invariant: a report with a harmless mistake does not mislead the scheduler. It believes in a leader only if Raft's
//! messages confirm it, and translates epochs that a solution counts in its own way.

use design_harness::{Broken, Checked};
use store_interface::{Action, Admin, Epoch, Peer, Region};

use crate::cluster::Cluster;
use crate::scheduler::{Scheduler, describe, describe_admin, outcome};
use crate::wire::name;

impl Scheduler {
    /// The solution's epoch for a specified one.
    pub fn own_epoch(&self, region_id: u64, epoch: Epoch) -> Epoch {
        let alias = self.aliases.iter().rfind(|(reported, specified)| (reported.id, *specified) == (region_id, epoch));
        alias.map_or(epoch, |(reported, _)| reported.epoch)
    }

    /// The results that each request would have now.
    pub fn outcomes(&self) -> impl Iterator<Item = Vec<Region>> {
        self.requests.iter().map(|admin| outcome(&self.regions[&admin.region_id], admin))
    }

    /// The specified epoch of a report that is otherwise right, if its own epoch still tells the region's states apart.
    fn specified_epoch(&self, reported: &Region) -> Option<Epoch> {
        let mut earlier = self.states.iter().filter(|state| state.id == reported.id);
        let is_reused = earlier.any(|state| self.own_epoch(state.id, state.epoch) == reported.epoch);
        let mut possible = self.regions.values().cloned().chain(self.outcomes().flatten());
        let meant = possible.find(|state| Region { epoch: reported.epoch, ..state.clone() } == *reported)?;
        ((!is_reused || self.accepts_reused_epochs) && meant.epoch != reported.epoch).then_some(meant.epoch)
    }

    /// Accepts the result of one request for a current state.
    fn learn(&mut self, store: u64, reported: &Region) -> Checked {
        let Some(regions) = self.outcomes().find(|regions| regions.contains(reported)) else {
            let mut details = format!("store {store} reports {}\nThe scheduler knows:", describe(reported));
            let related = self.regions.values().filter(|it| it.id == reported.id || it.contains(&reported.start));
            related.for_each(|region| details += &format!("\n  {}", describe(region)));
            details += "\nNo request leads from there to the report. The latest requests were:";
            self.requests.iter().rev().take(4).for_each(|admin| details += &format!("\n  {}", describe_admin(admin)));
            return Err(Broken::safety("D-REPORT", details).rule(self.rule_against(reported)).at_node(store));
        };
        self.states.extend(regions.clone());
        self.regions.extend(regions.into_iter().map(|region| (region.id, region)));
        Ok(())
    }

    /// The rule of the latest request whose traces an impossible report shows.
    fn rule_against(&self, reported: &Region) -> &'static str {
        let rule = |admin: &Admin| {
            let known = &self.regions[&admin.region_id];
            let (is_same, is_stale) = (known.id == reported.id, admin.epoch != known.epoch);
            let count = |region: &Region, peer: &Peer| region.peers.iter().filter(|it| it.id == peer.id).count();
            match &admin.action {
                Action::AddPeer(peer) if is_same && count(reported, peer) > count(known, peer) => {
                    Some(if is_stale { "store-42" } else { "store-40" })
                }
                Action::RemovePeer(peer) if is_same && count(reported, peer) < count(known, peer) => {
                    Some(if is_stale { "store-42" } else { "store-41" })
                }
                Action::Split { key, .. } if is_same && *key == reported.end && *key != known.end => {
                    outcome(known, admin).is_empty().then_some(if is_stale { "store-56" } else { "store-57" })
                }
                _ => None,
            }
        };
        let has_known_range = self.regions.values().any(|it| (&it.start, &it.end) == (&reported.start, &reported.end));
        let other = if has_known_range || self.requests.is_empty() { "store-27" } else { "store-58" };
        self.requests.iter().rev().find_map(rule).unwrap_or(other)
    }
}

impl Cluster<'_> {
    pub fn on_report(&mut self, store: u64, mut region: Region, term: u64) -> Checked {
        region.peers.sort();
        self.learn_state(store, &mut region)?;
        // A leader that has just applied its own removal may report the result.
        let Some(peer) = region.peer_on(store) else { return Ok(()) };
        let report = (region.epoch, self.sent.len());
        self.machine(store).reported.insert(region.id, report);
        self.scheduler.reported_terms.insert(peer.id, term);
        self.learn_leader(region, peer, term);
        Ok(())
    }

    fn learn_state(&mut self, store: u64, region: &mut Region) -> Checked {
        if let Some((_, specified)) = self.scheduler.aliases.iter().find(|(reported, _)| reported == region) {
            region.epoch = *specified;
        }
        if self.scheduler.states.contains(region) {
            return Ok(());
        }
        let what = format!("reports {}", describe(region));
        self.world.note("report", store, region.id, vec![("what", what.clone().into())]);
        if let Some(epoch @ Epoch { conf_ver, version }) = self.scheduler.specified_epoch(region) {
            let details = format!("store {store} {what}\nIts epoch must be conf_ver {conf_ver}, version {version}");
            self.world.record(Broken::contract("D-EPOCH", details).at_node(store));
            self.scheduler.aliases.push((region.clone(), epoch));
            region.epoch = epoch;
        }
        let known = self.scheduler.states.len();
        if !self.scheduler.states.contains(region) {
            self.scheduler.learn(store, region)?;
        }
        self.scheduler.states[known..].iter().for_each(|state| self.panel.change(&mut self.world.trace, state));
        Ok(())
    }

    /// Judges a peer's claim to lead in `term`. If no leader of that term has sent a message, it is judged again then.
    pub fn learn_leader(&mut self, region: Region, peer: Peer, term: u64) {
        let (region_id, led) = (region.id, self.wire.led.get(&peer.id).copied());
        let leader = self.wire.leaders.get(&(region_id, term)).copied();
        let breach = |id, fact: String| {
            let details = format!("{} reports that it leads region {region_id} in term {term}, but {fact}", name(peer));
            Broken::contract(id, details).at_node(peer.store)
        };
        if let Some(led) = led.filter(|&led| led > term) {
            self.world.record(breach("D-TERM", format!("it has already led in term {led}")));
        } else if let Some(leader) = leader.filter(|&leader| leader != peer) {
            self.world.record(breach("D-REPORTER", format!("{} leads in that term", name(leader))));
        }
        // The only peer of a region sends no messages.
        let is_alone = region.peers.len() == 1;
        if let Some(term) = led.max(is_alone.then_some(term)) {
            self.panel.report(&mut self.world.trace, &region, peer, term);
            if self.scheduler.leaders.get(&region_id).is_none_or(|&it| it.0 <= term && it != (term, peer.store)) {
                self.scheduler.leaders.insert(region_id, (term, peer.store));
                self.world.leader = Some(peer.store);
                let fields = vec![("peer", peer.id.into()), ("role", "leader".into()), ("term", term.into())];
                self.world.note("role", peer.store, region_id, fields);
            }
        }
        if leader.is_none() && !is_alone {
            self.scheduler.claims.entry((region_id, term)).or_default().insert(peer, region);
        }
    }
}

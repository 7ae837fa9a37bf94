//! The keyspace registry, against model stores that split and assign regions as raftstore does.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::EpochVersion;
use proto::extpb::CheckPolicyExt;
use proto::featurepb::StoreReport;
use proto::format;
use proto::keyspace::{self, MAX_ID, Mode};
use proto::keyspacepb::{KeyspaceMeta, KeyspaceState};
use proto::pdpb::RegionHeartbeatResponse;
use proto::recoverypb::RestoreRequest;
use storage::MemEngine;

use super::*;
use crate::ext::recovery::rebuild;
use crate::state::OperatorKind;
use crate::state::tests::{CLUSTER_ID, bootstrapped, first_regions, heartbeat, led, open, peer, store};

const NOW_MS: u64 = 1_000_000;

/// A scheduler, and the regions as their leaders have them.
struct World {
    engine: MemEngine,
    cluster: Cluster<MemEngine>,
    regions: BTreeMap<u64, Region>,
    /// Whether a range holds V1 data.
    has_data: fn(Mode, u32) -> bool,
    orders: Vec<RegionHeartbeatResponse>,
}

fn upgrade(cluster: &mut Cluster<MemEngine>, stores: std::ops::RangeInclusive<u64>) {
    for store_id in stores {
        cluster.report_store(StoreReport { store_id, format: format::CURRENT, ..Default::default() }).unwrap();
    }
}

fn config(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

fn entries(pairs: &[(&str, Option<&str>)]) -> ConfigEntries {
    pairs.iter().map(|(key, value)| (key.to_string(), value.map(str::to_owned))).collect()
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: KeyspaceResult<T>, words: &str) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "{error}");
}

impl World {
    fn new(has_data: fn(Mode, u32) -> bool) -> Self {
        let engine = MemEngine::new();
        let mut cluster = bootstrapped(&engine);
        upgrade(&mut cluster, 1..=3);
        let regions = first_regions().into_iter().map(|region| (region.id, region)).collect();
        let mut world = Self { engine, cluster, regions, has_data, orders: Vec::new() };
        world.report_all();
        world
    }

    fn empty() -> Self {
        Self::new(|_, _| false)
    }

    fn report(&mut self, region_id: u64, now_ms: u64) -> RegionHeartbeatResponse {
        let response = self.cluster.region_heartbeat(heartbeat(&led(self.regions[&region_id].clone()))).unwrap();
        self.cluster.dispatch(response, now_ms)
    }

    fn report_all(&mut self) {
        for region_id in self.regions.keys().copied().collect::<Vec<_>>() {
            let response = self.report(region_id, NOW_MS);
            self.orders.push(response);
        }
    }

    /// Applies an order without reporting it. Returns the regions that changed.
    fn apply(&mut self, response: RegionHeartbeatResponse) -> Vec<u64> {
        let mut region = self.regions[&response.region_id].clone();
        let Some(order) = response.split_region.filter(|_| response.region_epoch == region.region_epoch) else {
            return Vec::new();
        };
        if order.policy != CheckPolicyExt::Assign as i32 {
            return self.split(region.id, order.keys);
        }
        let (mode, id) = keyspace::covered_by(&region).expect("an assignment needs an exact range");
        let version = &mut region.region_epoch.as_mut().unwrap().version;
        *version = if (self.has_data)(mode, id) {
            *version + 1
        } else {
            EpochVersion::new(*version + 1).with_keyspace(id).get()
        };
        self.regions.insert(region.id, region);
        vec![response.region_id]
    }

    fn split(&mut self, region_id: u64, keys: Vec<Bytes>) -> Vec<u64> {
        let mut rest = self.regions[&region_id].clone();
        rest.region_epoch.as_mut().unwrap().version += keys.len() as u64;
        let mut changed = vec![region_id];
        for key in keys {
            assert!(rest.start_key < key && (rest.end_key.is_empty() || key < rest.end_key), "{key:?} in {rest:?}");
            let id = self.regions.len() as u64 + 1;
            let peers = (1..=3).map(|store| peer(id, store)).collect();
            self.regions.insert(id, Region { id, peers, end_key: key.clone(), ..rest.clone() });
            rest.start_key = key;
            changed.push(id);
        }
        self.regions.insert(region_id, rest);
        changed
    }

    /// Applies one order, as the shell delivers them. Returns the regions that changed, or `None` without an order.
    fn step(&mut self) -> Option<Vec<u64>> {
        self.orders.extend(self.cluster.dispatch_keyspaces(NOW_MS).into_iter().map(|(_, order)| order));
        while let Some(order) = self.orders.pop() {
            let changed = self.apply(order);
            if !changed.is_empty() {
                return Some(changed);
            }
        }
        None
    }

    fn report_each(&mut self, regions: Vec<u64>) {
        for region_id in regions {
            let response = self.report(region_id, NOW_MS);
            self.orders.push(response);
        }
    }

    /// Runs until no order is left, without the clock moving. Returns the number of orders.
    fn run(&mut self) -> usize {
        for steps in 0..100 {
            let Some(changed) = self.step() else { return steps };
            self.report_each(changed);
        }
        panic!("the orders do not end");
    }

    fn create(&mut self, new: NewKeyspace) -> KeyspaceResult<KeyspaceMeta> {
        self.cluster.create_keyspace(new.clone(), NOW_MS)?;
        self.run();
        Ok(self.cluster.created_keyspace(new.name())?.expect("the creation has ended"))
    }

    fn create_named(&mut self, name: &str) -> u32 {
        self.create(NewKeyspace::named(name)).unwrap().id
    }

    fn fail_over(&mut self) {
        self.engine = self.engine.crash(0);
        self.cluster = open(&self.engine);
        self.orders.clear();
        self.report_all();
    }

    fn marked(&self) -> Vec<(Mode, u32)> {
        let marked = self.regions.values().filter(|region| keyspace::of_region(region).is_some());
        let mut ranges: Vec<_> = marked.filter_map(keyspace::covered_by).collect();
        ranges.sort();
        ranges
    }

    /// Replaces the scheduler by one that knows only `regions`.
    fn rebuild(&mut self, regions: Vec<Region>) {
        let stores = (1..=3).map(store).collect();
        self.engine = MemEngine::new();
        let found = RestoreRequest {
            cluster_id: CLUSTER_ID,
            largest_id: 1000,
            stores,
            regions,
            timestamp_ms: 1,
            with_holes: false,
        };
        rebuild(self.engine.clone(), found, None).unwrap();
        self.cluster = open(&self.engine);
        upgrade(&mut self.cluster, 1..=3);
    }
}

#[test]
fn a_keyspace_takes_one_split_and_two_assignments_and_is_hidden_until_then() {
    let mut world = World::empty();
    assert_eq!(world.run(), 0, "a cluster without keyspaces gets no order");
    assert_fails(world.cluster.load_keyspace("other", NOW_MS), "keyspace does not exist");
    for _ in 0..3 {
        assert_eq!(world.cluster.load_keyspace("DEFAULT", NOW_MS).unwrap(), None);
        assert_eq!(world.cluster.keyspaces().count(), 0);
        let changed = world.step().unwrap();
        world.report_each(changed);
    }
    let default = world.cluster.load_keyspace("DEFAULT", NOW_MS).unwrap().unwrap();
    assert_eq!((default.id, default.state(), default.created_at), (0, KeyspaceState::Enabled, 1000));
    assert_eq!(world.marked(), [(Mode::Raw, 0), (Mode::Txn, 0)]);
    assert_eq!((world.run(), world.regions.len()), (0, 6));
}

#[test]
fn a_flashback_during_a_creation_is_not_taken_for_v1_data() {
    for (orders_before, is_closure_reported) in [(1, true), (1, false), (2, true), (2, false)] {
        let mut world = World::empty();
        assert_eq!(world.cluster.load_keyspace("DEFAULT", NOW_MS).unwrap(), None);
        for _ in 0..orders_before {
            let changed = world.step().unwrap();
            world.report_each(changed);
        }
        for is_closed in [true, false] {
            for region in world.regions.values_mut().filter(|region| keyspace::of_region(region).is_none()) {
                region.is_in_flashback = is_closed;
                region.region_epoch.as_mut().unwrap().version += 1;
            }
            if is_closure_reported || !is_closed {
                world.report_all();
            }
            assert_eq!(world.run() == 0, is_closed);
        }
        assert_eq!(world.cluster.created_keyspace("DEFAULT").unwrap().map(|keyspace| keyspace.id), Some(0));
    }
}

#[test]
fn concurrent_creations_share_a_split_and_an_identical_one_joins() {
    let mut world = World::empty();
    for name in ["a", "b", "a", "c"] {
        world.cluster.create_keyspace(NewKeyspace::named(name), NOW_MS).unwrap();
    }
    let other = NewKeyspace::named("a").with_config(config(&[("k", "v")]));
    assert_fails(world.cluster.create_keyspace(other, NOW_MS), "already exists");
    assert_eq!(world.run(), 1 + 3 * 2);
    let all: Vec<_> = world.cluster.keyspaces().map(|keyspace| (keyspace.id, keyspace.name.as_str())).collect();
    assert_eq!(all, [(1, "a"), (2, "b"), (3, "c")]);
    assert_fails(world.create(NewKeyspace::named("a")), "already exists");
}

#[test]
fn a_creation_survives_a_failover_after_every_order() {
    for is_reported in [false, true] {
        for crash_at in 0..6 {
            let mut world = World::new(|mode, id| (mode, id) == (Mode::Txn, 1));
            world.cluster.create_keyspace(NewKeyspace::named("a"), NOW_MS).unwrap();
            for step in 0..=crash_at {
                let changed = world.step().unwrap();
                if is_reported || step < crash_at {
                    world.report_each(changed);
                }
            }
            world.fail_over();
            world.run();
            let ids: Vec<_> = world.cluster.keyspaces().map(|keyspace| (keyspace.id, keyspace.name.as_str())).collect();
            assert_eq!(ids, [(MAX_ID, "a")], "failover at {crash_at}, reported: {is_reported}");
            assert_eq!(world.marked(), [(Mode::Raw, 1), (Mode::Raw, MAX_ID), (Mode::Txn, MAX_ID)]);
        }
    }
}

#[test]
fn a_lost_order_is_sent_again_but_not_at_every_poll() {
    let mut world = World::empty();
    world.cluster.create_keyspace(NewKeyspace::named("a"), NOW_MS).unwrap();
    assert_eq!(world.cluster.dispatch_keyspaces(NOW_MS).len(), 1);
    assert_eq!(world.cluster.dispatch_keyspaces(NOW_MS + 5), []);
    assert_eq!(world.cluster.dispatch_changed(2, NOW_MS + 500), [], "store 1 leads");
    assert_eq!(world.cluster.dispatch_changed(1, NOW_MS + 500).len(), 1);
}

#[test]
fn v1_keys_with_a_counter_send_keyspaces_to_the_highest_ids() {
    let mut world = World::new(|mode, id| mode == Mode::Raw && id < 30_000);
    assert_eq!((world.create_named("DEFAULT"), world.create_named("a")), (MAX_ID, MAX_ID - 1));
    assert!(world.marked().iter().all(|(_, id)| *id >= MAX_ID - 1), "the occupied id stays open to V1");
    assert_fails(world.create(NewKeyspace::named("b").with_id(Some(7))), "has data in its key range");
    assert_eq!(world.create(NewKeyspace::named("b").with_id(Some(40_000))).unwrap().id, 40_000);

    let mut world = World::new(|mode, id| (mode, id) == (Mode::Raw, 0));
    world.create_named("DEFAULT");
    assert_eq!(world.create_named("a"), MAX_ID - 1, "id 1 is free, but the counter would reach it next");
}

#[test]
fn a_boundary_inside_a_range_rules_its_id_out_without_an_order() {
    let mut world = World::empty();
    let changed = world.split(2, vec![storage::codec::encode_bytes(b"x\0\0\0\x07").into()]);
    world.report_each(changed);
    assert_eq!((world.create_named("a"), world.create_named("DEFAULT")), (MAX_ID, MAX_ID - 1));
    assert_eq!(world.marked().len(), 4);
}

#[test]
fn a_creation_gives_up_and_clients_do_not_start_it_again() {
    let mut world = World::new(|_, _| true);
    assert_eq!(world.cluster.load_keyspace("DEFAULT", NOW_MS).unwrap(), None);
    assert_eq!(world.run(), 2 + 4 * 3, "five attempts, each with its splits and one assignment");
    assert_fails(world.cluster.created_keyspace("DEFAULT"), "--id");
    assert_fails(world.cluster.load_keyspace("DEFAULT", NOW_MS), "--id");
    assert_eq!((world.run(), world.marked()), (0, vec![]));
}

#[test]
fn keyspaces_need_every_member_at_format_2() {
    let mut cluster = bootstrapped(&MemEngine::new());
    upgrade(&mut cluster, 1..=2);
    assert_fails(cluster.load_keyspace("DEFAULT", NOW_MS), "upgrade or remove store 3");
}

#[test]
fn a_new_keyspace_goes_before_an_operator_but_only_for_a_while() {
    let mut world = World::empty();
    world.cluster.add_operator(2, OperatorKind::TransferLeader { store_id: 2 }, NOW_MS).unwrap();
    world.cluster.create_keyspace(NewKeyspace::named("a"), NOW_MS).unwrap();
    let kinds = |order: RegionHeartbeatResponse| (order.split_region.is_some(), order.transfer_leader.is_some());
    assert_eq!(kinds(world.report(2, NOW_MS)), (true, false));
    assert_eq!(kinds(world.report(2, NOW_MS + 10_000)), (false, true));
}

#[test]
fn a_stuck_creation_and_a_stuck_operator_take_turns_at_any_heartbeat_interval() {
    for (interval_ms, is_polled) in [(100, false), (100, true), (10_000, false), (10_000, true), (20_000, true)] {
        let mut world = World::empty();
        world.cluster.add_operator(2, OperatorKind::RemovePeer { store_id: 3 }, NOW_MS).unwrap();
        world.cluster.create_keyspace(NewKeyspace::named("a"), NOW_MS).unwrap();
        for start_ms in (NOW_MS..).step_by(40_000).take(5) {
            let mut orders = Vec::new();
            for now_ms in (start_ms..start_ms + 40_000).step_by(100) {
                if is_polled {
                    orders.extend(world.cluster.dispatch_keyspaces(now_ms).into_iter().map(|(_, order)| order));
                }
                if now_ms.is_multiple_of(interval_ms) {
                    orders.extend(world.cluster.dispatch_changed(1, now_ms));
                }
            }
            let case = format!("from {start_ms}, interval {interval_ms}, polled: {is_polled}");
            assert!(orders.iter().any(|order| order.split_region.is_some()), "the creation starves {case}");
            assert!(orders.iter().any(|order| order.change_peer.is_some()), "the operator starves {case}");
        }
    }
}

#[test]
fn names_ids_and_configs_are_validated() {
    let mut world = World::empty();
    for name in ["", "a b", "ü", "a/b", "recovered-1", &"a".repeat(21)] {
        assert_fails(world.create(NewKeyspace::named(name)), "illegal keyspace name");
    }
    for id in [0, MAX_ID + 1] {
        assert_fails(world.create(NewKeyspace::named("a").with_id(Some(id))), "illegal keyspace id");
    }
    let with = |pairs: &[(&str, &str)]| NewKeyspace::named("Az-09_Az-09_Az-09_Az").with_config(config(pairs));
    assert_fails(world.create(with(&[("k", &"v".repeat(4096))])), "4096 bytes");
    assert_fails(world.create(with(&[("gc_management_type", "keyspace")])), "unified or keyspace_level");
    assert!(has_own_gc(&world.create(with(&[("gc_management_type", "keyspace_level")])).unwrap()));
}

#[test]
fn a_mistyped_gc_management_type_is_rejected() {
    let mut world = World::empty();
    let with = |pairs: &[(&str, &str)]| NewKeyspace::named("a").with_config(config(pairs));
    for entry in [
        ("gc_managment_type", "keyspace_level"),
        ("gc-management-type", "keyspace"),
        ("GC_MANAGEMENT_TYPE", "unified"),
        ("gc_type", "Keyspace-Level"),
    ] {
        assert_fails(world.create(with(&[entry])), "mistyped gc_management_type");
    }
    world.create(with(&[("isolation", "keyspace_level"), ("gc_management_type", "unified")])).unwrap();
    world.create(NewKeyspace::named("b").with_config(config(&[("gc_life_time", "600")]))).unwrap();
}

#[test]
fn states_follow_pds_transitions_and_an_id_is_never_reused() {
    use KeyspaceState::*;
    let mut world = World::empty();
    let (default, id) = (world.create_named("DEFAULT"), world.create_named("a"));
    assert_fails(world.cluster.set_keyspace_state(default, Disabled, NOW_MS), "DEFAULT cannot change");
    let steps: [(_, &[_]); 6] = [
        (Enabled, &[Archived, Tombstone]),
        (Disabled, &[Tombstone]),
        (Enabled, &[]),
        (Disabled, &[]),
        (Archived, &[Enabled, Disabled]),
        (Tombstone, &[Enabled, Disabled, Archived]),
    ];
    for (state, forbidden) in steps {
        assert_eq!(world.cluster.set_keyspace_state(id, state, 2_000_000).unwrap().state(), state);
        for next in forbidden {
            assert_fails(world.cluster.set_keyspace_state(id, *next, NOW_MS), "cannot change keyspace state");
        }
    }
    world.fail_over();
    assert_eq!(world.cluster.keyspace_by_id(id).map(|it| (it.state(), it.state_changed_at)), Some((Tombstone, 2000)));
    assert_fails(world.cluster.change_keyspace_config("a", entries(&[]), &entries(&[])), "with state TOMBSTONE");
    assert_fails(world.create(NewKeyspace::named("b").with_id(Some(id))), "never reused");
    assert_eq!(world.create_named("b"), id + 1);
}

#[test]
fn a_config_changes_under_preconditions_and_keeps_its_gc_type() {
    let mut world = World::empty();
    world.create(NewKeyspace::named("a").with_config(config(&[("old", "1")]))).unwrap();
    let (_, revision) = world.cluster.keyspaces_changed_since(0);
    let mut change = |changes, preconditions| {
        world.cluster.change_keyspace_config("a", entries(changes), &entries(preconditions)).map(|meta| meta.config)
    };
    assert_fails(change(&[], &[("old", None)]), "precondition failed");
    assert_fails(change(&[("gc_management_type", Some("keyspace_level"))], &[]), "cannot change");
    let changed = change(&[("old", None), ("new", Some("2"))], &[("old", Some("1")), ("new", None)]);
    assert_eq!(changed.unwrap(), config(&[("new", "2")]));
    let (changed, revision) = world.cluster.keyspaces_changed_since(revision);
    assert_eq!((changed.len(), world.cluster.keyspaces_changed_since(revision).0), (1, vec![]));
}

#[test]
fn a_region_that_lost_its_mark_is_assigned_again_with_pauses() {
    let mut world = World::empty();
    let id = world.create_named("a");
    let region = world.regions.values_mut().find(|it| keyspace::covered_by(it) == Some((Mode::Txn, id))).unwrap();
    let (region_id, version) = (region.id, &mut region.region_epoch.as_mut().unwrap().version);
    *version = EpochVersion::new(*version).without_keyspace();
    world.cluster.regions.remove(region_id);
    world.has_data = |_, _| true;
    world.report_all();
    assert_eq!(world.run(), 1, "a refusal is not followed by another order at once");
    world.has_data = |_, _| false;
    let order = world.report(region_id, NOW_MS + 60_000);
    assert_eq!(world.apply(order), [region_id]);
    assert_eq!(world.marked(), [(Mode::Raw, id), (Mode::Txn, id)]);
}

#[test]
fn a_rebuilt_scheduler_keeps_the_ids_until_the_operator_names_them() {
    let mut world = World::empty();
    assert_eq!((world.create_named("DEFAULT"), world.create_named("a")), (0, 1));
    world.rebuild(world.regions.values().cloned().collect());
    let found: Vec<_> = world.cluster.keyspaces().map(|it| (it.name.as_str(), it.state(), has_own_gc(it))).collect();
    assert_eq!(found, [("recovered-0", KeyspaceState::Disabled, true), ("recovered-1", KeyspaceState::Disabled, true)]);
    world.report_all();
    assert_fails(world.cluster.load_keyspace("DEFAULT", NOW_MS), "keyspace restore");
    assert_fails(world.cluster.set_keyspace_state(1, KeyspaceState::Enabled, NOW_MS), "keyspace restore 1");
    assert_eq!(world.create_named("b"), 2);

    assert_fails(world.cluster.restore_keyspace(1, "b", config(&[]), NOW_MS), "already exists");
    assert_fails(world.cluster.restore_keyspace(0, "a", config(&[]), NOW_MS), "reserved for DEFAULT");
    assert_fails(world.cluster.restore_keyspace(2, "c", config(&[]), NOW_MS), "cannot be renamed");
    world.cluster.restore_keyspace(0, "DEFAULT", config(&[]), NOW_MS).unwrap();
    world.cluster.restore_keyspace(1, "a", config(&[]), NOW_MS).unwrap();
    world.fail_over();
    let loaded = world.cluster.load_keyspace("a", NOW_MS).unwrap().unwrap();
    assert_eq!((loaded.id, loaded.state(), has_own_gc(&loaded)), (1, KeyspaceState::Enabled, false));
    assert_eq!(world.cluster.keyspace_by_name("recovered-1"), None);
}

#[test]
fn a_scheduler_from_an_old_backup_does_not_hand_a_marked_id_to_a_new_keyspace() {
    let mut world = World::empty();
    assert_eq!(world.create_named("old"), 1);
    world.rebuild(first_regions());
    world.cluster.create_keyspace(NewKeyspace::named("new"), NOW_MS).unwrap();
    world.report_all();
    world.run();
    let all: Vec<_> = world.cluster.keyspaces().map(|keyspace| (keyspace.id, keyspace.name.as_str())).collect();
    assert_eq!(all, [(1, "recovered-1"), (MAX_ID, "new")]);
}

#[test]
fn a_load_before_the_regions_report_does_not_replace_the_old_default() {
    let mut world = World::empty();
    assert_eq!(world.create_named("DEFAULT"), 0);
    world.rebuild(first_regions());
    assert_eq!(world.cluster.load_keyspace("DEFAULT", NOW_MS).unwrap(), None);
    world.report_all();
    assert_eq!(world.run(), 0);
    assert_fails(world.cluster.created_keyspace("DEFAULT"), "keyspace 0 has lost its name");
    assert_eq!(world.cluster.restore_keyspace(0, "DEFAULT", config(&[]), NOW_MS).unwrap().id, 0);
}

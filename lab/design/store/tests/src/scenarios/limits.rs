//! Inputs from the whole specified range. Each scenario takes them through everything that its milestone has added.

use bytes::Bytes;
use design_harness::sim_kit::history::Operation;
use design_harness::sim_kit::rng::SeededRng;
use design_harness::{Checked, SECOND};
use store_interface::{Epoch, Peer, Refusal, Region};

use super::{Setup, region};
use crate::cluster::{Cluster, LOSE_ALL, TICK};
use crate::scheduler::Goal;
use crate::size::{MANY_INPUTS, MANY_KEYS, MANY_REGIONS};
use crate::workload::{ALL_KINDS, Kind, MAX_KEY_BYTES, MAX_VALUE_BYTES, SCAN_LIMITS, WRITES, pick};

const MAX_ID: u64 = u64::MAX - 1;
/// The first three host the regions.
const STORES: [u64; 4] = [1, 2, 257, 100_000];
/// Pairs that a short or textual encoding confuses, or puts in the wrong order.
const REGION_IDS: [[u64; 2]; 6] =
    [[1, 10], [255, 256], [65_536, 65_535], [7, 7 + (1 << 32)], [1 << 63, 1], [2, MAX_ID]];
/// Where the allocation of other ids starts, and its increment.
const ID_SEQUENCES: [(u64, u64); 5] = [(249, 1), (65_529, 1), ((1 << 32) - 7, 1), (9, 1 << 32), ((1 << 63) - 7, 1)];

/// Three families of keys that are neighbours or prefixes of each other, and two random keys.
fn unusual_keys(rng: &mut SeededRng) -> Vec<Bytes> {
    let mut stems = vec![vec![0], vec![0xff], vec![0xff; 16], vec![0x7f], b"a/b:c_ \n".to_vec()];
    stems.extend([vec![b'l'; 255], vec![b'x'; MAX_KEY_BYTES - 1]]);
    rng.shuffle(&mut stems);
    let family = |stem: &Vec<u8>| [&b""[..], b"\0", b"\xff"].map(|suffix| Bytes::from([stem, suffix].concat()));
    let random = [1, 8].map(|length| Bytes::copy_from_slice(&rng.next_u64().to_le_bytes()[..length]));
    stems[..3].iter().flat_map(family).chain(random).collect()
}

/// Starts two regions with unusual ids, epochs, bounds and keys.
fn start_unusual(setup: Setup) -> Checked<Cluster> {
    let rng = &mut setup.world.rng("limits");
    let keys = unusual_keys(rng);
    let bounds = [Bytes::new(), pick(rng, &keys), Bytes::new()];
    let (mut last_id, increment) = pick(rng, &ID_SEQUENCES);
    let mut regions = Vec::new();
    for (id, bounds) in pick(rng, &REGION_IDS).into_iter().zip(bounds.windows(2)) {
        let mut peers = Vec::new();
        for &store in &STORES[..3] {
            last_id += increment;
            peers.push(Peer { id: if (id, store) == (MAX_ID, 1) { MAX_ID } else { last_id }, store });
        }
        rng.shuffle(&mut peers);
        let [conf_ver, version] = [(); 2].map(|()| pick(rng, &[1, 255, u64::from(u32::MAX), 1 << 62]));
        let epoch = Epoch { conf_ver, version };
        regions.push(Region { id, start: bounds[0].clone(), end: bounds[1].clone(), epoch, peers });
    }
    rng.shuffle(&mut regions);
    let mut cluster = setup.open(&STORES, regions)?;
    (cluster.scheduler.last_id, cluster.scheduler.id_increment) = (last_id, increment);
    cluster.scheduler.peer_order = Some(rng.fork("peers"));
    cluster.clients.request_id = if rng.chance(500) { u64::reverse_bits } else { |number| !number };
    cluster.clients.workload.keys = keys.into_iter().collect();
    cluster.clients.workload.has_any_values = true;
    if cluster.world.seed() % 4 != 3 {
        // No peer leads yet. A store that shortens ids later acknowledges this refused write instead of another.
        let (region, key) = (cluster.scheduler.region_of(&bounds[1]).clone(), bounds[1].clone());
        cluster.submit_together(1, &region, vec![Operation::Delete { key }])?;
    }
    cluster.elect(1)?;
    // Clients also use the keys of the store's own records, whole or without a prefix.
    for disk in &cluster.machines[&1].disks {
        if let Some(own) = rng.pick(&disk.keys()) {
            let lookalikes = (0..own.len().min(2)).map(|skipped| own.slice(skipped..own.len().min(MAX_KEY_BYTES)));
            cluster.clients.workload.keys.extend(lookalikes);
        }
    }
    Ok(cluster)
}

/// Keys and values of any bytes and length, and ids of any size.
pub fn any_bytes(setup: Setup, milestone: u32) -> Checked {
    let mut cluster = start_unusual(setup)?;
    let [_, _, lagging, spare] = STORES;
    let keys = Vec::from_iter(cluster.clients.workload.keys.clone());
    cluster.execute_all(Kind::Put, &keys)?;
    let key = cluster.clients.workload.any_key(&mut cluster.rng);
    if milestone == 2 || milestone == 4 && cluster.rng.chance(500) {
        cluster.isolate(lagging);
    }
    if milestone == 4 {
        for key in [key.clone(), cluster.clients.workload.any_key(&mut cluster.rng)] {
            if cluster.scheduler.region_of(&key).start != key {
                cluster.split(key)?;
            }
        }
    }
    let region_id = cluster.scheduler.region_of(&key).id;
    if milestone >= 3 {
        cluster.phase("moves a region to a store and away, and back after its keys have changed");
        for goal in [Goal::Add(spare), Goal::Transfer(spare), Goal::Transfer(1), Goal::Remove(spare)] {
            cluster.change(region_id, goal)?;
        }
    }
    cluster.write_each(&keys)?;
    match milestone {
        1 => cluster.execute_all(Kind::Get, &keys)?,
        2 => {
            (0..40).try_for_each(|_| cluster.execute(Kind::Put, &key))?;
            cluster.pause_for_log_gc()?;
        }
        _ => cluster.change(region_id, Goal::Add(spare))?,
    }
    cluster.unblock();
    cluster.run_for(4 * TICK)?;
    cluster.restart_all()?;
    if cluster.rng.chance(150) {
        cluster.run_faults(milestone, 4 * SECOND)?;
    }
    cluster.finish(milestone)
}

/// Every form of scan and of compare-and-swap, and commands that equal earlier ones.
pub fn any_arguments(setup: Setup) -> Checked {
    let mut cluster = start_unusual(setup)?;
    let keys = Vec::from_iter(cluster.clients.workload.keys.clone());
    cluster.write_each(&keys)?;
    cluster.execute_all(Kind::FailingSwap, &keys)?;
    for region in cluster.scheduler.regions.clone().into_values() {
        let inner = cluster.clients.workload.keys_in(&region);
        for limit in SCAN_LIMITS {
            // The end may also equal the start, or precede it.
            let [start, end] = [&region.start, &region.end]
                .map(|outer| cluster.rng.pick(&inner).filter(|_| cluster.rng.chance(600)).unwrap_or(outer).clone());
            cluster.execute_exactly(Operation::Scan { start, end, limit })?;
        }
    }
    cluster.phase("repeats a few commands on one key, alone and several in a step");
    let workload = &mut cluster.clients.workload;
    let (key, values) =
        (workload.any_key(&mut cluster.rng), [workload.new_value("repeated"), workload.padded_value("empty", 0)]);
    let mut operations = vec![Operation::Get { key: key.clone() }, Operation::Delete { key: key.clone() }];
    for value in &values {
        operations.push(Operation::Put { key: key.clone(), value: value.clone() });
        for expected in values.iter().cloned().map(Some).chain([None]) {
            operations.push(Operation::CompareAndSwap { key: key.clone(), expected, value: value.clone() });
        }
    }
    for count in [1, 1, 4].repeat(8) {
        let drawn = Vec::from_iter((0..count).map(|_| pick(&mut cluster.rng, &operations)));
        cluster.execute_together(cluster.scheduler.region_of(&key).id, &drawn)?;
    }
    cluster.check_history()
}

/// A region of thousands of keys and several megabytes, written in steps of many inputs.
pub fn many_keys(setup: Setup, milestone: u32) -> Checked {
    let mut cluster = setup.start_small(3, vec![region(1, "", "", if milestone == 2 { 3 } else { 2 })])?;
    let keys = Vec::from_iter((0..MANY_KEYS).map(|number| Bytes::from(format!("k{number:04}"))));
    let puts = Vec::from_iter(keys.iter().enumerate().map(|(number, key)| {
        let length = if number % 35 == 0 { MAX_VALUE_BYTES } else { 8 };
        let value = number.to_be_bytes().repeat(length / size_of::<usize>());
        Operation::Put {
            key: key.clone(),
            value: cluster.clients.workload.register(format!("v{number}"), value.into()),
        }
    }));
    cluster.isolate(3);
    puts.chunks(MANY_INPUTS).try_for_each(|puts| cluster.execute_together(1, puts))?;
    match milestone {
        1 => {
            cluster.check_refusal(3, 1, &[Kind::Get; MANY_INPUTS], Refusal::RegionNotFound)?;
            let gets = keys[..MANY_INPUTS].iter().map(|key| Operation::Get { key: key.clone() });
            cluster.execute_together(1, &Vec::from_iter(gets))?;
            cluster.execute_exactly(Operation::Scan {
                start: Bytes::new(),
                end: Bytes::new(),
                limit: MANY_KEYS - 1,
            })?;
        }
        2 => {
            cluster.phase("lets store 3 catch up, and again after the last keys were deleted");
            cluster.pause_for_log_gc()?;
            cluster.elect(3)?;
            cluster.isolate(3);
            cluster.execute_all(Kind::Delete, &keys[MANY_KEYS - 10..])?;
            cluster.execute_all(Kind::Put, &keys[..40])?;
            cluster.pause_for_log_gc()?;
            cluster.elect(3)?;
        }
        _ => {
            cluster.unblock();
            let region_id = if milestone == 4 { cluster.split(&keys[1])? } else { 1 };
            for goal in [Goal::Add(3), Goal::Transfer(3), Goal::Remove(2)] {
                cluster.change(region_id, goal)?;
            }
            cluster.await_space(2)?;
            cluster.check_leftovers()?;
        }
    }
    cluster.scan_regions()?;
    cluster.stores().into_iter().try_for_each(|store| cluster.restart(store, LOSE_ALL))?;
    cluster.scan_regions()?;
    cluster.check_history()
}

/// Many regions on each store. In milestone 4 they result from splits, of all regions at once.
pub fn many_regions(setup: Setup, milestone: u32) -> Checked {
    many_regions_in_case(setup, milestone, 0).map(drop)
}

/// Case 1 adds crashes while all regions split, and while they all leave a store.
pub fn many_regions_in_case(setup: Setup, milestone: u32, case: u64) -> Checked<bool> {
    let Some(&crashes) = [false, true].get(case as usize) else { return Ok(false) };
    let key = |number: u64| Bytes::from(format!("k{number:03}"));
    let bound = |number| if number % MANY_REGIONS == 0 { Bytes::new() } else { key(number) };
    let mut width = if milestone == 4 { MANY_REGIONS } else { 1 };
    let regions = (0..MANY_REGIONS / width).map(|number| Region {
        start: bound(number),
        end: bound(number + width),
        ..region(number + 1, "", "", 2)
    });
    let mut cluster = setup.start_small(2, regions.collect())?;
    let keys = Vec::from_iter((0..MANY_REGIONS).map(key));
    cluster.execute_all(Kind::Put, &keys)?;
    while width > 1 {
        let middles = keys.iter().skip(width as usize / 2).step_by(width as usize);
        let scheduler = &mut cluster.scheduler;
        let splits = Vec::from_iter(middles.map(|key| scheduler.plan(scheduler.region_of(key).id, Goal::Split(key))));
        cluster.run_for(2 * TICK)?;
        if crashes && width == 2 {
            cluster.plan_repeated_crash(4 * MANY_REGIONS);
        }
        cluster.stores().into_iter().try_for_each(|store| cluster.send_admin(store, &splits))?;
        splits.iter().try_for_each(|split| cluster.complete(split))?;
        width /= 2;
    }
    cluster.start_clients(32, 4, ALL_KINDS, 0);
    cluster.await_clients()?;
    cluster.restart_all()?;
    cluster.start_clients(32, 2, WRITES, 0);
    cluster.await_clients()?;
    if crashes && milestone == 4 {
        cluster.phase("removes all peers from store 2 at once, with a crash");
        let regions = cluster.own_regions();
        let removals = Vec::from_iter(regions.iter().map(|it| cluster.scheduler.plan(it.id, Goal::Remove(2))));
        cluster.plan_repeated_crash(6 * MANY_REGIONS);
        cluster.stores().into_iter().try_for_each(|store| cluster.send_admin(store, &removals))?;
        removals.iter().try_for_each(|removal| cluster.complete(removal))?;
        cluster.await_space(2)?;
    }
    cluster.scan_regions()?;
    cluster.check_history().map(|()| true)
}

//! A member returns over a link that stays slow, while clients keep writing.
//!
//! S-CATCH-UP: if the link has room for the writes, one snapshot is enough. Until the member is level, the leader
//! reports it, and it is not ready.

use rand::RngExt;
use storage::{Cf, WriteBatch};

use super::world::{World, seed_count};
use crate::group::catch_up::LAG_MS;
use crate::group::settings::KEPT_ENTRIES;

const LAGGARD: u64 = 3;
/// More than an empty entry takes on the link.
const ENTRY_BYTES: u64 = 20;
/// What heartbeats and statuses take each second.
const IDLE_RATE: u64 = 4_000;

fn write(world: &mut World, count: u64, batch: &WriteBatch) {
    let (leader, session) = world.answering().expect("the others keep serving");
    world.drive(leader, |member| (0..count).for_each(|_| _ = member.propose(session, batch.clone()).unwrap()));
}

fn lag(world: &World) -> u64 {
    let [leader, laggard] = [1, LAGGARD].map(|id| world.member(id).unwrap().view().applied);
    leader - laggard
}

/// Lets the laggard miss a compaction, and return over a link on which its snapshot takes `transfer_seconds`.
fn catch_up(mut world: World, transfer_seconds: u64, writes_per_second: u64, breaks_at: Option<u64>) {
    let link_rate = IDLE_RATE + 3 * writes_per_second * ENTRY_BYTES;
    world.crash(LAGGARD, u64::MAX / 2);
    world.run_for(2_500);
    let mut state = WriteBatch::new();
    state.put(Cf::Default, "state", vec![0; (link_rate * transfer_seconds) as usize]);
    for (count, batch) in [(1, state), (2 * KEPT_ENTRIES, WriteBatch::new()), (1, WriteBatch::new())] {
        write(&mut world, count, &batch);
        world.run_for(100);
    }
    world.nodes.get_mut(&LAGGARD).unwrap().link_rate = Some(link_rate);
    world.snapshots.clear();
    world.start(LAGGARD);
    for second in 0..2 * transfer_seconds + 60 {
        world.cut_off = breaks_at.filter(|at| (*at..at + 5).contains(&second)).map(|_| LAGGARD).into_iter().collect();
        write(&mut world, writes_per_second, &WriteBatch::new());
        world.run_for(1_000);
        assert!(world.snapshots[&LAGGARD] <= 1, "S-CATCH-UP: another snapshot after {second} s");
        let (is_reported, is_ready) =
            (world.member(1).unwrap().is_lagging(LAGGARD), world.member(LAGGARD).unwrap().has_caught_up());
        if second > LAG_MS / 1_000 && second < transfer_seconds - 1 && world.cut_off.is_empty() {
            assert!(is_reported && !is_ready, "after {second} s: reported {is_reported}, ready {is_ready}");
        }
        if lag(&world) <= writes_per_second && !is_reported && is_ready {
            write(&mut world, 1, &WriteBatch::new());
            return;
        }
    }
    panic!("S-CATCH-UP: it still lags by {} entries: {}", lag(&world), world.describe());
}

#[test]
fn a_snapshot_that_outlasts_the_usual_log_is_the_last() {
    catch_up(World::with_members(1, 3), 20, 500, Some(18));
}

#[test]
#[ignore = "slow: make test-all PARTS=placement"]
fn a_member_catches_up_over_any_link_that_has_room_for_the_writes() {
    for seed in 0..seed_count(4) {
        let mut world = World::with_members(seed, [3, 5][seed as usize % 2]);
        let (seconds, writes) = (world.rng.random_range(15..150), world.rng.random_range(20..200));
        let breaks_at = world.rng.random::<bool>().then(|| world.rng.random_range(12..seconds + 20));
        println!("seed {seed}: a snapshot of {seconds} s, {writes} writes/s, a break at {breaks_at:?}");
        catch_up(world, seconds, writes, breaks_at);
    }
}

#[test]
fn a_member_that_the_leader_cannot_reach_is_reported_although_it_is_heard() {
    let mut world = World::with_members(1, 3);
    world.nodes.get_mut(&LAGGARD).unwrap().link_rate = Some(1);
    world.run_until("the report", LAG_MS + 3_000, |world| world.member(1).unwrap().is_lagging(LAGGARD));
}

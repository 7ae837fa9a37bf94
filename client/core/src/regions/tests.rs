use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use proto::errorpb;
use proto::metapb::{self, Peer, RegionEpoch};

use super::*;
use crate::budget::Reason;

const NOW: Duration = Duration::from_secs(1);

fn region(id: u64, (start, end): (&str, &str), version: u64) -> metapb::Region {
    metapb::Region {
        id,
        start_key: Bytes::copy_from_slice(start.as_bytes()),
        end_key: Bytes::copy_from_slice(end.as_bytes()),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
        peers: (1..=3).map(|store_id| Peer { id: 10 * id + store_id, store_id, ..Default::default() }).collect(),
        ..Default::default()
    }
}

fn led_by(region: metapb::Region, store: u64) -> Located {
    let leader = region.peers.iter().find(|peer| peer.store_id == store).copied();
    (region, leader)
}

fn cache(regions: impl IntoIterator<Item = metapb::Region>) -> RegionCache {
    let cache = RegionCache::default();
    cache.learn(regions.into_iter().map(|region| led_by(region, 1)), NOW, 0);
    cache
}

fn id(found: Option<Arc<Region>>) -> Option<u64> {
    found.map(|region| region.id())
}

#[test]
fn a_key_is_found_from_both_sides() {
    let cache = cache([region(1, ("", "g"), 1), region(2, ("g", "p"), 1), region(3, ("t", ""), 1)]);
    let found = ["", "f", "g", "p", "t", "z"].map(|key| id(cache.locate(key.as_bytes(), NOW)));
    assert_eq!(found, [Some(1), Some(1), Some(2), None, Some(3), Some(3)]);
    let before = ["g", "h", "p", "q", "t", "u", ""].map(|end| id(cache.locate_end(end.as_bytes(), NOW)));
    assert_eq!(before, [Some(1), Some(2), Some(2), None, None, Some(3), Some(3)]);
}

#[test]
fn a_region_is_found_by_its_id_as_long_as_by_its_keys() {
    let cache = cache([region(1, ("", "g"), 1), region(2, ("g", "p"), 1), region(3, ("p", ""), 1)]);
    cache.learn([led_by(region(4, ("g", "k"), 2), 1), led_by(region(3, ("t", ""), 2), 1)], NOW, 0);
    cache.forget(&cache.locate(b"a", NOW).unwrap());
    let starts = [1, 2, 3, 4, 5].map(|id| cache.locate_id(id, NOW).map(|region| region.meta().start_key.clone()));
    assert_eq!(starts, [None, None, Some("t".into()), Some("g".into()), None]);
}

#[test]
fn what_is_older_does_not_replace_what_is_newer() {
    let cache = cache([region(1, ("", "g"), 2), region(2, ("g", ""), 2)]);
    cache.learn([led_by(region(1, ("", ""), 1), 1)], NOW, 0);
    assert_eq!(cache.len(), 2);
    cache.learn([led_by(region(2, ("", ""), 3), 1)], NOW, 0);
    assert_eq!((cache.len(), id(cache.locate(b"a", NOW))), (1, Some(2)));
}

#[test]
fn a_store_that_fails_makes_all_its_regions_be_looked_up_again() {
    let cache = cache([region(1, ("", "g"), 1), region(2, ("g", ""), 1)]);
    let first = cache.locate(b"a", NOW).unwrap();
    cache.store_failed(&first, 1, NOW);
    assert_eq!(cache.locate(b"a", NOW).unwrap().leader().unwrap().store_id, 2, "this one is tried elsewhere");
    assert_eq!(id(cache.locate(b"h", NOW)), None);
}

#[test]
fn a_region_that_no_peer_serves_is_looked_up_again() {
    let cache = cache([region(1, ("", ""), 1)]);
    for store in 1..=3 {
        let region = cache.locate(b"a", NOW).unwrap();
        assert_eq!(region.leader().unwrap().store_id, store);
        cache.store_failed(&region, store, NOW);
    }
    assert_eq!(id(cache.locate(b"a", NOW)), None);
}

#[test]
fn while_the_scheduler_is_silent_an_old_guess_counts() {
    let cache = cache([region(1, ("", "g"), 1), region(2, ("g", ""), 1)]);
    let (region, led_by_the_same) = (cache.locate(b"a", NOW).unwrap(), cache.locate(b"h", NOW).unwrap());
    cache.store_failed(&region, 1, NOW);
    cache.forget(&region);
    assert_eq!((id(cache.locate(b"a", NOW)), id(cache.locate(b"h", NOW))), (None, None));
    cache.scheduler_answers(false, NOW);
    assert_eq!((id(cache.locate(b"a", NOW)), id(cache.locate(b"h", NOW))), (Some(1), Some(2)));
    assert_eq!(led_by_the_same.leader().unwrap().store_id, 2, "the store that has failed is not asked first");
    cache.confirm(&region, NOW);
    cache.scheduler_answers(true, NOW);
    assert_eq!(id(cache.locate(b"a", NOW)), Some(1));
    cache.forget(&region);
    assert_eq!(id(cache.locate(b"a", NOW)), None);
}

/// Who knew of a split is lost, and so is the scheduler that did.
#[test]
fn what_is_older_counts_when_nobody_says_anything_else() {
    let cache = cache([region(1, ("", "g"), 2), region(2, ("g", ""), 2)]);
    cache.forget(&cache.locate(b"h", NOW).unwrap());
    for _ in 0..3 {
        assert_eq!(id(cache.locate(b"h", NOW)), None);
        cache.learn([led_by(region(1, ("", ""), 1), 1)], NOW, 0);
    }
    cache.learn([led_by(region(1, ("", ""), 1), 1)], NOW, 0);
    assert_eq!(id(cache.locate(b"h", NOW)), Some(1));

    let behind = errorpb::EpochNotMatch { current_regions: vec![region(1, ("", ""), 0)] };
    let behind = errorpb::Error { epoch_not_match: Some(behind), ..Default::default() };
    let leaders = [0; 3].map(|_| refused(&cache, "h", behind.clone()).1);
    assert_eq!(leaders, [Some(1), Some(1), None]);
}

#[test]
fn a_region_lives_on_while_it_is_used() {
    let cache = cache([region(1, ("", ""), 1)]);
    let mut now = NOW;
    for _ in 0..5 {
        now += LIFE * 2 / 3;
        assert!(cache.locate(b"a", now).is_some());
    }
    assert!(cache.locate(b"a", now + LIFE * 2).is_none());
}

fn refused(cache: &RegionCache, key: &str, error: errorpb::Error) -> (Advice, Option<u64>) {
    let region = cache.locate(key.as_bytes(), NOW).unwrap();
    let store = region.leader().unwrap().store_id;
    let advice = cache.refused(&region, store, error, (NOW, 0));
    (advice, cache.locate(key.as_bytes(), NOW).and_then(|region| Some(region.leader()?.store_id)))
}

#[test]
fn refusals_say_where_to_go() {
    let not_leader = |store: Option<u64>| errorpb::Error {
        not_leader: Some(errorpb::NotLeader {
            leader: store.map(|store_id| Peer { store_id, ..Default::default() }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let moved = |current_regions| errorpb::Error {
        epoch_not_match: Some(errorpb::EpochNotMatch { current_regions }),
        ..Default::default()
    };
    let known = || cache([region(1, ("", ""), 5)]);
    assert!(matches!(refused(&known(), "a", not_leader(Some(3))), (Advice::AtOnce, Some(3))));
    assert!(matches!(refused(&known(), "a", not_leader(None)), (Advice::Wait(Reason::Election), Some(2))));
    assert!(matches!(refused(&known(), "a", not_leader(Some(9))), (Advice::AtOnce, Some(9))));

    let cache = known();
    let parts = vec![region(1, ("", "g"), 6), region(2, ("g", ""), 6)];
    assert!(matches!(refused(&cache, "a", moved(parts)), (Advice::AtOnce, Some(1))));
    assert_eq!((cache.len(), id(cache.locate(b"h", NOW))), (2, Some(2)));
    // A store that has yet to hear of the split.
    assert!(matches!(refused(&cache, "a", moved(vec![region(1, ("", ""), 5)])), (Advice::Wait(_), Some(1))));
    assert!(matches!(refused(&cache, "a", moved(Vec::new())), (Advice::Wait(_), None)));

    let busy = errorpb::Error { server_is_busy: Some(Default::default()), ..Default::default() };
    assert!(matches!(refused(&known(), "a", busy), (Advice::Wait(Reason::Busy), Some(1))));
    let too_large = errorpb::Error { raft_entry_too_large: Some(Default::default()), ..Default::default() };
    assert!(matches!(refused(&known(), "a", too_large), (Advice::GiveUp(_), Some(1))));
    assert!(matches!(refused(&known(), "a", errorpb::Error::default()), (Advice::Wait(Reason::Moved), None)));
}

proptest! {
    /// Whatever is learnt and forgotten, the cache finds what a list of all regions has.
    #[test]
    fn it_knows_what_a_plain_list_knows(changes in prop::collection::vec((0u16..2000, 0u16..40, any::<bool>()), 1..600)) {
        let cache = RegionCache::default();
        let mut list: Vec<(u16, u16, u64)> = Vec::new();
        let key = |number: u16| if number >= 2000 { Bytes::new() } else { format!("{number:04}").into() };
        for (version, (start, length, is_gone)) in (1..).zip(changes) {
            let end = (start + length + 1).min(2000);
            if is_gone {
                if let Some(region) = cache.locate(&key(start), NOW) {
                    list.retain(|(_, _, id)| *id != region.id());
                    cache.forget(&region);
                }
                continue;
            }
            let mut new = region(version, ("", ""), version);
            (new.start_key, new.end_key) = (key(start), key(end));
            cache.learn([led_by(new, 1)], NOW, 0);
            list.retain(|(other, its_end, _)| *its_end <= start || end <= *other);
            list.push((start, end, version));
        }
        for number in (0..2000).step_by(7) {
            let expected = list.iter().find(|(start, end, _)| (*start..*end).contains(&number)).map(|(_, _, id)| *id);
            prop_assert_eq!(id(cache.locate(&key(number), NOW)), expected);
            let before = list.iter().find(|(start, end, _)| *start < number && number <= *end).map(|(_, _, id)| *id);
            prop_assert_eq!(id(cache.locate_end(&key(number), NOW)), before.filter(|_| number > 0));
        }
    }
}

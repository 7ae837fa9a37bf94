use std::time::Duration;

use proto::cdcpb::event::row::OpType;
use proto::cdcpb::event::{Entries, Event as What, LogType, Row};
use proto::cdcpb::{Event, ResolvedTs};
use proto::errorpb::EpochNotMatch;
use proto::metapb::{self, Peer, RegionEpoch};

use super::*;
use crate::regions::RegionCache;

/// A region that store 1 leads.
fn region(id: u64, (start, end): (&'static str, &'static str)) -> Arc<Region> {
    let meta = metapb::Region {
        id,
        start_key: start.into(),
        end_key: end.into(),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: id }),
        peers: vec![Peer { id: 10 * id, store_id: 1, ..Default::default() }],
        ..Default::default()
    };
    let cache = RegionCache::default();
    cache.learn([(meta, None)], Duration::ZERO, 0);
    cache.locate(start.as_bytes(), Duration::ZERO).expect("it was learned a moment ago")
}

fn waiting(feed: &Feed) -> Vec<&Bytes> {
    feed.waiting().collect()
}

pub(super) fn event(request_id: u64, event: What) -> ChangeDataEvent {
    ChangeDataEvent { events: vec![Event { request_id, event: Some(event), ..Default::default() }], resolved_ts: None }
}

pub(super) fn committed(request_id: u64, key: &'static str, commit_ts: u64) -> ChangeDataEvent {
    let (kind, op_type, start_ts) = (LogType::Committed as i32, OpType::Put as i32, commit_ts - 1);
    let row = Row { start_ts, commit_ts, r#type: kind, op_type, key: key.into(), ..Default::default() };
    event(request_id, What::Entries(Entries { entries: vec![row] }))
}

pub(super) fn resolved(request_id: u64, ts: u64) -> ChangeDataEvent {
    ChangeDataEvent { resolved_ts: Some(ResolvedTs { regions: vec![], ts, request_id }), events: vec![] }
}

pub(super) fn keys(changes: Option<Changes>) -> (Vec<Bytes>, u64) {
    changes.map(|its| (its.changes.into_iter().map(|it| it.key).collect(), its.resolved_ts)).unwrap_or_default()
}

#[test]
fn changes_come_in_the_order_of_the_commits_and_never_too_early() {
    let mut feed = Feed::new(7, (Bytes::new(), Bytes::new()), 10, false);
    let (store, first) = feed.subscribe(&Bytes::new(), region(2, ("", "m"))).unwrap();
    assert_eq!((store, &first.end_key[..], first.checkpoint_ts), (1, &b"m"[..], 10));
    assert_eq!(waiting(&feed), ["m"], "what is behind the region");
    let (_, second) = feed.subscribe(&"m".into(), region(3, ("m", ""))).unwrap();
    assert!(waiting(&feed).is_empty() && feed.subscribe(&"m".into(), region(3, ("m", ""))).is_none());

    feed.take(committed(second.request_id, "z", 12));
    feed.take(committed(first.request_id, "b", 13));
    feed.take(committed(first.request_id, "a", 11));
    feed.take(resolved(first.request_id, 20));
    assert_eq!(feed.next_changes(), None, "the other region may still have something");
    feed.take(resolved(second.request_id, 12));
    assert_eq!(keys(feed.next_changes()), (vec!["a".into(), "z".into()], 12));
    feed.take(resolved(second.request_id, 11));
    assert_eq!(feed.next_changes(), None, "it never goes back");
    feed.take(resolved(second.request_id, 30));
    assert_eq!(keys(feed.next_changes()), (vec!["b".into()], 20));
}

#[test]
fn after_a_split_each_half_goes_on_from_where_the_whole_was() {
    let mut feed = Feed::new(7, (Bytes::new(), Bytes::new()), 10, false);
    let (_, whole) = feed.subscribe(&Bytes::new(), region(2, ("", ""))).unwrap();
    feed.take(resolved(whole.request_id, 15));
    feed.take(committed(whole.request_id, "b", 17));
    let split = cdcpb::Error { epoch_not_match: Some(EpochNotMatch::default()), ..Default::default() };
    let lost = feed.take(event(whole.request_id, What::Error(split)));
    assert!(lost.len() == 1 && lost[0].error.epoch_not_match.is_some() && !lost[0].is_final);
    assert_eq!(waiting(&feed), [""]);
    feed.take(resolved(whole.request_id, 99));
    feed.take(committed(whole.request_id, "late", 18));

    let (_, left) = feed.subscribe(&Bytes::new(), region(2, ("", "m"))).unwrap();
    let (_, right) = feed.subscribe(&"m".into(), region(4, ("m", ""))).unwrap();
    assert_eq!((left.checkpoint_ts, right.checkpoint_ts), (15, 15));
    feed.take(committed(left.request_id, "b", 17));
    feed.take(resolved(left.request_id, 20));
    feed.take(resolved(right.request_id, 20));
    assert_eq!(keys(feed.next_changes()), (vec!["b".into()], 20), "once, and without what came late");
}

#[test]
fn who_loses_a_store_asks_others_for_all_that_it_had() {
    let mut feed = Feed::new(7, ("b".into(), "x".into()), 10, true);
    let (_, request) = feed.subscribe(&"b".into(), region(2, ("", "m"))).unwrap();
    assert_eq!((&request.start_key[..], request.extra_op), (&b"b"[..], ExtraOp::ReadOldValue as i32));
    feed.subscribe(&"m".into(), region(3, ("m", ""))).unwrap();
    assert!(feed.store_lost(9).is_empty());
    assert_eq!(feed.store_lost(1).len(), 2);
    assert_eq!(waiting(&feed), ["b", "m"]);
}

#[test]
fn a_commit_up_to_the_start_is_dropped_when_its_lock_is_resolved_later() {
    let mut feed = Feed::new(7, (Bytes::new(), Bytes::new()), 10, false);
    let id = feed.subscribe(&Bytes::new(), region(2, ("", ""))).unwrap().1.request_id;
    for (key, commit_ts) in [("before", 9), ("at", 10), ("after", 11)] {
        let row = |kind| Row { start_ts: 5, commit_ts, r#type: kind as i32, key: key.into(), ..Default::default() };
        let entries = [LogType::Prewrite, LogType::Commit].map(row).into();
        assert!(feed.take(event(id, What::Entries(Entries { entries }))).is_empty());
    }
    feed.take(resolved(id, 20));
    assert_eq!(keys(feed.next_changes()), (vec!["after".into()], 20));
}

#[test]
fn a_store_of_another_cluster_at_a_stale_address_does_not_end_the_feed() {
    let (error, is_final) =
        region_error(cdcpb::Error { cluster_id_mismatch: Some(Default::default()), ..Default::default() });
    assert!(error.store_not_match.is_some() && !is_final);
}

#[test]
fn a_backlog_beyond_the_buffer_limit_is_delivered_once_and_in_whole_transactions() {
    // The first limit is less than one transaction.
    for (limit, most_passes) in [(1, 16), (5000, 3)] {
        let (mut feed, mut delivered) = (Feed::new(7, (Bytes::new(), Bytes::new()), 10, false), Vec::new());
        feed.set_buffer_limit(limit);
        for pass in 0..most_passes {
            for (id, range, key) in [(2, ("", "m"), "a"), (3, ("m", ""), "z")] {
                let (_, request) = feed.subscribe(&range.0.into(), region(id, range)).unwrap();
                for commit_ts in (0..50).map(|n| 11 + n * 7 % 50).filter(|ts| *ts > request.checkpoint_ts) {
                    feed.take(committed(request.request_id, key, commit_ts));
                    assert!(feed.buffered_bytes() <= (limit << pass).max(500) && !feed.rewind());
                }
                feed.take(resolved(request.request_id, 99));
            }
            let Changes { changes, resolved_ts } = feed.next_changes().unwrap();
            delivered.extend(changes.into_iter().map(|change| change.commit_ts));
            assert_eq!(delivered, Vec::from_iter((11..=resolved_ts.min(60)).flat_map(|ts| [ts, ts])));
            if !feed.rewind() {
                break;
            }
        }
        assert_eq!((delivered.len(), feed.buffered_bytes()), (100, 0));
    }
}

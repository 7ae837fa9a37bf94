use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};

use kv_types::codec::encode_bytes;
use kv_types::timestamp::timestamp;
use pollster::block_on;
use proto::cdcpb::change_data_request::Request;
use proto::cdcpb::event::{Entries, LogType, Row};
use proto::metapb::{self, Peer};

use super::*;
use crate::feed::tests::{committed, event as message, keys, resolved};
use crate::{Call, Located};

/// Regions 1 and 2 meet at the key `m`. Each is on the store with its id.
#[derive(Default)]
struct TwoRegions {
    seconds: AtomicU64,
}

impl Cluster for TwoRegions {
    fn cluster_id(&self) -> u64 {
        7
    }

    async fn regions(&self, _: Bytes, _: u32) -> Result<Vec<Located>, Unreachable> {
        let region = |id, start_key, end_key| {
            let peers = vec![Peer { id, store_id: id, ..Default::default() }];
            (metapb::Region { id, start_key, end_key, peers, ..Default::default() }, None)
        };
        let middle = Bytes::from(encode_bytes(b"m"));
        Ok(vec![region(1, Bytes::new(), middle.clone()), region(2, middle, Bytes::new())])
    }

    async fn timestamp(&self) -> Result<u64, Unreachable> {
        unreachable!("the driver requests timestamps")
    }

    async fn send<C: Call>(&self, _: u64, _: C) -> Result<C::Answer, Unreachable> {
        unreachable!("the driver resolves locks")
    }

    fn is_elsewhere(&self, _: u64) {}

    fn is_near(&self, _: u64) -> bool {
        false
    }

    fn now(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::Relaxed))
    }

    async fn sleep(&self, _: Duration) {}

    fn spawn(&self, _: Pin<Box<dyn Future<Output = ()> + Send>>) {}

    fn random(&self) -> u64 {
        0
    }
}

type Feeds = SharedFeeds<TwoRegions>;

fn feeds(read_ahead: usize) -> Feeds {
    pooled_feeds(read_ahead).always_sharing()
}

fn pooled_feeds(read_ahead: usize) -> Feeds {
    SharedFeeds::new(Sender::new(Arc::default(), Duration::from_secs(1)), read_ahead)
}

fn of_first_region() -> Feed {
    Feed::of_range(7, &(..Bytes::from("m")), 10, false).unwrap()
}

fn locate(feeds: &mut Feeds, id: FeedId) {
    loop {
        let Some(lookup) = feeds.lookups(id).next().cloned() else { return };
        let region = block_on(feeds.sender.locate_part(&lookup.start));
        feeds.located(id, &lookup, region);
    }
}

fn sent(feeds: &mut Feeds) -> Vec<(StreamId, ChangeDataRequest)> {
    let mut requests = Vec::new();
    for wakeup in feeds.take_wakeups() {
        if let Wakeup::Send(stream) = wakeup {
            requests.extend(std::iter::from_fn(|| Some((stream, feeds.next_request(stream)?))));
        }
    }
    requests
}

fn cancelled(feeds: &mut Feeds) -> Vec<u64> {
    let cancellations = sent(feeds).into_iter().filter(|(_, it)| matches!(it.request, Some(Request::Deregister(_))));
    cancellations.map(|(_, request)| request.request_id).collect()
}

/// Adds a feed, and returns the stream and the request id of its last subscription too.
fn open(feeds: &mut Feeds, feed: Feed) -> (FeedId, StreamId, u64) {
    let id = feeds.add(feed);
    locate(feeds, id);
    let (stream, request) = sent(feeds).pop().unwrap();
    (id, stream, request.request_id)
}

#[test]
fn thousands_of_feeds_share_few_streams_and_get_only_their_own_changes() {
    let feeds = &mut pooled_feeds(usize::MAX);
    let all = Vec::from_iter((100..3100).map(|ts| (open(feeds, of_first_region()), ts)));
    assert_eq!(BTreeSet::from_iter(all.iter().map(|((_, stream, _), _)| stream)).len(), STREAMS_PER_STORE / 2);
    let events = all.iter().flat_map(|((.., request), ts)| committed(*request, "a", *ts).events).collect();
    feeds.receive(ChangeDataEvent { events, resolved_ts: None });
    for ((id, _, request), ts) in all {
        assert_eq!(feeds.next_changes(id).unwrap(), None);
        feeds.receive(resolved(request, 5000));
        let batch = feeds.next_changes(id).unwrap().unwrap();
        assert_eq!(Vec::from_iter(batch.changes.iter().map(|change| change.commit_ts)), [ts]);
    }
}

#[test]
fn a_subscription_that_the_client_ends_is_cancelled_at_its_store() {
    let feeds = &mut feeds(usize::MAX);
    let [(last, stream, _), (dropped, _, first), (_, _, second)] = [(); 3].map(|()| open(feeds, of_first_region()));
    feeds.remove(dropped);
    feeds.receive(committed(first, "late", 11));
    // A commit without its prewrite.
    let entries = [LogType::Initialized, LogType::Commit].map(|kind| Row { r#type: kind as i32, ..Default::default() });
    feeds.receive(message(second, event::Event::Entries(Entries { entries: entries.into() })));
    assert_eq!(cancelled(feeds), [first, second]);

    let unsent = feeds.add(of_first_region());
    locate(feeds, unsent);
    feeds.remove(unsent);
    assert_eq!(sent(feeds), []);
    feeds.remove(last);
    assert!(feeds.take_wakeups().contains(&Wakeup::Close(stream)));

    let (successor, ..) = open(feeds, of_first_region());
    feeds.stream_failed(stream, &Unreachable::unsent("late"));
    assert_eq!(feeds.lookups(successor).count(), 0);
}

#[test]
fn a_slow_feed_is_suspended_alone_and_resumes_after_its_unread_batch() {
    let feeds = &mut feeds(1000);
    let [(slow, _, slow_request), (fast, _, fast_request)] = [(); 2].map(|()| open(feeds, of_first_region()));
    for ts in 11..100 {
        for request in [slow_request, fast_request] {
            feeds.receive(committed(request, "a", ts));
            feeds.receive(resolved(request, ts));
        }
        assert_eq!(keys(feeds.next_changes(fast).unwrap()), (vec!["a".into()], ts));
        assert!(feeds.usage.buffered <= 1000);
    }
    assert_eq!((cancelled(feeds), feeds.lookups(slow).count()), (vec![slow_request], 0));
    feeds.sender.cluster().seconds.store(60, Ordering::Relaxed);
    assert!(feeds.status(slow).is_some_and(|status| status.is_suspended && status.stalled_for.is_none()));

    assert_eq!(keys(feeds.next_changes(slow).unwrap()), (vec!["a".into()], 11));
    assert_eq!(feeds.next_changes(slow).unwrap(), None);
    locate(feeds, slow);
    assert_eq!(sent(feeds)[0].1.checkpoint_ts, 11);
}

#[test]
fn feeds_share_their_buffer_limit_and_rewind_one_by_one() {
    let feeds = &mut feeds(usize::MAX);
    let all = [(); 10].map(|()| {
        let mut feed = of_first_region();
        feed.set_buffer_limit(10_000);
        open(feeds, feed)
    });
    for (.., request) in all {
        (11..100).for_each(|ts| feeds.receive(committed(request, "a", ts)));
    }
    assert!(feeds.members.values().map(|member| member.feed.buffered_bytes()).sum::<usize>() <= 20_000);
    let (id, _, request) = all[5];
    feeds.receive(resolved(request, 100));
    assert_eq!(cancelled(feeds), [request]);
    let Changes { changes, resolved_ts } = feeds.next_changes(id).unwrap().unwrap();
    assert!(changes.len() > 1 && changes.iter().map(|change| change.commit_ts).eq(11..=resolved_ts));
    locate(feeds, id);
    assert_eq!(sent(feeds)[0].1.checkpoint_ts, resolved_ts);
}

#[test]
fn a_final_error_ends_only_its_feed_after_the_unread_batch() {
    let feeds = &mut feeds(usize::MAX);
    let [(id, _, request), (other, ..)] = [(); 2].map(|()| open(feeds, of_first_region()));
    feeds.receive(resolved(request, 20));
    let error = proto::cdcpb::Error { compatibility: Some(Default::default()), ..Default::default() };
    feeds.receive(message(request, event::Event::Error(error)));
    assert_eq!(keys(feeds.next_changes(id).unwrap()), (vec![], 20));
    assert!(feeds.next_changes(id).is_err() && !feeds.has_ended(other));
}

#[test]
fn the_status_names_the_slowest_region_and_the_uncovered_keys_through_retries() {
    let (feeds, at) = (&mut feeds(usize::MAX), |seconds: u64| timestamp(seconds * 1000, 0));
    let (id, stream, right) = open(feeds, Feed::of_range(7, &(Bytes::from("b")..), at(70), false).unwrap());
    let line = |feeds: &Feeds| feeds.status(id).unwrap().to_string();
    feeds.set_time(at(100));
    let expected = "lag 30.0 s; slowest region 1 at store 1; no subscription from \"b\" to the end";
    assert_eq!(line(feeds), format!("{expected} ({STARTING})"));
    for (request, key, ts) in [(right - 1, "c", at(200)), (right, "x", at(99))] {
        feeds.receive(committed(request, key, ts));
        feeds.receive(resolved(request, ts));
    }
    feeds.next_changes(id).unwrap();
    assert_eq!(
        (line(feeds).as_str(), feeds.stalled().count()),
        ("lag 1.0 s; slowest region 2 at store 2, in its initial scan", 0)
    );

    feeds.stream_failed(stream, &Unreachable::unsent("reset"));
    feeds.sender.cluster().seconds.store(15, Ordering::Relaxed);
    locate(feeds, id);
    let expected = "lag 16.0 s; slowest region 2 at store 2; no subscription from \"m\" to the end";
    assert_eq!(line(feeds), format!("{expected} (store 2 is unreachable: reset)"));
    assert_eq!(feeds.status(id).unwrap().stalled_for, Some(Duration::from_secs(15)));

    let retry = sent(feeds)[0].1.request_id;
    feeds.receive(committed(retry, "x", at(110)));
    feeds.receive(resolved(retry, at(115)));
    assert!(feeds.status(id).is_some_and(|status| status.uncovered.is_empty() && status.stalled_for.is_none()));
}

#[test]
fn a_feed_that_starts_in_the_future_is_not_stalled() {
    let feeds = &mut feeds(usize::MAX);
    open(feeds, of_first_region());
    feeds.sender.cluster().seconds.store(15, Ordering::Relaxed);
    feeds.set_time(9);
    assert_eq!(feeds.stalled().count(), 0);
}

/// Adds a feed of many regions on store 1, and returns the stream of each.
fn open_large(feeds: &mut Feeds) -> (FeedId, Vec<StreamId>) {
    let id = feeds.add(of_first_region());
    let streams = (1..=50).map(|number| {
        let lookup = feeds.lookups(id).next().cloned().unwrap();
        let (start_key, end_key) = (lookup.start.clone(), encode_bytes(&[number]).into());
        let peers = vec![Peer { id: 1, store_id: 1, ..Default::default() }];
        let region = metapb::Region { id: number.into(), start_key, end_key, peers, ..Default::default() };
        let cache = crate::regions::RegionCache::default();
        cache.learn([(region, None)], Duration::ZERO, 0);
        feeds.located(id, &lookup, Ok(cache.locate(&lookup.start, Duration::ZERO)));
        sent(feeds).pop().unwrap().0
    });
    (id, streams.collect())
}

#[test]
fn large_and_resumed_feeds_have_streams_of_their_own() {
    let feeds = &mut pooled_feeds(0);
    let mut taken = BTreeSet::from_iter((0..1000).map(|_| open(feeds, of_first_region()).1));
    let (slow, _, request) = open(feeds, of_first_region());
    feeds.receive(resolved(request, 11));
    feeds.receive(committed(request, "a", 12));
    assert_eq!(cancelled(feeds), [request]);
    feeds.next_changes(slow).unwrap();
    locate(feeds, slow);
    assert!(taken.insert(sent(feeds)[0].0));

    while taken.len() < STREAMS_PER_STORE {
        let (dropped, _) = open_large(feeds);
        feeds.remove(dropped);
        sent(feeds);
        let (_, streams) = open_large(feeds);
        assert!(streams[4..].iter().all(|stream| *stream == streams[4]) && taken.insert(streams[4]), "{streams:?}");
    }
    assert!(open_large(feeds).1.iter().all(|stream| taken.contains(stream)));
}

#[test]
fn the_backlog_of_one_feed_makes_no_other_scan_again() {
    let feeds = &mut feeds(usize::MAX);
    let [(_, _, backlog), (healthy, _, burst), ..] = [(); 100].map(|()| {
        let mut feed = of_first_region();
        feed.set_buffer_limit(100_000);
        open(feeds, feed)
    });
    (11..1000).for_each(|ts| feeds.receive(committed(backlog, "a", ts)));
    (11..=110).for_each(|ts| feeds.receive(committed(burst, "a", ts)));
    assert!(feeds.usage.buffered <= 100_000);
    feeds.receive(resolved(burst, 200));
    assert_eq!(keys(feeds.next_changes(healthy).unwrap()), (vec!["a".into(); 100], 200));
}

#[test]
fn rows_count_as_progress_only_during_the_initial_scan() {
    let feeds = &mut feeds(usize::MAX);
    let (.., request) = open(feeds, of_first_region());
    for stalled in [0, 1] {
        feeds.sender.cluster().seconds.fetch_add(15, Ordering::Relaxed);
        feeds.receive(committed(request, "a", 11));
        assert_eq!(feeds.stalled().count(), stalled);
        let entries = vec![Row { r#type: LogType::Initialized as i32, ..Default::default() }];
        feeds.receive(message(request, event::Event::Entries(Entries { entries })));
    }
}

#[test]
fn a_few_feeds_share_no_stream() {
    let (feeds, mut taken) = (&mut pooled_feeds(0), BTreeSet::new());
    for _ in 0..6 {
        assert!(BTreeSet::from_iter(open_large(feeds).1).into_iter().all(|stream| taken.insert(stream)));
        assert!(taken.insert(open(feeds, of_first_region()).1));
    }
}

#[test]
fn a_status_counts_errors_by_cause_and_shows_the_initial_scan() {
    let feeds = &mut feeds(usize::MAX);
    let (id, _, request) = open(feeds, Feed::of_range(7, &.., 10, false).unwrap());
    assert_eq!(feeds.status(id).unwrap().regions, 2);
    let moved = proto::cdcpb::Error { not_leader: Some(Default::default()), ..Default::default() };
    feeds.receive(message(request, event::Event::Error(moved)));
    assert_eq!(feeds.status(id).unwrap().regions, 1);
    locate(feeds, id);
    let (stream, _) = sent(feeds).pop().unwrap();
    feeds.stream_failed(stream, &Unreachable::unsent("gone"));
    let expected = FeedErrors { not_leader: 1, store_unreachable: 1, ..FeedErrors::default() };
    assert_eq!(feeds.status(id).unwrap().errors, expected);

    let (id, _, request) = open(feeds, of_first_region());
    feeds.receive(committed(request, "a", 11));
    assert!(feeds.status(id).unwrap().to_string().contains("at store 1, in its initial scan"));
    let entries = vec![Row { r#type: LogType::Initialized as i32, ..Default::default() }];
    feeds.receive(message(request, event::Event::Entries(Entries { entries })));
    assert!(!feeds.status(id).unwrap().slowest_region.unwrap().is_in_initial_scan);
}

#[test]
fn feeds_on_one_range_resolve_a_lock_once_in_a_round() {
    let feeds = &mut feeds(usize::MAX);
    let ids = [(); 2].map(|()| {
        let (id, _, request) = open(feeds, of_first_region());
        let lock = Row { r#type: LogType::Prewrite as i32, start_ts: 11, key: "a".into(), ..Default::default() };
        feeds.receive(message(request, event::Event::Entries(Entries { entries: vec![lock] })));
        id
    });
    for now in [20, 30] {
        feeds.set_time(now);
        assert_eq!(ids.map(|id| feeds.claim_locks_before(id, now).len()), [1, 0]);
    }
}

//! Requested progress notifications. Kubernetes relies on them if the reported version has etcd's fixes of them.

use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_create_request::FilterType;
use tokio::task::JoinSet;

use super::*;

impl Watches {
    /// Does not wait for the response, so that the next request finds the watch still catching up.
    async fn begin(&mut self, request: WatchCreateRequest) {
        let request_union = Some(RequestUnion::CreateRequest(request));
        self.requests.as_ref().unwrap().send(WatchRequest { request_union }).await.unwrap();
    }

    /// Requests progress. Returns the sorted revisions of the events before the notification, and its own.
    async fn progress(&mut self) -> (Vec<i64>, i64) {
        let mut response = self.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
        let mut revisions = Vec::new();
        while response.watch_id != -1 {
            revisions.extend(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
            response = self.next().await;
        }
        revisions.sort_unstable();
        (revisions, response.header.unwrap().revision)
    }
}

#[tokio::test]
async fn an_empty_scheduler_reports_the_tested_version_and_a_size_to_divide_by() {
    let scheduler = TestScheduler::start().await;
    let status = MaintenanceClient::new(scheduler.channel().await).status(StatusRequest {}).await.unwrap().into_inner();
    assert!(status.version == "3.5.13" && status.db_size > 0, "{status:?}");
}

/// etcd fixed this in 3.5.8.
#[tokio::test(flavor = "multi_thread")]
async fn progress_does_not_overtake_the_events_of_a_lagging_watch() {
    let scheduler = TestScheduler::start().await;
    let (mut kv, mut watches) = (KvClient::new(scheduler.channel().await), Watches::open(&scheduler).await);
    // Each event is a batch of its own.
    for _ in 2..=20 {
        kv.put(put("a", vec![0; 1 << 20])).await.unwrap();
    }
    watches.create(create("idle")).await;
    watches.begin(WatchCreateRequest { start_revision: 1, ..create("a") }).await;
    assert_eq!(watches.progress().await, (Vec::from_iter(2..=20), 20));
}

/// etcd fixed this in 3.5.13.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_watch_without_events_gets_progress_on_every_request() {
    let scheduler = TestScheduler::start().await;
    KvClient::new(scheduler.channel().await).put(put("a", "")).await.unwrap();
    let filtered = WatchCreateRequest { filters: vec![FilterType::Noput.into()], ..create("a") };
    for request in [create("idle"), filtered] {
        for start_revision in 0..=3 {
            let mut watches = Watches::open(&scheduler).await;
            watches.begin(WatchCreateRequest { start_revision, ..request.clone() }).await;
            for _ in 0..2 {
                assert_eq!(watches.progress().await, (vec![], 2), "from {start_revision}");
            }
        }
    }
}

/// A client resumes after the notification's revision, so an older one than its last event's would repeat events.
#[tokio::test(flavor = "multi_thread")]
async fn progress_during_writes_follows_exactly_the_events_up_to_its_revision() {
    let scheduler = TestScheduler::start().await;
    let (mut watches, mut writers) = (Watches::open(&scheduler).await, JoinSet::new());
    let keys = ["a", "b", "c", "d"];
    for key in keys {
        watches.create(create(key)).await;
    }
    for key in keys {
        let mut kv = KvClient::new(scheduler.channel().await);
        writers.spawn(async move { while kv.put(put(key, "")).await.is_ok() {} });
    }
    let mut previous = 1;
    while previous < 500 {
        assert!(writers.try_join_next().is_none(), "a write has failed");
        let (events, revision) = watches.progress().await;
        assert_eq!(events, Vec::from_iter(previous + 1..=revision));
        previous = revision;
    }
}

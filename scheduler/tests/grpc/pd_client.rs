//! The calls of PD's current Go client: batched region lookups, external timestamps, splits with scattering, health.

use proto::meta_storagepb::GetRequest;
use proto::meta_storagepb::metastorage_client::MetaStorageClient;
use proto::pdpb::*;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::common::*;

/// The responses to these requests, which share one stream.
async fn query(scheduler: &TestScheduler, requests: Vec<QueryRegionRequest>) -> Vec<QueryRegionResponse> {
    let stream = scheduler.client().await.query_region(tokio_stream::iter(requests)).await;
    let (mut stream, mut responses) = (stream.unwrap().into_inner(), Vec::new());
    while let Some(response) = stream.message().await.unwrap() {
        responses.push(response);
    }
    responses
}

fn error_of(header: &Option<ResponseHeader>) -> &str {
    header.as_ref().expect("every response has a header").error.as_ref().map_or("", |error| &error.message)
}

#[tokio::test]
async fn a_batch_finds_regions_by_key_by_previous_key_and_by_id() {
    let scheduler = TestScheduler::bootstrapped().await;
    scheduler.report(heartbeat(region(2, ("m", ""), 1), 3)).await;
    let by_key = QueryRegionRequest {
        header: header(),
        keys: vec!["z".into(), "".into(), "m".into()],
        prev_keys: vec!["a".into(), "m".into()],
        ..Default::default()
    };
    let by_id = QueryRegionRequest { header: header(), ids: vec![99, 2, 0], ..Default::default() };
    let responses = query(&scheduler, vec![by_key, by_id]).await;

    assert_eq!((&responses[0].key_id_map, &responses[0].prev_key_id_map), (&vec![2, 1, 2], &vec![0, 1]));
    let found = responses[0].regions_by_id.values().map(|found| found.region.clone().unwrap());
    assert_eq!(found.collect::<Vec<_>>(), first_regions());
    assert_eq!(Vec::from_iter(responses[1].regions_by_id.keys()), [&2], "an unknown id has no entry");
    assert_eq!(responses[1].regions_by_id[&2].leader, Some(peer(2, 3)));
}

#[tokio::test]
async fn a_rejected_batch_leaves_the_stream_open() {
    let batch = |ids| QueryRegionRequest { ids: vec![1; ids], keys: vec!["a".into()], ..Default::default() };
    let responses = query(&TestScheduler::bootstrapped().await, vec![batch(10_000), batch(9_999)]).await;
    assert!(error_of(&responses[0].header).contains("the limit is 10000"), "{:?}", responses[0]);
    assert_eq!((error_of(&responses[1].header), &responses[1].key_id_map), ("", &vec![1]));

    let early = query(&TestScheduler::start().await, vec![batch(1)]).await.remove(0);
    assert_eq!(early.header.unwrap().error.unwrap().r#type(), ErrorType::NotBootstrapped);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_follower_forwards_region_queries_and_meta_storage() {
    let leader = TestScheduler::bootstrapped().await;
    let follower = TestScheduler::start_joining(&leader).await;
    let request = QueryRegionRequest { header: header(), keys: vec!["z".into()], ..Default::default() };
    assert_eq!(query(&follower, vec![request]).await[0].key_id_map, [2]);
    let get = GetRequest { key: "k".into(), ..Default::default() };
    assert_eq!(MetaStorageClient::new(follower.channel().await).get(get).await.unwrap().get_ref().count, 0);
}

#[tokio::test]
async fn the_external_timestamp_only_grows_stays_in_the_past_and_is_durable() {
    let scheduler = TestScheduler::bootstrapped().await;
    let get = async |scheduler: &TestScheduler| {
        let request = GetExternalTimestampRequest { header: header() };
        scheduler.client().await.get_external_timestamp(request).await.unwrap().into_inner().timestamp
    };
    let set = async |timestamp| {
        let request = SetExternalTimestampRequest { header: header(), timestamp };
        let response = scheduler.client().await.set_external_timestamp(request).await.unwrap();
        error_of(&response.get_ref().header).to_owned()
    };
    assert_eq!(get(&scheduler).await, 0);
    assert_eq!(set(500).await, "");
    assert!(set(500).await.contains("must be greater"));
    assert!(set(499).await.contains("must be greater"));
    assert!(set(storage::mvcc::timestamp(2_000_000, 0)).await.contains("in the future"));
    assert_eq!(get(&scheduler.restart().await).await, 500);
}

#[tokio::test]
async fn regions_are_split_and_then_scattered() {
    let scheduler = TestScheduler::bootstrapped().await;
    let key = encode_bound(b"t");
    // A lagging peer keeps the scattering unfinished, so that it can be seen.
    let whole = RegionHeartbeatRequest { pending_peers: vec![peer(2, 3)], ..heartbeat(region(2, ("m", ""), 1), 1) };
    scheduler.report(whole.clone()).await;
    let mut client = scheduler.client().await;
    let request = |group: String| SplitAndScatterRegionsRequest {
        header: header(),
        split_keys: vec![key.clone()],
        group,
        retry_limit: 0,
    };
    let rejected = client.split_and_scatter_regions(request("g".repeat(100_000))).await.unwrap().into_inner();
    assert!(error_of(&rejected.header).contains("group"), "{rejected:?}");
    assert_eq!(scheduler.report(whole.clone()).await.split_region, None);

    let store = async {
        while scheduler.report(whole.clone()).await.split_region.is_none() {}
        let (mut left, mut right) = (region(2, ("m", ""), 2), region(7, ("", ""), 2));
        (left.end_key, right.start_key) = (key.clone(), key.clone());
        scheduler.scheduler_client().await.report_batch_split(vec![left, right]).await.unwrap();
    };
    let (response, ()) = tokio::join!(client.split_and_scatter_regions(request("load".into())), store);
    let response = response.unwrap().into_inner();
    assert_eq!((response.split_finished_percentage, response.scatter_finished_percentage), (100, 100));
    assert_eq!(response.regions_id, [7]);
    let operator = client.get_operator(GetOperatorRequest { header: header(), region_id: 7 }).await.unwrap();
    assert_eq!(operator.get_ref().desc, "scatter-region");
}

#[tokio::test]
async fn a_health_watch_of_an_unknown_service_stays_open_until_the_scheduler_stops() {
    let scheduler = TestScheduler::start().await;
    let mut client = HealthClient::new(scheduler.channel().await);
    let request = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let mut watches = Vec::new();
    for (service, status) in [("other", ServingStatus::ServiceUnknown), ("pdpb.PD", ServingStatus::Serving)] {
        let mut watch = client.watch(request(service)).await.unwrap().into_inner();
        assert_eq!(watch.message().await.unwrap().unwrap().status(), status);
        watches.push(watch);
    }
    assert_eq!(client.check(request("")).await.unwrap().get_ref().status(), ServingStatus::Serving);
    assert_eq!(client.check(request("other")).await.unwrap_err().code(), Code::NotFound);
    for watch in &mut watches {
        // The calls above came later on the same connection, so the end of a closed watch would be here by now.
        tokio::select! {
            biased;
            ended = watch.message() => panic!("the watch has ended: {ended:?}"),
            () = std::future::ready(()) => {}
        }
    }
    scheduler.stop().await;
    for mut watch in watches {
        assert_eq!(watch.message().await.unwrap(), None);
    }
}

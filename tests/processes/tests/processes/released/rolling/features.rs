//! The features of each data format during and after an upgrade, and what `tinykv-ctl status` says meanwhile.

use client::Client;
use proto::featurepb::ExactSplits;
use proto::format;
use proto::kvrpcpb::{Mutation, Op, PessimisticLockRequest};
use storage::codec::encode_bytes;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member, rpc};

use super::{BOUND, Release, Version, exchanges, options, store_id};

const SHARED_KEY: &str = "lock/shared";

/// Asks the first store for a shared lock, and returns its errors.
async fn lock_shared(cluster: &Cluster, client: &Client) -> String {
    let ts = client.transactions().snapshot().await.expect("a timestamp").ts();
    let mutation = Mutation { op: Op::SharedPessimisticLock as i32, key: SHARED_KEY.into(), ..Default::default() };
    wait_until("a response to a shared lock", BOUND, || async {
        exchanges::lead(cluster, Version::Current, SHARED_KEY, 0).await;
        let request = PessimisticLockRequest {
            context: Some(cluster.locate(&encode_bytes(SHARED_KEY.as_bytes())).await.context()),
            mutations: vec![mutation.clone()],
            primary_lock: "lock/primary".into(),
            start_version: ts,
            for_update_ts: ts,
            lock_ttl: 1000,
            ..Default::default()
        };
        let response = rpc::store_client(cluster.store_addr(0)).await?.kv_pessimistic_lock(request).await;
        let response = response.map_err(|status| status.to_string())?.into_inner();
        match response.region_error {
            Some(error) => Err(format!("{error:?}")),
            None => Ok(response.errors.iter().map(|error| format!("{error:?}\n")).collect()),
        }
    })
    .await
}

async fn wait_for_status(cluster: &Cluster, what: &str, is_right: impl Fn(&str) -> bool) {
    wait_until(&format!("`status` to show {what}"), BOUND, || async {
        let status = Version::Current.try_ctl(cluster, &["status"]).await?;
        // Long lines are wrapped.
        if is_right(&status.split_whitespace().collect::<Vec<_>>().join(" ")) { Ok(()) } else { Err(status) }
    })
    .await;
}

pub async fn wait_for_no_problem(cluster: &Cluster) {
    wait_until("`status` to show no problem", BOUND, || async {
        let status = Version::Current.try_ctl(cluster, &["--json", "status"]).await?;
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        status.get("problems").map_or(Ok(()), |problems| Err(problems.to_string()))
    })
    .await;
}

/// Checks a cluster in which some members run the release: it has exactly the features of that release.
pub async fn assert_off(release: Release, cluster: &Cluster, client: &Client) {
    let (mut stores, mut schedulers) = (Vec::new(), 0);
    for member in cluster.members().into_iter().filter(|member| !cluster.is_current(*member)) {
        if let Member::Store(number) = member {
            stores.push(store_id(cluster, number).await);
        } else {
            schedulers += 1;
        }
    }
    stores.sort_unstable();
    let stores: Vec<String> = stores.iter().map(|id| format!("store {id}")).collect();
    let names_them = |status: &str| {
        let listed = status.split_once("Upgrade or remove ").and_then(|(_, rest)| rest.split('.').next());
        let (named_stores, named_schedulers): (Vec<_>, Vec<_>) =
            listed.into_iter().flat_map(|list| list.split(", ")).partition(|name| name.starts_with("store"));
        named_stores == stores && named_schedulers.len() == schedulers
    };
    match cluster.is_current(Member::Scheduler(cluster.leading_scheduler().await)) {
        // No feature waits for the remaining members.
        _ if release.format == format::CURRENT => wait_for_no_problem(cluster).await,
        true => wait_for_status(cluster, &format!("{stores:?} and {schedulers} schedulers"), names_them).await,
        // To this leader, every member supports the newest format.
        false if release.format > format::FIRST => {}
        // The leadership may move to an upgraded scheduler at any time.
        false => {
            let is_right = |status: &str| status.contains("leader runs an earlier release") || names_them(status);
            wait_for_status(cluster, "the outdated leader", is_right).await;
        }
    }

    if release.format > format::FIRST {
        assert_second_format_works(cluster, client, &format!("mixed-{}-{schedulers}", stores.len())).await;
        assert_eq!(client.scheduler().get_features().await.expect("the features").format, release.format);
        return;
    }
    // Even the operator's request does not start exact splits. A released leader rejects it.
    let features = match client.scheduler().set_exact_splits(ExactSplits::On).await {
        Ok(features) => features,
        Err(_) => client.scheduler().get_features().await.expect("the features"),
    };
    assert_eq!((features.format, features.exact_splits), (format::FIRST, false));
    let error = Version::Current.try_ctl(cluster, &["keyspace", "create", "early"]).await.expect_err("a keyspace");
    assert!(error.contains("upgrade"), "{error}");
    if cluster.is_current(Member::Store(0)) {
        let errors = lock_shared(cluster, client).await;
        assert!(errors.contains("shared locks need data format 2"), "{errors}");
    }
}

pub async fn wait_for_current_format(client: &Client) {
    wait_until("the cluster format to rise", BOUND, || async {
        let features = client.scheduler().get_features().await.map_err(|error| error.to_string())?;
        if features.format == format::CURRENT { Ok(()) } else { Err(format!("{features:?}")) }
    })
    .await;
}

/// Checks a cluster whose last member was upgraded.
pub async fn assert_on(cluster: &Cluster, client: &Client) {
    wait_for_no_problem(cluster).await;
    wait_for_current_format(client).await;
    assert_second_format_works(cluster, client, "late").await;
}

async fn assert_second_format_works(cluster: &Cluster, client: &Client, new_keyspace: &str) {
    assert!(client.scheduler().set_exact_splits(ExactSplits::On).await.expect("the setting").exact_splits);
    Version::Current.ctl(cluster, &["keyspace", "create", new_keyspace]).await;
    let keyspace = client.in_keyspace(new_keyspace).await.expect("the keyspace").raw();
    keyspace.put("key", "value").await.expect("put");
    assert_eq!(keyspace.get("key").await.expect("get"), Some("value".into()));
    wait_until("a shared lock", BOUND, || async {
        Some(lock_shared(cluster, client).await).filter(|errors| !errors.is_empty()).map_or(Ok(()), Err)
    })
    .await;
}

/// A store of 97be2a8 looks the same to the others: it sends heartbeats, and none of its Raft messages arrive.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
async fn status_shows_a_running_store_that_the_others_do_not_hear() {
    let cluster = Cluster::start_with_proxies(options(1)).await;
    let mut receivers = [store_id(&cluster, 0).await, store_id(&cluster, 1).await];
    receivers.sort_unstable();
    let problem = format!("Store {} is running, but its Raft messages do not reach", store_id(&cluster, 2).await);
    let names_both = |status: &str| {
        let listed = status.split_once(&problem).and_then(|(_, rest)| rest.split('.').next()).unwrap_or_default();
        listed.split([' ', ',']).filter_map(|word| word.parse::<u64>().ok()).eq(receivers)
    };
    (0..2).for_each(|number| cluster.cut_stores_from_store(number, &[2]));
    wait_for_status(&cluster, &problem, names_both).await;
    (0..2).for_each(|number| cluster.cut_stores_from_store(number, &[]));
    wait_for_no_problem(&cluster).await;
}

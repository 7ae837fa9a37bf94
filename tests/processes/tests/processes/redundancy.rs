//! `can-stop`, `/ready` and health agree while members die and are replaced.

use std::time::Duration;

use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member, Options, TIMEOUT};

use crate::healing::id_and_regions;

const BOUND: Duration = Duration::from_secs(120);

/// The reason of a command that must say no.
fn refusal(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = ctl(cluster, arguments);
    assert!(output.status.code() == Some(1) && output.stdout.starts_with(b"no: "), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_replacement_is_ready_only_when_the_regions_are_whole() {
    let mut cluster = Cluster::prepare(Options::default().stores(4).scheduler_args(Vec::new()));
    cluster.start_scheduler().await;
    (0..3).for_each(|store| cluster.start_store(store));
    cluster.wait_serving(TIMEOUT).await;
    for key in 1..20 {
        run(&cluster, &["region", "split", &format!("{key:02}")]);
    }
    assert_eq!(run_json(&cluster, &["store", "can-stop", "--wait", "1m"])["can_stop"], true);
    let [survivor, lost] =
        [id_and_regions(&cluster, 0).await, id_and_regions(&cluster, 1).await].map(|it| it.0.to_string());
    refusal(&cluster, &["store", "can-stop", &survivor, &lost]);

    cluster.stop_store(1).await;
    refusal(&cluster, &["store", "can-stop", &survivor]);
    run(&cluster, &["store", "remove", &lost, "--force"]);
    wait_until("health to name the risk", BOUND, || async {
        let text = String::from_utf8_lossy(&ctl(&cluster, &["health"]).stdout).into_owned();
        text.contains("warning region-at-risk").then_some(()).ok_or(text)
    })
    .await;

    cluster.start_store(3);
    wait_until("the replacement to be ready", BOUND, || cluster.probe_ready(Member::Store(3))).await;
    assert_eq!(id_and_regions(&cluster, 3).await.1, cluster.regions().await.len());
    run(&cluster, &["store", "can-stop", &survivor, "--wait", "1m"]);
    cluster.kill_store(2);
    refusal(&cluster, &["store", "can-stop", &survivor]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn no_second_scheduler_can_stop_until_the_first_is_back() {
    let mut cluster = Cluster::start_with(Options::default().schedulers(3)).await;
    run(&cluster, &["scheduler", "member", "can-stop", "--wait", "1m"]);
    let follower = (cluster.leading_scheduler().await + 1) % 3;
    cluster.kill_scheduler_number(follower);
    assert!(refusal(&cluster, &["scheduler", "member", "can-stop"]).contains("does not respond"));
    run(&cluster, &["scheduler", "member", "can-stop", &cluster.scheduler_addrs()[follower], "--wait", "1m"]);
    cluster.start_scheduler_number(follower).await;
    run(&cluster, &["scheduler", "member", "can-stop", "--wait", "1m"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_store_counts_as_stopped_while_it_still_transfers_its_leaders() {
    let mut cluster = Cluster::start_with_proxies(Options::default().stable_leaders()).await;
    run(&cluster, &["store", "can-stop", "--wait", "1m"]);
    let stopping = cluster.number_of(&cluster.locate(b"").await.address);
    let other = id_and_regions(&cluster, (stopping + 1) % 3).await.0.to_string();
    // Its transfers cannot finish, so it keeps running and reporting for two seconds.
    let proxies = (0..3).map(|store| cluster.proxy(Member::Store(store)));
    proxies.for_each(|proxy| proxy.slow_down(u32::MAX, Duration::from_millis(600)));
    let pid = cluster.store_pid(stopping).expect("it runs").to_string();
    assert!(std::process::Command::new("kill").args(["-TERM", &pid]).status().expect("run kill").success());
    let reason = refusal(&cluster, &["store", "can-stop", &other]);
    assert!(reason.contains("is shutting down"), "{reason}");
    assert!(cluster.wait_store_end(stopping).await.success());
}

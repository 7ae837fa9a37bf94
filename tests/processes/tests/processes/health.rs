//! `tinykv-ctl health` and `status` while members die and return.

use std::time::Duration;

use serde_json::{Value, json};
use test_cluster::ctl::{ctl, run_json};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options};

/// Waits until `health` lists exactly these kinds, and checks its exit code.
async fn wait_for_problems(cluster: &Cluster, kinds: &[&str]) -> Vec<Value> {
    wait_until(&format!("the problems {kinds:?}"), Duration::from_secs(60), || async {
        let output = ctl(cluster, &["--json", "health"]);
        let problems: Vec<Value> = serde_json::from_slice(&output.stdout).expect("a list");
        if !problems.iter().filter_map(|problem| problem["kind"].as_str()).eq(kinds.iter().copied()) {
            return Err(format!("{problems:?}"));
        }
        assert_eq!(output.status.code(), Some(i32::from(!kinds.is_empty())), "{output:?}");
        Ok(problems)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=processes"]
async fn dead_schedulers_and_lost_quorums_decide_the_exit_codes() {
    let mut cluster = Cluster::start_with(Options::default().schedulers(3)).await;
    wait_for_problems(&cluster, &[]).await;

    let follower = (cluster.leading_scheduler().await + 1) % 3;
    cluster.kill_scheduler_number(follower);
    let problems = wait_for_problems(&cluster, &["scheduler-unreachable"]).await;
    assert_eq!(
        run_json(&cluster, &["status"])["problems"]["list"],
        json!(problems),
        "a warning does not fail `status`"
    );
    let members = run_json(&cluster, &["scheduler", "member", "list"]);
    let dead = members.as_array().expect("a list").iter().find(|member| member["state"] == "Unreachable");
    assert_eq!(dead.expect("a dead member")["address"], cluster.scheduler_addrs()[follower]);
    cluster.start_scheduler_number(follower).await;

    (1..3).for_each(|number| cluster.kill_store(number));
    wait_for_problems(&cluster, &["region-no-quorum", "store-disconnected", "store-disconnected"]).await;
    let output = ctl(&cluster, &["--json", "status"]);
    let status: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(output.status.code(), Some(1), "{status}");
    assert!(status["problems"]["message"].as_str().expect("text").contains("without a quorum"), "{status}");
    assert_eq!(status["stores"].to_string().matches("Disconnected").count(), 2, "{status}");

    (1..3).for_each(|number| cluster.start_store(number));
    wait_for_problems(&cluster, &[]).await;
    (0..2).for_each(|number| cluster.kill_scheduler_number(number));
    wait_for_problems(&cluster, &["no-scheduler-leader"]).await;
}

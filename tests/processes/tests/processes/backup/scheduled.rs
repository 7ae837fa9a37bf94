//! The command of a scheduled job, with encryption and its JSON summary.

use serde_json::{Value, json};

use super::*;

async fn summary(run: Run, code: i32) -> Value {
    let output = run.ends_with(code).await;
    serde_json::from_str(output.lines().find(|line| line.starts_with('{')).expect(&output)).expect(&output)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn encrypted_runs_prune_and_never_resume_a_killed_one() {
    let (source, target) = tokio::join!(cluster_of(1), cluster_of(1));
    let (client, dest) = (source.client().await, destination(&source));
    let [key_file, other_key] = ["backup.key", "other.key"].map(|name| source.folder().join(name));
    for path in [&key_file, &other_key] {
        Run::start(&source, "backup-key", path, &[]).ends_with(0).await;
    }
    let [key_file, other_key] = [&key_file, &other_key].map(|path| path.to_str().expect("UTF-8"));
    let flags = ["--keep", "2", "--json", "--key-file", key_file];
    load(&client, pairs(0..100, "first", 1000)).await;
    let killed = Run::start(&source, "backup", &dest, &[&flags[..], &["--rate-limit", "1KB"]].concat());
    killed.timestamp().await;
    killed.kill();

    for (night, (kind, kept, deleted)) in
        [("full", 1, 0), ("incremental", 2, 0), ("full", 3, 0), ("incremental", 2, 1)].into_iter().enumerate()
    {
        load(&client, pairs(100 + night..101 + night, "later", 10)).await;
        let found = summary(Run::start(&source, "backup", &dest, &flags), 0).await;
        let backup = &found["backup"];
        assert_eq!(
            json!([found["ok"], backup["type"], backup["encrypted"], backup["contents"]["transactional"]["keys"]]),
            json!([true, kind, true, 101 + night])
        );
        assert_eq!((&found["kept"], found["deleted_chains"].as_array().map(Vec::len)), (&json!(kept), Some(deleted)));
    }
    let failure =
        summary(Run::start(&source, "backup", &dest, &["--keep=2", "--json", "--key-file", other_key]), 1).await;
    assert!(failure["ok"] == false && failure["error"].to_string().contains("wrong key"), "{failure}");
    let verify = ["--verify", "--json", "--key-file", key_file, "--keyspace=shop"];
    let verified = summary(Run::start(&source, "backup", &dest, &verify), 0).await;
    assert!(
        verified["verified"][1]["number"] == 2 && verified["notes"].to_string().contains("no effect"),
        "{verified}"
    );
    let record = format!("{}scheduled/cluster", proto::BACKUP_RECORD_PREFIX);
    assert!(client.scheduler().etcd_get(record.into()).await.expect("read").is_some());

    Run::start(&target, "restore", &dest, &["--key-file", key_file]).ends_with(0).await;
    assert_same(&transactional(&target.client().await).await, &transactional(&client).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collapse_and_a_failure_to_prune_are_health_problems_until_their_job_clears_them() {
    use std::os::unix::fs::PermissionsExt;
    let cluster = cluster_of(1).await;
    let (client, dest) = (cluster.client().await, destination(&cluster));
    let run = async |dest: &Path, flags: &[&str], code| {
        let flags = [&["--keep=1", "--json"], flags].concat();
        let found = summary(Run::start(&cluster, "backup", dest, &flags), code).await;
        let problems = client.scheduler().get_health().await.expect("health").problems.into_iter();
        let kinds = Vec::from_iter(problems.map(|problem| problem.kind).filter(|kind| kind.starts_with("backup-")));
        json!([found["deleted_chains"].as_array().map(Vec::len), kinds])
    };
    load(&client, pairs(0..1, "only", 10)).await;
    assert_eq!(run(&dest, &[], 0).await, json!([0, []]));
    client.transactions().load([(key(0), None)]).await.expect("delete");
    assert_eq!(run(&dest, &[], 0).await, json!([0, ["backup-shrunk"]]));
    assert_eq!(run(&cluster.folder().join("other"), &[], 0).await, json!([0, ["backup-shrunk"]]));
    assert_eq!(run(&dest, &["--accept-shrink", "--dry-run"], 0).await, json!([2, ["backup-shrunk"]]));

    let set_mode = |mode| std::fs::set_permissions(dest.join("chain-000001"), PermissionsExt::from_mode(mode));
    set_mode(0o500).expect("protect the chain");
    assert_eq!(run(&dest, &["--accept-shrink"], 3).await, json!([null, ["backup-unpruned"]]));
    set_mode(0o700).expect("release the chain");
    assert_eq!(run(&dest, &[], 0).await, json!([3, []]));
}

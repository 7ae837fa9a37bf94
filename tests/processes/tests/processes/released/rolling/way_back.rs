//! What the released programs do after an upgrade, and how an operator undoes the upgrade of one member.

use std::path::Path;
use std::process::Command;

use proto::format::{CURRENT, FIRST};
use test_cluster::process::Process;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member};

use super::features::{wait_for_current_format, wait_for_no_problem};
use super::{
    BOUND, Release, Version, assert_equal_replicas, connect, exchanges, options, released_programs, start,
    start_traffic, stop, store_id, upgrade,
};

const STORE: Member = Member::Store(2);
const SCHEDULER: Member = Member::Scheduler(2);

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("run cp").success());
}

/// Runs the released program in the place of a stopped member, and checks that it fails with these words.
async fn assert_refused(release: Release, cluster: &Cluster, member: Member, directory: &Path, words: &str) {
    let (name, mut arguments) = cluster.command_of(member);
    let mut set = |flag: &str, value: String| {
        let position = arguments.iter().position(|argument| argument == flag).expect("the flag");
        arguments[position + 1] = value;
    };
    set("--data-dir", directory.display().to_string());
    if directory.ends_with("empty") {
        // A new member may not take the address of an existing one.
        set("--addr", test_cluster::ports::free_address());
    }
    let log = tempfile::NamedTempFile::new_in(cluster.folder()).expect("a log file");
    let mut process = Process::spawn(name, &Version::Released(release).program(name), &arguments, log.path());
    let output = wait_until(&format!("the released {name} to refuse {}", directory.display()), BOUND, || {
        let (status, output) = (process.exit_status(), std::fs::read_to_string(log.path()).expect("read the log"));
        async move { if status.is_some_and(|status| !status.success()) { Ok(output) } else { Err(output) } }
    })
    .await;
    assert!(output.contains(words), "{output}");
}

pub async fn is_closed_after_the_upgrade(release: Release) {
    let mut cluster = Cluster::start_from(&released_programs(release), options(3)).await;
    let (client, folder) = (connect(&cluster).await, cluster.folder().to_owned());
    let old_copy = |member| folder.join(format!("copy of {member:?}"));
    client.raw().put("key", "value").await.expect("put");
    for member in [STORE, SCHEDULER] {
        stop(&mut cluster, member).await;
        copy(&cluster.directory_of(member), &old_copy(member));
        start(&mut cluster, member).await;
    }
    cluster.wait_serving(BOUND).await;
    for member in cluster.members() {
        upgrade(&mut cluster, member).await;
    }
    wait_for_current_format(&client).await;

    let empty = cluster.folder().join("empty");
    let too_old = &format!("supports data format {}, but the cluster has format {CURRENT}", release.format)[..];
    let (about_store, about_scheduler) = match release.format {
        FIRST => ("this version does not know; use the version that wrote it", "this program writes 1"),
        _ => ("a newer version", "a newer release"),
    };
    for (member, about_upgraded, about_copy) in
        [(STORE, about_store, "was copied"), (SCHEDULER, about_scheduler, too_old)]
    {
        stop(&mut cluster, member).await;
        assert_refused(release, &cluster, member, &cluster.directory_of(member), about_upgraded).await;
        assert_refused(release, &cluster, member, &empty, too_old).await;
        std::fs::remove_dir_all(&empty).expect("remove the directory");
        assert_refused(release, &cluster, member, &old_copy(member), about_copy).await;
        start(&mut cluster, member).await;
    }
    exchanges::lead(&cluster, Version::Current, "key", 2).await;
    assert_eq!(client.raw().get("key").await.expect("get"), Some("value".into()));
    wait_for_no_problem(&cluster).await;
}

/// Upgrades every member under load, then returns each to the release with its directory.
pub async fn is_open_within_a_format(release: Release) {
    let released = released_programs(release);
    let mut cluster = Cluster::start_from(&released, options(3)).await;
    exchanges::prepare(release, &cluster).await;
    let traffic = start_traffic(&cluster).await;
    for programs in [None, Some(released.as_path())] {
        for member in cluster.members() {
            stop(&mut cluster, member).await;
            cluster.set_programs(member, programs);
            cluster.start_member(member).await;
            wait_until(&format!("{member:?} to be ready"), BOUND, || cluster.probe_ready(member)).await;
            traffic.wait_for_progress(1).await;
        }
    }
    traffic.finish().await;
    assert_equal_replicas(cluster).await;
}

pub async fn is_open_before_the_format_rises(release: Release) {
    // The scheduler has to rebuild replicas.
    let options = options(3).scheduler_args(Vec::new());
    let mut cluster = Cluster::start_from(&released_programs(release), options).await;
    let client = connect(&cluster).await;
    client.raw().put("key", "value").await.expect("put");
    // An upgraded scheduler leads, and sends its state to the released one.
    for member in [Member::Scheduler(0), Member::Scheduler(1), SCHEDULER, STORE] {
        upgrade(&mut cluster, member).await;
    }
    let (members, _) = client.scheduler().get_members().await.expect("the schedulers");
    let address = cluster.scheduler_addrs().swap_remove(2);
    let scheduler = members.iter().find(|member| member.address() == Some(&address)).expect("the third scheduler");
    let (scheduler, store) = (scheduler.member_id.to_string(), store_id(&cluster, 2).await.to_string());

    for (member, removal) in
        [(SCHEDULER, ["scheduler", "member", "remove", &scheduler]), (STORE, ["store", "remove", &store, "--force"])]
    {
        stop(&mut cluster, member).await;
        Version::Current.ctl(&cluster, &removal).await;
        std::fs::remove_dir_all(cluster.directory_of(member)).expect("remove the directory");
        cluster.set_programs(member, Some(&released_programs(release)));
        start(&mut cluster, member).await;
    }
    exchanges::lead(&cluster, Version::Released(release), "key", 2).await;
    assert_eq!(client.raw().get("key").await.expect("get"), Some("value".into()));

    // The released scheduler counts for the quorum.
    cluster.kill_scheduler_number(0);
    wait_until("a timestamp from two schedulers", BOUND, || async {
        client.scheduler().tso(1).await.map_err(|error| error.to_string())
    })
    .await;
    cluster.assert_running();
}

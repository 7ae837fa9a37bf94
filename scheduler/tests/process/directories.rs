//! An operator's mistakes with the data directories of three schedulers.

use std::path::Path;
use std::process::Command;

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use super::group::{Group, browse, wait_until};
use super::{fails, run};

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
}

async fn put(address: &str, value: &'static str) {
    wait_until("write", async || {
        let mut kv = KvClient::connect(format!("http://{address}")).await.ok()?;
        kv.put(PutRequest { key: "k".into(), value: value.into(), ..Default::default() }).await.ok()
    })
    .await;
}

async fn get(address: &str, serializable: bool) -> Option<Result<String, tonic::Status>> {
    let mut kv = KvClient::connect(format!("http://{address}")).await.ok()?;
    let response = kv.range(RangeRequest { key: "k".into(), serializable, ..Default::default() }).await;
    Some(response.map(|found| found.into_inner().kvs.iter().map(|kv| kv.value.escape_ascii().to_string()).collect()))
}

async fn wait_for_page(address: &str, path: &str, text: &str) {
    wait_until(text, async || browse(address, path).await.filter(|(_, body)| body.contains(text))).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn an_old_directory_gets_no_vote_until_health_s_remedy_is_followed() {
    let mut group = Group::start().await;
    let leader = group.leader().await;
    let (old, behind, addresses) = ((leader + 1) % 3, (leader + 2) % 3, group.addresses.clone());
    let backup = group.data_dir(9);
    put(&addresses[leader], "old").await;
    group.kill(old);
    copy(&group.data_dir(old), &backup);
    group.run(old);
    wait_for_page(&addresses[old], "/ready", "ready").await;
    group.kill(behind);
    put(&addresses[leader], "new").await;
    group.kill(old);
    std::fs::remove_dir_all(group.data_dir(old)).unwrap();
    copy(&backup, &group.data_dir(old));
    group.run(old);
    wait_for_page(&addresses[old], "/ready", "outdated copy").await;
    assert!(get(&addresses[old], true).await.unwrap().unwrap_err().message().contains("--join"));

    // Only its own mark knows it now.
    assert!(group.terminate(old).success());
    group.kill(leader);
    group.run(old);
    wait_for_page(&addresses[old], "/ready", "outdated copy").await;
    group.run(behind);
    assert!(wait_until("response", async || get(&addresses[behind], false).await).await.is_err());

    group.run(leader);
    wait_for_page(&addresses[leader], "/status?forward", "outdated copy of its data directory").await;
    assert_eq!(wait_until("forwarded read", async || get(&addresses[old], false).await?.ok()).await, "new");
    group.kill(old);
    std::fs::remove_dir_all(group.data_dir(old)).unwrap();
    group.run(old);
    wait_for_page(&addresses[old], "/ready", "ready").await;
    group.wait_complete().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn a_copy_of_a_running_scheduler_and_a_second_one_at_its_address_are_rejected() {
    let mut group = Group::start().await;
    let leader = group.leader().await;
    let (follower, spare) = ((leader + 1) % 3, group.data_dir(9));
    group.kill(follower);
    copy(&group.data_dir(follower), &spare);
    group.run(follower);
    wait_for_page(&group.addresses[follower], "/ready", "ready").await;
    let arguments = ["--addr", "127.0.0.1:0", "--join", &group.addresses[leader], "--data-dir"];
    let output = run(&[&arguments[..], &[spare.to_str().unwrap()]].concat());
    assert!(String::from_utf8_lossy(&output.stderr).contains("this data directory is a copy"), "{output:?}");

    let (empty, taken) = (group.data_dir(8), ["--advertise-addr", &group.addresses[follower]]);
    let output = run(&[&arguments[..], &[empty.to_str().unwrap()], &taken].concat());
    assert!(String::from_utf8_lossy(&output.stderr).contains("correct --advertise-addr"), "{output:?}");
    group.kill(3 - leader - follower);
    put(&group.addresses[leader], "the original still votes").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn a_directory_from_before_the_others_joined_founds_no_second_group() {
    let mut group = Group::prepare(Vec::new());
    let backup = group.data_dir(9);
    group.run(0);
    put(&group.addresses[0], "alone").await;
    group.kill(0);
    copy(&group.data_dir(0), &backup);
    (0..3).for_each(|number| group.run(number));
    group.wait_complete().await;
    let (directory, others) = (backup.to_str().unwrap(), group.addresses.join(","));
    fails(&["--addr", "127.0.0.1:0", "--data-dir", directory, "--join", &others], 1, &["leads the same cluster"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn a_scheduler_whose_directory_is_deleted_exits() {
    let mut group = Group::start().await;
    std::fs::remove_dir_all(group.data_dir(1)).unwrap();
    assert_eq!(group.wait_for_exit(1).await.code(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn a_scheduler_whose_directory_is_replaced_exits_and_leaves_the_copy_intact() {
    for is_stopped_at_once in [false, true] {
        let mut group = Group::prepare(Vec::new());
        let (directory, backup, address) = (group.data_dir(0), group.data_dir(9), group.addresses[0].clone());
        group.run(0);
        put(&address, "old").await;
        assert!(group.terminate(0).success());
        copy(&directory, &backup);
        group.run(0);
        put(&address, "new").await;
        std::fs::rename(&directory, group.data_dir(8)).unwrap();
        std::fs::rename(&backup, &directory).unwrap();
        if is_stopped_at_once {
            group.terminate(0);
        } else {
            assert_eq!(group.wait_for_exit(0).await.code(), Some(1));
        }
        group.run(0);
        assert_eq!(wait_until("read", async || get(&address, false).await?.ok()).await, "old");
    }
}

/// The fixture has a stopped group. Scheduler 0 has the newest value, and the other two are marked as outdated.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=placement"]
async fn data_of_format_9_opens_and_continues_with_consent() {
    let mut group = Group::prepare(Vec::new());
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "--no-same-owner", "-xJf", "../tests/released/format-9/data.tar.xz", "-C"]);
    assert!(tar.arg(group.data_dir(0).parent().unwrap()).status().unwrap().success());
    for number in [1, 2] {
        group.run(number);
        wait_for_page(&group.addresses[number], "/ready", "outdated copy").await;
    }
    group.kill(1);
    let consent = group.data_dir(1).join("ACCEPT_LOSS");
    std::fs::write(&consent, "").unwrap();
    group.run(1);
    group.run(0);
    assert_eq!(wait_until("read", async || get(&group.addresses[1], false).await?.ok()).await, "new");
    assert!(!consent.exists());

    // The member that is still outdated gets no entry that would tell it of its removal.
    let client = group.client().await;
    let (members, _) = client.get_members().await.unwrap();
    client.remove_scheduler(members.iter().find(|member| member.name == "s2").unwrap().member_id).await.unwrap();
    assert_eq!(group.wait_for_exit(2).await.code(), Some(1));
}

//! A rolling upgrade from the real programs of each release, as `docs/operate/upgrade.md` describes it.
//!
//! `TINYKV_RELEASED_PROGRAMS` has a directory with the programs of each; `scripts/released.sh` builds them.

mod exchanges;
mod features;
mod way_back;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use chaos_driver::Database;
use client::Client;
use slog::{Discard, Logger, o};
use test_cluster::process::program;
use test_cluster::status::http_get;
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Member, Options};

use super::versions::Release;
use crate::workload::Traffic;

/// The limit of every wait. It only has to end a test that is stuck.
const BOUND: Duration = Duration::from_secs(120);

/// Short intervals, so that each mixed state also sees log compaction, hibernation and GC.
const STORE_CONFIG: &str = "[raftstore]\nstore-heartbeat = \"1s\"\nlog-gc-interval = \"1s\"\nhibernate-after = \"1s\"\n\
                            [gc]\ninterval = \"300ms\"\n";

#[derive(Clone, Copy, Debug)]
enum Version {
    Released(Release),
    Current,
}

impl Version {
    fn program(self, name: &str) -> PathBuf {
        match self {
            Self::Released(release) => released_programs(release).join(name),
            Self::Current => program(name),
        }
    }

    /// The output of this version's `tinykv-ctl`, or its error.
    async fn try_ctl(self, cluster: &Cluster, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(self.program("tinykv-ctl"));
        command.args(["--scheduler", &cluster.scheduler_addrs().join(",")]).args(arguments);
        let output =
            tokio::task::spawn_blocking(move || command.output()).await.expect("join").expect("run tinykv-ctl");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Repeats a command until it succeeds: the scheduler rejects an operator while a region elects or catches up.
    async fn ctl(self, cluster: &Cluster, arguments: &[&str]) -> String {
        wait_until(&format!("{self:?} tinykv-ctl {arguments:?}"), BOUND, || self.try_ctl(cluster, arguments)).await
    }
}

fn released_programs(release: Release) -> PathBuf {
    let directory = std::env::var_os("TINYKV_RELEASED_PROGRAMS");
    let directory = directory.expect("TINYKV_RELEASED_PROGRAMS is not set; run `make test-all PARTS=upgrade`");
    // A relative path starts at the root of the repository.
    let directory = super::root().join(directory).join(release.commit);
    assert!(
        directory.join("tinykv-server").exists(),
        "{} has no programs; run scripts/released.sh",
        directory.display()
    );
    directory
}

fn options(schedulers: usize) -> Options {
    Options::default().schedulers(schedulers).store_config(STORE_CONFIG)
}

async fn connect(cluster: &Cluster) -> Client {
    let client = Client::connect_with(cluster.scheduler_addrs(), BOUND, Logger::root(Discard, o!())).await;
    client.expect("connect to the schedulers")
}

/// Starts every workload. Their pauses limit the load, so that the test also runs on two cores.
async fn start_traffic(cluster: &Cluster) -> Traffic {
    let database = Database::that_must_be_served(connect(cluster).await);
    let mut traffic = Traffic::new(Duration::from_millis(200), BOUND);
    traffic.start_bank(&database).await;
    traffic.start_registers(&database);
    traffic.start_own_keys(&database);
    traffic.start_official_bank(cluster);
    traffic.start_official_keys(cluster);
    traffic.start_etcd_keys(cluster);
    traffic.wait_for_progress(1).await;
    traffic
}

async fn store_id(cluster: &Cluster, number: usize) -> u64 {
    let status = wait_until("a store's status", BOUND, || http_get(cluster.status_addr(number), "/status")).await;
    serde_json::from_str::<serde_json::Value>(&status).expect("JSON")["store_id"].as_u64().expect("a store id")
}

async fn stop(cluster: &mut Cluster, member: Member) {
    let status = cluster.stop_member(member).await;
    assert!(status.success(), "{member:?} ended with {status}");
}

/// Starts a member, and waits for `/ready` if its program has that route.
async fn start(cluster: &mut Cluster, member: Member) {
    cluster.start_member(member).await;
    if cluster.is_current(member) {
        wait_until(&format!("{member:?} to be ready"), BOUND, || cluster.probe_ready(member)).await;
    }
}

async fn upgrade(cluster: &mut Cluster, member: Member) {
    if let Member::Store(number) = member
        && cluster.is_current(Member::Scheduler(cluster.leading_scheduler().await))
    {
        Version::Current.ctl(cluster, &["store", "can-stop", &store_id(cluster, number).await.to_string()]).await;
    }
    stop(cluster, member).await;
    cluster.set_programs(member, None);
    start(cluster, member).await;
}

/// While the schedulers are mixed, has one of the majority's version lead. Both versions get their turn that way.
async fn let_the_majority_lead(cluster: &mut Cluster) {
    let count = cluster.scheduler_addrs().len();
    let upgraded = (0..count).filter(|number| cluster.is_current(Member::Scheduler(*number))).count();
    loop {
        let leader = Member::Scheduler(cluster.leading_scheduler().await);
        if cluster.is_current(leader) == (2 * upgraded > count) {
            return;
        }
        stop(cluster, leader).await;
        start(cluster, leader).await;
    }
}

/// Upgrades the members under load, in the order that `arrange` gives them. Returns the upgraded cluster.
async fn roll(release: Release, schedulers: usize, arrange: fn(&mut [Member])) -> Cluster {
    let mut cluster = Cluster::start_from(&released_programs(release), options(schedulers)).await;
    let client = connect(&cluster).await;
    exchanges::prepare(release, &cluster).await;
    let traffic = start_traffic(&cluster).await;

    let mut members = cluster.members();
    arrange(&mut members);
    for (step, member) in members.iter().enumerate() {
        eprintln!("upgrading {member:?}");
        let garbage = exchanges::Garbage::write(&client).await;
        upgrade(&mut cluster, *member).await;
        let_the_majority_lead(&mut cluster).await;
        traffic.wait_for_progress(1).await;
        exchanges::run_all(release, &cluster, &client, &traffic, step).await;
        garbage.collect(release, &cluster, &client, step).await;
        match step + 1 < members.len() {
            true => features::assert_off(release, &cluster, &client).await,
            false => features::assert_on(&cluster, &client).await,
        }
        cluster.assert_running();
    }
    traffic.finish().await;
    cluster
}

/// Stops the cluster, and compares the stores' engines key by key.
async fn assert_equal_replicas(mut cluster: Cluster) {
    // A stopping leader writes the locks in its memory to the log, which a store that has stopped earlier would miss.
    for member in (0..cluster.store_count()).map(Member::Store) {
        stop(&mut cluster, member).await;
        start(&mut cluster, member).await;
    }
    cluster.wait_equal_applied(BOUND).await;
    // Without a scheduler, GC writes nothing between the stops of two stores.
    (0..cluster.scheduler_addrs().len()).for_each(|number| cluster.kill_scheduler_number(number));
    cluster.wait_equal_applied(BOUND).await;
    for number in 0..cluster.store_count() {
        stop(&mut cluster, Member::Store(number)).await;
    }
    assert!(crate::engine::assert_equal_data(&cluster) > 0);
}

/// Defines the tests of each release.
macro_rules! upgrades {
    ($($module:ident: $commit:literal),*) => {
        pub const TESTED: &[&str] = &[$($commit),*];

        $(mod $module {
            use super::*;

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
            async fn schedulers_first() {
                assert_equal_replicas(roll(Release::of($commit), 3, |_| {}).await).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
            async fn stores_first() {
                assert_equal_replicas(roll(Release::of($commit), 3, |members| members.rotate_left(3)).await).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
            async fn a_single_scheduler_between_the_stores() {
                assert_equal_replicas(roll(Release::of($commit), 1, |members| members.swap(0, 1)).await).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
            async fn a_released_program_returns_only_to_its_own_format() {
                let release = Release::of($commit);
                match release.format == proto::format::CURRENT {
                    true => way_back::is_open_within_a_format(release).await,
                    false => way_back::is_closed_after_the_upgrade(release).await,
                }
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs the releases' programs: make test-all PARTS=upgrade"]
            async fn before_the_format_rises_a_member_goes_back_as_a_new_one() {
                way_back::is_open_before_the_format_rises(Release::of($commit)).await;
            }
        })*
    };
}

upgrades!(
    from_a417eff: "a417eff",
    from_aacd2bc2: "aacd2bc2",
    from_a00e504a: "a00e504a",
    from_e74a79e8: "e74a79e8",
    from_0ee7bfd4: "0ee7bfd4"
);

//! The shell, the single commands and the benchmark of `tinykv`, against a cluster.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use test_cluster::Cluster;
use test_cluster::process::program;
use test_cluster::wait::wait_until;

/// The exit code, standard output and standard error of a run.
pub struct Run {
    pub code: Option<i32>,
    pub output: String,
    pub errors: String,
}

/// Runs `tinykv` with this text on standard input.
pub fn tinykv(scheduler: &str, arguments: &[&str], input: &str) -> Run {
    let mut command = Command::new(program("tinykv"));
    command.args(["--scheduler", scheduler]).args(arguments).env_remove("TINYKV_KEYSPACE");
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let ended = child.wait_with_output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Run { code: ended.status.code(), output: text(ended.stdout), errors: text(ended.stderr) }
}

impl Run {
    /// The output of a run that must succeed.
    #[track_caller]
    pub fn output(self) -> String {
        assert_eq!(self.code, Some(0), "{}", self.errors);
        self.output
    }

    #[track_caller]
    pub fn assert_fails_with(&self, cause: &str) {
        assert!(self.code == Some(1) && self.errors.contains(cause), "{:?}: {}", self.code, self.errors);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shell_and_single_commands_keep_what_users_type() {
    let cluster = Cluster::start().await;
    let shell = |script: &str| tinykv(cluster.scheduler_addr(), &[], script);
    let command = |arguments: &[&str]| tinykv(cluster.scheduler_addr(), arguments, "");

    let script = "\u{feff}put j {\"a\": \"b\\n\"}\r\nSET b \\x00\\x01\nput n -5\nput name Zoë\nput x 1\nDel x\n";
    assert_eq!(shell(script).output(), "");
    assert_eq!(command(&["get", "j"]).output(), "{\"a\": \"b\\n\"}\n");
    assert_eq!(command(&["get", "b"]).output(), "\0\x01\n");
    assert_eq!(shell("GET b x\nscan --prefix n\n").output(), "b\t\\x00\\x01\nx\t(nothing)\nn\t-5\nname\tZoë\n");
    command(&["get", "x"]).assert_fails_with("does not exist");

    shell("begin\nput x 1\n").assert_fails_with("rolled back; add `commit`");
    shell("begin\nput x 1\nquit\n").assert_fails_with("rolled back");
    shell("\nput x C:\\Users\n").assert_fails_with("line 2");
    assert_eq!(shell("get x\n").output(), "(nothing)\n");

    command(&["put", "hello", "world", "--ttl", "1h"]).assert_fails_with("only raw keys can expire");
    command(&["put", "hello", "world", "--ttl", "1h", "--raw"]).output();
    let raw = cluster.raw_client().await;
    let ttl = raw.get_key_ttl_secs("hello".to_owned()).await.unwrap();
    assert!(ttl.is_some_and(|seconds| (1..=3601).contains(&seconds)), "{ttl:?}");
    let missed = shell("get hello\n");
    assert!(missed.errors.contains("`use raw`") && missed.output == "(nothing)\n", "{}", missed.errors);
    command(&["get", "hello"]).assert_fails_with("pass --raw");
    assert_eq!(shell("get nowhere\n").errors, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_benchmark_deletes_its_records_and_nothing_else() {
    let cluster = Cluster::start().await;
    let command = |arguments: &[&str]| tinykv(cluster.scheduler_addr(), arguments, "");
    let report = cluster.folder().join("report.html");
    let bench = ["bench", "D", "--records", "600", "--clients", "2", "--seconds", "1", "--value-size", "8"];
    for (api_of_bench, api) in [(&[][..], &["--raw"][..]), (&["--txn"], &[])] {
        command(&[&["put", "user1", "mine"], api].concat()).output();
        command(&[&bench[..], api_of_bench, &["--report", report.to_str().unwrap()]].concat()).output();
        assert_eq!(command(&[&["scan"], api].concat()).output(), "user1\tmine\n");
    }
    assert!(std::fs::read_to_string(report).unwrap().contains("transactional API, 600 records of 8 bytes, 2 clients"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_command_releases_its_locks_before_it_exits() {
    let cluster = Cluster::start_with_stable_leaders().await;
    // A transaction in one region would commit in one phase, without locks.
    test_cluster::ctl::run(&cluster, &["region", "split", "--txn", "m"]);
    let located = wait_until("the scheduler to know the split", Duration::from_secs(60), || async {
        let located = cluster.locate(&storage::codec::encode_bytes(b"x")).await;
        if located.region.start_key.is_empty() { Err(format!("{:?}", located.region)) } else { Ok(located) }
    })
    .await;
    let mut store = test_cluster::rpc::store_client(&located.address).await.expect("connect to the leader");
    // The commit of a few keys could end before the process does, even without a wait.
    let delete = format!("delete a {}", Vec::from_iter((0..3000).map(|number| format!("x{number}"))).join(" "));
    for (arguments, input) in [(delete.split(' ').collect(), ""), (vec!["shell"], delete.as_str())] {
        tinykv(cluster.scheduler_addr(), &arguments, input).output();
        let request = proto::kvrpcpb::ScanLockRequest {
            context: Some(located.context()),
            max_version: u64::MAX,
            limit: 1,
            start_key: "m".into(),
            ..Default::default()
        };
        assert_eq!(store.kv_scan_lock(request).await.expect("scan locks").into_inner(), Default::default());
    }
}

//! What both tools offer for daily work: environment variables, range deletion, values from files, output formats,
//! durations, pointers to each other, and the transfer of the scheduler's leadership.

use std::process::Command;

use serde_json::{Value, json};
use test_cluster::ctl::{ctl, run, run_json};
use test_cluster::process::{command, program};
use test_cluster::wait::wait_until;
use test_cluster::{Cluster, Options, TIMEOUT, ports};

use crate::certificates::{Secured, certificate};
use crate::command_line::{Run, tinykv};

pub async fn one_store(schedulers: usize) -> Cluster {
    let scheduler_args = ["--max-replicas", "1"].map(str::to_owned).into();
    Cluster::start_with(Options::default().stores(1).schedulers(schedulers).scheduler_args(scheduler_args)).await
}

pub fn finish(command: &mut Command) -> Run {
    let ended = command.output().expect("run the tool");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Run { code: ended.status.code(), output: text(ended.stdout), errors: text(ended.stderr) }
}

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn both_tools_take_addresses_and_certificates_from_the_environment() {
    let cluster = Secured::start();
    let tool = |name: &str, role: &str, line: &str| {
        let (mut tool, files) = (command(name), certificate(&cluster.certificates, role));
        tool.env("TINYKV_SCHEDULER", &cluster.scheduler).env("TINYKV_CA_PATH", files.ca_path);
        tool.env("TINYKV_CERT_PATH", files.cert_path).env("TINYKV_KEY_PATH", files.key_path).args(words(line));
        tool
    };
    wait_until("a write", TIMEOUT, || async {
        let put = finish(&mut tool("tinykv", "client", "put k v"));
        if put.code == Some(0) { Ok(()) } else { Err(put.errors) }
    })
    .await;
    let db = client::Database::connect_tls(&cluster.scheduler, &certificate(&cluster.certificates, "client")).await;
    assert_eq!(db.unwrap().snapshot().await.unwrap().get("k").await.unwrap().unwrap(), "v");
    let closed = ports::free_address();
    for (name, get) in [("tinykv", "get k"), ("tinykv-ctl", "txn get k")] {
        assert_eq!(finish(&mut tool(name, "client", get)).output(), "v\n");
        assert_eq!(finish(tool(name, "client", get).args(["--at", "0s"])).output(), "v\n");
        let mut misdirected = tool(name, "client", get);
        misdirected.env("TINYKV_SCHEDULER", &closed);
        finish(&mut misdirected).assert_fails_with(&format!("comes from TINYKV_SCHEDULER={closed}"));
        assert_eq!(finish(misdirected.args(["--scheduler", &cluster.scheduler])).output(), "v\n");
        finish(tool(name, "client", get).env("TINYKV_KEY_PATH", ""))
            .assert_fails_with("TLS is configured by TINYKV_CA_PATH, TINYKV_CERT_PATH\n");
    }
    let transfer = format!("scheduler transfer-leader {}", cluster.scheduler);
    finish(&mut tool("tinykv-ctl", "client", &transfer)).assert_fails_with("tinykv-operator");
    assert!(finish(&mut tool("tinykv-ctl", "operator", &transfer)).output().contains("is the leader"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_range_deletion_removes_only_its_selection_and_keeps_the_history() {
    let cluster = one_store(1).await;
    let piped = |line: &str, input: &str| tinykv(cluster.scheduler_addr(), &words(line), input);
    let tool = |line: &str| piped(line, "");
    test_cluster::ctl::create_keyspace(&cluster, "shop").await;
    run(&cluster, &["region", "split", "--txn", "user/1500"]);
    // More than two batches, and a neighbour on each side.
    let keys = (0..2500).map(|number| format!("user/{number:04}")).chain(["user".to_owned(), "user0".to_owned()]);
    let file = cluster.folder().join("pairs.jsonl");
    std::fs::write(&file, String::from_iter(keys.map(|key| json!({"key": key, "value": "v"}).to_string() + "\n")))
        .unwrap();
    for place in [&[][..], &["--raw"], &["--keyspace", "shop"]] {
        let mut import = command("tinykv");
        import.args(["--scheduler", cluster.scheduler_addr(), "import"]).arg(&file).args(place);
        finish(import.env("XDG_STATE_HOME", cluster.folder())).output();
    }
    let counts = || ["", " --raw", " --keyspace shop"].map(|place| tool(&format!("scan --count{place}")).output());

    tool("delete --prefix user/").assert_fails_with("2500 transactional keys with the prefix \"user/\"");
    piped("shell", "delete --prefix user/\ny\n").assert_fails_with("confirm with --yes");
    piped("shell", "begin\ndelete --all --yes\n").assert_fails_with("a transaction is open");
    tool("delete --all --yes --keyspace=").assert_fails_with("--keyspace is empty");
    tool("delete --from z --to a --yes").assert_fails_with("reversed");
    tool("delete --from a --to a --yes").assert_fails_with("empty");
    for invalid in ["--prefix=", "--from=", "--from a --to=", "user --all", "--prefix a --to b", "--raw"] {
        assert_eq!(tool(&format!("delete --yes {invalid}")).code, Some(2), "{invalid}");
    }
    assert_eq!(counts(), ["2502\n"; 3]);

    let before = run(&cluster, &["txn", "put", "user", "v"]);
    assert_eq!(tool("delete --prefix user/ --yes").output(), "2500\n");
    assert_eq!(tool("scan --keys-only").output(), "user\nuser0\n");
    assert_eq!(counts(), ["2\n", "2502\n", "2502\n"]);
    let repeated = tool("delete --prefix user/ --yes");
    assert!(repeated.errors.contains("but raw keys do"), "{}", repeated.errors);
    assert_eq!(repeated.output(), "0\n");
    let feed = tool(&format!("watch user/ --from {} --until now", before.trim())).output();
    assert_eq!(feed.matches("(removed)").count(), 2500);
    run(&cluster, &["txn", "flashback", before.trim(), "user/", "user0"]);
    assert_eq!(counts(), ["2502\n"; 3]);

    assert_eq!(piped("shell", "use raw\ndelete --from user/0010 --to user/2490 --yes\n").output(), "2480\n");
    assert_eq!(tool("delete --all --yes").output(), "2502\n");
    assert_eq!(counts(), ["0\n", "22\n", "2502\n"]);
    assert_eq!(tool("delete --to user/0002 --yes --keyspace shop").output(), "3\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn values_come_from_files_and_reads_have_formats_for_scripts() {
    let cluster = one_store(1).await;
    let piped = |line: &str, input: &str| tinykv(cluster.scheduler_addr(), &words(line), input);
    let tool = |line: &str| piped(line, "");
    let file = cluster.folder().join("value");
    std::fs::write(&file, b"\xff\0").unwrap();
    for api in ["", " --raw"] {
        let tool = |line: &str| tool(&format!("{line}{api}"));
        tool("put a -").output();
        piped(&format!("put b --value-file -{api}"), "Zoë \\x00\n").output();
        tool(&format!("put c --value-file {}", file.display())).output();
        assert_eq!([tool("get a").output(), tool("get b").output()], ["-\n", "Zoë \\x00\n\n"]);

        let objects = |run: Run| Vec::from_iter(run.output.lines().map(|line| line.parse::<Value>().unwrap()));
        let (b, c) = (json!({"key": "b", "value": r"Zoë \\x00\x0a"}), json!({"key": "c", "value": r"\xff\x00"}));
        assert_eq!(objects(tool("scan b --json")), [b, c.clone()]);
        assert_eq!(objects(tool("get c x --json")), [c, json!({"key": "x", "value": null})]);
        assert_eq!(objects(tool("scan --keys-only --json --limit 1")), [json!({"key": "a"})]);
        assert_eq!(objects(tool("scan a c --count --json")), [json!({"count": 2})]);
        assert_eq!(tool("scan --keys-only --reverse --limit 2").output(), "c\nb\n");
        tool("get x --json").assert_fails_with("does not exist");
        assert_eq!(tool("scan --count --limit 1").code, Some(2));
    }
    tool("put d --value-file /nonexistent/value").assert_fails_with("/nonexistent/value");
    piped("shell", "put d --value-file -\n").assert_fails_with("name a file");
    let script = "begin\ndelete a\nscan --count\nscan --keys-only\nget c --json\nrollback\n";
    assert_eq!(piped("shell", script).output(), "2\nb\nc\n{\"key\":\"c\",\"value\":\"\\\\xff\\\\x00\"}\n");

    run(&cluster, &["raw", "put", "name", "Zoë", "--ttl", "10m"]);
    assert_eq!(run(&cluster, &["raw", "get", "name"]), "Zo\\xc3\\xab\n", "a pipe gets what it always got");
    let ttl = cluster.raw_client().await.get_key_ttl_secs("name".to_owned()).await.unwrap();
    assert!(ttl.is_some_and(|seconds| (300..=601).contains(&seconds)), "{ttl:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn habits_from_other_tools_get_hints_and_keep_their_results() {
    let cluster = one_store(1).await;
    let tool = |line: &str| tinykv(cluster.scheduler_addr(), &words(line), "");
    let shell = |line: &str| tinykv(cluster.scheduler_addr(), &["shell"], line);
    shell("SET user/1 a\nset user/* b").output();
    cluster.scheduler_client().await.etcd_put("/app/a".into(), "on".into()).await.unwrap();
    for (line, output, hint) in [
        ("get user/*", "b\n", ""),
        ("del user/*", "", "`delete --prefix PREFIX`"),
        ("del --prefix user/* --yes", "0\n", "not a wildcard"),
        ("scan --prefix user/*", "", "not a wildcard"),
        ("scan --prefix user/", "user/1\ta\n", ""),
        ("scan --prefix /app/", "", "etcdctl"),
        ("scan --prefix /other/", "", ""),
        ("scan --prefix /", "", ""),
        ("put k --endpoints=a:1", "", "taken as the value"),
        ("get k", "--endpoints=a:1\n", ""),
    ] {
        for run in [tool(line), shell(line)] {
            assert!(run.errors.contains(hint) && run.errors.is_empty() == hint.is_empty(), "{line}: {}", run.errors);
            assert_eq!(run.output(), output, "{line}");
        }
    }
    tool("get /app/a").assert_fails_with("etcdctl");
    assert!(!tool("get /app/").errors.contains("hint"));
    shell("get --prefix user/").assert_fails_with("`scan --prefix PREFIX`");
    shell("EXPIRE k 10").assert_fails_with("`use raw` and `put KEY VALUE --ttl 10m`");
    shell("status").assert_fails_with("`tinykv-ctl status` outside this shell");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_is_shortened_only_at_a_terminal() {
    let cluster = one_store(1).await;
    // A new cluster has two regions.
    for number in 0..23 {
        run(&cluster, &["region", "split", "--txn", &format!("{number:02}")]);
    }
    let regions = |text: &str| text.lines().filter(|line| line.contains("E(\"")).count();
    wait_until("all regions in a pipe", TIMEOUT, || async {
        let piped = run(&cluster, &["status"]);
        if regions(&piped) == 25 { Ok(()) } else { Err(piped) }
    })
    .await;
    let at_terminal = |line: &str| {
        let mut script = Command::new("script");
        script.args(["-qec", &format!("stty rows 20 cols 999 && \"$CTL\" {line}"), "/dev/null"]).env_clear();
        script.env("CTL", program("tinykv-ctl")).env("TINYKV_SCHEDULER", cluster.scheduler_addr());
        finish(&mut script).output()
    };
    let screen = at_terminal("status");
    assert!(screen.lines().count() == 19 && screen.contains(" of 25 regions"), "{screen}");
    assert_eq!(regions(&at_terminal("region list")), 25);
}

#[test]
fn each_tool_points_to_the_commands_of_the_other() {
    let commands = |name: &str| {
        let help = finish(command(name).arg("-h")).output();
        let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1).take_while(|line| !line.is_empty());
        Vec::from_iter(lines.filter_map(|line| line.split_whitespace().next()).map(str::to_owned))
    };
    for (name, other) in [("tinykv", "tinykv-ctl"), ("tinykv-ctl", "tinykv")] {
        let own = commands(name);
        // The completion script of one tool is of no use for the other.
        for foreign in commands(other).iter().filter(|foreign| !own.contains(foreign) && *foreign != "completion") {
            let Run { code, errors, .. } = finish(command(name).args(["--keyspace", "a", foreign, "--flag"]));
            let is_redirected = code == Some(2) && errors.contains(&format!("run `{other} {foreign}`"));
            assert!(is_redirected, "add `{foreign}` to common/program/src/sibling.rs: {errors}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schedulers_leadership_moves_to_the_named_member() {
    let mut cluster = one_store(3).await;
    let addresses = cluster.scheduler_addrs();
    for _ in 0..2 {
        let target = (cluster.leading_scheduler().await + 1) % 3;
        // The target may not vote yet.
        wait_until("a transfer", TIMEOUT, || async {
            let output = ctl(&cluster, &["scheduler", "transfer-leader", &addresses[target]]);
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
        assert_eq!(cluster.leading_scheduler().await, target);
        let repeated = run_json(&cluster, &["scheduler", "transfer-leader", &addresses[target]]);
        assert_eq!(repeated["address"], addresses[target]);
    }
    // At first the transfer begins and fails, and later it is rejected. Neither is a success.
    let dead = (cluster.leading_scheduler().await + 1) % 3;
    cluster.kill_scheduler_number(dead);
    wait_until("a rejection", TIMEOUT, || async {
        let output = ctl(&cluster, &["scheduler", "transfer-leader", &addresses[dead]]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        if errors.contains("does not respond") { Ok(()) } else { Err(errors) }
    })
    .await;
}

//! What a service manager relies on: exits with a blocked log, journal priorities, `Type=notify`, and file ownership.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{SocketAddr, UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use test_cluster::process::{Process, command};
use test_cluster::status::http_get;
use test_cluster::wait::{wait_true, wait_until};
use test_cluster::{Cluster, Member, Options, TIMEOUT, ctl, ports};

use crate::operations::wait_ready;

const MEMBERS: [Member; 2] = [Member::Scheduler(0), Member::Store(0)];

fn one_store() -> Options {
    Options::default().stores(1).scheduler_args(vec!["--max-replicas=1".to_owned()])
}

fn command_of(cluster: &Cluster, member: Member) -> Command {
    let (name, args) = cluster.command_of(member);
    let mut command = command(name);
    command.args(args);
    command
}

/// Starts a process whose standard error is a full socket. The process holds the unread end as its standard input.
fn with_blocked_log(command: &mut Command) -> Process {
    let (unread, mut stream) = UnixStream::pair().unwrap();
    stream.set_nonblocking(true).unwrap();
    while stream.write(&[0; 4096]).is_ok() {}
    stream.set_nonblocking(false).unwrap();
    Process::of("a member with a blocked log", command.stdin(OwnedFd::from(unread)).stderr(OwnedFd::from(stream)))
}

/// A path and everything below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = path.is_dir().then(|| fs::read_dir(path).unwrap()).into_iter().flatten();
    entries.flat_map(|entry| tree(&entry.unwrap().path())).chain([path.to_owned()]).collect()
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_blocked_log_prevents_no_exit() {
    let cluster = Cluster::prepare(one_store());
    let start = |flags: &[&str]| MEMBERS.map(|member| with_blocked_log(command_of(&cluster, member).args(flags)));
    let [mut scheduler, mut store] = start(&[]);
    wait_ready(cluster.status_addr(0)).await;
    // Without a flag, the port is in use.
    for (processes, code) in [(start(&[]), 1), (start(&["--log-level=loud"]), 2), (start(&["--unknown"]), 2)] {
        for mut process in processes {
            assert_eq!(process.wait_end(TIMEOUT / 2).await.code(), Some(code));
        }
    }
    let (scheduler, store) = tokio::join!(scheduler.terminate(TIMEOUT), store.terminate(TIMEOUT));
    assert!(scheduler.success() && store.success(), "{scheduler}, {store}");
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=processes"]
async fn a_blocked_log_prevents_neither_a_restart_for_repair_nor_the_exit_of_a_removed_store() {
    let mut cluster = Cluster::start().await;
    cluster.client().await.raw().put("key", "value").await.unwrap();
    cluster.wait_equal_applied(TIMEOUT).await;
    assert!(cluster.stop_store(0).await.success());
    let is_raw_table = |path: &PathBuf| {
        path.extension().is_some_and(|it| it == "sst") && fs::read(path).unwrap().windows(7).any(|it| it == b"nameraw")
    };
    let table = tree(&cluster.data_dir(0).join("kv")).into_iter().find(is_raw_table).expect("an SST file");
    fs::write(&table, vec![0; fs::read(&table).unwrap().len()]).unwrap();
    let start = || with_blocked_log(&mut command_of(&cluster, Member::Store(0)));

    // A signal during the wait for the log cancels the restart.
    let (mut store, note) = (start(), cluster.data_dir(0).join("DAMAGED"));
    wait_true("the note of the damage", TIMEOUT, || note.exists()).await;
    assert_eq!(store.terminate(TIMEOUT / 2).await.code(), Some(1));
    fs::remove_file(note).unwrap();

    let mut store = start();
    wait_true("the repair", TIMEOUT, || !table.exists()).await;
    let status = wait_until("the status", TIMEOUT, || http_get(cluster.status_addr(0), "/status")).await;
    let id = serde_json::from_str::<serde_json::Value>(&status).unwrap()["store_id"].to_string();
    store.kill();
    wait_true("the removal", TIMEOUT, || ctl::ctl(&cluster, &["store", "remove", &id, "--force"]).status.success())
        .await;
    assert_eq!(start().wait_end(TIMEOUT / 2).await.code(), Some(1));
}

#[tokio::test]
async fn lines_have_priorities_only_in_the_journal() {
    let cluster = Cluster::prepare(one_store());
    for member in MEMBERS {
        fs::write(cluster.directory_of(member), "not a directory").unwrap();
        let lines = |flags: &[&str], is_journal: bool| -> Vec<String> {
            let stream = File::create(cluster.log_of(member)).unwrap();
            let journal = if is_journal { stream.metadata() } else { cluster.folder().metadata() }.unwrap();
            let mut command = command_of(&cluster, member);
            command.args(flags).env("JOURNAL_STREAM", format!("{}:{}", journal.dev(), journal.ino()));
            assert!(!command.stderr(stream).status().unwrap().success());
            fs::read_to_string(cluster.log_of(member)).unwrap().lines().map(str::to_owned).collect()
        };
        for format in ["--log-format=text", "--log-format=json"] {
            let found = lines(&[format], true);
            let [first, .., logged, last] = &found[..] else { panic!("{found:?}") };
            assert_eq!([first, logged, last].map(|line| &line[..3]), ["<6>", "<2>", "<2>"], "{found:?}");
        }
        let file = cluster.folder().join("file.log");
        for flag in ["--unknown", &format!("--log-file={}", file.display())] {
            let found = lines(&[flag], true);
            assert!(!found.is_empty() && found.iter().all(|line| line.starts_with("<2>")), "{found:?}");
        }
        assert!(!fs::read_to_string(file).unwrap().contains("<6>"));
        assert!(lines(&[], false).iter().all(|line| !line.starts_with('<')));
    }
}

#[tokio::test]
#[ignore = "slow: make test-all PARTS=ci"]
async fn a_start_is_reported_without_the_other_members_but_not_on_a_broken_directory() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let is_reported = || {
        let mut message = [0; 64];
        socket.recv(&mut message).inspect(|length| assert_eq!(&message[..*length], b"READY=1\n")).is_ok()
    };
    let spawn = |cluster: &Cluster, member, flags: &[&str]| {
        let log = File::create(cluster.log_of(member)).unwrap();
        Process::of("a member", command_of(cluster, member).args(flags).env("NOTIFY_SOCKET", &path).stderr(log))
    };
    let start = async |what: &str, cluster: &Cluster, member, flags: &[&str]| {
        let process = spawn(cluster, member, flags);
        wait_true(what, TIMEOUT, is_reported).await;
        process
    };
    let ([scheduler, store], cluster) = (MEMBERS, Cluster::prepare(Options::default()));
    drop(start("a new store without a scheduler", &cluster, store, &[]).await);
    drop(start("a scheduler without its peer", &cluster, scheduler, &["--join", &ports::free_address()]).await);
    let _scheduler = start("a scheduler that serves", &cluster, scheduler, &[]).await;
    drop(start("the first of three stores", &cluster, store, &[]).await);

    let mut cluster = Cluster::start_with(one_store()).await;
    cluster.kill_store(0);
    cluster.kill_scheduler();
    drop(start("a store that restarts without a scheduler", &cluster, store, &[]).await);
    for (member, file) in [(scheduler, "db/CURRENT"), (store, "kv/CURRENT")] {
        fs::write(cluster.directory_of(member).join(file), "garbage").unwrap();
        assert_eq!(spawn(&cluster, member, &[]).wait_end(TIMEOUT).await.code(), Some(1));
        assert!(!is_reported(), "{member}");
    }
}

#[tokio::test]
async fn a_start_is_reported_to_an_abstract_socket() {
    let (cluster, name) = (Cluster::prepare(Options::default()), format!("tinykv-test-{}", std::process::id()));
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let log = File::create(cluster.log_of(MEMBERS[0])).unwrap();
    let mut command = command_of(&cluster, MEMBERS[0]);
    let _scheduler = Process::of("a scheduler", command.env("NOTIFY_SOCKET", format!("@{name}")).stderr(log));
    let mut message = [0; 8];
    socket.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1\n");
}

#[tokio::test]
async fn offline_commands_leave_all_files_to_the_owner_of_the_directory() {
    let mut cluster = Cluster::start_with(one_store().parent(std::env::temp_dir())).await;
    assert!(cluster.stop_store(0).await.success());
    cluster.kill_scheduler();
    let run = |line: &str| {
        let output = ctl::tool().args(line.split(' ')).current_dir(cluster.folder()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run("certificates tls");
    let key = cluster.folder().join("tls/store-key.pem");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o640)).unwrap();
    for path in tree(cluster.folder()) {
        if path.ends_with("LOCK") {
            fs::remove_file(path).unwrap();
        } else if rustix::process::geteuid().is_root() {
            std::os::unix::fs::chown(path, Some(10001), Some(10002)).unwrap();
        }
    }
    run("raft state --data store-0");
    run("scheduler recover --data-dir new/scheduler store-0");
    run("certificates tls");
    let owner = |path: &Path| path.metadata().map(|file| (file.uid(), file.gid())).unwrap();
    for path in tree(cluster.folder()) {
        assert_eq!(owner(&path), owner(cluster.folder()), "{}", path.display());
    }
    assert_eq!(key.metadata().unwrap().mode() & 0o777, 0o640);

    // An earlier release left this file to the user who ran the command.
    let lock = cluster.data_dir(0).join("LOCK");
    fs::remove_file(&lock).unwrap();
    File::create(lock).unwrap();
    run("raft state --data store-0");
}

//! Real processes, driven as a student drives them: through the program and its shell.

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::process::{Command, Stdio};

struct Cluster(tempfile::TempDir);

impl Cluster {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// The standard output after a success, and the standard error after a failure.
    fn run(&self, arguments: &str, input: &str) -> Result<String, String> {
        let program = std::env::current_exe().unwrap().with_file_name("../../../../my-cluster");
        let mut command = Command::new(program);
        command.arg("--data").arg(self.0.path()).args(arguments.split(' '));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    fn shell(&self, commands: &str) -> String {
        self.run("shell", &commands.replace(';', "\n")).unwrap()
    }

    /// For idempotent writes. On a busy machine, an election can abort one or leave it undetermined.
    #[track_caller]
    fn write(&self, commands: &str) {
        if !(0..3).any(|_| self.run("shell", &commands.replace(';', "\n")).is_ok()) {
            self.shell(commands);
        }
    }

    #[track_caller]
    fn assert_fails(&self, arguments: &str, input: &str, expected: &str) {
        let error = self.run(arguments, input).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }

    /// The node that leads the first region.
    fn leader(&self) -> usize {
        let in_row = |row: &str| row.split_whitespace().skip(1).position(|cell| cell == "leader");
        (0..100).find_map(|_| self.shell("get a; regions").lines().find_map(in_row)).expect("no leader is shown")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        assert!(self.run("stop", "").is_ok() || std::thread::panicking());
    }
}

#[test]
fn writes_survive_a_killed_leader_and_a_restart() {
    let cluster = Cluster::new();
    cluster.run("start --port 0", "").unwrap();
    cluster.write(r"put a 'raw \xff'; split m; begin; put a committed; commit; begin; put b lost; rollback");
    let leader = cluster.leader();
    cluster.shell(&format!("kill {leader}"));
    cluster.write("put b 2; put z 3");
    assert_ne!(cluster.leader(), leader);

    cluster.run("stop", "").unwrap();
    cluster.assert_fails("shell", "get a", "the gateway is not running");
    cluster.assert_fails("start --given store", "", "cannot read it");
    let table = cluster.run("start", "").unwrap();
    assert!(table.contains(r#"start .. "m""#) && table.contains(r#""m" .. end"#), "{table}");
    assert_eq!(cluster.shell("scan"), "a = raw \\xff\nb = 2\nz = 3\n(3 keys)\n");
    assert!(cluster.shell("begin; scan").ends_with("\na = committed\n(1 key)\n"));

    cluster.shell("kill 2");
    fs::remove_dir_all(cluster.0.path().join("node-2")).unwrap();
    cluster.assert_fails("shell", "start 2", "must not rejoin");
}

#[test]
fn a_port_in_use_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    Cluster::new().assert_fails(
        &format!("start --port {}", address.port()),
        "",
        &format!("cannot listen on {address}"),
    );
}

#[test]
fn clean_deletes_only_a_cluster() {
    let cluster = Cluster::new();
    let notes = cluster.0.path().join("notes");
    fs::write(&notes, "").unwrap();
    cluster.assert_fails("clean", "", "has files, but no cluster");
    fs::remove_file(notes).unwrap();
}

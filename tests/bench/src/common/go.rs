//! Loads through the official Go clients of TiKV and etcd, with the program in `tests/clients/go/bench`.

use std::io::{ErrorKind, Read};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use super::connection::Operation;
use super::load::Phase;
use super::servers::Servers;

/// The load generator, compiled at its first use. `None` without Go.
pub static PROGRAM: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    let program = test_cluster::default_parent().join("go-load");
    let module = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/go");
    match Command::new("go").args(["-C", module, "build", "-o"]).arg(&program).arg("./bench").status() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            println!("Go is not installed (make setup-go); the rows of the Go clients are missing");
            None
        }
        status => {
            assert!(status.expect("run go").success(), "the Go load generator does not compile");
            Some(program)
        }
    }
});

/// Measures an operation on preloaded keys. Blocks until the phase has ended.
pub fn closed_loop(
    servers: &Servers,
    operation: Operation,
    clients: usize,
    warm_up: Duration,
    time: Duration,
) -> Phase {
    let name = operation.name();
    finish(spawn(servers, &format!("-operation {name} -clients {clients} -warm-up {warm_up:?} -measure {time:?}")))
}

/// Measures puts at a fixed rate while `event` runs. A put is retried after an error or `timeout`.
pub async fn open_loop(
    servers: &mut Servers,
    rate: u32,
    timeout: Duration,
    event: impl AsyncFnOnce(&mut Servers),
) -> Phase {
    let mut child = spawn(servers, &format!("-rate {rate} -timeout {timeout:?}"));
    wait_ready(&mut child);
    event(servers).await;
    finish(child)
}

fn spawn(servers: &Servers, flags: &str) -> Child {
    let (system, endpoints) = match servers {
        Servers::TinyKv(cluster) => ("tinykv", cluster.scheduler_addrs().join(",")),
        Servers::Etcd(members) => ("etcd", members.clients.join(",")),
    };
    spawn_at(system, &endpoints, flags)
}

/// Starts the program with the client of `system`.
pub fn spawn_at(system: &str, endpoints: &str, flags: &str) -> Child {
    let mut command = Command::new(PROGRAM.as_ref().expect("Go is installed"));
    command.args(["-system", system, "-endpoints", endpoints]).args(flags.split(' '));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("run the Go load generator")
}

/// Waits for the empty line that ends the program's warm-up or preparation.
pub fn wait_ready(child: &mut Child) {
    child.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("the Go load generator becomes ready");
}

/// Closes the program's input, which ends an open loop, and waits for its result.
pub fn finish(child: Child) -> Phase {
    let output = child.wait_with_output().expect("wait for the Go load generator");
    assert!(output.status.success(), "the Go load generator failed: {}", output.status);
    serde_json::from_slice(&output.stdout).expect("the Go load generator prints a phase")
}

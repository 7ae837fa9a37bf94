//! Runs a phase through the official Go clients of TiKV and etcd, with the program in `tests/clients/go/bench`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::load::Phase;

/// The compiled load generator.
pub struct GoLoad(PathBuf);

/// A system under test, with the addresses that its client is given.
pub enum System {
    TinyKv { schedulers: Vec<String> },
    Etcd { members: Vec<String> },
}

impl GoLoad {
    /// Compiles the program. Without Go, says so and returns `None`.
    pub fn build() -> Option<Self> {
        let program = test_cluster::default_parent().join("go-load");
        let module = Path::new("../clients/go");
        match Command::new("go").current_dir(module).args(["build", "-o"]).arg(&program).arg("./bench").status() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                println!("Go is not installed (make setup-go); the rows of the Go clients are missing");
                None
            }
            status => {
                assert!(status.expect("run go").success(), "the Go load generator does not compile");
                Some(Self(program))
            }
        }
    }

    /// Measures one of the program's operations on preloaded keys. Blocks until the phase has ended.
    pub fn run(&self, system: System, operation: &str, clients: usize, warm_up: Duration, measured: Duration) -> Phase {
        let (system, endpoints) = match system {
            System::TinyKv { schedulers } => ("tinykv", schedulers),
            System::Etcd { members } => ("etcd", members),
        };
        let output = Command::new(&self.0)
            .args(["-system", system, "-endpoints", &endpoints.join(","), "-operation", operation])
            .args(["-clients", &clients.to_string()])
            .args(["-warm-up", &format!("{}ms", warm_up.as_millis())])
            .args(["-measure", &format!("{}ms", measured.as_millis())])
            .stderr(Stdio::inherit())
            .output()
            .expect("run the Go load generator");
        assert!(output.status.success(), "the Go load generator failed: {}", output.status);
        serde_json::from_slice(&output.stdout).expect("the Go load generator prints a phase")
    }
}

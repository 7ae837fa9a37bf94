//! The store's command line. `cargo test` builds the program for this file, and `tests/processes` relies on that.

use std::process::Command;

#[test]
fn flags_override_the_configuration_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[server]\naddr = '127.0.0.1:7001'\nstatus-addr = '127.0.0.1:7002'\n").unwrap();
    let flags = ["--print-config", "--addr", "127.0.0.1:7003", "--config"];
    let output = Command::new(env!("CARGO_BIN_EXE_tinykv-server")).args(flags).arg(file.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let printed: toml::Table = String::from_utf8(output.stdout).unwrap().parse().unwrap();
    assert_eq!(printed["server"]["addr"].as_str(), Some("127.0.0.1:7003"));
    assert_eq!(printed["server"]["status-addr"].as_str(), Some("127.0.0.1:7002"));
}

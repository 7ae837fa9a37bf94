//! What the program says where there is no cluster. The process tests use it with one.

use std::process::Command;

fn ctl(arguments: &[&str]) -> (Option<i32>, String) {
    let program = std::env::current_exe().unwrap().with_file_name("../../../../tinykv-ctl");
    let output = Command::new(program).env_clear().args(arguments).output().expect("run tinykv-ctl");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn it_says_what_is_wrong() {
    let (code, said) = ctl(&["--scheduler", "nowhere", "status"]);
    assert!(code == Some(1) && said.contains("port is missing"), "{code:?} {said}");
    let (code, said) = ctl(&["regoin", "list"]);
    assert!(code == Some(2) && said.contains("'region'"), "{code:?} {said}");
    let (code, said) = ctl(&["--scheduler", "nowhere", "status", "--timeout", "0"]);
    assert!(code == Some(2) && said.contains("from 1s to 1d"), "{code:?} {said}");
}

#[test]
fn a_shell_learns_its_commands() {
    let (code, said) = ctl(&["completion", "bash"]);
    assert!(code == Some(0) && said.contains("transfer-leader"), "{code:?} {said}");
}

#[test]
fn raw_scan_takes_one_output_format() {
    let (code, said) = ctl(&["--scheduler", "nowhere", "--json", "raw", "scan", "--tsv"]);
    assert!(code == Some(2) && said.contains("--json and --tsv"), "{code:?} {said}");
    let (code, said) = ctl(&["--scheduler", "nowhere", "raw", "scan", "a", "z", "--keys-only", "--tsv"]);
    assert!(code == Some(1) && said.contains("port is missing"), "{code:?} {said}");
}

#[test]
fn a_keyspace_is_rejected_where_it_would_be_ignored() {
    let (code, said) = ctl(&["--scheduler", "nowhere", "--keyspace", "a", "store", "list"]);
    assert!(code == Some(2) && said.contains("--keyspace works only"), "{code:?} {said}");
    let (code, said) = ctl(&["--scheduler", "nowhere", "raw", "get", "k", "--keyspace", "a"]);
    assert!(code == Some(1) && said.contains("port is missing"), "{code:?} {said}");
    let (code, said) = ctl(&["keyspace", "create", "a", "--config", "k"]);
    assert!(code == Some(2) && said.contains("KEY=VALUE"), "{code:?} {said}");
}

#[test]
fn an_empty_keyspace_name_issues_no_unlimited_certificates() {
    let directory = std::env::current_exe().unwrap().with_file_name("../../../../../tmp/empty-keyspace");
    let (code, said) = ctl(&["certificates", directory.to_str().unwrap(), "--keyspace", ""]);
    assert!(code == Some(1) && said.contains("invalid keyspace names"), "{code:?} {said}");
}

#[test]
fn health_prints_a_list_even_without_a_cluster() {
    let (code, said) = ctl(&["--scheduler", "nowhere", "--json", "health"]);
    assert!(code == Some(1) && said.starts_with('[') && said.contains("port is missing"), "{code:?} {said}");
}

//! What the program says where there is no cluster. The tests of the server use it with one.

use std::process::Command;

fn tinykv(arguments: &[&str]) -> (Option<i32>, String) {
    let program = std::env::current_exe().unwrap().with_file_name("../tinykv");
    let output = Command::new(program).env_clear().args(arguments).output().expect("run tinykv");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn it_says_what_is_wrong() {
    let (code, said) = tinykv(&["--scheduler", "127.0.0.1:1"]);
    assert!(code == Some(1) && said.contains("127.0.0.1:1"), "{code:?} {said}");
    let (code, said) = tinykv(&["--scheduler", "nowhere"]);
    assert!(code == Some(1) && said.contains("port is missing"), "{code:?} {said}");
    let (code, said) = tinykv(&["improt", "file.csv"]);
    assert!(code == Some(2) && said.contains("import"), "{code:?} {said}");
}

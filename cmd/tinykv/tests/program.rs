//! What the program says where there is no cluster. The process tests use it with one.

use std::process::Command;

fn tinykv(arguments: &[&str]) -> (Option<i32>, String) {
    let program = std::env::current_exe().unwrap().with_file_name("../../../../tinykv");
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

#[test]
fn an_import_reports_a_cut_or_empty_dump() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "k1\t1\nk2\tbalance=12").unwrap();
    let (code, said) = tinykv(&["import", file.path().to_str().unwrap(), "--format", "postgres", "--dry-run"]);
    let is_warning = |line: &str| line.starts_with("warning: ") && line.contains("line 2:") && line.contains("`k2`");
    assert!(code == Some(0) && said.lines().any(is_warning), "{code:?} {said}");
    let (code, said) = tinykv(&["import", "-", "--format", "etcd", "--dry-run"]);
    assert!(code == Some(1) && said.contains("is empty"), "{code:?} {said}");
}

#[test]
#[cfg(feature = "backup")]
fn a_retention_that_keeps_nothing_is_an_invalid_argument() {
    let (code, said) = tinykv(&["--scheduler", "nowhere", "backup", "./dest", "--keep-daily", "0"]);
    assert!(code == Some(2) && said.contains("would keep no backup"), "{code:?} {said}");
}

#[test]
fn habits_from_other_tools_name_the_equivalent() {
    let run = |line: &str| tinykv(&Vec::from_iter(["--scheduler", "nowhere"].into_iter().chain(line.split(' '))));
    for (line, equivalent) in [
        ("get --prefix a", "tinykv scan --prefix PREFIX`"),
        ("--keyspace=keys get a --prefix --keys-only", "--keys-only`"),
        ("watch a --prefix", "tinykv watch PREFIX`"),
        ("del a --prefix", "tinykv delete --prefix PREFIX`"),
        ("--endpoints=a:1 get k", "--scheduler HOST:PORT"),
        ("backup d --endpoints a:1", "--scheduler HOST:PORT"),
        ("-p 1 get k", "--scheduler HOST:PORT"),
        ("get k -w json", "--json"),
        ("KEYS *", "--keys-only"),
        ("ttl k", "expires_at"),
        ("set k v EX 10", "--ttl 10m"),
        ("SET k v", "`tinykv set`"),
        ("member list", "tinykv-ctl scheduler member list"),
        ("endpoint health", "tinykv-ctl health"),
        ("snapshot save f", "tinykv backup DIRECTORY"),
    ] {
        let (code, said) = run(line);
        let is_named = said.split_once("hint: ").is_some_and(|(_, hint)| hint.contains(equivalent));
        assert!(code == Some(2) && is_named && !said.contains("tip:"), "{line}: {code:?} {said}");
    }
    let (code, said) = run("-h host -p 1 get k");
    let after_help = said.strip_prefix(&run("-h").1).expect("the help");
    assert!(code == Some(0) && after_help.contains("--scheduler"), "{code:?} {said}");
    for line in ["-h get", "get -h", "import f --key 1", "up -p 1", "put keys", "scan -n 10", "scan --key"] {
        assert!(!run(line).1.contains("hint:"), "{line}");
    }
}

//! `tinykv import` and `export` against a cluster: limits, resuming, expiry and pipes. The program's unit tests cover
//! how files are read.

use std::io::Write;
use std::process::{Command, Stdio};

use test_cluster::{Cluster, Options, process};

async fn one_store(max_entry_size: &str) -> Cluster {
    let store_config = format!("[raftstore]\nmax-entry-size = \"{max_entry_size}\"\n");
    let scheduler_args = vec!["--max-replicas".to_owned(), "1".to_owned()];
    Cluster::start_with(Options::default().stores(1).store_config(store_config).scheduler_args(scheduler_args)).await
}

/// Runs `tinykv` in the directory of `home`, which also holds its progress records. Returns standard output, or
/// standard error if it fails.
fn tinykv_in(home: &Cluster, cluster: &Cluster, arguments: &str, input: &str) -> Result<String, String> {
    let mut command = Command::new(process::program("tinykv"));
    command.args(["--scheduler", cluster.scheduler_addr()]).args(arguments.split(' '));
    command.current_dir(home.folder()).env("XDG_STATE_HOME", home.folder());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn tinykv(cluster: &Cluster, arguments: &str, input: &str) -> Result<String, String> {
    tinykv_in(cluster, cluster, arguments, input)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_with_one_bad_row_writes_nothing() {
    let cluster = one_store("1MiB").await;
    let rows: String = (0..1500).map(|number| format!("k{number},v\n")).collect();
    let bad_rows = [
        ("only a key".to_owned(), "expected 2 fields"),
        (format!("{},v", "k".repeat(9000)), "storage.max-key-size"),
        (format!("k,{}", "v".repeat(1 << 20)), "raftstore.max-entry-size"),
    ];
    for kind in ["-", "- --raw"] {
        for (row, cause) in &bad_rows {
            let message =
                tinykv(&cluster, &format!("import {kind}"), &format!("key,value\n{rows}{row}\n")).unwrap_err();
            assert!(message.contains("line 1502") && message.contains(cause), "{message}");
        }
        assert_eq!(tinykv(&cluster, &format!("export {kind}"), "").unwrap(), "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_pipes_into_an_import() {
    let cluster = one_store("1MiB").await;
    for kind in ["-", "- --raw"] {
        let run = |command: &str, input: &str| tinykv(&cluster, &format!("{command} {kind}"), input).unwrap();
        run("import --backslashes literal", "key,value\na,\\server\n");
        for format in ["csv", "tsv", "jsonl"] {
            let exported = run(&format!("export --format {format}"), "");
            run("import", "key,value\na,other\n");
            run("import", &exported);
            assert_eq!(run("export", "").trim_end(), r#"{"key":"a","value":"\\\\server"}"#);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raw_export_keeps_each_expiry() {
    let cluster = one_store("1MiB").await;
    let table = "key,value,expires_at\nforever,Zoë,\ngone,1,2001-01-01T00:00:00Z\nlater,2,2100-01-01T00:00:30Z\n";
    assert!(tinykv(&cluster, "import -", table).unwrap_err().contains("pass --raw"));
    assert_eq!(tinykv(&cluster, "import - --raw", table).unwrap(), "imported 2 pairs; skipped 1 that had expired\n");
    assert_eq!(tinykv(&cluster, "export copy.csv --raw", "").unwrap(), "exported 2 pairs to copy.csv\n");
    let copy = std::fs::read_to_string(cluster.folder().join("copy.csv")).unwrap();
    // The store adds the TTL to its own clock, so the seconds may differ.
    assert!(copy.starts_with("\u{feff}key,value,expires_at\nforever,Zoë,\nlater,2,2100-01-01T00:00:"), "{copy}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_resumes_only_with_the_same_pairs_cluster_and_kind() {
    let (small, other) = tokio::join!(one_store("60KiB"), one_store("1MiB"));
    // The first batch succeeds. The second one fails, with a pair that is too small to be tried beforehand.
    let rows: String = (0..1000).map(|number| format!("k{number},v\n")).collect();
    let table = format!("key,value\n{rows}large,{}\n", "v".repeat(62 << 10));
    let interrupt = |arguments: &str, input: &str| tinykv(&small, arguments, input).unwrap_err();
    assert!(interrupt("import - --raw", &table).contains("stopped after 1000 of 1001 pairs"));

    assert_eq!(tinykv_in(&small, &other, "import - --raw", &table).unwrap(), "imported 1001 pairs\n");
    assert!(!interrupt("import -", &table).contains("resuming"));
    assert!(!interrupt("import - --raw", &table.replace("large", "huge")).contains("resuming"));
    assert!(interrupt("import - --raw", &table).contains("resuming after 1000 pairs"));
    assert!(!interrupt("import - --raw --restart", &table).contains("resuming"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_row_with_a_key_wins_although_batches_overlap() {
    let cluster = one_store("1MiB").await;
    // Each key ends a large batch, and is all of a small one that would overtake it.
    let large: String = (0..999).map(|number| format!("z{number},{}\n", "v".repeat(500))).collect();
    for kind in ["-", "- --raw"] {
        for key in ["a", "b", "c"] {
            tinykv(&cluster, &format!("import {kind}"), &format!("key,value\n{large}{key},old\n{key},new\n")).unwrap();
        }
        let exported = tinykv(&cluster, &format!("export --format csv {kind}"), "").unwrap();
        let rows = exported.lines().skip(1).take(3).map(|row| row.trim_end_matches(','));
        assert_eq!(Vec::from_iter(rows), ["a,new", "b,new", "c,new"]);
    }
}

//! Every field of the client-facing `.proto` files is in its message's row in `docs/reference/compatibility`.
//!
//! A row's first cell names the message in backticks: `Name`, `package.Name` or, if it is nested, `Outer.Name`. Two
//! messages of one page that share a name need the longer form.

use std::collections::BTreeMap;

/// Each page, and the packages that it covers.
const PAGES: &[(&str, &[&str])] = &[
    ("stores.md", &["kvrpcpb", "errorpb", "tikvpb", "cdcpb"]),
    ("scheduler.md", &["pdpb", "metapb", "keyspacepb", "meta_storagepb", "resource_manager"]),
    ("queries.md", &["coprocessor", "tipb"]),
    ("etcd.md", &["etcdserverpb", "v3lockpb", "v3electionpb"]),
];

fn read(path: &str) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The fields of every message that has any, by the message's full name.
fn messages(package: &str, proto: &str) -> BTreeMap<String, Vec<String>> {
    let code: Vec<&str> = proto.lines().filter_map(|line| line.split("//").next()).collect();
    let (mut messages, mut blocks) = (BTreeMap::<String, Vec<String>>::new(), Vec::<(String, String)>::new());
    for statement in code.join(" ").split_inclusive(['{', '}', ';']) {
        let words: Vec<&str> = statement.split(['=', '{']).next().unwrap().split_whitespace().collect();
        if statement.ends_with('{') {
            blocks.push((words[0].to_owned(), words[1].to_owned()));
        } else if statement.ends_with('}') {
            blocks.pop();
        } else if statement.contains('=')
            && words[0] != "option"
            && blocks.last().is_some_and(|(kind, _)| kind == "message" || kind == "oneof")
        {
            let names = blocks.iter().filter(|(kind, _)| kind == "message").map(|(_, name)| name.as_str());
            let name = [package].into_iter().chain(names).collect::<Vec<_>>().join(".");
            messages.entry(name).or_default().push(words[words.len() - 1].to_owned());
        }
    }
    messages
}

fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The fields that their message's row lacks, as `package.Message.field`.
fn undocumented(package: &str, proto: &str, page: &str) -> Vec<String> {
    let rows: Vec<(&str, &str)> = page.lines().filter_map(|line| line.strip_prefix('|')?.split_once('|')).collect();
    let mut missing = Vec::new();
    for (message, fields) in messages(package, proto) {
        let is_its_name = |name: &str| message == name || message.ends_with(&format!(".{name}"));
        let its_rows = || rows.iter().filter(|(first, _)| quoted(first).any(is_its_name));
        let is_listed = |field: &String| its_rows().any(|(_, cells)| quoted(cells).any(|listed| listed == field));
        missing.extend(fields.iter().filter(|field| !is_listed(field)).map(|field| format!("{message}.{field}")));
    }
    missing
}

#[test]
fn every_field_is_in_the_row_of_its_message() {
    let mut missing = Vec::new();
    for (name, packages) in PAGES {
        let page = read(&format!("../docs/reference/compatibility/{name}"));
        for package in *packages {
            let proto = read(&format!("proto/{package}.proto"));
            assert!(!messages(package, &proto).is_empty(), "no message was found in {package}.proto");
            missing.extend(undocumented(package, &proto, &page).into_iter().map(|field| format!("{name}: {field}")));
        }
    }
    assert!(
        missing.is_empty(),
        "say in docs/reference/compatibility what happens to these fields:\n{}",
        missing.join("\n")
    );
}

#[test]
fn a_field_counts_only_in_the_row_of_its_own_message() {
    let proto = "
        message A {
          enum Kind { NONE = 0; }
          message Inner { bool flag = 1; }
          map<string, B> by_name = 1;  // Not a field: old = 2;
          oneof choice { uint64 left = 3; uint64 right = 4; }
        }
        message B { bytes right = 1; }
        message Empty {}";
    let page = "| `A` | `by_name`, `left` | right |\n| `p.B` | `right` |\n| `q.Inner` | `flag` |";
    assert_eq!(undocumented("p", proto, page), ["p.A.right", "p.A.Inner.flag"]);
}

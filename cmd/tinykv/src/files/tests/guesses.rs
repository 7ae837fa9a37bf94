//! Other programs' files, which an import must neither change nor shorten on a guess.

use super::*;

const BACKSLASH_FLAGS: [&str; 2] = ["--backslashes literal", "--backslashes escapes"];

#[test]
fn a_sorted_file_with_json_values_keeps_its_backslashes() {
    let files = [
        ("a.csv", 2, include_str!("../../../tests/files/import-json-backslash.csv")),
        ("a.jsonl", 1, include_str!("../../../tests/files/import-json-backslash.jsonl")),
    ];
    for (name, line, content) in files {
        assert_refused(name, content, line, &BACKSLASH_FLAGS);
        assert_eq!(read(&format!("{name} --backslashes literal"), content), [entry("a", r#"{"path":"C:\\Users"}"#)]);
        assert_eq!(read(&format!("{name} --backslashes escapes"), content), [entry("a", r#"{"path":"C:\Users"}"#)]);
    }
}

#[test]
fn a_logged_binary_request_does_not_halve_the_backslashes_of_json_beside_it() {
    let rows = ["key,value", r"a,GET /\x16\x03\x01", r#"b,"{""path"":""C:\\Users""}""#, ""];
    assert_refused("a.csv", &rows.join("\n"), 3, &BACKSLASH_FLAGS);
    let entries = [entry(b"\0\x01", r#"{"path":"C:\Users"}"#)];
    assert_eq!(read("-", export_file(Format::Csv, &entries)), entries);
}

#[test]
fn sorted_keys_do_not_make_another_notation_an_escape() {
    let values = [
        r"\\server\\share",
        r"D:\x86",
        r"C:\xdata\xcache",
        r"\x00ff12",
        r"\x3d12",
        r"b'Zo\xc3\xab'",
        r"[\x00-\x1f]",
        r"\x1b[31mred",
        r"printf '\x0a'",
        r"\x27 OR 1",
        r"by\x2duuid",
    ];
    for value in values {
        let json = format!("{{\"key\":\"a\",\"value\":{}}}\n", serde_json::Value::from(value));
        for (content, line) in
            [(format!("key,value\na,{value}\n"), 2), (format!("key\tvalue\na\t{value}\n"), 2), (json, 1)]
        {
            assert_refused("-", &content, line, &BACKSLASH_FLAGS);
            assert_eq!(read("- --backslashes literal", content), [entry("a", value)]);
        }
    }
}

#[test]
fn readable_text_is_not_decoded_for_the_sake_of_another_field() {
    assert_refused("a.csv", "key,value\nb,\\x40home\na,\\\\server\n", 2, &BACKSLASH_FLAGS);
    assert_refused("a.csv", "key,value\na,\\x01\nb,D:\\x86\n", 2, &BACKSLASH_FLAGS);
    assert_refused("a.csv", "key,value\nb,C:\\\\Users\na,1\n", 2, &BACKSLASH_FLAGS);
    assert_refused("a.csv", "a,\\x01\nb,\\xdeadbeef\n", 1, &BACKSLASH_FLAGS);
    assert_refused("a.csv", "b,GET /\\x16\\x03\na,\\x00ff12\n", 1, &BACKSLASH_FLAGS);
    for json in [r#"{"user":"CORP\\nancy"}"#, r#"{"p":"C:\\new"}"#, r#"{"p":"\\\\nas\\new"}"#, r#"{"p":"src\\test"}"#] {
        let line = format!("{{\"key\":\"a\",\"value\":{}}}\n", serde_json::Value::from(json));
        assert_refused("-", &line, 1, &BACKSLASH_FLAGS);
    }
}

#[test]
fn an_exported_file_is_marked_only_if_its_backslashes_could_be_text() {
    let entries = [entry("a", r"C:\Users"), entry("b", "1")];
    let [table, lines] = [Format::Csv, Format::Jsonl].map(|format| export_file(format, &entries));
    assert_eq!(table, "key,\"value\"\na,C:\\\\Users\nb,1\n");
    assert_eq!(lines, unmarked_export(Format::Jsonl, &entries).replacen('\n', "\t\n", 1));
    assert_eq!(csv::Reader::from_reader(table.as_bytes()).headers().unwrap(), vec!["key", "value"]);
    assert!(lines.lines().all(|line| serde_json::from_str::<serde_json::Value>(line).is_ok()));
    for content in [&table, &lines] {
        assert_eq!(read("-", content), entries);
        assert_eq!(read("- --backslashes literal", content)[0], entry("a", r"C:\\Users"));
    }
    // The mark does not cover a row that another program has added.
    assert_refused("-", &format!("{table}a,\\\\server\n"), 2, &BACKSLASH_FLAGS);

    let entries = [entry("a", "1"), entry("b", "two\nlines")];
    for format in [Format::Csv, Format::Tsv, Format::Jsonl] {
        assert_eq!(export_file(format, &entries), export(format, &entries));
        assert_eq!(read("-", export(format, &entries)), entries);
    }
}

#[test]
fn a_resumed_export_keeps_its_mark() {
    let directory = tempfile::tempdir().unwrap();
    let (target, entries) = (directory.path().join("a.csv"), [entry("a", r"C:\Users"), entry("b", "1")]);
    let open = || {
        Part::open(
            &target,
            Job { dataset: DATASET, format: Format::Csv, from: vec![], to: None, is_for_spreadsheet: false },
        )
        .unwrap()
    };
    open().append(&entries[..1]).unwrap();
    let mut part = open();
    part.append(&entries[1..]).unwrap();
    part.finish(&target).unwrap();
    assert_eq!(read("a.csv", std::fs::read(&target).unwrap()), entries);
}

#[test]
fn a_row_that_could_be_a_pair_is_never_skipped_as_a_comment() {
    let content = include_str!("../../../tests/files/import-hash-key.csv");
    assert_refused("a.csv", content, 3, &["--comments", "--no-comments"]);
    assert_eq!(read("a.csv --comments", content), [entry("b", "1"), entry("c", "3")]);
    assert_refused("a.csv --no-comments", content, 4, &["expected 2 fields"]);
    let pairs = read("a.csv --no-comments", content.replace("#tag\n", ""));
    assert_eq!(pairs, [entry("b", "1"), entry("# of seats", ""), entry("c", "3")]);
    assert_refused("a.jsonl --no-comments", "# one\n", 1, &["is not an object"]);
}

#[test]
fn white_space_is_not_dropped_as_an_empty_row_or_as_padding() {
    assert_eq!(read("a.csv", "key,value\nb,1\n\"\",\"\"\n\" \",\" \"\n"), [entry("b", "1"), entry(" ", " ")]);
    assert_refused("a.csv", "key,value\nb,1\n , \n", 3, &["--trim"]);
    assert_refused("a.csv --allow-empty-key", "key,value\nb,1\n, \n", 3, &["--trim"]);
    assert_eq!(read("a.csv --trim", "key,value\nb,1\n , \n"), [entry("b", "1")]);
    assert_eq!(read("a.csv", "key,value, note\na, 1,x\n"), [entry("a", " 1")]);
    assert_eq!(read("a.csv --skip-lines 1 --no-header", "key, value\na, 1\n"), [entry("a", " 1")]);
}

#[test]
fn the_first_pair_is_not_taken_for_the_header() {
    for content in ["# id,name\n1,Ada\n2,Bob\n", "id,\n1,Ada\n2,Bob\n"] {
        assert_refused("a.csv --header", content, 1, &["--skip-lines 1", "--no-header"]);
        assert_eq!(read("a.csv --skip-lines 1 --no-header", content), [entry("1", "Ada"), entry("2", "Bob")]);
    }
    assert_eq!(read("a.csv --header", "id,\na,\n"), [entry("a", "")]);
    let message = plan("a.csv --no-header --key-column a", "a,1\nb,2\n").err().unwrap().to_string();
    assert!(message.contains("as a number"), "{message}");
}

#[test]
fn quotes_in_a_tab_separated_file_may_be_text() {
    assert_refused("a.tsv", "key\tvalue\tnote\na\t1\t\"\nb\t2\nc\t3\t\"\n", 2, &["--no-quotes"]);
    let ditto_marks = "key\tvalue\na\t\"\nb\t1\nc\t\"\nd\t2\n";
    assert_refused("a.tsv", ditto_marks, 2, &["--no-quotes", "--quotes"]);
    assert_eq!(read("a.tsv --no-quotes", ditto_marks).len(), 4);
    let content = "key\tvalue\na\t\"hello\"\n";
    assert_refused("a.tsv", content, 2, &["--no-quotes", "--quotes"]);
    assert_eq!(read("a.tsv --no-quotes", content), [entry("a", "\"hello\"")]);
    assert_eq!(read("a.tsv --quotes", content), [entry("a", "hello")]);
    for quoted in ["\"key\"\t\"value\"\na\t\"hello\"\n", "\"a\"\t\"hello\"\n", "a\t\"hello\"\nb\t\"5\"\" disk\"\n"] {
        assert_eq!(read("a.tsv", quoted)[0], entry("a", "hello"));
    }
}

//! The output of PostgreSQL's `\copy` and of `etcdctl get -w json`. Those programs wrote the fixtures.

use serde_json::Value;

use super::*;

pub const POSTGRES: &str = include_str!("../../../tests/files/postgres.txt");
pub const POSTGRES_CSV: &str = include_str!("../../../tests/files/postgres.csv");
pub const POSTGRES_BYTEA: &str = include_str!("../../../tests/files/postgres-bytea.csv");
pub const ETCD: &str = include_str!("../../../tests/files/etcdctl.json");

#[test]
fn postgres_text_is_decoded_with_or_without_header_and_end_marker() {
    let expected = [
        entry("a", "two\nlines\r\t\x08\x0c\x0b\x01"),
        entry("b", r"C:\Users"),
        entry("c", ""),
        entry("d", "\"quoted\" x"),
        entry("# e", ""),
        entry("f", r#"{"a":"x\ny","b":1}"#),
        entry("g", r"\N"),
        entry(r"\.", "Zoë"),
        entry(" ", " "),
    ];
    for content in [POSTGRES.to_owned(), format!("key\tvalue\n{POSTGRES}\\.\n\n"), POSTGRES.replace('\n', "\r\n")] {
        assert_eq!(read_with_note("a.csv --nulls empty", &content, "PostgreSQL"), expected);
        assert_eq!(read("- --format postgres --nulls empty", &content), expected);
    }
    assert_refused("-", POSTGRES, 3, &["--nulls skip"]);
    assert_eq!(read("- --nulls skip", POSTGRES).len(), expected.len() - 1);
    assert_eq!(read("-", "a\t1\\n2\nb\tC:\\\\new\n"), [entry("a", "1\n2"), entry("b", r"C:\new")]);
    assert_eq!(read("-", "key\tvalue\texpires_at\na\t1\t\\N\n"), [entry("a", "1")]);
}

#[test]
fn postgres_text_follows_the_grammar_of_copy() {
    let command = "- --format postgres --delimiter |";
    assert_eq!(read(command, r"a\|\\|\1011\7\377\x414\xa\xg\q\ë"), [entry(r"a|\", b"A1\x07\xffA4\nxgq\xc3\xab")]);
    assert_eq!(read_with_note(command, "\u{feff}a|1\n", "U+FEFF"), [entry("a", "1")]);
    assert_eq!(read(command, "a|\nkey|value\n"), [entry("a", ""), entry("key", "value")]);
    assert_refused(command, "a|1\\\nb|2\n", 1, &["a backslash ends the line"]);
    assert_refused(command, "a|1\n\\.\nb|2\n", 3, &["follows the end marker"]);
    assert_refused(command, "\\N|1\n", 1, &["the key is null"]);
}

#[test]
fn a_column_is_bytea_only_if_all_its_fields_are() {
    let content = "a\t\\\\x00ff\nb\t\\\\x\nc\t\\N\n";
    let expected = [entry("a", b"\0\xff"), entry("b", ""), entry("c", "null")];
    assert_eq!(read_with_note("- --nulls text", content, "--no-bytea"), expected);
    assert_eq!(read("- --nulls skip --no-bytea", content)[0], entry("a", r"\x00ff"));
    assert_eq!(read("-", "\\\\x61\t\\\\x00\n\\\\x62\t\\\\x0\n"), [entry("a", r"\x00"), entry("b", r"\x0")]);
}

#[test]
fn text_that_only_may_be_postgres_is_not_decoded_and_names_the_flag() {
    for value in [r"two\nlines", r"C:\temp\new", r"copy \\nas\backup", r"s/(a)/\1\\/", r#"{"a":"1\n2\\3"}"#] {
        assert_eq!(read_with_note("a.tsv", &format!("a\t{value}\n"), "--format postgres"), [entry("a", value)]);
    }
    for content in ["1\t\"hello\"\n", "a\tC:\\\\Users\n", "a\t\"quoted\" x\n", "a\t\\N\nb\tC:\\temp\n"] {
        assert_refused("a.tsv", content, 1, &["--format postgres"]);
    }
    assert_eq!(read("- --backslashes literal", "a\t\\N\n"), [entry("a", r"\N")]);
}

#[test]
fn etcdctl_json_is_decoded_however_jq_has_shaped_it() {
    let expected = [entry("a", r"C:\Users"), entry("b", ""), entry("c", b"\0\xff\n"), entry("d", "x")];
    let response: Value = serde_json::from_str(ETCD).unwrap();
    let each = |spell: fn(&Value) -> String| response["kvs"].as_array().unwrap().iter().map(spell).collect::<String>();
    let (compact, pretty) = (each(|pair| format!("{pair}\n")), each(|pair| format!("{pair:#}\n")));
    for content in [ETCD.to_owned(), format!("{response:#}"), format!("// saved\n{compact}"), compact, pretty] {
        assert_eq!(read_with_note("-", &content, "1 pair with a lease"), expected);
        assert_eq!(read("a.jsonl", Vec::from_iter(content.encode_utf16().flat_map(u16::to_le_bytes))), expected);
    }
    assert_eq!(read("-", format!("{:#}", response["kvs"])), expected);
    assert_eq!(read("a.json", format!("[{ETCD}]")), expected);
    assert_eq!(read("- --format etcd", response["kvs"].to_string()), expected);
    assert_eq!(read("-", r#"{"header":{"revision":5}}"#), []);
    let large = ETCD.replace("QzpcVXNlcnM=", &"YWFh".repeat(50_000));
    assert_eq!(read("-", large)[0], entry("a", "aaa".repeat(50_000)));
}

#[test]
fn an_incomplete_etcd_dump_is_reported() {
    let page = ETCD.replace("\"count\"", "\"more\":true,\"count\"");
    assert_eq!(read_with_note("-", &page, "--limit").len(), 4);
    let pages = plan("- --format etcd --ignore-expiry", page + ETCD).unwrap();
    assert_eq!((pages.summary.pairs, pages.notes), (8, vec![]));

    let (keys_only, damaged) = (r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#, ETCD.replace("AP8K", "AP8"));
    let second_page = format!("{ETCD}{keys_only}");
    let cases = [
        (&ETCD[..ETCD.len() - 5], "the whole output"),
        (second_page.as_str(), "--nulls empty"),
        (keys_only, "--nulls empty"),
        (r#"{"kvs":[{"value":"YQ=="}]}"#, "no key"),
        (damaged.as_str(), "pair 3: `AP8`: expected base64"),
    ];
    for (content, cause) in cases {
        let message = plan("-", content).err().unwrap().to_string();
        assert!(message.contains(cause), "{message}");
    }
    assert_eq!(read("- --nulls empty", keys_only), [entry("a", "")]);
}

#[test]
fn other_json_lines_are_not_taken_for_base64() {
    let line = r#"{"key":"name","create_revision":2,"mod_revision":2,"value":"Anna"}"#;
    assert_eq!(read_with_note("-", line, "--format etcd"), [entry("name", "Anna")]);
    assert_eq!(read("-", line.replace("Anna", "Ada")), [entry("name", "Ada")]);
    assert_eq!(read("-", r#"{"header":{},"key":"name","value":"Anna"}"#), [entry("name", "Anna")]);
}

/// The first flags that `message` tells the user to pass.
fn advice(message: &str) -> String {
    let (_, flags) = message.split_once("pass ").unwrap_or_else(|| panic!("no advice: {message}"));
    flags.split("; ").next().unwrap().split(", ").next().unwrap().replace('\'', "")
}

#[test]
fn the_advice_for_null_in_csv_works() {
    let expected = [entry("a", "two\nlines, \"x\""), entry("c", ""), entry(r"d\", r"\N"), entry("e", "Zoë")];
    let plain = plan("a.csv", POSTGRES_CSV).unwrap();
    assert_eq!(pairs_of(&plain)[1], entry("b", ""));
    let command = format!("a.csv {}", advice(&plain.notes.concat()));
    assert_refused(&command, POSTGRES_CSV, 4, &["the value is null"]);
    let nulls = advice(&plan(&command, POSTGRES_CSV).err().unwrap().to_string());
    assert_eq!(read(&format!("{command} {nulls}"), POSTGRES_CSV), expected);
    assert_refused(&command, "a,1\n,2\n", 2, &["the key is null"]);
    assert_eq!(read(&command, "# a,1\n , \n"), [entry("# a", "1"), entry(" ", " ")]);
    assert!(plan("a.csv", "key,value\na,\"\"\n").unwrap().notes.is_empty());
}

#[test]
fn the_advice_for_bytea_in_csv_works() {
    let expected = [entry("a", b"\0\xff\x10"), entry("c", ""), entry("d", "AB")];
    for content in [",", ";", "\t"].map(|delimiter| POSTGRES_BYTEA.replace(',', delimiter)) {
        let flags = advice(&plan("-", &content).err().unwrap().to_string());
        assert_eq!(read(&format!("- {flags} --nulls skip"), &content), expected);
        assert_eq!(read(&format!("- {flags} --nulls skip --no-bytea"), &content)[0], entry("a", r"\x00ff10"));
    }
    for (command, more) in [("-", "b,\\x\n"), ("- --backslashes literal", ""), ("- --backslashes escapes", "")] {
        let content = format!("key,value\na,\\x4142\n{more}");
        let flags = advice(&plan(command, &content).unwrap().notes.concat());
        assert_eq!(read(&format!("{command} {flags}"), content)[0], entry("a", "AB"));
    }
}

#[test]
fn a_postgres_row_is_not_silently_taken_for_the_header() {
    for (format, content) in [("postgres", "key\tvalue\nb\t2\n"), ("postgres-csv", "key,value\nb,2\n")] {
        let command = format!("- --format {format}");
        assert_eq!(read_with_note(&command, content, "--no-header"), [entry("b", "2")]);
        assert_eq!(read(&format!("{command} --no-header"), content), [entry("key", "value"), entry("b", "2")]);
        assert!(plan(&format!("{command} --header"), content).unwrap().notes.is_empty());
    }
}

#[test]
fn a_postgres_dump_that_a_spreadsheet_has_saved_is_not_silently_misread() {
    let command = "- --format postgres-csv --nulls skip";
    assert_eq!(read(command, "key;value\na;1,5\n"), [entry("a", "1,5")]);
    assert_eq!(read(command, "a,x;y\n"), [entry("a", "x;y")]);
    assert_refused(command, "Report,\nkey,value\na,1\n", 1, &["--skip-lines 1", "--no-header"]);
    assert_eq!(read(&format!("{command} --header"), "id,name\nkey,value\n"), [entry("key", "value")]);
    assert_eq!(read_with_note(command, "a,\"\"\nb,\\x00\n", "not every field")[1], entry("b", r"\x00"));

    let quoted = "a\t\"5\"\" disk\"\n";
    let flags = advice(&plan("- --format postgres --no-header", quoted).unwrap().notes.concat());
    assert_eq!(read(&format!("- {flags}"), quoted), [entry("a", "5\" disk")]);
}

#[test]
fn an_etcd_response_with_only_a_count_names_both_causes() {
    let plan = plan("-", format!(r#"{ETCD}{{"header":{{}},"count":4}}"#)).unwrap();
    let warning = plan.warnings.concat();
    assert!(warning.contains("revision filter") && warning.contains("--count-only"), "{warning}");
    assert_eq!(plan.summary.pairs, 4);
}

#[test]
fn the_delimiter_of_postgres_csv_is_detected_and_a_tie_is_noted() {
    let command = "- --format postgres-csv";
    assert_eq!(read(command, "a;1,5\nb;2\n"), [entry("a", "1,5"), entry("b", "2")]);
    assert_eq!(
        read_with_note(command, "a,1;5\nb,2;5\n", "splitting at commas"),
        [entry("a", "1;5"), entry("b", "2;5")]
    );
}

#[test]
fn the_lines_of_a_quoted_value_do_not_choose_the_delimiter() {
    for command in ["-", "- --format postgres-csv"] {
        assert_refused(command, "1,\"a;1\nb;2\nc;3\"\n2,\"d;4\ne;5\n", 4, &["cut short"]);
        assert_eq!(read(command, "u|1,\"a;1\nb;2\nc;3\"\nu2,\"d;4\ne;5\"\n").len(), 2);
        for value in ["name|qty\nbolt|4", "a;\nb;\nc;\nd"] {
            assert_eq!(
                read(command, format!("1,\"{value}\"\n2,\"{value}\"\n")),
                [entry("1", value), entry("2", value)]
            );
        }
    }
}

#[test]
fn the_escapes_of_postgres_text_with_another_delimiter_are_noted() {
    for value in [r"\N", r"two\nlines", r"a\tb"] {
        // The empty value has a note of its own.
        let entries = read_with_note("-", &format!("a;1\nb;\nc;{value}\n"), "--format postgres --delimiter ';'");
        assert_eq!(entries, [entry("a", "1"), entry("b", ""), entry("c", value)]);
    }
    for (command, value) in
        [("-", r"C:\new"), ("-", r"\section"), ("-", "\\N\nc;\"x;y\""), ("- --backslashes literal", r"two\nlines")]
    {
        let notes = plan(command, format!("a;1\nb;{value}\n")).unwrap().notes;
        assert!(!notes.concat().contains("postgres"), "{value}: {notes:?}");
    }
    assert_eq!(read("- --format postgres --delimiter ; --nulls skip", "a;1\nb;\\N\n"), [entry("a", "1")]);
}

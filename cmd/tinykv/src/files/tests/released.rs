//! Input that a release read correctly, and that must go on working without a further flag.

use super::*;

#[test]
fn an_unmarked_export_that_shows_its_escapes_is_decoded() {
    let values: [&[u8]; 4] = [br#"{"a":"\"b\"\n"}"#, b"{\n\"a\": \"b\"\n}", b"\x01", b"-----BEGIN-----\nMII"];
    for value in values {
        for format in [Format::Csv, Format::Tsv, Format::Jsonl] {
            let entries = [entry("a", value)];
            assert_eq!(read_with_note("-", &unmarked_export(format, &entries), "--backslashes literal"), entries);
        }
    }
}

#[test]
fn a_doubtful_table_is_read_with_a_note_that_names_the_flag() {
    let cases = [
        ("a.csv", "key;value\r\na;00\\x37\r\n", "--backslashes literal", entry("a", "007")),
        ("a.csv", "b,Zo\\xc3\\xab\na,1\n", "--backslashes literal", entry("b", "Zoë")),
        ("a.csv", "b,\\x00\na,1\n", "--backslashes literal", entry("b", "\0")),
        ("a.csv --value-column 3", "a,1,x\n", "column 1 of 3 as the key; --key-column", entry("a", "x")),
        ("a.csv --value-column 1", "a,1,x\n", "column 2 of 3 as the key", entry("1", "a")),
        ("a.csv --key-column 1", "a,1,\nb,1,5\n", "column 2 of 3 as the value; --value-column", entry("a", "1")),
        ("a.csv --key-column 3 --no-header", "a,1,x\n", "column 1 of 3 as the value", entry("x", "a")),
        ("a.csv", "a,x;y\nb,y;z\n", "--delimiter ';'", entry("a", "x;y")),
        ("a.csv --header", "Stock,\n,\nfruit,colour\napple,red\n", "--no-header", entry("apple", "red")),
        ("a.tsv", "k\t\"a\nb\"\n", "--no-quotes", entry("k", "a\nb")),
        ("- --format tsv", "a\t\\N\n", "--format postgres", entry("a", r"\N")),
        ("a.tsv", "\"key\"\t\"value\"\t\"note\"\n\"a\"\t\"x\"\t\\N\n", "ignoring", entry("a", "x")),
        ("a.tsv", "key\tvalue\r\na\t\"1,5\"\r\n", "--no-quotes", entry("a", "1,5")),
        ("a.tsv", "\"a\"\t1\n", "--no-quotes", entry("a", "1")),
    ];
    for (command, content, note, first) in cases {
        assert_eq!(read_with_note(command, content, note)[0], first, "{content:?}");
    }
    for content in ["apple;1,5\n", "1,5;apple\n", "Lee, Ada;1\n"] {
        assert_refused("a.csv", content, 1, &["--delimiter"]);
    }
}

#[test]
fn quoted_tsv_is_read_as_pandas_writes_it() {
    for value in ["two\nlines", "end\n", "\n", "a\r\n\r\nb", "if a:\n\tb", "a\tb\nc", "\"a\"\nb\tc", "a\n# b"] {
        let field = format!("\"{}\"", value.replace('"', "\"\""));
        for start in ["key\tvalue\n", "\tkey\tvalue\n0\t", ""] {
            assert_eq!(read("a.tsv", format!("{start}k\t{field}\n")), [entry("k", value)]);
        }
    }
    assert_eq!(read("a.tsv", "key\tvalue\tnote\nk\t\"a\nb\"\tx\n"), [entry("k", "a\nb")]);
    let json = r#"{"a":"1\n2\\3"}"#;
    assert_eq!(read("a.tsv", format!("k\t\"{}\"\n", json.replace('"', "\"\""))), [entry("k", json)]);
    // This field could be two rows, until any other one shows that quotes are syntax.
    let table = format!("key\tvalue\nk\t\"a\nb\tc\"\n{}", "l\t1\n".repeat(200));
    assert_refused("a.tsv", &table, 2, &["--quotes"]);
    assert_eq!(read("a.tsv", table + "m\t\"two\nlines\"\n")[0], entry("k", "a\nb\tc"));
}

#[test]
fn marked_json_lines_may_be_reordered() {
    let entries = [entry("b", r"\server"), entry("a", "1")];
    let lines = export(Format::Jsonl, &entries);
    assert_eq!(read("-", &lines), entries);
    assert_refused("-", &(lines + &unmarked_export(Format::Jsonl, &entries)), 1, &["--backslashes"]);
}

#[test]
fn a_json_line_may_be_an_array_of_two_strings() {
    assert_eq!(read("a.jsonl", "[\"a\",\"1\"]\n"), [entry("a", "1")]);
}

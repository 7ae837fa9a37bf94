//! JSON arrays of pairs.

use super::*;

pub const PRETTY: &str = r#"[
  {
    "key": "a b",
    "value": "Zoë \" ] "
  },
  {
    "key": 2,
    "value": {
      "z": "\\",
      "a": [ 1.50, 1e400, " " ]
    }
  },
  [ "c", "3" ]
]
"#;

#[test]
fn an_array_gives_the_same_pairs_however_it_is_indented() {
    let expected = [entry("a b", "Zoë \" ] "), entry("2", r#"{"z":"\\","a":[1.50,1e400," "]}"#), entry("c", "3")];
    let one_line: String = PRETTY.lines().map(str::trim).collect();
    let windows = format!("\u{feff}// pairs\n\n{PRETTY}").replace('\n', "\r\n").replace("  ", "\t");
    for command in ["-", "a.json", "a.jsonl", "a.csv --format json"] {
        for content in [PRETTY, &one_line, &windows] {
            assert_eq!(read(command, content), expected);
        }
        assert_eq!(read(command, "[ ]\n"), []);
    }
}

#[test]
fn flags_apply_to_elements_and_messages_count_them() {
    let (command, content) = ("- --key-column id", r#"[{"id":1,"value":null},{"id":2,"value":"x","age":3}]"#);
    assert!(plan(command, content).err().unwrap().to_string().contains("pair 1: the value is null"));
    assert_eq!(read_with_note(&format!("{command} --nulls skip"), content, "pair 2: ignoring"), [entry("2", "x")]);
}

#[test]
fn a_malformed_array_is_refused_with_the_cause() {
    let cases: [(&[u8], &str); 8] = [
        (b"[[1,10],\n[2,20],\n", "cut short"),
        (b"[[1,10],\n[2,20]]\n", "pair 1: `[1,10]` is not a pair"),
        (b"[1,2]\n", "pair 1: `1` is not an object"),
        (br#"[["a","1"],7]"#, "pair 2: `7` is not an object"),
        (br#"[["a","1"]] [["b","2"]]"#, "trailing characters"),
        (br#"[["a","1"],"#, "after 1 pair; the input may be cut short"),
        (br#"[{"key":1,"key":2,"value":3}]"#, "appears twice"),
        (b"[[\"a\",\"Zo\xeb\"]]", "--encoding"),
    ];
    for (content, cause) in cases {
        let message = plan("-", content).err().unwrap().to_string();
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn a_table_may_start_with_a_bracket() {
    for (command, key) in
        [("-", "[]"), ("-", "[[a]]"), ("a.tsv", r#"[{"kvs":1}]"#), ("- --format postgres", r#"[["a"]]"#)]
    {
        assert_eq!(read(command, format!("{key}\t1\n")), [entry(key, "1")]);
    }
}

#[test]
fn skipped_lines_are_those_of_the_file_and_not_its_elements() {
    let pairs = r#"[["a","1"],["b","2"]]"#;
    let response = r#"{"header":{},"kvs":[{"key":"YQ==","value":"MQ=="},{"key":"Yg==","value":"Mg=="}]}"#;
    for content in [pairs, response] {
        assert_eq!(read("- --skip-lines 1", format!("title\n{content}\n")), [entry("a", "1"), entry("b", "2")]);
    }
}

//! Samples of every format and encoding, cut at every byte.

use serde_json::Value;

use super::arrays::PRETTY;
use super::dumps::{ETCD, POSTGRES, POSTGRES_BYTEA, POSTGRES_CSV};
use super::*;

type Encode = fn(&str) -> Vec<u8>;

const ENCODINGS: [(&str, Encode); 5] = [
    ("", |text| text.into()),
    ("", |text| format!("\u{feff}{text}").into()),
    ("", |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()),
    ("", |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
    (" --encoding gb18030", |text| encoding_rs::GB18030.encode(text).0.into()),
];

/// All formats share one decoder, so a long sample is cut only as UTF-8, which saves seconds.
fn encodings_for(text: &str) -> &'static [(&'static str, Encode)] {
    if text.len() < 80 { &ENCODINGS } else { &ENCODINGS[..1] }
}

/// A cut may be silent only after a whole row, and may change no pair but the one that its warning names.
fn check_rows(command: &str, text: &str) {
    let line_end = if text.ends_with('\r') { '\r' } else { '\n' };
    for (flags, encode) in encodings_for(text) {
        let (command, bytes) = (format!("{command}{flags}"), encode(text));
        let whole = read(&command, &bytes);
        // The first CR could be half of a CR LF.
        let ends = text.match_indices(line_end).skip(usize::from(line_end == '\r'));
        let ends = Vec::from_iter(ends.map(|(end, _)| encode(&text[..=end]).len()));
        for length in 0..=bytes.len() {
            let Ok(plan) = plan(&command, &bytes[..length]) else { continue };
            let (pairs, warning) = (pairs_of(&plan), plan.warnings.concat());
            let case = format!("{command}: {} gives {pairs:?} and {warning:?}", bytes[..length].escape_ascii());
            match pairs.split_last() {
                None => assert!(warning.contains("no pairs"), "{case}"),
                Some(_) if ends.contains(&length) => assert!(warning.is_empty() && whole.starts_with(&pairs), "{case}"),
                Some((last, others)) => {
                    let key = format!("`{}`", String::from_utf8_lossy(&last.key).replace('\\', r"\\"));
                    assert!(warning.contains("cut short") && warning.contains(&key), "{case}");
                    assert!(whole.starts_with(others), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_cut_table_is_reported() {
    for end in ["\n", "\r\n", "\r"] {
        check_rows("a.csv", &"key,value,note\na,123,x\n# c\nb,\"1\n\"\"2\",y\nc,東🦀,z\n".replace('\n', end));
        check_rows("-", &"a\t123\nb\tZoë\n".replace('\n', end));
    }
}

#[test]
fn a_cut_export_is_reported() {
    for format in [Format::Csv, Format::Tsv, Format::Jsonl] {
        check_rows("-", &export(format, &[entry("a", r"C:\Users"), entry("b", "Zoë\n")]));
        check_rows("- --raw", &export(format, &[Entry { expires_at: Some(1 << 31), ..entry("a", "123") }]));
    }
}

#[test]
fn a_cut_postgres_dump_is_reported() {
    check_rows("- --format postgres --nulls empty", POSTGRES);
    check_rows("- --nulls empty", "a\t\\N\nb\t1\\n2\n");
    check_rows("-", "a\t\\\\x00ff\nb\t\\\\x4142\n");
    for content in [POSTGRES_CSV, POSTGRES_BYTEA] {
        check_rows("- --format postgres-csv --nulls skip", content);
    }
    assert!(plan("-", "a\t1\n\\.").unwrap().warnings.is_empty());
}

#[test]
fn a_cut_list_of_etcd_pairs_is_reported() {
    let response: Value = serde_json::from_str(ETCD).unwrap();
    check_rows("-", &format!("{}\n{:#}\n", response["kvs"][0], response["kvs"][2]));
}

#[test]
fn a_cut_json_document_is_refused() {
    for (command, text) in [("-", ETCD), ("- --format etcd", ETCD), ("-", PRETTY), ("-", r#"[["a","1"],["b","2"]]"#)] {
        for (flags, encode) in encodings_for(text) {
            let (command, bytes) = (format!("{command}{flags}"), encode(text.trim_end()));
            assert!(plan(&command, &bytes).unwrap().warnings.is_empty());
            for length in encode("").len() + 1..bytes.len() {
                assert!(plan(&command, &bytes[..length]).is_err(), "{command}: {}", bytes[..length].escape_ascii());
            }
        }
    }
}

#[test]
fn a_complete_last_row_needs_no_line_end() {
    for (command, content) in [("-", "a,1"), ("- --format postgres", "a\t1"), ("-", r#"{"key":"a","value":1}"#)] {
        assert_eq!(read(command, content), [entry("a", "1")]);
    }
    assert_eq!(read("-", "a\t\\\\host\nb\tC:\\"), [entry("a", r"\\host"), entry("b", r"C:\")]);
}

#[test]
fn an_error_at_the_end_names_the_cut() {
    let cuts: [&[u8]; 5] = [b"a,1\nb", b"a,1\nb,\"2\n", b"a,Zo\xc3", br#"{"key":"a","#, &ETCD.as_bytes()[..200]];
    for content in cuts {
        let message = plan("-", content).err().unwrap().to_string();
        assert_eq!(message.matches("cut short").count(), 1, "{message}");
    }
    assert!(!plan("-", "a,1\nb\nc,3").err().unwrap().to_string().contains("cut short"));
}

#[test]
fn empty_input_is_an_error_only_where_no_correct_dump_is_empty() {
    for content in ["", "\r\n", "\u{feff}"] {
        assert!(plan("- --format etcd", content).err().unwrap().to_string().contains("the input is empty"));
        for command in ["-", "a.jsonl", "- --format postgres"] {
            assert!(plan(command, content).unwrap().warnings.concat().contains("exit code"));
        }
    }
    for content in ["[]", r#"{"header":{"revision":5}}"#] {
        assert!(plan("- --format etcd", content).unwrap().warnings.is_empty());
    }
}

#[test]
fn a_complete_last_row_without_a_line_end_still_shows_that_backslashes_are_text() {
    for (content, value) in [
        ("a\tone\\ntwo\nb\tsrc\\\\main\nc\t\\d+\\\\", r"\d+\\"),
        ("a\tone\\ntwo\nb\tsrc\\\\main\nc\t\\d+\\", r"\d+\"),
        ("key,\"value\"\na,1\nc,C:\\Users", r"C:\Users"),
    ] {
        assert_eq!(read("-", content).pop(), Some(entry("c", value)));
    }
    assert_eq!(read("-", "key,\"value\"\na,1\nc\\Users,v").pop(), Some(entry(r"c\Users", "v")));
}

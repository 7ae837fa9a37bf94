//! What a command has found, in the one form that all commands share: people get text, programs JSON.

mod screen;
mod terminal;

use comfy_table::{CellAlignment, Table, presets};
use proto::kvrpcpb::KvPair;
use proto::metapb::Region;
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Value, json};
use storage::codec::decode_bytes_exact;
use storage::text::escape;

/// See the module's documentation.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Things of one kind, a line each.
    List(List),
    /// One thing, a line for each of its properties.
    Facts(Facts),
    /// Words for people, and for programs the facts that are in them.
    Words(String, Facts),
    /// Several of them, by name.
    Page(Vec<(&'static str, Output)>),
}

/// Names and values of properties. A name is written in small letters, as people read it.
pub type Facts = Vec<(&'static str, Cell)>;

/// Lines with the same columns.
#[derive(Clone, Debug, PartialEq)]
pub struct List {
    /// The names from which the JSON fields are derived. Programs depend on them.
    columns: Vec<&'static str>,
    /// The headings of the text table.
    headings: Vec<&'static str>,
    rows: Vec<Vec<Cell>>,
}

/// A value, and how people read it.
#[derive(Clone, Debug, PartialEq)]
pub struct Cell {
    text: String,
    value: Value,
    /// The value is a cluster timestamp, which a terminal shows with its time.
    is_timestamp: bool,
}

impl Output {
    /// A list with these columns.
    pub fn list<const COLUMNS: usize>(
        columns: [&'static str; COLUMNS],
        rows: impl IntoIterator<Item = [Cell; COLUMNS]>,
    ) -> Self {
        Self::list_with_headings(columns.map(|name| (name, name)), rows)
    }

    /// A list whose columns are `(name, heading)`: JSON uses the name, and the text table the heading.
    pub(super) fn list_with_headings<const COLUMNS: usize>(
        columns: [(&'static str, &'static str); COLUMNS],
        rows: impl IntoIterator<Item = [Cell; COLUMNS]>,
    ) -> Self {
        let (columns, headings) = columns.into_iter().unzip();
        Self::List(List { columns, headings, rows: rows.into_iter().map(Vec::from).collect() })
    }

    /// A list with another column before its last one.
    pub(super) fn with_column(mut self, name: &'static str, cells: Vec<Cell>) -> Self {
        if let Self::List(List { columns, headings, rows }) = &mut self {
            let at = columns.len().saturating_sub(1);
            columns.insert(at, name);
            headings.insert(at, name);
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.insert(at, cell));
        }
        self
    }

    /// Words without facts.
    pub fn words(text: impl Into<String>) -> Self {
        Self::Words(text.into(), Facts::new())
    }

    /// Keys, with their values unless only the keys are wanted.
    pub fn pairs(pairs: &[KvPair], keys_only: bool) -> Self {
        match keys_only {
            true => Self::list(["key"], pairs.iter().map(|pair| [Cell::bytes(&pair.key)])),
            false => {
                Self::list(["key", "value"], pairs.iter().map(|pair| [&pair.key, &pair.value].map(|b| Cell::bytes(b))))
            }
        }
    }

    /// Like [`Output::pairs`], in the format of [`print_pairs`].
    pub fn tab_separated(pairs: &[KvPair], keys_only: bool) -> Self {
        match print_pairs(pairs, keys_only).strip_suffix('\n') {
            Some(lines) => Self::words(lines),
            None => Self::Page(Vec::new()),
        }
    }

    /// Regions by what they are, without what their leaders say.
    pub fn regions(regions: &[Region]) -> Self {
        let row = |region: &Region| [region.id.into(), Cell::epoch(region), Cell::range(region)];
        Self::list(["region", "epoch", "range"], regions.iter().map(row))
    }

    /// As people read it, with an end of line behind it; nothing for an empty page.
    pub fn to_text(&self) -> String {
        match self {
            Self::List(list) => list.to_text(),
            Self::Facts(facts) => {
                let mut table = Table::new();
                table.load_style(presets::NOTHING);
                table.add_rows(facts.iter().map(|(name, cell)| [(*name).to_owned(), without_controls(&cell.text)]));
                lines(&table)
            }
            Self::Words(text, _) => {
                let lines =
                    text.split('\n').map(|line| Vec::from_iter(line.split('\t').map(without_controls)).join("\t"));
                lines.map(|line| line + "\n").collect()
            }
            Self::Page(parts) => {
                let parts: Vec<String> = parts.iter().map(|(_, part)| part.to_text()).collect();
                parts.join("\n")
            }
        }
    }

    /// As programs read it.
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("invariant: the output can be serialised as JSON") + "\n"
    }
}

impl List {
    /// Numbers stand on the right.
    fn to_text(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::NOTHING).set_header(self.headings.iter().map(|name| name.to_uppercase()));
        table.add_rows(self.rows.iter().map(|row| row.iter().map(|cell| without_controls(&cell.text))));
        for (at, column) in table.column_iter_mut().enumerate() {
            if self.rows.iter().all(|row| row.get(at).is_some_and(|cell| cell.value.is_number())) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        lines(&table)
    }
}

/// One line for each pair, without a header: the escaped key and, unless `keys_only`, a tab and the escaped value.
pub fn print_pairs(pairs: &[KvPair], keys_only: bool) -> String {
    let line = |pair: &KvPair| match keys_only {
        true => format!("{}\n", escape(&pair.key)),
        false => format!("{}\t{}\n", escape(&pair.key), escape(&pair.value)),
    };
    pairs.iter().map(line).collect()
}

/// Any client can choose a label or the name of a safe point, which must not control the operator's terminal.
fn without_controls(text: &str) -> String {
    let spell = |character: char| match character != ' ' && program::is_invisible(character) {
        true => escape(character.encode_utf8(&mut [0; 4]).as_bytes()),
        false => character.to_string(),
    };
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        text.to_owned()
    } else {
        text.chars().map(spell).collect()
    }
}

fn lines(table: &Table) -> String {
    table.lines().map(|line| line.trim_end().to_owned() + "\n").collect()
}

/// The name of a column or property as JSON has it.
fn key(name: &str) -> String {
    name.replace([' ', '-'], "_")
}

fn write_facts<'a, S: Serializer>(
    facts: impl Iterator<Item = (&'a &'static str, &'a Cell)>,
    to: S,
) -> Result<S::Ok, S::Error> {
    let mut map = to.serialize_map(None)?;
    for (name, cell) in facts {
        map.serialize_entry(&key(name), &cell.value)?;
    }
    map.end()
}

impl Serialize for Output {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::List(list) => to.collect_seq(list.rows.iter().map(|row| Line(&list.columns, row))),
            Self::Words(text, facts) if facts.is_empty() => json!({ "message": text }).serialize(to),
            Self::Facts(facts) | Self::Words(_, facts) => {
                write_facts(facts.iter().map(|(name, cell)| (name, cell)), to)
            }
            Self::Page(parts) => to.collect_map(parts.iter().map(|(name, part)| (key(name), part))),
        }
    }
}

struct Line<'a>(&'a [&'static str], &'a [Cell]);

impl Serialize for Line<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        write_facts(self.0.iter().zip(self.1), to)
    }
}

impl Cell {
    /// Nothing is known.
    pub fn none() -> Self {
        Self::new("-", Value::Null)
    }

    /// A value that people read in another way.
    pub fn new(text: impl Into<String>, value: impl Into<Value>) -> Self {
        Self { text: text.into(), value: value.into(), is_timestamp: false }
    }

    /// A cluster timestamp. A terminal shows its time too, also in the text of an [`Output::Words`].
    pub fn timestamp(ts: u64) -> Self {
        Self::timestamp_in(ts.to_string(), ts)
    }

    /// Like [`Cell::timestamp`], with a text that contains it.
    pub(super) fn timestamp_in(text: String, ts: u64) -> Self {
        Self { is_timestamp: true, ..Self::new(text, ts) }
    }

    /// Bytes, written as on a command line.
    pub fn bytes(bytes: &[u8]) -> Self {
        escape(bytes).into()
    }

    /// The ids of several things.
    pub fn ids(ids: impl IntoIterator<Item = u64>) -> Self {
        let ids: Vec<u64> = ids.into_iter().collect();
        let words: Vec<String> = ids.iter().map(u64::to_string).collect();
        Self::new(if ids.is_empty() { "-".to_owned() } else { words.join(",") }, ids)
    }

    /// A region's epoch, without the keyspace mark in its version.
    pub fn epoch(region: &Region) -> Self {
        let epoch = region.region_epoch.unwrap_or_default();
        let (conf_ver, version) = (epoch.conf_ver, proto::EpochVersion::new(epoch.version).without_keyspace());
        Self::new(format!("{conf_ver}/{version}"), json!({ "conf_ver": conf_ver, "version": version }))
    }

    /// A region's range. The text names each boundary in a way that fits no other, and JSON has its bytes.
    pub fn range(region: &Region) -> Self {
        let [start, end] = [&region.start_key, &region.end_key];
        let text = format!("[{}, {})", boundary(start), boundary(end));
        Self::new(text, json!({ "start": escape(start), "end": escape(end) }))
    }
}

/// `"k"` for these very bytes, `E("k")` for the memcomparable encoding of a key, and `before("k")` for the encoding at
/// which a region is split for a short raw key: that of the number before the key's first eight bytes.
fn boundary(bound: &[u8]) -> String {
    let quoted = |bytes: &[u8]| format!("\"{}\"", escape(bytes).replace('"', "\\x22"));
    let Ok(key) = decode_bytes_exact(bound) else { return quoted(bound) };
    match <[u8; 8]>::try_from(&key[..]).map(u64::from_be_bytes) {
        Ok(before) if before != u64::MAX && before % 256 == 255 => {
            let group = (before + 1).to_be_bytes();
            let length = group.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            format!("before({})", quoted(&group[..length]))
        }
        _ => format!("E({})", quoted(&key)),
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::new(text, text)
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::new(text.clone(), text)
    }
}

impl From<u64> for Cell {
    fn from(number: u64) -> Self {
        Self::new(number.to_string(), number)
    }
}

impl From<usize> for Cell {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_get_a_table_and_programs_get_the_values() {
        let rows = [[9u64.into(), Cell::ids([1, 2]), Cell::none()], [10u64.into(), Cell::ids([]), "x".into()]];
        let list = Output::list(["region", "damaged on", "why"], rows);
        assert_eq!(list.to_text(), " REGION  DAMAGED ON  WHY\n      9  1,2         -\n     10  -           x\n");
        let expected =
            json!([{"region": 9, "damaged_on": [1, 2], "why": null}, {"region": 10, "damaged_on": [], "why": "x"}]);
        assert_eq!(serde_json::from_str::<Value>(&list.to_json()).unwrap(), expected);
    }

    #[test]
    fn a_heading_does_not_change_the_json_field() {
        let list = Output::list_with_headings([("decided at key", "primary")], [["p".into()]]);
        assert_eq!(list.to_text(), " PRIMARY\n p\n");
        assert_eq!(serde_json::from_str::<Value>(&list.to_json()).unwrap(), json!([{"decided_at_key": "p"}]));
    }

    #[test]
    fn tab_separated_output_has_one_line_for_each_pair() {
        let pair = |key: &'static str, value: &'static str| KvPair {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        };
        let pairs = [pair("a", "1\t2"), pair("long key", "")];
        assert_eq!(Output::tab_separated(&pairs, false).to_text(), "a\t1\\x092\nlong key\t\n");
        assert_eq!(Output::tab_separated(&pairs, true).to_text(), "a\nlong key\n");
        assert_eq!(Output::tab_separated(&[], false).to_text(), "");
    }

    #[test]
    fn people_read_the_keys_at_which_regions_were_cut() {
        let end_key = raftstore::split::bound_for_raw(b"echo").unwrap();
        let region =
            Region { start_key: storage::codec::encode_bytes(b"account 7").into(), end_key, ..Default::default() };
        assert_eq!(Cell::range(&region).text, r#"[E("account 7"), before("echo"))"#);
        assert_eq!(boundary(b"account 7"), r#""account 7""#);
        assert_eq!(boundary(b"a\", \"b"), r#""a\x22, \x22b""#);
        assert_eq!(Cell::range(&Region::default()).text, "[\"\", \"\")");
    }

    #[test]
    fn an_epoch_is_shown_without_its_keyspace_mark() {
        let epoch =
            proto::metapb::RegionEpoch { conf_ver: 2, version: proto::EpochVersion::new(5).with_keyspace(7).get() };
        assert_eq!(Cell::epoch(&Region { region_epoch: Some(epoch), ..Default::default() }).text, "2/5");
    }

    #[test]
    fn words_have_their_facts_beside_them() {
        let said = Output::Words("committed at 7".to_owned(), vec![("commit-ts", 7u64.into())]);
        let page = Output::Page(vec![("first", Output::words("hello")), ("second", said)]);
        assert_eq!(page.to_text(), "hello\n\ncommitted at 7\n");
        let expected = json!({"first": {"message": "hello"}, "second": {"commit_ts": 7}});
        assert_eq!(serde_json::from_str::<Value>(&page.to_json()).unwrap(), expected);
    }
}

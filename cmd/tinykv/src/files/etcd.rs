//! Reads the output of `etcdctl get -w json`: any number of responses, or of the objects in their `kvs`.
//!
//! A response is one line of any length, so it is streamed into a temporary file of JSON lines with one pair each.
//! Invariant: memory depends on the largest pair, up to the limit of a row, and not on the response.
//!
//! A missing value is empty. Pairs without revisions are not detected as etcd's, but `--format etcd` reads them too.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead, BufWriter, Read, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::de::{DeserializeSeed, Deserializer, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value, json};

use super::json::{ItemReader, below_comments};
use super::options::{Nulls, ReadOptions};
use super::source::{MAX_ROW_BYTES, Source};
use super::{excerpt, pair_count, truncation};
use crate::error::{Error, Result};

const RESPONSE_FIELDS: [&str; 4] = ["header", "kvs", "more", "count"];
/// Enough for the longest key and the revisions after it.
const HEAD_BYTES: u64 = 128 << 10;

pub fn decode(text: &str) -> Option<Bytes> {
    BASE64_STANDARD.decode(text).ok().map(Bytes::from)
}

/// Whether the first object is a response, or a pair with etcd's revisions that is still in base64.
pub fn detect(source: &Source, is_array: bool, options: &ReadOptions, notes: &mut Vec<String>) -> bool {
    let is_renamed = |flag: &Option<String>, name: &str| flag.as_ref().is_some_and(|other| other != name);
    if is_renamed(&options.key_column, "key") || is_renamed(&options.value_column, "value") {
        return false;
    }
    let Ok(mut text) = below_comments(source, options) else { return false };
    if is_array && text.skip_until(b'[').is_err() {
        return false;
    }
    let mut fields = Map::new();
    // The head may end within the object. The fields before the error are enough.
    _ = serde_json::Deserializer::from_reader(text.take(HEAD_BYTES)).deserialize_map(Head(&mut fields));
    let has = |name: &str| fields.contains_key(name);
    let is_base64 = |name: &str| match fields.get(name) {
        None | Some(Value::Null) => true,
        Some(value) => value.as_str().and_then(decode).is_some(),
    };
    if has("key") {
        if !(has("create_revision") && has("mod_revision") && is_base64("key") && is_base64("value")) {
            return false;
        }
        // jq may have decoded the pairs already, and `/app/env` is valid base64 too.
        let [key, value] = ["key", "value"].map(|name| fields.get(name).and_then(Value::as_str).unwrap_or_default());
        let is_encoded = key.ends_with('=')
            || value.ends_with('=')
            || decode(key).is_some_and(|key| std::str::from_utf8(&key).is_ok());
        if !is_encoded {
            notes.push(format!("is read as text; pass --format etcd if {} is base64", excerpt(key)));
        }
        return is_encoded;
    }
    (has("header") || has("kvs")) && fields.keys().all(|name| RESPONSE_FIELDS.contains(&name.as_str()))
}

/// The pairs of `source` as JSON lines, still in base64.
pub fn flatten(
    source: &Source,
    options: &ReadOptions,
    notes: &mut Vec<String>,
    warnings: &mut Vec<String>,
) -> Result<Source> {
    let refused = |reason: &str| Error::Usage(format!("{}: {reason}", source.name.display()));
    let (mut text, mut found) = (below_comments(source, options)?, Found::default());
    let (mut outcome, taken) = (Ok(()), &Cell::new(0));
    let pairs = source.derive(|file| {
        let mut copier = Copier { out: BufWriter::new(file), failure: None, found: &mut found, taken };
        outcome = copier.copy_all(&mut text);
        copier.failure.map_or_else(|| copier.out.flush(), Err)
    })?;
    outcome.map_err(|error| {
        if taken.get() > MAX_ROW_BYTES {
            return refused(&format!("{error}, after {}; split its value over several keys", pair_count(found.pairs)));
        }
        let expected = "expected the whole output of `etcdctl get -w json`";
        let remedy = if error.is_eof() { truncation::REMEDY } else { "--format names another format" };
        refused(&format!("{error}, after {}; {expected}; {remedy}", pair_count(found.pairs)))
    })?;
    source.check_unchanged()?;
    if !found.has_json {
        return Err(refused("the input is empty, but etcdctl prints a response even for no keys; check why it failed"));
    }
    if (found.has_only_keys || (found.pairs > 0 && found.values == 0)) && options.nulls != Some(Nulls::Empty) {
        return Err(refused("a response has no values; run etcdctl without --keys-only, or pass --nulls empty"));
    }
    if options.format.is_none() {
        notes.push("is read as etcdctl's JSON, with keys and values in base64; --format overrides that".to_owned());
    }
    if found.has_more {
        notes.push("is incomplete: etcd has more keys in the range; run etcdctl without --limit for all".to_owned());
    }
    if found.leases > 0 && !options.ignore_expiry {
        notes.push(format!("has {} with a lease, which will not expire after the import", pair_count(found.leases)));
    }
    if found.has_only_count {
        let cause = "either a revision filter matched no key, or --count-only left the pairs out";
        warnings.push(format!("has a response with a count but no pairs: {cause}"));
    }
    if let Some(key) = found.unenclosed_key {
        let mut lines = source.lines(0);
        while lines.read()?.is_some() {}
        warnings.extend(lines.unterminated.map(|line| truncation::warning(line, decode(&key).as_deref())));
    }
    Ok(pairs)
}

/// Collects an object's fields. One whose value cannot be read is null.
struct Head<'a>(&'a mut Map<String, Value>);

impl<'de> Visitor<'de> for Head<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            let value = self.0.entry(name).or_insert(Value::Null);
            *value = map.next_value()?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct Found {
    has_json: bool,
    pairs: u64,
    leases: u64,
    values: u64,
    /// Whether some response has keys, but no value.
    has_only_keys: bool,
    /// Whether a limit cut the last response short. Earlier ones are pages.
    has_more: bool,
    /// Whether some response counts keys, but has none. etcd counts before it filters by revision.
    has_only_count: bool,
    /// The last key, unless the end of an array or a response follows it.
    unenclosed_key: Option<String>,
}

/// Writes a line for each pair in a response, an array or a single object.
struct Copier<'a, W> {
    out: W,
    /// A failure to write, which is no fault of the input.
    failure: Option<io::Error>,
    found: &'a mut Found,
    taken: &'a Cell<usize>,
}

impl<W: Write> Copier<'_, W> {
    fn copy_all(&mut self, text: impl BufRead) -> serde_json::Result<()> {
        let mut parser = serde_json::Deserializer::from_reader(ItemReader { text, taken: self.taken });
        // `end` consumes only white space, and reports a syntax error if another value follows.
        loop {
            match parser.end() {
                Err(error) if error.is_syntax() => parser.deserialize_any(&mut *self)?,
                ended => return ended,
            }
            self.found.has_json = true;
        }
    }
}

impl<'de, W: Write> DeserializeSeed<'de> for &mut Copier<'_, W> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, W: Write> Visitor<'de> for &mut Copier<'_, W> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(&mut *self)?.is_some() {}
        self.found.unenclosed_key = None;
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        // etcd's HTTP gateway writes numbers as strings.
        let is_set = |number: Value| !number.is_null() && number != 0 && number != "0";
        let (mut key, mut value, mut pair_field) = (None::<String>, None::<String>, None);
        let values_before = self.found.values;
        let (mut has_more, mut has_count, pairs_before) = (false, false, self.found.pairs);
        while let Some(name) = map.next_key::<String>()? {
            match name.as_str() {
                "kvs" => map.next_value_seed(&mut *self)?,
                "more" => has_more = map.next_value()?,
                "count" => has_count = is_set(map.next_value()?),
                "key" => key = map.next_value()?,
                "value" => value = map.next_value()?,
                "lease" => self.found.leases += u64::from(is_set(map.next_value()?)),
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
            if !RESPONSE_FIELDS.contains(&name.as_str()) {
                pair_field = Some(name);
            }
        }
        self.taken.set(0);
        match (key, pair_field) {
            (Some(key), _) => {
                self.found.pairs += 1;
                self.found.values += u64::from(value.is_some());
                let key = self.found.unenclosed_key.insert(key);
                // etcd omits an empty value.
                writeln!(self.out, "{}", json!({"key": key, "value": value.unwrap_or_default()})).map_err(|error| {
                    self.failure = Some(error);
                    A::Error::custom("cannot write")
                })
            }
            (None, Some(name)) => Err(A::Error::custom(format!("an object has {} but no key", excerpt(&name)))),
            (None, None) => {
                self.found.has_only_count |= has_count && self.found.pairs == pairs_before;
                self.found.has_only_keys |= self.found.pairs > pairs_before && self.found.values == values_before;
                self.found.has_more = has_more;
                Ok(())
            }
        }
    }
}

//! The result of a read or write, as text and as JSON lines.

use std::collections::BTreeMap;

use bytes::Bytes;
use client::Pair;
use serde_json::json;

use crate::text::readable;

/// The result of an [`Operation`](crate::pairs::Operation).
pub enum Outcome {
    Written,
    /// The requested keys in their order, each with its value.
    Values(Vec<(Bytes, Option<Bytes>)>),
    /// The first pairs of a range, and whether it has more.
    Pairs(Vec<Pair>, bool),
    /// The first keys of a range, and whether it has more.
    Keys(Vec<Bytes>, bool),
    /// The number of keys in a range.
    Count(u64),
}

impl Outcome {
    pub fn values(keys: &[Bytes], found: &BTreeMap<Bytes, Bytes>) -> Self {
        Self::Values(keys.iter().map(|key| (key.clone(), found.get(key).cloned())).collect())
    }

    pub fn is_empty(&self) -> bool {
        match self {
            Self::Written => true,
            Self::Values(values) => values.iter().all(|(_, value)| value.is_none()),
            Self::Pairs(pairs, has_more) => pairs.is_empty() && !has_more,
            Self::Keys(keys, has_more) => keys.is_empty() && !has_more,
            Self::Count(count) => *count == 0,
        }
    }

    /// One line for each key.
    pub fn to_text(&self) -> String {
        let value = |value: &Option<Bytes>| value.as_deref().map_or("(nothing)".to_owned(), readable);
        let line = |key: &[u8], value: String| format!("{}\t{value}\n", readable(key));
        match self {
            Self::Written => String::new(),
            Self::Values(values) if values.len() == 1 => value(&values[0].1) + "\n",
            Self::Values(values) => values.iter().map(|(key, found)| line(key, value(found))).collect(),
            Self::Pairs(pairs, _) => pairs.iter().map(|(key, value)| line(key, readable(value))).collect(),
            Self::Keys(keys, _) => keys.iter().map(|key| readable(key) + "\n").collect(),
            Self::Count(count) => format!("{count}\n"),
        }
    }

    /// One JSON object on a line for each key. The value of a missing key is `null`.
    pub fn to_json(&self) -> String {
        let line = |object: serde_json::Value| object.to_string() + "\n";
        let pair = |key: &[u8], value: Option<&[u8]>| line(json!({"key": readable(key), "value": value.map(readable)}));
        match self {
            Self::Written => String::new(),
            Self::Values(values) => values.iter().map(|(key, value)| pair(key, value.as_deref())).collect(),
            Self::Pairs(pairs, _) => pairs.iter().map(|(key, value)| pair(key, Some(&value[..]))).collect(),
            Self::Keys(keys, _) => keys.iter().map(|key| line(json!({"key": readable(key)}))).collect(),
            Self::Count(count) => line(json!({"count": count})),
        }
    }

    /// A line that says that a scan was cut short, if it was.
    pub fn remark(&self) -> &'static str {
        match self {
            Self::Pairs(_, true) => "(more pairs follow; raise --limit to see them)\n",
            Self::Keys(_, true) => "(more keys follow; raise --limit to see them)\n",
            _ => "",
        }
    }
}

//! Region label rules: named key ranges with labels, with which TiCDC keeps metadata in regions of its own.
//!
//! As in PD, regions are split at the bounds of every range. Labels have no other effect here, so a label that asks for
//! one is rejected. Invariant: the stored rules are valid, sorted by id, and within the limits below.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use proto::metapb::StoreLabel;
use proto::pdpb::KeyRange;
use storage::codec::is_encoded;
use storage::{Durability, Engine, WriteBatch};

use crate::state::limits::MAX_BOUND_BYTES;
use crate::state::records::{LABEL_RULES, put_message};
use crate::state::{Cluster, Error, Result};

/// All rules are one record, which is read after every store heartbeat.
const MAX_BYTES: usize = 64 << 10;
/// The bounds of all ranges fit into one split request.
const MAX_RANGES: usize = 512;

/// Labels for the regions in some key ranges.
#[derive(Clone, PartialEq, Message)]
#[non_exhaustive]
pub struct LabelRule {
    /// Unique among the rules.
    #[prost(string, tag = "1")]
    pub id: String,
    /// PD's precedence among rules. It is only returned.
    #[prost(int64, tag = "2")]
    pub index: i64,
    /// Keys and values.
    #[prost(message, repeated, tag = "3")]
    pub labels: Vec<StoreLabel>,
    /// In region keys. An empty bound is open.
    #[prost(message, repeated, tag = "4")]
    pub ranges: Vec<KeyRange>,
}

#[derive(Clone, PartialEq, Message)]
struct LabelRules {
    #[prost(message, repeated, tag = "1")]
    rules: Vec<LabelRule>,
}

impl LabelRule {
    pub(crate) fn bounds(&self) -> impl Iterator<Item = &Bytes> {
        self.ranges.iter().flat_map(|range| [&range.start_key, &range.end_key]).filter(|bound| !bound.is_empty())
    }

    fn validate(&self) -> Result<()> {
        let problem = if self.id.is_empty() || self.labels.is_empty() || self.ranges.is_empty() {
            "it needs an id, a label and a key range".to_owned()
        } else if self.labels.iter().any(|label| label.key.is_empty() || label.value.is_empty()) {
            "every label needs a key and a value".to_owned()
        } else if self.labels.iter().any(|label| label.key == "schedule") {
            "the label \"schedule\" is not supported: scheduling cannot be turned off for a key range".to_owned()
        } else if self.ranges.iter().any(|range| !range.end_key.is_empty() && range.start_key >= range.end_key) {
            "start_key must be less than end_key".to_owned()
        } else if self.bounds().any(|bound| !is_encoded(bound) || bound.len() > MAX_BOUND_BYTES) {
            // Only these can be region boundaries in every cluster.
            format!("start_key and end_key must be memcomparable encodings of up to {MAX_BOUND_BYTES} bytes")
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("region label rule \"{:.64}\": {problem}", self.id)))
    }
}

impl<E: Engine> Cluster<E> {
    /// All rules, by id.
    pub fn label_rules(&self) -> Result<Vec<LabelRule>> {
        Ok(self.records.load_message::<LabelRules>(LABEL_RULES)?.unwrap_or_default().rules)
    }

    /// Deletes rules and then sets rules, atomically and durably. A rule replaces the one with its id.
    ///
    /// # Errors
    /// [`Error::InvalidRequest`] names the rule and what is wrong with it, or the limit. Nothing changes then.
    pub fn change_label_rules(&mut self, deletes: &[String], sets: Vec<LabelRule>) -> Result<()> {
        sets.iter().try_for_each(LabelRule::validate)?;
        let kept = self.label_rules()?.into_iter().filter(|rule| !deletes.contains(&rule.id));
        let by_id: BTreeMap<String, LabelRule> = kept.chain(sets).map(|rule| (rule.id.clone(), rule)).collect();
        let all = LabelRules { rules: by_id.into_values().collect() };
        let ranges: usize = all.rules.iter().map(|rule| rule.ranges.len()).sum();
        if ranges > MAX_RANGES || all.encoded_len() > MAX_BYTES {
            return Err(Error::invalid(format!(
                "region label rules are limited to {MAX_RANGES} key ranges and {MAX_BYTES} bytes in all: delete some"
            )));
        }
        let mut batch = WriteBatch::new();
        put_message(&mut batch, Bytes::from_static(LABEL_RULES), &all);
        self.records.commit(batch, Durability::Sync)
    }

    /// Starts the splits that the rules still need. Returns the regions that got an operator.
    pub fn split_at_label_bounds(&mut self, now_ms: u64) -> Result<Vec<u64>> {
        let bounds: Vec<Bytes> = self.label_rules()?.iter().flat_map(LabelRule::bounds).cloned().collect();
        Ok(self.split_at(&bounds, now_ms)?.begun)
    }
}

//! The JSON form of a health problem, which `tinykv-ctl` and the scheduler's HTTP routes share.
//!
//! Stateless. Invariant: the names never change, because scripts match on them.

use crate::healthpb::{Problem, Severity};

impl Severity {
    /// The name in text and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl Problem {
    /// The keys of the JSON object.
    pub const JSON_KEYS: [&'static str; 5] = ["kind", "severity", "subject", "cause", "remedy"];

    /// The values for [`Self::JSON_KEYS`]. `V` stands for `serde_json::Value`, on which this crate does not depend.
    pub fn json_values<V>(&self) -> [V; 5]
    where
        V: From<u64> + From<String> + From<Vec<u64>> + FromIterator<(&'static str, V)>,
    {
        let text = |text: &str| V::from(text.to_owned());
        let subject = match self {
            Self { store_id: id @ 1.., .. } => Some(("store", V::from(*id))),
            Self { scheduler, .. } if !scheduler.is_empty() => Some(("scheduler", text(scheduler))),
            Self { region_ids, .. } if !region_ids.is_empty() => Some(("regions", V::from(region_ids.clone()))),
            _ => None,
        };
        [text(&self.kind), text(self.severity().name()), V::from_iter(subject), text(&self.cause), text(&self.remedy)]
    }
}

//! Formats keys, values and regions for failure reports, which contain no `Debug` output of these types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
use proto::metapb::{Peer, Region, RegionEpoch};

/// A value that a failure report can print. This stands in for `Display`, which cannot be added to foreign types.
pub trait Show {
    /// The value as it appears in a report.
    fn show(&self) -> String;
}

/// A key or value in double quotes, with unprintable bytes escaped.
pub fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", bytes.escape_ascii())
}

/// A number with the singular or plural of its unit: `1 entry`, `2 entries`.
pub fn counted(number: impl Display, one: &str, many: &str) -> String {
    let number = number.to_string();
    format!("{number} {}", if number == "1" { one } else { many })
}

/// The items separated by commas, or `none`.
pub fn listed(items: impl IntoIterator<Item = String>) -> String {
    let items: Vec<String> = items.into_iter().collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

/// A key range in interval notation.
pub fn interval(range: &impl RangeBounds<Bytes>) -> String {
    let start = match range.start_bound() {
        Bound::Included(key) => format!("[{}", quoted(key)),
        Bound::Excluded(key) => format!("({}", quoted(key)),
        Bound::Unbounded => "(unbounded".to_owned(),
    };
    let end = match range.end_bound() {
        Bound::Included(key) => format!("{}]", quoted(key)),
        Bound::Excluded(key) => format!("{})", quoted(key)),
        Bound::Unbounded => "unbounded)".to_owned(),
    };
    format!("{start}, {end}")
}

/// `success`, or the error.
pub fn outcome<T, E: Display>(result: &Result<T, E>) -> String {
    match result {
        Ok(_) => "success".to_owned(),
        Err(error) => format!("an error ({error})"),
    }
}

/// A peer id in a field where 0 means that there is none, such as a vote.
pub fn peer_or_none(id: u64) -> String {
    if id == 0 { "none".to_owned() } else { format!("peer {id}") }
}

/// How often a client has met each error.
pub fn error_counts(errors: &BTreeMap<&'static str, u64>) -> String {
    listed(errors.iter().map(|(error, count)| format!("{error} ({})", counted(count, "time", "times"))))
}

fn bracketed(items: impl Iterator<Item = String>) -> String {
    format!("[{}]", items.collect::<Vec<_>>().join(", "))
}

impl Show for Bytes {
    fn show(&self) -> String {
        quoted(self)
    }
}

impl Show for str {
    fn show(&self) -> String {
        format!("\"{self}\"")
    }
}

impl Show for String {
    fn show(&self) -> String {
        format!("\"{self}\"")
    }
}

impl<T: Show + ?Sized> Show for &T {
    fn show(&self) -> String {
        T::show(self)
    }
}

impl<T: Show> Show for Option<T> {
    fn show(&self) -> String {
        self.as_ref().map_or_else(|| "nothing".to_owned(), T::show)
    }
}

/// A key with its value.
impl<K: Show, V: Show> Show for (K, V) {
    fn show(&self) -> String {
        format!("{} = {}", self.0.show(), self.1.show())
    }
}

impl<T: Show> Show for Vec<T> {
    fn show(&self) -> String {
        bracketed(self.iter().map(T::show))
    }
}

impl<T: Show> Show for BTreeSet<T> {
    fn show(&self) -> String {
        bracketed(self.iter().map(T::show))
    }
}

impl<K: Show, V: Show> Show for BTreeMap<K, V> {
    fn show(&self) -> String {
        bracketed(self.iter().map(|pair| pair.show()))
    }
}

impl Show for RegionEpoch {
    fn show(&self) -> String {
        format!("conf_ver {}, version {}", self.conf_ver, self.version)
    }
}

impl Show for Peer {
    fn show(&self) -> String {
        raftstore::display::peer(Some(self))
    }
}

impl Show for Region {
    fn show(&self) -> String {
        let (start, end) = (quoted(&self.start_key), quoted(&self.end_key));
        let epoch = self.region_epoch.unwrap_or_default().show();
        let peers: Vec<u64> = self.peers.iter().map(|peer| peer.id).collect();
        format!("region {} [{start}, {end}) ({epoch}, peers {peers:?})", self.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_shown_without_debug_syntax() {
        let peers = vec![Peer { id: 5, store_id: 1, ..Peer::default() }];
        let region_epoch = Some(RegionEpoch { conf_ver: 2, version: 1 });
        let region = Region { id: 4, end_key: "m".into(), region_epoch, peers, ..Region::default() };
        assert_eq!(region.show(), r#"region 4 ["", "m") (conf_ver 2, version 1, peers [5])"#);
        assert_eq!(region.peers.show(), "[peer 5 on store 1]");
        let values = BTreeMap::from([(Bytes::from("a"), Some(Bytes::from("\x01"))), (Bytes::from("b"), None)]);
        assert_eq!(values.show(), r#"["a" = "\x01", "b" = nothing]"#);
        assert_eq!(interval(&(Bytes::from("a")..Bytes::from("b"))), r#"["a", "b")"#);
        assert_eq!([counted(1, "entry", "entries"), counted(0, "entry", "entries")], ["1 entry", "0 entries"]);
    }
}

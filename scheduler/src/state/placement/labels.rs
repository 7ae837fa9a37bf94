//! The store labels that name failure domains.
//!
//! The list comes from the leader's configuration and is not stored. Invariant: it has at most [`MAX_LEVELS`] keys, all
//! different.

use std::str::FromStr;

use storage::Engine;

use crate::state::Cluster;

/// The most location labels.
pub(crate) const MAX_LEVELS: usize = 8;

/// The keys of the labels by which replicas are spread, from the widest failure domain to the narrowest.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "shell", derive(serde::Serialize, serde::Deserialize), serde(try_from = "Vec<String>"))]
pub struct LocationLabels(Vec<String>);

impl LocationLabels {
    /// The keys, the widest first.
    pub fn keys(&self) -> &[String] {
        &self.0
    }
}

impl Default for LocationLabels {
    fn default() -> Self {
        Self(["zone", "rack", "host"].map(str::to_owned).into())
    }
}

impl TryFrom<Vec<String>> for LocationLabels {
    type Error = String;

    fn try_from(keys: Vec<String>) -> Result<Self, String> {
        if keys.len() > MAX_LEVELS {
            return Err(format!("location-labels has {} keys, but the limit is {MAX_LEVELS}", keys.len()));
        }
        for (level, key) in keys.iter().enumerate() {
            if key.is_empty() || !is_plain(key) {
                return Err(format!(
                    "location-labels: {key:?} is not a label key such as \"zone\"; use ASCII letters, digits and -_./"
                ));
            }
            if keys[..level].contains(key) {
                return Err(format!("location-labels has {key:?} twice; remove one"));
            }
        }
        Ok(Self(keys))
    }
}

/// Parses comma-separated keys. The empty text is the empty list.
impl FromStr for LocationLabels {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.trim().split_terminator(',').map(|key| key.trim().to_owned()).collect::<Vec<_>>().try_into()
    }
}

impl<E: Engine> Cluster<E> {
    /// The labels by which replicas are spread.
    pub fn location_labels(&self) -> &LocationLabels {
        &self.location_labels
    }

    /// Replaces them, in memory only.
    pub fn set_location_labels(&mut self, labels: LocationLabels) {
        self.location_labels = labels;
    }
}

pub(crate) fn is_plain(key: &str) -> bool {
    key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
}

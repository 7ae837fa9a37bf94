//! The name of one process of a cluster.

use std::fmt;
use std::str::FromStr;

/// The gateway, which has the number 0, or the node of the store with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member(pub u64);

impl Member {
    pub const GATEWAY: Self = Self(0);
    pub const FIRST_NODES: [Self; 3] = [Self(1), Self(2), Self(3)];
    pub const LAST: Self = Self(9);

    /// Every process that a cluster can have, starting with the gateway.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..=Self::LAST.0).map(Self)
    }

    /// The word that names it in a command.
    pub fn argument(self) -> String {
        if self == Self::GATEWAY { self.to_string() } else { self.0.to_string() }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::GATEWAY { formatter.pad("gateway") } else { formatter.pad(&format!("node {}", self.0)) }
    }
}

impl FromStr for Member {
    type Err = anyhow::Error;

    fn from_str(word: &str) -> anyhow::Result<Self> {
        let member = Self::all().find(|member| member.argument() == word);
        member.ok_or_else(|| anyhow::anyhow!("there is no process `{word}`; use 1 to {}, or gateway", Self::LAST.0))
    }
}

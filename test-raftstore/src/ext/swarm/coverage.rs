//! Counts the seeds in which two features were in progress on one region at the same time.
//!
//! Owner: the campaign. Invariant: every pair is required, unless [`is_possible`] says why it cannot occur.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::features::Feature;

/// Two features, the lower one first. A feature is paired with itself if it ran twice at once.
pub(super) type Pair = (Feature, Feature);

fn is_possible(pair: Pair) -> bool {
    use Feature::*;
    match pair {
        // The others are states of a region or a store, which it either has or has not.
        (one, other) if one == other => matches!(
            one,
            Raw | Ttl
                | ClientTransactions
                | ProtocolTransactions
                | StaleReads
                | Feeds
                | Gc
                | Holds
                | RangeDeletion
                | Flashback
                | Backup
                | Restore
        ),
        // The simulator's model of the official clients speaks API V1 only.
        (ProtocolTransactions, Keyspaces) => false,
        _ => true,
    }
}

/// The pairs of features that have overlapped in a campaign. It is displayed as a table.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    pairs: BTreeMap<Pair, u64>,
    /// The seeds in which a region was unavailable for so long that health had to name it.
    pub long_outages: u64,
}

impl Coverage {
    /// A campaign with at least this many seeds must cover every possible pair.
    pub const SEEDS_FOR_ALL_PAIRS: u64 = 5_000;

    pub(super) fn add(&mut self, pairs: &BTreeSet<Pair>) {
        pairs.iter().for_each(|pair| *self.pairs.entry(*pair).or_default() += 1);
    }

    /// The possible pairs that no seed had, such as `merge + flashback`.
    pub fn missing(&self) -> Vec<String> {
        let missing = possible_pairs().filter(|pair| !self.pairs.contains_key(pair));
        missing.map(|(one, other)| format!("{} + {}", one.name(), other.name())).collect()
    }
}

fn row(feature: Feature) -> impl Iterator<Item = Pair> {
    Feature::ALL[..=feature as usize].iter().map(move |column| (*column, feature))
}

fn possible_pairs() -> impl Iterator<Item = Pair> {
    Feature::ALL.iter().copied().flat_map(row).filter(|pair| is_possible(*pair))
}

impl fmt::Display for Coverage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "seeds in which two features overlapped on one region (+: 100 or more, -: impossible)")?;
        for (number, feature) in (1..).zip(Feature::ALL) {
            write!(formatter, "{:>20}{number:>3} |", feature.name())?;
            for pair in row(*feature) {
                match self.pairs.get(&pair).copied().unwrap_or(0) {
                    _ if !is_possible(pair) => formatter.write_str("  -")?,
                    100.. => formatter.write_str("  +")?,
                    seeds => write!(formatter, "{seeds:>3}")?,
                }
            }
            writeln!(formatter)?;
        }
        write!(formatter, "{:25}", "")?;
        (1..=Feature::ALL.len()).try_for_each(|number| write!(formatter, "{number:>3}"))?;
        write!(formatter, "\nseeds with a long outage that health named: {}", self.long_outages)?;
        let possible = possible_pairs().count();
        write!(formatter, "\npairs covered: {} of {possible}", possible - self.missing().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_missing_until_a_seed_has_it() {
        let (mut coverage, pair) = (Coverage::default(), (Feature::Merges, Feature::Flashback));
        coverage.add(&possible_pairs().filter(|other| *other != pair).collect());
        assert_eq!(coverage.missing(), ["merge + flashback"]);
        coverage.add(&[pair].into());
        assert!(coverage.missing().is_empty());
    }
}

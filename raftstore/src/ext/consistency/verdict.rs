//! Compares the digests of one check.
//!
//! Stateless. Invariants: a replica without a digest is never consistent, and only a majority of all the region's
//! replicas can outvote one. The leader has no special weight.

use std::collections::BTreeMap;

use proto::{
    checkpb::Digest,
    metapb::{Peer, Region},
};

/// The result for one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// It belongs to a majority with equal data.
    Consistent,
    /// Its data differs from the majority's.
    Differs,
    /// The replicas differ, and no majority shows which is right.
    Disputed,
    /// It was not compared, for this reason.
    Unchecked(String),
}

/// The result for one region.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Comparison {
    /// The region at the marker, or as the caller knew it if no replica has a digest.
    pub region: Region,
    /// Each peer of that region, with its verdict and its digest.
    pub replicas: Vec<(Peer, Verdict, Option<Digest>)>,
}

impl Comparison {
    /// Whether all replicas were checked and are equal.
    pub fn is_consistent(&self) -> bool {
        !self.replicas.is_empty() && self.replicas.iter().all(|(_, verdict, _)| *verdict == Verdict::Consistent)
    }

    /// Whether two replicas are known to differ.
    pub fn has_mismatch(&self) -> bool {
        self.replicas.iter().any(|(_, verdict, _)| matches!(verdict, Verdict::Differs | Verdict::Disputed))
    }
}

/// Compares the replicas of the region `known`. `results` has, by peer id, a digest or the reason why there is none.
pub fn compare(known: &Region, results: &BTreeMap<u64, Result<Digest, String>>) -> Comparison {
    let digests = || results.values().flatten();
    let votes = |digest: &Digest| digests().filter(|other| is_equal(digest, other)).count();
    let commonest = digests().max_by_key(|digest| votes(digest));
    let region = commonest.and_then(|digest| digest.region.as_ref()).unwrap_or(known).clone();
    let is_majority = |digest: &Digest| 2 * votes(digest) > region.peers.len();
    // A duplicated request can put the marker into the log twice, so the indexes may differ.
    let contradicts = |a: &Digest, b: &Digest| a.applied_index == b.applied_index && !is_equal(a, b);
    let judge = |peer: &Peer| {
        let result = results.get(&peer.id);
        let verdict = match result {
            None => Verdict::Unchecked("the replica was added during the check".to_owned()),
            Some(Err(reason)) => Verdict::Unchecked(reason.clone()),
            Some(Ok(own)) if is_majority(own) => Verdict::Consistent,
            Some(Ok(own)) if digests().any(|other| contradicts(own, other) && is_majority(other)) => Verdict::Differs,
            Some(Ok(own)) if digests().any(|other| contradicts(own, other)) => Verdict::Disputed,
            Some(Ok(_)) => Verdict::Unchecked("too few other replicas have a checksum at its index".to_owned()),
        };
        (*peer, verdict, result.cloned().and_then(Result::ok))
    };
    Comparison { replicas: region.peers.iter().map(judge).collect(), region }
}

fn is_equal(a: &Digest, b: &Digest) -> bool {
    let metadata = |digest: &Digest| {
        let Region { start_key, end_key, region_epoch, mut peers, .. } = digest.region.clone().unwrap_or_default();
        peers.sort_by_key(|peer| peer.id);
        (start_key, end_key, region_epoch, peers)
    };
    a.applied_index == b.applied_index && a.cfs == b.cfs && metadata(a) == metadata(b)
}

#[cfg(test)]
mod tests {
    use proto::checkpb::CfDigest;

    use super::*;

    /// Takes one character per replica: a letter for its data, in upper case at a later index; `!` for a failure; `-`
    /// if it was not asked. Returns the initials of the verdicts, with `?` for a dispute.
    fn verdicts(replicas: &str) -> String {
        let peers = (0..replicas.len() as u64).map(|id| Peer { id, ..Default::default() }).collect();
        let region = Region { peers, ..Default::default() };
        let result = |data: u8| match data {
            b'!' => Err("down".to_owned()),
            _ => Ok(Digest {
                applied_index: 7 + u64::from(data.is_ascii_uppercase()),
                region: Some(region.clone()),
                cfs: vec![CfDigest { checksum: data.into(), ..Default::default() }],
            }),
        };
        let asked = (0..).zip(replicas.bytes()).filter(|(_, data)| *data != b'-');
        let comparison = compare(&region, &asked.map(|(id, data)| (id, result(data))).collect());
        let initials = String::from_iter(comparison.replicas.iter().map(|(_, verdict, _)| match verdict {
            Verdict::Consistent => 'c',
            Verdict::Differs => 'd',
            Verdict::Disputed => '?',
            Verdict::Unchecked(_) => 'u',
        }));
        assert_eq!(comparison.is_consistent(), !initials.contains(['d', '?', 'u']));
        assert_eq!(comparison.has_mismatch(), initials.contains(['d', '?']));
        initials
    }

    #[test]
    fn only_a_majority_of_all_replicas_outvotes_one() {
        let found = ["a", "aaa", "baa", "ab", "abc", "ab!", "aab!!", "ababa"].map(verdicts);
        assert_eq!(found, ["c", "ccc", "dcc", "??", "???", "??u", "???uu", "cdcdc"]);
    }

    #[test]
    fn equal_data_in_another_range_differs() {
        let digest = |end_key: &'static str| Digest {
            region: Some(Region { end_key: end_key.into(), ..Default::default() }),
            ..Default::default()
        };
        assert!(is_equal(&digest("m"), &digest("m")) && !is_equal(&digest("m"), &digest("n")));
    }

    #[test]
    fn a_replica_without_a_comparable_digest_is_unchecked() {
        assert_eq!(["aa!", "aa-", "aaB", "a!!", "!!!"].map(verdicts), ["ccu", "ccu", "ccu", "uuu", "uuu"]);
    }
}

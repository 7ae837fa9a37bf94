//! The scan for split keys while exact splits are allowed ([`super`]).
//!
//! [`check_region`] looks for encodings first. This module scans again only if those do not divide the region.

use bytes::Bytes;
use proto::{keyspace, metapb::Region};
use storage::{
    Features, Reader,
    boundary::{self, Place},
    codec::{encode_bytes, is_encoded},
};

use super::{separator, with_guards};
use crate::{
    error::Result,
    message::SplitCheckTask,
    split::{Checked, CutPolicy, SplitLimits, check_region, scan},
};

/// Like [`check_region`], but also chooses split keys that are not encodings, together with their guards.
///
/// # Errors
/// Those of the engine.
pub fn check_region_exactly<R: Reader>(
    reader: &R,
    region: &Region,
    limits: &SplitLimits,
    policy: CutPolicy,
) -> Result<Checked> {
    add_exact_keys(reader, region, limits, policy, check_region(reader, region, limits, policy)?)
}

/// Improves what [`check_region`] has `found` with exact split keys, if the cluster and the region allow them.
pub(crate) fn refine<R: Reader>(
    features: &Features,
    reader: &R,
    task: &SplitCheckTask,
    found: Checked,
) -> Result<Checked> {
    if !features.exact_splits() || keyspace::of_region(&task.region).is_some() {
        return Ok(found);
    }
    add_exact_keys(reader, &task.region, &task.limits, task.policy, found)
}

fn add_exact_keys<R: Reader>(
    reader: &R,
    region: &Region,
    limits: &SplitLimits,
    policy: CutPolicy,
    found: Checked,
) -> Result<Checked> {
    let cuts = match policy {
        CutPolicy::Limits if found.cuts.is_empty() && is_oversized(&found, limits) => {
            cut_oversized(reader, region, limits, &found)?
        }
        CutPolicy::Limits => return Ok(found),
        CutPolicy::Half => Vec::from_iter(middle(reader, region, &found)?),
    };
    Ok(Checked { cuts: with_guards(region, cuts), ..found })
}

/// Whether a scan found more than a region may hold.
pub(crate) fn is_oversized(found: &Checked, limits: &SplitLimits) -> bool {
    found.bytes > limits.max_bytes || found.keys > limits.max_keys
}

/// Takes parts off the front of a region of the size `whole`, until the rest is within the limits.
fn cut_oversized<R: Reader>(reader: &R, region: &Region, limits: &SplitLimits, whole: &Checked) -> Result<Vec<Bytes>> {
    let (mut cuts, mut first_key) = (Vec::new(), None);
    let (mut rest, mut rest_at_cut) = (whole.clone(), whole.clone());
    scan(reader, region, |before, key, bytes| {
        let first_key = first_key.get_or_insert_with(|| key.to_vec());
        if rest_at_cut.bytes - rest.bytes >= limits.split_bytes || rest_at_cut.keys - rest.keys >= limits.split_keys {
            let cut = separator(before, key);
            // An earlier encoding that separates some data may make an exact split unnecessary.
            if cuts.is_empty()
                && !cut.as_deref().is_some_and(is_encoded)
                && let Some(earlier) = encoding_below(key).filter(|encoding| first_key[..] < encoding[..])
            {
                cuts.push(earlier);
                return false;
            }
            if let Some(cut) = cut {
                cuts.push(cut);
                rest_at_cut = rest.clone();
            }
        }
        (rest.bytes, rest.keys) = (rest.bytes.saturating_sub(bytes), rest.keys.saturating_sub(1));
        cuts.len() < limits.max_cuts && is_oversized(&rest_at_cut, limits)
    })?;
    Ok(cuts)
}

/// The encoding at or just below a stored key.
fn encoding_below(key: &[u8]) -> Option<Bytes> {
    match Place::of(key) {
        Place::Encoding => Some(Bytes::copy_from_slice(key)),
        Place::InsideKey { key } => Some(encode_bytes(&key).into()),
        Place::Gap { next_key } => boundary::below_gap(&next_key),
    }
}

/// The encoding that the first scan found, if it leaves a quarter of the bytes on each side. Otherwise the split key
/// at the middle, or the nearest one before it.
fn middle<R: Reader>(reader: &R, region: &Region, found: &Checked) -> Result<Option<Bytes>> {
    let (mut passed, mut cut) = (0, None);
    scan(reader, region, |before, key, bytes| {
        let is_balanced = (found.bytes..=3 * found.bytes).contains(&(4 * passed));
        if let Some(encoding) = found.cuts.iter().find(|cut| is_balanced && before < &cut[..] && &cut[..] <= key) {
            cut = Some(encoding.clone());
            return false;
        }
        if passed > 0 {
            cut = separator(before, key).or(cut.take());
        }
        let is_past_half = 2 * passed >= found.bytes && cut.is_some();
        passed += bytes;
        !is_past_half
    })?;
    Ok(cut)
}

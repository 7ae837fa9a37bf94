//! Paged scans, from current and released stores; the parts of a range; and emptiness checks.

use client_core::bulk::PAGE_BYTES;
use client_core::{KeyRange, RawEntry};

use super::model::{NOW, ttl_of};
use super::*;

/// A case without splits, in API V1.
fn plain(keys: impl IntoIterator<Item = Bytes>) -> Case {
    let range = (Bound::Unbounded, Bound::Unbounded);
    Case { keyspace: None, keys: keys.into_iter().collect(), range, boundaries: Vec::new() }
}

fn start(case: &Case, page_len: Option<usize>) -> Sender<Model> {
    let sender = case.start();
    sender.cluster().state().page_len = page_len;
    sender
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn pages_hold_their_range_with_its_ttls(case in case(), page_len in prop::option::of(1..5_usize)) {
        let snapshot = TxnClient::new(start(&case, page_len)).snapshot_at(1);
        let pages: Vec<Vec<Pair>> = block_on(snapshot.scan_pages(case.range.clone()).try_collect()).unwrap();
        prop_assert!(pages.iter().all(|page| !page.is_empty()));
        prop_assert_eq!(pages.concat(), case.pairs(Mode::Txn, false));

        let raw = RawClient::new(start(&case, page_len));
        let entries: Vec<RawEntry> = block_on(raw.scan_with_ttl(case.range.clone()).try_collect()).unwrap();
        for entry in &entries {
            // The value is the key with its prefix.
            let ttl = ttl_of(&entry.value);
            prop_assert_eq!((entry.ttl, entry.expires_at), (ttl, if ttl == 0 { 0 } else { NOW + ttl }));
        }
        let pairs: Vec<Pair> = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
        prop_assert_eq!(pairs, case.pairs(Mode::Raw, false));
    }

    #[test]
    fn the_parts_of_a_range_have_no_gap_and_no_overlap(case in case()) {
        let raw = block_on(RawClient::new(case.start()).region_ranges(case.range.clone())).unwrap();
        let transactional = block_on(TxnClient::new(case.start()).region_ranges(case.range.clone())).unwrap();
        for parts in [raw, transactional] {
            prop_assert!(parts.windows(2).all(|pair| pair[0].end == pair[1].start && pair[0].start < pair[1].start));
            for key in &case.keys {
                let holders = parts.iter().filter(|part: &&KeyRange| part.contains(key)).count();
                prop_assert_eq!(holders, usize::from(case.range.contains(key)));
            }
        }
    }

    #[test]
    fn a_range_is_empty_only_without_values_and_locks(case in case()) {
        let (first, range) = (case.wanted().next().cloned(), case.range.clone());
        prop_assert_eq!(&block_on(RawClient::new(case.start()).first_key(range.clone())).unwrap(), &first);
        let (only_locks, only_values) = (case.start(), case.start());
        only_locks.cluster().state().versions.clear();
        only_values.cluster().state().locks.clear();
        for sender in [only_locks, only_values] {
            prop_assert_eq!(&block_on(TxnClient::new(sender).first_key(range.clone())).unwrap(), &first);
        }
    }
}

#[test]
fn an_expiring_value_does_not_get_the_ttl_of_its_permanent_successor() {
    let sender = start(&plain(["a".into(), "b".into()]), None);
    sender.cluster().state().rewritten_later = Some("b".into());
    let entries: Vec<RawEntry> = block_on(RawClient::new(sender).scan_with_ttl(..).try_collect()).unwrap();
    let found: Vec<(&[u8], u64)> = entries.iter().map(|entry| (&entry.value[..], entry.ttl)).collect();
    assert_eq!(found, [(&b"a"[..], 101), (b"rewritten", 0)]);
}

#[test]
fn the_pair_limit_follows_the_size_of_the_pairs_for_a_released_store() {
    // The value repeats the key, so eight pairs fill a page.
    let sender = start(&plain((0..40).map(|byte| vec![byte; PAGE_BYTES / 16].into())), None);
    let entries: Vec<RawEntry> = block_on(RawClient::new(sender.clone()).scan_with_ttl(..).try_collect()).unwrap();
    assert_eq!(entries.len(), 40);
    let limits = &sender.cluster().state().scan_limits;
    assert_eq!(limits.iter().copied().skip_while(|limit| *limit == 16).max(), Some(9), "{limits:?}");
}

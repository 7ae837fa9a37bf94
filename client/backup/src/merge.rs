//! The state that a chain describes: a streaming merge of its backups, in which the newest record of a key wins.
//!
//! Invariants:
//! - At most one file of each backup is in memory, and only while the merge is inside its key range.
//! - A skipped file hides all older records in its key range, because it may have changed or deleted any of them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::chain::Chain;
use crate::error::Result;
use crate::format::DataFile;
use crate::format::data_file::{Record, Records};
use crate::model::{Dataset, Entry, KeyRange};
use crate::work::MIB;

/// A page ends when it reaches either limit.
const PAGE_BYTES: u64 = MIB;
const PAGE_KEYS: usize = 8192;

/// The position in one backup.
struct Layer {
    /// The indexes of the files that are not read yet.
    unread: Range<usize>,
    /// The next record, and the rest of its file.
    open: Option<(Record, Records)>,
}

/// See the module.
pub(crate) struct Merge {
    chain: Arc<Chain>,
    range: KeyRange,
    layers: Vec<Layer>,
    /// The chain's skipped files that overlap the range.
    skipped: Vec<(usize, DataFile)>,
    /// The next key and the index of every layer that has one: the least key first, and for equal keys the newest layer.
    queue: BinaryHeap<(Reverse<Bytes>, usize)>,
    /// The last key that was decided. It is a copy, so that it keeps no file in memory.
    decided: Option<Vec<u8>>,
}

impl Merge {
    pub(crate) fn new(chain: &Arc<Chain>, dataset: Dataset, range: &KeyRange) -> Self {
        let layers = chain.manifests.iter().map(|backup| Layer { unread: backup.files_in(dataset, range), open: None });
        let (layers, queue) = (layers.collect(), BinaryHeap::new());
        let overlaps =
            |file: &DataFile| file.dataset == dataset && range.start <= file.last && range.ends_after(&file.first);
        let skipped = chain.skipped.iter().filter(|(_, file)| overlaps(file)).cloned().collect();
        let mut merge = Self { chain: chain.clone(), range: range.clone(), layers, skipped, queue, decided: None };
        (0..merge.layers.len()).for_each(|index| merge.enqueue(index));
        merge
    }

    /// The next entries in key order. A page is never empty.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        while let Some((Reverse(key), index)) = self.queue.peek() {
            let (index, is_shadowed) = (*index, self.decided.as_deref() == Some(&key[..]));
            let layer = &mut self.layers[index];
            // Entries share their file's buffer, so a page that spanned files could keep any number of them in memory.
            let is_full = bytes >= PAGE_BYTES || page.len() >= PAGE_KEYS || (layer.open.is_none() && !page.is_empty());
            if is_full || !self.range.ends_after(key) {
                break;
            }
            if let Some((record, mut rest)) = layer.open.take() {
                layer.open = rest.next().map(|next| (next, rest));
                if !is_shadowed && record.key >= self.range.start {
                    let decided = self.decided.get_or_insert_default();
                    decided.clear();
                    decided.extend_from_slice(&record.key);
                    let hides = |(newer, file): &(usize, DataFile)| {
                        *newer > index && (&file.first..=&file.last).contains(&&record.key)
                    };
                    if !self.skipped.iter().any(hides)
                        && let Some(entry) = record.into_entry()
                    {
                        bytes += entry.size();
                        page.push(entry);
                    }
                }
            } else {
                let file = &self.chain.manifests[index].files[layer.unread.start];
                layer.unread.start += 1;
                if !(is_shadowed && file.first == file.last) {
                    let mut records = self.chain.records(file).await?;
                    layer.open = records.next().map(|first| (first, records));
                }
            }
            self.queue.pop();
            self.enqueue(index);
        }
        Ok(Some(page).filter(|page| !page.is_empty()))
    }

    fn enqueue(&mut self, index: usize) {
        let key = match &self.layers[index] {
            Layer { open: Some((record, _)), .. } => &record.key,
            Layer { unread, .. } if unread.is_empty() => return,
            Layer { unread, .. } => &self.chain.manifests[index].files[unread.start].first,
        };
        self.queue.push((Reverse(key.clone()), index));
    }
}

//! How many values lie between which bounds.

use bytes::Bytes;
use proto::tipb::{self, Bucket};

/// More than SQL layers ask for.
const MOST_BUCKETS: i64 = 4096;

/// Takes values in order. When its buckets are full, every two become one, so it never needs to know how many values will come.
pub struct Histogram {
    buckets: Vec<Bucket>,
    most: usize,
    /// What a bucket may hold, unless it is many times the same.
    room: i64,
    distinct: i64,
}

impl Histogram {
    /// At most this many buckets.
    pub fn new(most: i64) -> Self {
        Self { buckets: Vec::new(), most: most.clamp(1, MOST_BUCKETS) as usize, room: 1, distinct: 0 }
    }

    /// A value that is no less than the last one.
    pub fn add(&mut self, value: &[u8]) {
        let count = self.buckets.last().map_or(0, |last| last.count) + 1;
        if let Some(last) = self.buckets.last_mut()
            && last.upper_bound == value
        {
            (last.count, last.repeats) = (count, last.repeats + 1);
            return;
        }
        self.distinct += 1;
        let value = Bytes::copy_from_slice(value);
        while self.last_is_full(count) && self.buckets.len() == self.most {
            self.halve();
        }
        match self.buckets.last() {
            Some(_) if !self.last_is_full(count) => {
                let last = self.buckets.last_mut().expect("invariant: a last bucket exists");
                *last = Bucket {
                    count,
                    repeats: 1,
                    upper_bound: value,
                    lower_bound: std::mem::take(&mut last.lower_bound),
                };
            }
            _ => self.buckets.push(Bucket { count, repeats: 1, upper_bound: value.clone(), lower_bound: value }),
        }
    }

    /// Whether it could not hold all up to this one.
    fn last_is_full(&self, count: i64) -> bool {
        let before = self.buckets.len().checked_sub(2).map_or(0, |before| self.buckets[before].count);
        count - before > self.room
    }

    fn halve(&mut self) {
        let pairs = std::mem::take(&mut self.buckets);
        let merged = pairs.chunks(2).map(|pair| {
            let (first, last) = (&pair[0], &pair[pair.len() - 1]);
            Bucket { lower_bound: first.lower_bound.clone(), ..last.clone() }
        });
        self.buckets = merged.collect();
        self.room *= 2;
    }
}

impl From<Histogram> for tipb::Histogram {
    fn from(histogram: Histogram) -> Self {
        Self { ndv: histogram.distinct, buckets: histogram.buckets }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn buckets_cover_all_values_in_order(mut values in prop::collection::vec(any::<u8>(), 0..300), most in 1i64..20) {
            values.sort_unstable();
            let mut histogram = Histogram::new(most);
            values.iter().for_each(|value| histogram.add(&[*value]));
            let tipb::Histogram { ndv, buckets } = histogram.into();
            prop_assert!(buckets.len() <= most as usize);
            let mut left = &values[..];
            for bucket in &buckets {
                let (inside, behind) = left.split_at(left.partition_point(|value| [*value][..] <= bucket.upper_bound[..]));
                prop_assert_eq!(&[inside[0]][..], &bucket.lower_bound[..]);
                prop_assert_eq!(bucket.count as usize, values.len() - behind.len());
                prop_assert_eq!(bucket.repeats as usize, inside.iter().filter(|value| [**value][..] == bucket.upper_bound[..]).count());
                left = behind;
            }
            prop_assert!(left.is_empty());
            values.dedup();
            prop_assert_eq!(ndv as usize, values.len());
        }
    }
}

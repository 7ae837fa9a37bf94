//! Little memory that tells much of many values: how often one occurs, and how many different ones there are. Both are estimates.

use std::collections::BTreeSet;

use proto::tipb::{CmSketch, CmSketchRow, FmSketch};

use crate::error::{Error, Result};

/// Counters that a request may ask for; SQL layers want five rows of 2048.
const MOST_COUNTERS: i64 = 1 << 17;

/// The two halves of a hash, which SQL layers compute too.
pub fn hash(value: &[u8]) -> (u64, u64) {
    let hash = fastmurmur3::hash(value);
    (hash as u64, (hash >> 64) as u64)
}

/// A count-min sketch (Cormode and Muthukrishnan 2005): a value adds one to a counter in each row, so the least of them is no less than its frequency.
pub struct Frequencies(Vec<Vec<u32>>);

impl Frequencies {
    /// With so many rows and columns. `None` if a request wants none.
    ///
    /// # Errors
    /// [`Error::Malformed`] for more counters than make sense.
    pub fn new(rows: i32, columns: i32) -> Result<Option<Self>> {
        match i64::from(rows) * i64::from(columns) {
            _ if rows <= 0 || columns <= 0 => Ok(None),
            count if count > MOST_COUNTERS => {
                Err(Error::malformed(format!("sketch too large: {count} counters, the limit is {MOST_COUNTERS}")))
            }
            _ => Ok(Some(Self(vec![vec![0; columns as usize]; rows as usize]))),
        }
    }

    /// The memory that it takes.
    pub fn size(&self) -> usize {
        self.0.iter().map(|row| size_of_val(&row[..])).sum()
    }

    /// Counts a value.
    pub fn add(&mut self, value: &[u8]) {
        let (mut at, step) = hash(value);
        for row in &mut self.0 {
            let column = (at % row.len() as u64) as usize;
            row[column] = row[column].saturating_add(1);
            at = at.wrapping_add(step);
        }
    }
}

impl From<Frequencies> for CmSketch {
    fn from(sketch: Frequencies) -> Self {
        Self { rows: sketch.0.into_iter().map(|counters| CmSketchRow { counters }).collect() }
    }
}

/// A sketch after Flajolet and Martin (1985): the hashes whose last bits are zero. Each such bit stands for twice as many values.
pub struct Distinct {
    hashes: BTreeSet<u64>,
    mask: u64,
    most: usize,
}

impl Distinct {
    /// Keeps at most this many hashes.
    pub fn new(most: usize) -> Self {
        Self { hashes: BTreeSet::new(), mask: 0, most }
    }

    /// Notes a value.
    pub fn add(&mut self, value: &[u8]) {
        let (hash, _) = hash(value);
        if hash & self.mask != 0 {
            return;
        }
        self.hashes.insert(hash);
        while self.hashes.len() > self.most {
            self.mask = self.mask << 1 | 1;
            let mask = self.mask;
            self.hashes.retain(|hash| hash & mask == 0);
        }
    }
}

impl From<Distinct> for FmSketch {
    fn from(sketch: Distinct) -> Self {
        Self { mask: sketch.mask, hashset: sketch.hashes.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_that_sql_layers_compute() {
        // MurmurHash3_x64_128 with the seed 0.
        assert_eq!(hash(b"hello"), (0xcbd8_a7b3_41bd_9b02, 0x5b1e_906a_48ae_1d19));
        assert_eq!(hash(b""), (0, 0));
    }

    #[test]
    fn estimates_are_near() {
        let (mut distinct, mut frequencies) = (Distinct::new(1000), Frequencies::new(5, 2048).unwrap().unwrap());
        for number in 0..50_000u32 {
            distinct.add(&number.to_be_bytes());
            // 7 comes once in ten, the others once in 50,000.
            frequencies.add(&(if number % 10 == 0 { 7 } else { number + 10 }).to_be_bytes());
        }
        let distinct = FmSketch::from(distinct);
        let estimate = (distinct.mask + 1) * distinct.hashset.len() as u64;
        assert!((45_000..55_000).contains(&estimate), "{estimate}");
        let (at, step) = hash(&7u32.to_be_bytes());
        let rows = CmSketch::from(frequencies).rows.into_iter().zip(0u64..);
        let least =
            rows.map(|(row, number)| row.counters[(at.wrapping_add(step.wrapping_mul(number)) % 2048) as usize]).min();
        assert!((5_000..5_100).contains(&least.unwrap()), "{least:?}");
    }

    #[test]
    fn a_sketch_has_a_largest_size() {
        assert!(Frequencies::new(0, 5).unwrap().is_none());
        assert!(Frequencies::new(i32::MAX, i32::MAX).is_err());
    }
}

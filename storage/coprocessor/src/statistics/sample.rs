//! Some values of a column, each as likely as the others, and what can be said of all.

use bytes::Bytes;
use proto::tipb::{AnalyzeColumnsReq, SampleCollector};

use super::sketch::{Distinct, Frequencies, hash};
use crate::datum::{self, Datum};
use crate::error::Result;

/// More values, and hashes, than SQL layers ask for.
const MOST: i64 = 100_000;

/// See the module. Nulls are only counted.
pub struct Sample {
    kept: Vec<Bytes>,
    most: usize,
    count: u64,
    nulls: i64,
    bytes: usize,
    distinct: Distinct,
    frequencies: Option<Frequencies>,
}

impl Sample {
    /// As large as a request wants it.
    ///
    /// # Errors
    /// Those of [`Frequencies::new`].
    pub fn new(request: &AnalyzeColumnsReq) -> Result<Self> {
        let bounded = |size: i64| size.clamp(0, MOST) as usize;
        Ok(Self {
            kept: Vec::new(),
            most: bounded(request.sample_size),
            count: 0,
            nulls: 0,
            bytes: 0,
            distinct: Distinct::new(bounded(request.sketch_size)),
            frequencies: Frequencies::new(request.cmsketch_depth, request.cmsketch_width)?,
        })
    }

    /// The memory that it has from the beginning.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.frequencies.as_ref().map_or(0, Frequencies::size)
    }

    /// A value of the next row. Returns how much larger the sample is by it.
    pub fn add(&mut self, value: &Datum) -> usize {
        if *value == Datum::Null {
            self.nulls += 1;
            return 0;
        }
        let mut written = Vec::new();
        datum::encode(value, &mut written);
        self.count += 1;
        // Without the byte that says what it is.
        self.bytes += written.len() - 1;
        self.distinct.add(&written);
        if let Some(frequencies) = &mut self.frequencies {
            frequencies.add(&written);
        }
        self.keep(written)
    }

    /// Vitter's algorithm R (1985). A hash of the count stands in for chance, so a query's answer depends on the data alone.
    fn keep(&mut self, value: Vec<u8>) -> usize {
        if self.kept.len() < self.most {
            let grown = size_of::<Bytes>() + value.len();
            self.kept.push(value.into());
            return grown;
        }
        let place = (hash(&self.count.to_le_bytes()).0 % self.count) as usize;
        if place < self.most {
            // The order tells the SQL layer whether the column grows with the handle.
            self.kept.remove(place);
            self.kept.push(value.into());
        }
        0
    }
}

impl From<Sample> for SampleCollector {
    fn from(sample: Sample) -> Self {
        Self {
            samples: sample.kept,
            null_count: sample.nulls,
            count: sample.count as i64,
            fm_sketch: Some(sample.distinct.into()),
            cm_sketch: sample.frequencies.map(Into::into),
            total_size: sample.bytes as i64,
        }
    }
}

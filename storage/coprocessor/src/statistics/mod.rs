//! What values a table has, for the SQL layer to choose its plans by: `ANALYZE TABLE`.
//!
//! Each store tells it of the regions that it leads, and the SQL layer adds that up. So all that is told can be added: counts, hashes and
//! samples. What is read in order, handles and indices, also comes as a histogram.

mod histogram;
mod sample;
mod sketch;

use bytes::Bytes;
use prost::Message;
use proto::coprocessor::KeyRange;
use proto::tipb::{
    AnalyzeColumnsReq, AnalyzeColumnsResp, AnalyzeIndexReq, AnalyzeIndexResp, AnalyzeReq, AnalyzeType, TableScan,
};

use crate::datum;
use crate::error::{Error, Result};
use crate::operators::Operator;
use crate::scan::{Pairs, Scan, Source, index_columns};
use histogram::Histogram;
use sample::Sample;
use sketch::Frequencies;

/// Reads ranges of a table or an index, and answers as the request's kind wants it. `take` is asked for room for the answer.
///
/// # Errors
/// Those of [`Error`].
pub fn analyze<S: Source>(
    request: &AnalyzeReq,
    ranges: Vec<KeyRange>,
    source: &S,
    take: impl Fn(usize) -> Result<()>,
) -> Result<Bytes> {
    let missing = || Error::malformed("the analyze request lacks idx_req or col_req");
    let answer = match AnalyzeType::try_from(request.tp) {
        Ok(AnalyzeType::TypeIndex) => {
            of_index(request.idx_req.as_ref().ok_or_else(missing)?, &ranges, source)?.encode_to_vec()
        }
        Ok(AnalyzeType::TypeColumn) => {
            of_columns(request.col_req.as_ref().ok_or_else(missing)?, ranges, source, take)?.encode_to_vec()
        }
        Err(_) => return Err(Error::Unsupported(format!("statistics of type {} are not supported", request.tp))),
    };
    Ok(answer.into())
}

/// The first column, the first two, and so on count as values of their own, since a query may know just these.
fn of_index<S: Source>(request: &AnalyzeIndexReq, ranges: &[KeyRange], source: &S) -> Result<AnalyzeIndexResp> {
    let mut histogram = Histogram::new(request.bucket_size);
    let mut frequencies = Frequencies::new(request.cmsketch_depth, request.cmsketch_width)?;
    for range in ranges {
        let mut pairs = source.pairs(range, false)?;
        while let Some((key, _)) = pairs.next_pair()? {
            let columns = index_columns(key)?;
            let mut rest = columns;
            for _ in 0..request.num_columns {
                datum::decode(&mut rest)?;
                if let Some(frequencies) = &mut frequencies {
                    frequencies.add(&columns[..columns.len() - rest.len()]);
                }
            }
            histogram.add(&columns[..columns.len() - rest.len()]);
        }
    }
    Ok(AnalyzeIndexResp { hist: Some(histogram.into()), cms: frequencies.map(Into::into) })
}

fn of_columns<S: Source>(
    request: &AnalyzeColumnsReq,
    ranges: Vec<KeyRange>,
    source: &S,
    take: impl Fn(usize) -> Result<()>,
) -> Result<AnalyzeColumnsResp> {
    let columns = request.columns_info.clone();
    let begins_with_handle = columns.first().is_some_and(|column| column.pk_handle);
    let mut handles = begins_with_handle.then(|| Histogram::new(request.bucket_size));
    let others = columns.len() - usize::from(begins_with_handle);
    let sample = |_| {
        let sample = Sample::new(request)?;
        take(sample.size()).map(|()| sample)
    };
    let mut samples: Vec<Sample> = (0..others).map(sample).collect::<Result<_>>()?;
    let mut scan = Scan::table(source, ranges, &TableScan { columns, ..Default::default() })?;
    let (types, mut written) = (scan.types(), Vec::new());
    while let Some(batch) = scan.next_batch()? {
        for row in 0..batch.rows {
            let mut values = batch.columns.iter().zip(&types).map(|(column, of)| column.get(row, *of));
            if let (Some(handles), Some(handle)) = (&mut handles, begins_with_handle.then(|| values.next()).flatten()) {
                written.clear();
                datum::encode(&handle, &mut written);
                handles.add(&written);
            }
            let grown: usize = samples.iter_mut().zip(values).map(|(sample, value)| sample.add(&value)).sum();
            if grown > 0 {
                take(grown)?;
            }
        }
    }
    let collectors = samples.into_iter().map(Into::into).collect();
    Ok(AnalyzeColumnsResp { collectors, pk_hist: handles.map(Into::into) })
}

//! Sends raw writes, and resends them until their outcome is known.
//!
//! Owned by one call. Invariant: a call that fails after an attempt with an unknown outcome is
//! [`Error::Undetermined`], whatever ended it.

use bytes::Bytes;
use proto::kvrpcpb::{
    RawBatchDeleteResponse, RawBatchPutResponse, RawCasRequest, RawCasResponse, RawDeleteRangeRequest,
    RawDeleteResponse, RawPutResponse,
};

use crate::budget::Budget;
use crate::error::{Error, Result};
use crate::oversize::{self, Largest, Size};
use crate::scan::{Range, next_part};
use crate::sender::{Item, Sender};
use crate::session::Numbered;
use crate::{Call, Cluster};

/// The item numbers of a range. Each part that a retry splits off takes one [`RANGE_SHARE`] of those that are left.
const RANGE_NUMBERS: u64 = 1 << 63;
const RANGE_SHARE: u64 = 256;

/// The response to a raw write.
pub(crate) trait Written {
    fn check(&self) -> Result<()>;
}

macro_rules! written {
    ($($response:ident),+) => {$(
        impl Written for $response {
            fn check(&self) -> Result<()> {
                Error::refused(self.error.clone())
            }
        }
    )+};
}

written!(RawPutResponse, RawBatchPutResponse, RawDeleteResponse, RawBatchDeleteResponse, RawCasResponse);

impl<C: Cluster> Sender<C> {
    /// Writes one key.
    pub(crate) async fn write<R: Call<Answer: Written>>(&self, size: Size<'_>, request: &R) -> Result<()> {
        oversize::check(size)?;
        let mut budget = self.budget();
        let written = self.write_within(size.0, request, false, &mut budget).await;
        written.map(drop).map_err(|error| budget.write_error(oversize::explain(error, size)))
    }

    async fn write_within<R: Call<Answer: Written>>(
        &self,
        key: &Bytes,
        request: &R,
        is_swap: bool,
        budget: &mut Budget,
    ) -> Result<R::Answer> {
        let (call, place) = (self.begin_write(budget).await?, self.raw_layout().place(key));
        loop {
            budget.is_sent_once = is_swap && budget.stamp.is_none();
            let region = self.region_of(&place, budget).await?;
            let response = self.attempt(&region, call.identify(request.clone(), 0..1, budget), budget).await;
            if budget.is_sent_once && budget.is_in_doubt {
                return Err(Error::Undetermined("a store did not respond".to_owned()));
            }
            if let Some(response) = response? {
                return response.check().map(|()| response);
            }
        }
    }

    /// Compares and swaps. Without sessions, a request with an unknown outcome is not sent again.
    pub(crate) async fn swap(&self, request: &RawCasRequest) -> Result<RawCasResponse> {
        let mut budget = self.budget();
        loop {
            let response = self.write_within(&request.key, request, true, &mut budget).await;
            let response = response.map_err(|error| budget.write_error(error))?;
            let is_expected = (response.previous_not_exist, &response.previous_value)
                == (request.previous_not_exist, &request.previous_value);
            if response.succeed || !is_expected || budget.is_sent_once {
                return Ok(response);
            }
            // An earlier attempt found another value, which has settled this id. The key has the expected one by now.
            budget.is_in_doubt = false;
        }
    }

    /// Writes the items of a batch.
    pub(crate) async fn write_all<T: Item, R: Call<Answer: Written>>(
        &self,
        mut items: Vec<T>,
        request: impl Fn(Vec<T>) -> R + Sync,
    ) -> Result<()> {
        if items.is_empty() {
            return Ok(());
        }
        let largest = Largest::check(items.iter().map(|item| (item.key(), item.size() - item.key().len())))?;
        items.sort_by(|one, other| one.key().cmp(other.key()));
        items.dedup_by(|one, other| one.key() == other.key());
        let items = (0..).zip(items).map(|(number, item)| Numbered { number, item }).collect();
        let mut budget = self.budget();
        let call = self.begin_write(&mut budget).await?;
        let identified = |part: &[Numbered<T>], budget: &Budget| {
            let request = request(part.iter().map(|numbered| numbered.item.clone()).collect());
            call.identify(request, part[0].number..part[0].number + 1, budget)
        };
        let responses = self.ask_all_with(items, identified, &mut budget).await;
        let errors = responses.map_err(|error| budget.write_error(largest.explain(error)))?.into_iter();
        let errors = errors.filter_map(|(_, response)| response.check().err());
        let worst = errors.min_by_key(|error| !matches!(error, Error::Undetermined(_)));
        worst.map_or(Ok(()), |error| Err(budget.write_error(largest.explain(error))))
    }

    /// Deletes a range, with one call and one timeout for each region.
    pub(crate) async fn delete_range(&self, mut rest: Option<Range>) -> Result<()> {
        while let Some(range) = rest {
            let mut budget = self.budget();
            let end = self.delete_first_part(range.clone(), &mut budget).await;
            rest = remainder(range, end.map_err(|error| budget.write_error(error))?);
        }
        Ok(())
    }

    /// Deletes the part of a range that is in its first region, and returns the end of that part.
    ///
    /// If the region splits while an attempt's outcome is unknown, each new part gets some of that attempt's numbers. A
    /// region skips a range if it has applied any of its numbers, so it applies either the whole or the parts.
    async fn delete_first_part(&self, range: Range, budget: &mut Budget) -> Result<Bytes> {
        let call = self.begin_write(budget).await?;
        let (mut pending, mut end) = (vec![(range, 0..RANGE_NUMBERS)], Bytes::new());
        while let Some((range, mut numbers)) = pending.pop() {
            let (region, part) = next_part(self, self.raw_layout(), &range, false, budget).await?;
            if let Some(rest) = remainder(range, part.end.clone()).filter(|_| budget.is_in_doubt) {
                let middle = numbers.start + (numbers.end - numbers.start).div_ceil(RANGE_SHARE);
                if middle == numbers.end {
                    return Err(Error::Undetermined("the range's regions keep splitting".to_owned()));
                }
                pending.push((rest, middle..numbers.end));
                numbers.end = middle;
            }
            let (start_key, end_key) = (part.start.clone(), part.end.clone());
            let request = RawDeleteRangeRequest { start_key, end_key, ..Default::default() };
            match self.attempt(&region, call.identify(request, numbers.clone(), budget), budget).await? {
                Some(response) => end = Error::refused(response.error).map(|()| part.end)?,
                None => pending.push((part, numbers)),
            }
        }
        Ok(end)
    }
}

/// What is left of a range after a part that ends at `start`.
fn remainder(range: Range, start: Bytes) -> Option<Range> {
    (!start.is_empty()).then_some(Range { start, end: range.end }).and_then(Range::checked)
}

//! `Scan`: reads a range at a timestamp, in either direction.
//!
//! The range is clamped to the region. A client that gets fewer pairs than its limit continues in the next region. A
//! locked key is a pair with an error, and does not end the scan.

use bytes::Bytes;
use proto::kvrpcpb::{Context, KeyError, KvPair, ScanRequest, ScanResponse};

use crate::mvcc::{Key, Row, Scanner, View};
use crate::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use crate::txn::{Executed, size_of_error};
use crate::{Reader, Result};

/// The most pairs for which a response allocates in advance.
const ROWS: usize = 256;

impl TxnCommand for ScanRequest {
    type Response = ScanResponse;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor::read(Vec::new(), self.version)
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::range_read(covers)
    }

    fn validate(&self, _ctx: &Context) -> Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<ScanResponse> {
        let (lower, upper) = range(&self);
        let (lower, upper) = (Key::bound(lower), Key::bound(upper));
        let Some(range) = input.region.clamp(&lower, &upper) else { return Ok(Default::default()) };
        let view = View::of(input.ctx, self.version);
        let scanner = Scanner::new(&input.region.reader, &view, range, self.reverse, self.key_only)?;
        let pairs = pairs(&self, scanner, input)?;
        Ok((ScanResponse { pairs, ..Default::default() }, Vec::new()))
    }
}

/// The range of user keys as `[lower, upper)`. A reverse scan starts at its exclusive upper bound.
fn range(request: &ScanRequest) -> (&Bytes, &Bytes) {
    let (start, end) = (&request.start_key, &request.end_key);
    if request.reverse { (end, start) } else { (start, end) }
}

fn covers(request: &ScanRequest, key: &[u8]) -> bool {
    let (lower, upper) = range(request);
    key >= &lower[..] && (upper.is_empty() || key < &upper[..])
}

/// Returns the rows up to the limit. With a `sample_step` of n, returns only every nth value, but every lock.
fn pairs<R: Reader>(request: &ScanRequest, mut scanner: Scanner<'_, R>, input: &Input<'_, R>) -> Result<Vec<KvPair>> {
    let (mut pairs, mut to_skip) = (Vec::with_capacity(ROWS.min(request.limit as usize)), 0);
    while pairs.len() < request.limit as usize
        && let Some(Row { key, found }) = scanner.next_row()?
    {
        let (value, error) = match found {
            Ok(_) if to_skip > 0 => {
                to_skip -= 1;
                input.quota.check_wanted()?;
                continue;
            }
            Ok((_, value)) => {
                to_skip = request.sample_step.saturating_sub(1);
                (value.into_owned().into(), None)
            }
            Err(lock) => (Bytes::new(), Some(Box::new(KeyError { locked: Some(*lock), ..Default::default() }))),
        };
        input.quota.take(key.len() + value.len() + error.as_deref().map_or(0, size_of_error))?;
        pairs.push(KvPair { key: Bytes::copy_from_slice(key), value, error, ..Default::default() });
    }
    Ok(pairs)
}

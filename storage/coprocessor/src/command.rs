//! Runs a coprocessor request as a read command of [`storage::txn`].

use bytes::Bytes;
use prost::Message;
use proto::coprocessor::{KeyRange, Request, Response};
use proto::kvrpcpb::{Context, KeyError};
use storage::Reader;
use storage::mvcc::{Key, Row, Scanner, View};
use storage::raw::MemoryQuota;
use storage::txn::Executed;
use storage::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use storage::txn::commands::read_key;

use crate::error::{Error, Result};
use crate::plan;
use crate::scan::{Pair, Pairs, Source};
#[cfg(not(core_only))]
use crate::statistics::analyze;
use crate::wire::{decode_analyze, decode_plan};

/// The request type of a plan.
const PLAN: i64 = 103;
/// The request type of `ANALYZE TABLE`.
const STATISTICS: i64 = 104;
/// The memory of a decoded request, as a multiple of its size: two bytes can decode to a whole message.
const EXPANSION: usize = 64;

/// A coprocessor request.
#[derive(Clone, Debug)]
pub struct Dag(pub Request);

impl TxnCommand for Dag {
    type Response = Response;
    const KIND: CommandKind = CommandKind::Read;

    fn take_context(&mut self) -> Context {
        self.0.context.take().unwrap_or_default()
    }

    fn describe(&self) -> Descriptor<'_> {
        Descriptor::read(Vec::new(), self.0.start_ts)
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::range_read(|Self(request), key| {
            request.ranges.iter().any(|range| range.start <= key && (range.end.is_empty() || range.end > key))
        })
    }

    fn validate(&self, _ctx: &Context) -> storage::Result<()> {
        Ok(())
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<Response> {
        let response = match self.data(input) {
            Ok(data) => Response { data, ..Default::default() },
            Err(Error::Locked(lock)) => Response { locked: Some(*lock), ..Default::default() },
            Err(Error::Storage(error)) => return Err(error),
            Err(error) => Response { other_error: error.to_string(), ..Default::default() },
        };
        Ok((response, Vec::new()))
    }
}

impl Dag {
    fn data<R: Reader>(self, input: &Input<'_, R>) -> Result<Bytes> {
        let Request { tp, data, ranges, start_ts, .. } = self.0;
        let source = Rows { input, view: View::of(input.ctx, start_ts) };
        let take = |bytes| Ok(input.quota.take(bytes)?);
        take(data.len().saturating_mul(EXPANSION))?;
        match tp {
            PLAN => Ok(plan::run(&decode_plan(&data, start_ts)?, ranges, &source, take)?.encode_to_vec().into()),
            #[cfg(not(core_only))]
            STATISTICS => analyze(&decode_analyze(&data, start_ts)?, ranges, &source, take),
            _ => Err(Error::Unsupported(format!("requests of type {tp} are not supported"))),
        }
    }
}

/// The region's rows, as the transaction sees them.
struct Rows<'a, R> {
    input: &'a Input<'a, R>,
    view: View,
}

impl<'r, R: Reader> Source for Rows<'r, R> {
    type Pairs<'a>
        = Visible<'a, R>
    where
        Self: 'a;

    fn pairs(&self, range: &KeyRange, reverse: bool) -> Result<Visible<'_, R>> {
        self.input.quota.check_wanted()?;
        let (start, end) = (Key::bound(&range.start), Key::bound(&range.end));
        let scanner = match self.input.region.clamp(&start, &end) {
            Some(range) => Some(Scanner::new(&self.input.region.reader, &self.view, range, reverse, false)?),
            None => None,
        };
        Ok(Visible { scanner, quota: self.input.quota })
    }

    fn get(&self, key: &Bytes) -> Result<Option<Bytes>> {
        self.input.quota.check_wanted()?;
        if !self.input.region.contains(Key::new(key).encoded()) {
            return Ok(None);
        }
        match read_key(&self.input.region.reader, &self.view, key) {
            Ok(found) => Ok(found.map(|(_, value)| value)),
            Err(storage::Error::Key(error)) => match *error {
                KeyError { locked: Some(lock), .. } => Err(Error::Locked(Box::new(lock))),
                other => Err(storage::Error::Key(Box::new(other)).into()),
            },
            Err(error) => Err(error.into()),
        }
    }
}

/// The pairs of a range that the reader sees.
struct Visible<'a, R: Reader + 'a> {
    /// None, if the region has no part of the range.
    scanner: Option<Scanner<'a, R>>,
    quota: &'a dyn MemoryQuota,
}

impl<R: Reader> Pairs for Visible<'_, R> {
    fn next_pair(&mut self) -> Result<Option<Pair<'_>>> {
        let Some(scanner) = &mut self.scanner else { return Ok(None) };
        self.quota.check_wanted()?;
        match scanner.next_row()? {
            Some(Row { key, found: Ok((_, value)) }) => Ok(Some((key, value))),
            Some(Row { found: Err(lock), .. }) => Err(Error::Locked(lock)),
            None => Ok(None),
        }
    }
}

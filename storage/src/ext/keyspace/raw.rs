//! The storage adapter that gives the raw commands API V2.
//!
//! A raw pair of a keyspace is stored under E(prefix + key), so that every boundary in a keyspace is an encoding. Above
//! the adapter, keys and region bounds are as the client sends them: size limits and checksums count the prefix, but
//! not the encoding.

use std::borrow::Cow;

use bytes::Bytes;
use proto::keyspace::Mode;
use proto::kvrpcpb::Context;
use proto::{errorpb, flashback, metapb};

use super::reader::{RawReader, View};
use super::{Access, check_prefix, check_range, unassigned, v1_raw_write};
use crate::codec::{decode_bytes_exact, encode_bytes};
use crate::ext::{Replica, SharedState};
use crate::kv::{AnyStorage, KvStorage, ReadFrom, Scope, WriteGuard};
use crate::{CasOutcome, CompareAndSwap, Error, Modify, Reader, RegionReader, Result};

/// A storage for a [`RawStore`](crate::raw::RawStore) that serves API V1 and V2. It must not be used for transactions,
/// whose keys are encoded already.
#[derive(Clone)]
pub struct RawKeys<S>(S);

impl<S: AnyStorage> RawKeys<S> {
    /// Wraps `storage`.
    pub fn new(storage: S) -> Self {
        Self(storage)
    }

    /// The wrapped storage.
    pub fn inner(&self) -> &S {
        &self.0
    }

    /// The storage to read from. API V1 finds nothing in a keyspace's region, even if a flashback has closed it.
    fn source(&self, ctx: &Context) -> Cow<'_, S> {
        match matches!(Access::of(ctx), Access::Hidden(_)) {
            true => Cow::Owned(self.0.scoped(Scope::Flashback(flashback::ANY))),
            false => Cow::Borrowed(&self.0),
        }
    }

    /// Turns the result of a read into what the request may see.
    async fn adapt(
        &self,
        ctx: &Context,
        region: RegionReader<S::Reader>,
    ) -> Result<RegionReader<RawReader<S::Reader>>> {
        let RegionReader { reader, mut start_key, mut end_key, term } = region;
        let view = match Access::of(ctx) {
            Access::V1 => View::Plain,
            Access::Hidden(_) => View::Empty,
            Access::Keyspace(id) => {
                check_range(Mode::Raw, id, &start_key)?;
                (start_key, end_key) = (decode_boundary(&start_key)?, decode_boundary(&end_key)?);
                View::Encoded
            }
            Access::Unassigned => return Err(Box::pin(unassigned(&self.0, ctx)).await),
        };
        Ok(RegionReader { reader: RawReader::new(reader, view), start_key, end_key, term })
    }

    /// Handles the changes of an API V1 request in a region of the keyspace `id`, without writing.
    async fn write_hidden(&self, ctx: &Context, id: u32, modifies: &[Modify]) -> Result<()> {
        let region = self.source(ctx).reader(ctx, ReadFrom::Leader).await?;
        modifies.iter().try_for_each(|modify| check_in_region(&region, ctx, modify))?;
        match modifies.iter().find(|modify| matches!(modify, Modify::Put { .. })) {
            Some(put) => Err(v1_raw_write(id, put.key())),
            None => Ok(()),
        }
    }
}

impl<S: AnyStorage> KvStorage for RawKeys<S> {
    type Reader = RawReader<S::Reader>;

    async fn reader(&self, ctx: &Context, from: ReadFrom) -> Result<RegionReader<Self::Reader>> {
        let region = self.source(ctx).reader(ctx, from).await?;
        self.adapt(ctx, region).await
    }

    async fn write(&self, ctx: &Context, modifies: Vec<Modify>, guard: Option<WriteGuard>) -> Result<()> {
        // The rare cases are boxed, so that they do not enlarge the future of every write.
        let modifies = match Access::of(ctx) {
            Access::V1 => modifies,
            Access::Keyspace(id) => modifies.into_iter().map(|modify| encode(id, modify)).collect::<Result<_>>()?,
            Access::Hidden(id) => return Box::pin(self.write_hidden(ctx, id, &modifies)).await,
            Access::Unassigned => return Err(Box::pin(unassigned(&self.0, ctx)).await),
        };
        // A `Storage` of an earlier release expects these writes in `write_holding`, so they always have a guard. An
        // empty box does not allocate.
        self.0.write(ctx, modifies, Some(guard.unwrap_or_else(|| Box::new(())))).await
    }

    async fn compare_and_swap(&self, ctx: &Context, mut cas: CompareAndSwap) -> Result<CasOutcome> {
        match Access::of(ctx) {
            Access::V1 => {}
            Access::Keyspace(id) => cas.key = encode_key(id, &cas.key)?,
            Access::Hidden(id) => {
                Box::pin(self.source(ctx).reader(ctx, ReadFrom::Leader)).await?.check_key(ctx, &cas.key)?;
                return Err(v1_raw_write(id, &cas.key));
            }
            Access::Unassigned => return Err(Box::pin(unassigned(&self.0, ctx)).await),
        }
        self.0.compare_and_swap(ctx, cas).await
    }

    fn scoped(&self, scope: Scope) -> Self {
        match scope {
            Scope::Batch | Scope::Write(_) => Self(self.0.scoped(scope)),
            Scope::Flashback(_) => self.clone(),
        }
    }

    fn replica(&self) -> impl Replica<Self::Reader> {
        self
    }
}

/// Raw data has neither stale reads nor flashback.
impl<S: AnyStorage> Replica<RawReader<S::Reader>> for &RawKeys<S> {
    fn shared_state(&self) -> SharedState {
        self.0.replica().shared_state()
    }

    fn local_reader(&self, _ctx: &Context) -> Result<Option<RegionReader<RawReader<S::Reader>>>> {
        Ok(None)
    }

    async fn set_flashback(&self, _ctx: &Context, _start_ts: Option<u64>) -> Result<()> {
        Ok(())
    }

    fn on_corruption(&self, region_id: u64, peer: metapb::Peer, error: Error) -> Error {
        self.0.replica().on_corruption(region_id, peer, error)
    }
}

fn encode_key(id: u32, key: &[u8]) -> Result<Bytes> {
    check_prefix(Mode::Raw, id, key)?;
    Ok(encode_bytes(key).into())
}

fn encode(id: u32, modify: Modify) -> Result<Modify> {
    Ok(match modify {
        Modify::Put { cf, key, value } => Modify::Put { cf, key: encode_key(id, &key)?, value },
        Modify::Delete { cf, key } => Modify::Delete { cf, key: encode_key(id, &key)? },
        Modify::DeleteRange { cf, start, end } => {
            let end = if end.is_empty() { Mode::Raw.bounds(id).1 } else { encode_bytes(&end).into() };
            Modify::DeleteRange { cf, start: encode_key(id, &start)?, end }
        }
    })
}

fn decode_boundary(boundary: &[u8]) -> Result<Bytes> {
    let message = || format!("region boundary \"{}\" in a keyspace is not an encoded key", boundary.escape_ascii());
    decode_bytes_exact(boundary).map(Bytes::from).map_err(|_| Error::Keyspace { message: message() })
}

/// Rejects a change that leaves the region, as a write would: its other keys may exist elsewhere.
fn check_in_region<R: Reader>(region: &RegionReader<R>, ctx: &Context, modify: &Modify) -> Result<()> {
    region.check_key(ctx, modify.key())?;
    match modify {
        Modify::DeleteRange { end, .. } if end.is_empty() || *end > region.end_key => {
            let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
            let outside = errorpb::KeyNotInRegion { key: end.clone(), region_id: ctx.region_id, start_key, end_key };
            let message = format!("the range ends after region {}", ctx.region_id);
            Err(Error::Region(Box::new(errorpb::Error {
                message,
                key_not_in_region: Some(outside),
                ..Default::default()
            })))
        }
        _ => Ok(()),
    }
}

//! The memory of answers that are under way, and its bound.
//!
//! A few bytes of request ask for megabytes, and a client that reads nothing leaves them all here. So what an answer holds counts
//! from the moment it is read until its last byte has been written to the socket:
//!
//! ```text
//! command ── takes room as it grows ──► response ── encoded ──► frames of HTTP/2 ──► socket: the room is free again
//! ```
//!
//! The memory is divided among the connections (see [`super::shares`]).
//!
//! Small answers are not counted: a running command takes more than they do, and the number of those is bounded.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use http_body_util::BodyExt;
use prometheus::IntCounter;
use proto::kvrpcpb::KvPair;
use storage::raw::MemoryQuota;
use tonic::body::Body;
use tonic::codegen::http;

use super::read_load::KeyCount;
use super::shares::{Client, Shares};
use crate::metrics::Metrics;

/// Answers up to this size are not counted.
const SMALL: usize = 1 << 10;
/// The most that a growing answer takes ahead of its need, so that a scan need not lock the shared quota for each pair.
const AHEAD: usize = 16 << 10;
/// The limit of [`Inline`].
const INLINE_BYTES: usize = 1 << 20;
/// What a pair takes beside its bytes.
const PAIR: usize = size_of::<KvPair>();

/// The memory that all answers share.
pub struct AnswerMemory {
    pub(super) shares: Shares,
    refused: IntCounter,
}

impl AnswerMemory {
    /// Memory of `limit` bytes.
    pub fn new(limit: usize, metrics: &Metrics) -> Arc<Self> {
        let shares = Shares::new(limit, metrics.answer_bytes.clone());
        Arc::new(Self { shares, refused: metrics.answers_refused.clone() })
    }

    /// An empty room for one answer to `client`.
    pub fn room(self: &Arc<Self>, client: Client) -> Arc<AnswerRoom> {
        Arc::new(AnswerRoom {
            memory: self.clone(),
            client,
            keys: KeyCount::default(),
            bytes: AtomicUsize::new(0),
            held: AtomicUsize::new(0),
            is_abandoned: false.into(),
        })
    }

    /// Why an answer of `bytes` gets no room. One that never will must not be asked for again.
    fn refusal(&self, bytes: usize) -> storage::Error {
        self.refused.inc();
        let largest = self.shares.largest();
        if bytes > largest {
            return storage::Error::ResponseTooLarge { max: largest };
        }
        storage::Error::server_is_busy(
            "the response memory quota is exhausted; read pending responses, or request less data at once",
        )
    }
}

/// What one answer takes; free again when the last owner is dropped.
pub struct AnswerRoom {
    memory: Arc<AnswerMemory>,
    client: Client,
    /// Written by the one thread that puts the answer together.
    bytes: AtomicUsize,
    /// What it has taken of the shared quota: 0 for a small answer, and otherwise at least `bytes`.
    held: AtomicUsize,
    is_abandoned: AtomicBool,
    pub(super) keys: KeyCount,
}

/// Somebody waits for an answer that another thread puts together. When this is dropped, that thread stops.
pub(super) struct Awaited<'a>(pub(super) &'a AnswerRoom);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.0.is_abandoned.store(true, Ordering::Relaxed);
    }
}

impl AnswerRoom {
    /// Who gets the answer.
    pub fn client(&self) -> Client {
        self.client
    }

    /// The size of the answer.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    fn check_awaited(&self) -> storage::Result<()> {
        if self.is_abandoned.load(Ordering::Relaxed) { Err(storage::Error::Stopped) } else { Ok(()) }
    }

    /// Forgets an attempt that is about to be repeated.
    pub(super) fn restart(&self) {
        self.clear();
        self.keys.clear();
    }

    fn clear(&self) {
        self.bytes.store(0, Ordering::Relaxed);
        let held = self.held.swap(0, Ordering::Relaxed);
        if held > 0 {
            self.memory.shares.give_back(self.client, held);
        }
    }

    /// Holds at least `needed` bytes of the shared quota, and `ahead` more if they are free.
    fn hold(&self, needed: usize, ahead: usize) -> bool {
        let held = self.held.load(Ordering::Relaxed);
        let take = |total: &usize| self.memory.shares.take(self.client, total - held);
        needed <= held
            || [needed.saturating_add(ahead), needed]
                .into_iter()
                .find(take)
                .inspect(|total| self.held.store(*total, Ordering::Relaxed))
                .is_some()
    }
}

impl MemoryQuota for AnswerRoom {
    fn take(&self, bytes: usize) -> storage::Result<()> {
        self.check_awaited()?;
        self.keys.add_returned();
        let before = self.bytes();
        let after = before.saturating_add(bytes).saturating_add(PAIR);
        if after > SMALL && !self.hold(after, before.min(AHEAD)) {
            // An error is sent instead of what was put together so far.
            self.clear();
            return Err(self.memory.refusal(after));
        }
        self.bytes.store(after, Ordering::Relaxed);
        Ok(())
    }

    fn check_wanted(&self) -> storage::Result<()> {
        self.keys.add_examined();
        self.check_awaited()
    }
}

/// The quota of a read on a network thread. A large response fails with `ManyRecords`, and is read again in the pool.
pub(super) struct Inline(pub(super) Arc<AnswerRoom>);

impl MemoryQuota for Inline {
    fn take(&self, bytes: usize) -> storage::Result<()> {
        if self.0.bytes() > INLINE_BYTES { Err(storage::Error::ManyRecords) } else { self.0.take(bytes) }
    }
}

impl Drop for AnswerRoom {
    fn drop(&mut self) {
        self.clear();
    }
}

/// The rooms of answers that a response will bring with its next frame. Travels in the extensions of the response.
#[derive(Clone, Default)]
pub struct Unsent(Arc<Mutex<Vec<Arc<AnswerRoom>>>>);

impl Unsent {
    /// Adds an answer, before the body is asked for the frame that it is in.
    pub fn add(&self, room: Arc<AnswerRoom>) {
        if room.bytes() > SMALL {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(room);
        }
    }

    /// A response of one message that keeps its room until it has been written.
    pub fn response<T>(message: T, room: Arc<AnswerRoom>) -> tonic::Response<T> {
        let mut response = tonic::Response::new(message);
        if room.bytes() > SMALL {
            let unsent = Self::default();
            unsent.add(room);
            response.extensions_mut().insert(unsent);
        }
        response
    }

    /// Ties the rooms to the frames of the body, so that they are free once HTTP/2 has written and dropped those.
    pub fn follow(mut response: http::Response<Body>) -> http::Response<Body> {
        match response.extensions_mut().remove::<Self>() {
            Some(unsent) => response
                .map(|body| Body::new(body.map_frame(move |frame| frame.map_data(|data| unsent.leave_with(data))))),
            None => response,
        }
    }

    fn leave_with(&self, data: Bytes) -> Bytes {
        let rooms = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        if rooms.is_empty() { data } else { Bytes::from_owner(Frame { data, _rooms: rooms }) }
    }
}

/// Bytes on their way to the socket.
struct Frame {
    data: Bytes,
    _rooms: Vec<Arc<AnswerRoom>>,
}

impl AsRef<[u8]> for Frame {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Takes rooms of a MiB until one is refused, or there are far too many.
    fn fill(memory: &Arc<AnswerMemory>) -> Vec<Arc<AnswerRoom>> {
        let rooms = std::iter::repeat_with(|| memory.room(None)).take(100);
        rooms.take_while(|room| room.take(MIB - PAIR).is_ok()).collect()
    }

    #[test]
    fn an_answer_that_never_fits_is_not_asked_for_again() {
        let metrics = Metrics::new();
        let memory = AnswerMemory::new(8 * MIB, &metrics);
        let busy = |error: storage::Error| matches!(error, storage::Error::Region(e) if e.server_is_busy.is_some());
        let room = memory.room(None);
        let refused = (0..100).find_map(|_| room.take(MIB).err()).unwrap();
        assert_eq!(refused, storage::Error::ResponseTooLarge { max: 4 * MIB });
        assert_eq!(metrics.answer_bytes.get(), 0, "the error takes nothing");
        room.take(2 * MIB).unwrap();
        assert!(busy(memory.room(None).take(3 * MIB).unwrap_err()), "there is room for it later");
        drop(room);
        memory.room(None).take(3 * MIB).unwrap();
        assert_eq!(metrics.answers_refused.get(), 2);
    }

    #[test]
    fn taking_ahead_is_bounded_and_does_not_lower_the_largest_response() {
        let metrics = Metrics::new();
        let room = AnswerMemory::new(2 * MIB, &metrics).room(None);
        for pairs in 1..=1024 {
            room.take(1024 - PAIR).unwrap();
            let (needed, held) = (pairs * 1024, metrics.answer_bytes.get() as usize);
            assert!(pairs == 1 || (needed..=needed + needed.min(AHEAD)).contains(&held), "{held} for {needed}");
        }
        assert_eq!(room.take(0), Err(storage::Error::ResponseTooLarge { max: MIB }));
        assert_eq!(metrics.answer_bytes.get(), 0);
    }

    #[test]
    fn an_answer_that_nobody_waits_for_grows_no_more() {
        let room = AnswerMemory::new(MIB, &Metrics::new()).room(None);
        let awaited = Awaited(&room);
        room.take(100).unwrap();
        drop(awaited);
        assert_eq!(room.take(100), Err(storage::Error::Stopped));
    }

    #[test]
    fn small_answers_always_find_room() {
        let metrics = Metrics::new();
        let memory = AnswerMemory::new(2 * MIB, &metrics);
        let _all = fill(&memory);
        let small: Vec<_> = (0..10_000).map(|_| memory.room(None)).collect();
        small.iter().for_each(|room| room.take(100).unwrap());
        assert_eq!(metrics.answer_bytes.get(), MIB as i64);
        small[0].take(SMALL).unwrap_err();
        drop(small);
        assert_eq!(metrics.answer_bytes.get(), MIB as i64);
    }
}

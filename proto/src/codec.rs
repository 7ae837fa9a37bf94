//! How messages come out of gRPC frames: prost's way, and no larger than whoever reads them allows.
//!
//! A message of many tiny parts takes far more memory than its bytes: two of them make an element of hundreds in a list. So who serves
//! untrusted clients says how many parts it can stand ([`bounded`]). A part is a number that was read: a field's tag, a length, a value.
//!
//! A codec is made far from whoever knows the bound, and gets nothing but bytes. Therefore the bound belongs to the thread that decodes, for as long
//! as one call lasts; without one there is no bound.

use std::cell::Cell;
use std::marker::PhantomData;

use bytes::{Buf, Bytes};
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, DecodeBuf, Decoder, EncodeBuf, Encoder};

thread_local! {
    /// Parts that may still be decoded.
    static LEFT: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Does some work, in which messages with fewer than `most` parts are decoded on this thread; a larger one ends in OUT_OF_RANGE. Returns how
/// many parts there were, too.
pub fn bounded<T>(most: usize, work: impl FnOnce() -> T) -> (T, usize) {
    /// Puts the bound from before back, also if the work panics.
    struct Before(usize);
    impl Drop for Before {
        fn drop(&mut self) {
            LEFT.set(self.0);
        }
    }
    let _before = Before(LEFT.replace(most));
    let result = work();
    (result, most - LEFT.get())
}

/// A message that can be sent. What all calls have in common knows no more of it, so it is compiled once and not for every message.
pub trait Outgoing: Send + Sync + 'static {
    /// Appends the encoded message.
    fn write(&self, buffer: &mut EncodeBuf<'_>);
}

/// A message that can be received.
pub trait Incoming: Sized + Send + Sync + 'static {
    /// Decodes the message within the bound of the thread.
    ///
    /// # Errors
    /// OUT_OF_RANGE if it has too many parts, INTERNAL if the bytes are not such a message.
    fn read(bytes: Bytes) -> Result<Self, Status>;
}

/// Makes messages travel. Their code is compiled here, in this crate, because nothing in it is generic any more.
macro_rules! travels {
    ($($message:ty),+ $(,)?) => {$(
        impl $crate::codec::Outgoing for $message {
            fn write(&self, buffer: &mut ::tonic::codec::EncodeBuf<'_>) {
                ::prost::Message::encode_raw(self, buffer);
            }
        }

        impl $crate::codec::Incoming for $message {
            fn read(bytes: ::bytes::Bytes) -> Result<Self, ::tonic::Status> {
                $crate::codec::decode(bytes)
            }
        }
    )+};
}
pub(crate) use travels;

/// Decodes a message within the bound of the thread, for an implementation of [`Incoming`].
///
/// # Errors
/// Those of [`Incoming::read`].
pub fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    let mut parts = Parts { bytes, left: LEFT.get() };
    let decoded = M::decode(&mut parts);
    let left = parts.left;
    LEFT.set(left);
    if left == 0 {
        // Whatever was decoded is not the whole message.
        return Err(Status::out_of_range("the message has too many fields; send fewer keys or commands per message"));
    }
    decoded.map_err(|error| Status::internal(error.to_string()))
}

/// The codec of a stream: encodes `T`, decodes `U`.
#[derive(Debug)]
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T: Outgoing, U: Incoming> tonic::codec::Codec for Codec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<T: Outgoing, U> Encoder for Codec<T, U> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }
}

impl<T, U: Incoming> Decoder for Codec<T, U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        U::read(bytes.copy_to_bytes(bytes.remaining())).map(Some)
    }
}

/// The codec of calls with one message each way, whatever these are: any message out, bytes in.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnyCodec;

impl tonic::codec::Codec for AnyCodec {
    type Encode = Box<dyn Outgoing>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

/// Most unary messages are small. tonic's default of 8 KiB each way pushes concurrent calls out of the CPU's cache.
fn unary_buffer() -> BufferSettings {
    const INITIAL_BYTES: usize = 256;
    const YIELD_BYTES: usize = 32 << 10;
    BufferSettings::new(INITIAL_BYTES, YIELD_BYTES)
}

impl Encoder for AnyCodec {
    type Item = Box<dyn Outgoing>;
    type Error = Status;

    fn encode(&mut self, message: Box<dyn Outgoing>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.write(buffer);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        unary_buffer()
    }
}

impl Decoder for AnyCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(bytes.copy_to_bytes(bytes.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        unary_buffer()
    }
}

/// Bytes that come to their end after a number of parts.
struct Parts<B> {
    bytes: B,
    left: usize,
}

impl<B: Buf> Buf for Parts<B> {
    #[inline]
    fn remaining(&self) -> usize {
        if self.left == 0 { 0 } else { self.bytes.remaining() }
    }

    #[inline]
    fn chunk(&self) -> &[u8] {
        if self.left == 0 { &[] } else { self.bytes.chunk() }
    }

    #[inline]
    fn advance(&mut self, count: usize) {
        self.left = self.left.saturating_sub(1);
        self.bytes.advance(count);
    }

    /// Contents are handed on as they are, and take no memory of their own.
    #[inline]
    fn copy_to_bytes(&mut self, count: usize) -> Bytes {
        self.bytes.copy_to_bytes(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kvrpcpb::{KvPair, RawBatchPutRequest, RawPutRequest};

    fn parts(message: &impl Message, most: usize) -> (Option<RawBatchPutRequest>, usize) {
        let mut parts = Parts { bytes: Bytes::from(message.encode_to_vec()), left: most };
        let decoded = RawBatchPutRequest::decode(&mut parts).ok().filter(|_| parts.left > 0);
        (decoded, most - parts.left)
    }

    #[test]
    fn what_counts_are_parts_and_not_bytes() {
        let large = RawBatchPutRequest {
            pairs: vec![KvPair { key: "k".into(), value: vec![b'\n'; 1 << 20].into(), ..Default::default() }],
            cf: "default".into(),
            ..Default::default()
        };
        let (decoded, used) = parts(&large, 20);
        assert_eq!(decoded, Some(large));
        assert!(used < 12, "{used}");
    }

    #[test]
    fn a_message_with_too_many_parts_is_refused_before_it_takes_memory() {
        let many = RawBatchPutRequest { pairs: vec![KvPair::default(); 1000], ..Default::default() };
        assert_eq!(parts(&many, 1000), (None, 1000));
        assert_eq!(parts(&many, 2000), (None, 2000), "the last part may not have been the end");
        assert_eq!(parts(&many, 2001), (Some(many), 2000));
    }

    #[test]
    fn texts_that_lie_behind_the_bound_end_decoding_too() {
        let put = RawPutRequest { cf: "default".repeat(100), ..Default::default() };
        for most in 1..6 {
            let mut parts = Parts { bytes: Bytes::from(put.encode_to_vec()), left: most };
            let decoded = RawPutRequest::decode(&mut parts);
            assert!(parts.left == 0 || decoded == Ok(put.clone()), "{most}");
        }
    }

    #[test]
    fn the_bound_ends_with_the_work() {
        let (inner, used) = bounded(10, || {
            LEFT.set(LEFT.get() - 4);
            bounded(3, || LEFT.get())
        });
        assert_eq!((inner, used), ((3, 0), 4));
        assert_eq!(LEFT.get(), usize::MAX);
    }
}

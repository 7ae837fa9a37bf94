//! New wire fields for a released message.
//!
//! A generated struct cannot gain a field without breaking the struct literals that were written for it. So the new
//! fields form a second message, and the two are encoded as one. Invariant: they share no field number.

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

/// The fields of `M` and of `X`, as one message on the wire.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Extended<M, X> {
    /// The released message.
    pub base: M,
    /// The fields that it lacks.
    pub extra: X,
}

impl<M, X: Default> From<M> for Extended<M, X> {
    fn from(base: M) -> Self {
        Self { base, extra: X::default() }
    }
}

impl<M: Message, X: Message> Message for Extended<M, X> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.base.encode_raw(buf);
        self.extra.encode_raw(buf);
    }

    /// Offers the field to both messages; the one that does not know it skips it. `buf` must be contiguous.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.extra.merge_field(tag, wire_type, &mut buf.chunk(), ctx.clone())?;
        self.base.merge_field(tag, wire_type, buf, ctx)
    }

    fn encoded_len(&self) -> usize {
        self.base.encoded_len() + self.extra.encoded_len()
    }

    fn clear(&mut self) {
        self.base.clear();
        self.extra.clear();
    }
}

#[cfg(feature = "grpc")]
impl<M: Message + 'static, X: Message + 'static> crate::codec::Outgoing for Extended<M, X> {
    fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}

#[cfg(feature = "grpc")]
impl<M: Message + Default + 'static, X: Message + Default + 'static> crate::codec::Incoming for Extended<M, X> {
    fn read(bytes: bytes::Bytes) -> Result<Self, tonic::Status> {
        crate::codec::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metapb::{Peer, RegionEpoch};

    #[derive(Clone, PartialEq, Message)]
    struct Role {
        #[prost(int32, tag = "3")]
        role: i32,
    }

    #[test]
    fn two_messages_share_one_encoding() {
        let whole = Peer { id: 7, store_id: 8, role: 1, is_witness: false }.encode_to_vec();
        let parts = Extended { base: RegionEpoch { conf_ver: 7, version: 8 }, extra: Role { role: 1 } };
        assert_eq!(parts.encode_to_vec(), whole);
        assert_eq!(Extended::decode(&whole[..]), Ok(parts));
    }
}

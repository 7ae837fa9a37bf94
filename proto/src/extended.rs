//! New wire fields for a released message.
//!
//! A generated struct cannot gain a field without breaking the struct literals that were written for it. So the new
//! fields form a second message in `extpb.proto`, and the two are encoded as one. Invariant: they share no field
//! number, except where the second extends a nested message of the first. The generator checks that.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::extpb::{Envelope, PageLimit};
use crate::raft_serverpb::RaftMessage;

/// The fields of `M` and of `X`, as one message on the wire. If `M` consists of a `oneof`, `X` is an [`Added`].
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

#[cfg(feature = "grpc-client")]
impl<M: Message + 'static, X: Message + 'static> crate::codec::Outgoing for Extended<M, X> {
    fn write(&self, buffer: &mut tonic::codec::EncodeBuf<'_>) {
        self.encode_raw(buffer);
    }
}

#[cfg(feature = "grpc-client")]
impl<M: Message + Default + 'static, X: Message + Default + 'static> crate::codec::Incoming for Extended<M, X> {
    fn read(bytes: Bytes) -> Result<Self, tonic::Status> {
        crate::codec::decode(bytes)
    }
}

/// A message of `extpb.proto` that adds members to a `oneof`. The generator implements it.
pub trait OneOf: Message + Default {
    /// The field numbers of the members.
    const MEMBERS: &[u32];
}

/// The member of an extended `oneof`, if the released message lacks it. It is boxed because it is rare.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub enum Added<X> {
    /// The released message holds the member, if there is one.
    #[default]
    None,
    /// A member that `X` declares.
    Declared(Box<X>),
    /// The number and the body of any other member. Decoding keeps only the number, which a rejection needs.
    Unknown(Box<(u32, Bytes)>),
}

impl<M: Message + Default + PartialEq, X: OneOf> Message for Extended<M, Added<X>> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        match &self.extra {
            Added::None => self.base.encode_raw(buf),
            Added::Declared(member) => member.encode_raw(buf),
            Added::Unknown(member) => encoding::bytes::encode(member.0, &member.1, buf),
        }
    }

    /// Decodes each member once and from `buf` itself, so that its payload is not copied and its parts are counted.
    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.extra = if X::MEMBERS.contains(&tag) {
            let mut member = Box::<X>::default();
            member.merge_field(tag, wire_type, buf, ctx)?;
            self.base.clear();
            Added::Declared(member)
        } else {
            self.base.merge_field(tag, wire_type, buf, ctx)?;
            if self.base == M::default() { Added::Unknown(Box::new((tag, Bytes::new()))) } else { Added::None }
        };
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        match &self.extra {
            Added::None => self.base.encoded_len(),
            Added::Declared(member) => member.encoded_len(),
            Added::Unknown(member) => encoding::bytes::encoded_len(member.0, &member.1),
        }
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

impl PageLimit {
    /// A limit of `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes: max_bytes as u64 }
    }
}

impl Envelope {
    /// The envelope of a message; the default if it is missing or malformed.
    pub fn of(message: &RaftMessage) -> Self {
        Self::decode(&message.extra_ctx[..]).unwrap_or_default()
    }

    /// The value for `RaftMessage::extra_ctx`.
    pub fn to_bytes(self) -> Bytes {
        self.encode_to_vec().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extpb::{BatchRequestExt, CommandFields, RawWriteExt, WriteId, batch_request_ext::Cmd};
    use crate::kvrpcpb::RawPutRequest;
    use crate::metapb::{Peer, RegionEpoch};
    use crate::tikvpb::batch_commands_request::{Request, request};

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

    #[test]
    fn a_nested_extension_is_merged_into_its_message() {
        let put = RawPutRequest { key: "k".into(), ..Default::default() };
        let (id, command) = (WriteId { call: 7, ..Default::default() }, request::Cmd::RawPut(put.clone()));
        let sent = Extended { extra: CommandFields::with_write_id(&command, id), base: Request { cmd: Some(command) } };
        assert_eq!(Request::decode(&sent.encode_to_vec()[..]).as_ref(), Ok(&sent.base));
        // A client in another language declares the field in the command itself.
        let mut merged = Vec::new();
        encoding::message::encode(15, &Extended { base: put, extra: RawWriteExt { id: Some(id) } }, &mut merged);
        for bytes in [sent.encode_to_vec(), merged] {
            assert_eq!(Extended::decode(&bytes[..]).as_ref(), Ok(&sent));
        }
    }

    #[test]
    fn an_extended_oneof_holds_one_released_added_or_unknown_member() {
        let decode = |bytes: &[u8]| Extended::<Request, Added<BatchRequestExt>>::decode(bytes).unwrap();
        // Empty members with the numbers 1, 37 and 99.
        let [get, flush, unknown] = [&b"\x0a\0"[..], b"\xaa\x02\0", b"\x9a\x06\0"];
        assert_eq!(decode(get), Request::decode(get).unwrap().into());
        let member = BatchRequestExt { cmd: Some(Cmd::Flush(Default::default())) };
        assert_eq!(decode(flush).extra, Added::Declared(Box::new(member)));
        for bytes in [get, flush, unknown] {
            assert_eq!((decode(bytes).encode_to_vec(), decode(bytes).encoded_len()), (bytes.to_vec(), bytes.len()));
        }
        for (first, second, kept) in [(get, flush, flush), (flush, get, get), (get, unknown, get)] {
            assert_eq!(decode(&[first, second].concat()), decode(kept));
        }
    }
}

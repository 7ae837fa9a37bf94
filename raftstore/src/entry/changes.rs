//! Reads an entry of only puts and deletes, which nearly all entries are, without building its `RaftCmdRequest`.
//!
//! Every replica decodes every entry, and followers twice. The general decoder allocates for each key, and takes longer
//! than the engine does to store it. Stateless.
//!
//! Invariant: [`visit`] accepts only the encoding that a leader writes, and then agrees with the general decoder. That
//! one decides about all other data, and words the errors.

use prost::Message;
use proto::{metapb::RegionEpoch, raft_cmdpb::RaftCmdRequest};
use storage::Cf;

/// The first byte of a field: its number, and whether a number (0) or a length (2) follows.
const fn tag(number: u8, wire_type: u8) -> u8 {
    number << 3 | wire_type
}

// The fields of `RaftCmdRequest`, `Request`, and `PutRequest` or `DeleteRequest`.
const HEADER: u8 = tag(1, 2);
const REQUEST: u8 = tag(2, 2);
const CMD_TYPE: u8 = tag(1, 0);
const PUT: u8 = tag(4, 2);
const DELETE: u8 = tag(5, 2);
const CF: u8 = tag(1, 2);
const KEY: u8 = tag(2, 2);
const VALUE: u8 = tag(3, 2);

/// Calls `on_change` with the column family, key and value of each change; a delete has no value. Returns the entry's
/// epoch, or `None` at the first byte that is something else.
pub(super) fn visit<'a>(
    mut data: &'a [u8],
    mut on_change: impl FnMut(Cf, &'a [u8], Option<&'a [u8]>),
) -> Option<RegionEpoch> {
    let whole = data;
    take(&mut data, HEADER)?;
    let header = RaftCmdRequest::decode(&whole[..whole.len() - data.len()]).ok()?.header?;
    while let Some(request) = take(&mut data, REQUEST) {
        let [CMD_TYPE, ..0x80, request @ ..] = request else { return None };
        let (mut request, is_put) = (request, request.first() == Some(&PUT));
        let mut change = take(&mut request, if is_put { PUT } else { DELETE })?;
        let name = take(&mut change, CF)?;
        let cf = Cf::DATA.into_iter().find(|cf| cf.name().as_bytes() == name)?;
        // An empty field is not encoded.
        let key = take(&mut change, KEY).unwrap_or_default();
        let value = is_put.then(|| take(&mut change, VALUE).unwrap_or_default());
        if !request.is_empty() || !change.is_empty() {
            return None;
        }
        on_change(cf, key, value);
    }
    has_only_extensions(data).then(|| header.region_epoch.unwrap_or_default())
}

/// Whether a request follows the header.
pub(super) fn has_request(mut data: &[u8]) -> bool {
    take(&mut data, HEADER).is_some() && data.first() == Some(&REQUEST)
}

/// Takes the content of the next field, if that has this tag and is complete.
fn take<'a>(data: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let mut rest = data.strip_prefix(&[tag])?;
    let content = take_delimited(&mut rest)?;
    *data = rest;
    Some(content)
}

fn take_delimited<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(prost::encoding::decode_varint(data).ok()?).ok()?;
    data.split_off(..length)
}

/// Whether all fields are of those that extensions append, and that `RaftCmdRequest` skips.
fn has_only_extensions(mut data: &[u8]) -> bool {
    use prost::encoding::{WireType, decode_key};
    while !data.is_empty() {
        let is_extension = matches!(decode_key(&mut data), Ok((1000.., WireType::LengthDelimited)));
        if !is_extension || take_delimited(&mut data).is_none() {
            return false;
        }
    }
    true
}

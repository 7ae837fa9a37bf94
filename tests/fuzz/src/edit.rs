//! Changes of a valid message, field by field.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;

use crate::wire::{self, Field, Value};

/// What becomes of a field, as far as that makes sense for it.
#[derive(Clone, Debug)]
pub enum Edit {
    /// It is not there.
    Remove,
    /// It is there several times: in a list there are more elements.
    Repeat(u8),
    /// It is another number.
    Number(u64),
    /// It is a little larger or smaller.
    Shift(i8),
    /// It has other contents.
    Bytes(Vec<u8>),
    /// It has so many bytes.
    Length(u32),
    /// It has the contents of another field, which has those of this one: bounds are the wrong way around, ids are those of somebody else.
    Swap(Index),
}

/// Some edits, each of a field that is chosen among all, also those of messages inside.
#[derive(Clone, Debug)]
pub struct Edits(Vec<(Index, Edit)>);

impl Arbitrary for Edits {
    type Parameters = ();
    type Strategy = BoxedStrategy<Self>;

    fn arbitrary_with((): ()) -> Self::Strategy {
        let extremes = [0, 1, 2, 5, 6, 0x7f, 0xffff, u64::from(u32::MAX), 1 << 62, u64::MAX / 2, 1 << 63, u64::MAX];
        let edit = prop_oneof![
            2 => Just(Edit::Remove),
            1 => (2..20_u8).prop_map(Edit::Repeat),
            3 => proptest::sample::select(extremes.to_vec()).prop_map(Edit::Number),
            3 => any::<i8>().prop_map(|by| Edit::Shift(by / 16)),
            1 => vec(any::<u8>(), 0..20).prop_map(Edit::Bytes),
            1 => proptest::sample::select(vec![0, 1, 9, 0x2001, 0x1_0001]).prop_map(Edit::Length),
            2 => any::<Index>().prop_map(Edit::Swap),
        ];
        vec((any::<Index>(), edit), 1..6).prop_map(Edits).boxed()
    }
}

impl Edits {
    /// The message after these edits. One that would leave no message of this type is left out.
    pub fn of<M: Message + Default>(&self, valid: &M) -> M {
        let message = self.made(valid.encode_to_vec(), |edited| M::decode(edited).is_ok());
        M::decode(&message[..]).expect("invariant: only what can be decoded is kept")
    }

    /// The same for an encoded message of any type; what comes out may be none of that type.
    pub fn of_encoded(&self, valid: &[u8]) -> Vec<u8> {
        self.made(valid.to_vec(), |_| true)
    }

    fn made(&self, mut message: Vec<u8>, keep: impl Fn(&[u8]) -> bool) -> Vec<u8> {
        for (place, edit) in &self.0 {
            let fields = wire::decode(&message).expect("invariant: a message is made of fields");
            let edited = wire::encode(&edited(fields, place, edit));
            if keep(&edited) {
                message = edited;
            }
        }
        message
    }
}

fn edited(mut fields: Vec<Field>, place: &Index, edit: &Edit) -> Vec<Field> {
    let count = count(&fields);
    if count == 0 {
        return fields;
    }
    let at = place.index(count);
    let other = match edit {
        Edit::Swap(other) => get(&fields, other.index(count)).cloned(),
        _ => None,
    };
    if let (Some(other), Some(own)) = (&other, get(&fields, at).cloned()) {
        // Only values of a kind, and not one that holds the other.
        if std::mem::discriminant(&other.value) == std::mem::discriminant(&own.value)
            && !matches!(own.value, Value::Message(_))
            && let Edit::Swap(place) = edit
        {
            change(&mut fields, at, &mut |field| vec![Field { value: other.value.clone(), ..field }]);
            change(&mut fields, place.index(count), &mut |field| vec![Field { value: own.value.clone(), ..field }]);
        }
        return fields;
    }
    change(&mut fields, at, &mut |field| apply(field, edit));
    fields
}

fn apply(field: Field, edit: &Edit) -> Vec<Field> {
    let with = |value| vec![Field { number: field.number, value }];
    match (edit, &field.value) {
        (Edit::Remove, _) => Vec::new(),
        (Edit::Repeat(times), _) => vec![field; usize::from(*times)],
        (Edit::Number(number), Value::Number(_)) => with(Value::Number(*number)),
        (Edit::Shift(by), Value::Number(number)) => with(Value::Number(number.wrapping_add_signed(i64::from(*by)))),
        (Edit::Bytes(bytes), Value::Bytes(_) | Value::Message(_)) => with(Value::Bytes(bytes.clone())),
        (Edit::Length(length), Value::Bytes(bytes)) => {
            let mut bytes = bytes.clone();
            bytes.resize(*length as usize, b'x');
            with(Value::Bytes(bytes))
        }
        _ => vec![field],
    }
}

/// How many fields there are, also inside of others.
fn count(fields: &[Field]) -> usize {
    let inside = |field: &Field| if let Value::Message(fields) = &field.value { count(fields) } else { 0 };
    fields.iter().map(|field| 1 + inside(field)).sum()
}

/// The field at this place, counted from the outside in.
fn get(fields: &[Field], mut at: usize) -> Option<&Field> {
    for field in fields {
        if at == 0 {
            return Some(field);
        }
        at -= 1;
        if let Value::Message(inside) = &field.value {
            let inner = count(inside);
            if at < inner {
                return get(inside, at);
            }
            at -= inner;
        }
    }
    None
}

/// Puts something else in the place of a field.
fn change(fields: &mut Vec<Field>, mut at: usize, edit: &mut impl FnMut(Field) -> Vec<Field>) {
    for position in 0..fields.len() {
        if at == 0 {
            let field = fields.remove(position);
            fields.splice(position..position, edit(field));
            return;
        }
        at -= 1;
        if let Value::Message(inside) = &mut fields[position].value {
            let inner = count(inside);
            if at < inner {
                return change(inside, at, edit);
            }
            at -= inner;
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, Region, RegionEpoch};

    use super::*;

    fn region() -> Region {
        let peers = (1..4).map(|id| Peer { id, store_id: id + 10, ..Default::default() }).collect();
        let region_epoch = Some(RegionEpoch { conf_ver: 7, version: 8 });
        Region { id: 9, start_key: "a".into(), end_key: "z".into(), region_epoch, peers, ..Default::default() }
    }

    /// The region after one edit of the field at a place. `Index` cannot be made by hand, so it is drawn until it fits.
    fn after(edit: impl Fn(Index) -> Edit, wanted: impl Fn(&Region) -> bool) -> bool {
        use proptest::strategy::ValueTree;
        let mut runner = proptest::test_runner::TestRunner::deterministic();
        (0..1000).any(|_| {
            let mut draw = || any::<Index>().new_tree(&mut runner).expect("an index").current();
            wanted(&Edits(vec![(draw(), edit(draw()))]).of(&region()))
        })
    }

    #[test]
    fn a_message_survives_as_fields() {
        let bytes = region().encode_to_vec();
        assert_eq!(wire::encode(&wire::decode(&bytes).unwrap()), bytes);
    }

    #[test]
    fn every_place_can_be_reached() {
        assert!(after(|_| Edit::Remove, |region| region.region_epoch.is_none()));
        assert!(after(|_| Edit::Remove, |region| region.region_epoch.is_some_and(|epoch| epoch.version == 0)));
        assert!(after(|_| Edit::Number(u64::MAX), |region| region.peers.iter().any(|peer| peer.store_id == u64::MAX)));
        assert!(after(|_| Edit::Shift(-1), |region| region.region_epoch.is_some_and(|epoch| epoch.conf_ver == 6)));
        assert!(after(|_| Edit::Repeat(5), |region| region.peers.len() == 7));
        assert!(after(|_| Edit::Length(99), |region| region.end_key.len() == 99));
        assert!(after(Edit::Swap, |region| region.start_key == "z" && region.end_key == "a"));
    }
}

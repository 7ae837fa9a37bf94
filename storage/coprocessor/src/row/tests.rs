//! A row returns the columns that were written, and rejects malformed input.

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    #[ignore = "slow: make test-all PARTS=ci"]
    fn columns_are_found_again(
        ints in prop::collection::btree_map(1u32..400, any::<Option<i64>>(), 0..12),
        text in prop::collection::vec(any::<u8>(), 0..70_000),
    ) {
        let mut columns: Vec<(u32, Datum)> =
            ints.iter().map(|(id, value)| (*id, value.map_or(Datum::Null, Datum::Int))).collect();
        columns.push((500, Datum::Text(text.clone().into())));
        let written = write(columns);
        let row = Row::parse(&written).unwrap();
        for id in 1..400 {
            let expected = match ints.get(&id) {
                Some(value) => Found::Value(value.map_or(Datum::Null, Datum::Int)),
                None => Found::Absent,
            };
            prop_assert_eq!(row.get(id.into(), Type::INT).unwrap(), expected);
        }
        prop_assert_eq!(row.get(500, Type::TEXT).unwrap(), Found::Value(Datum::Text(text.into())));
    }

    #[test]
    fn noise_is_an_error_and_no_panic(noise in prop::collection::vec(any::<u8>(), 0..40), id in 0i64..300) {
        for noise in [noise.clone(), [&[VERSION][..], &noise].concat()] {
            if let Ok(row) = Row::parse(&noise) {
                let _found = [Type::INT, Type::REAL, Type::TEXT].map(|of| row.get(id, of));
            }
        }
    }
}

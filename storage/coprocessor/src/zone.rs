//! What a user's clock shows. A `TIMESTAMP` is stored in UTC; dates and all other times are as users write them. So whoever compares the two needs the user's
//! time zone, and what was in force there at that time.

use chrono::{Datelike, FixedOffset, NaiveDate, NaiveDateTime, TimeZone, Timelike};
use chrono_tz::Tz;
use proto::tipb::DagRequest;

/// See the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// Always as far from UTC.
    Fixed(FixedOffset),
    /// A place and its rules.
    Named(Tz),
}

impl Zone {
    /// That of a plan's user, if it is known here.
    pub fn of(plan: &DagRequest) -> Option<Self> {
        match &plan.time_zone_name[..] {
            "" => FixedOffset::east_opt(plan.time_zone_offset.try_into().ok()?).map(Self::Fixed),
            name => name.parse().ok().map(Self::Named),
        }
    }

    /// The time on the user's clock when it is this time in UTC, both as SQL layers pack them. What is no time, such as the year 0, stays as it is.
    pub fn local(self, packed: u64) -> u64 {
        let Some(time) = unpack(packed) else { return packed };
        pack(match self {
            Self::Fixed(offset) => offset.from_utc_datetime(&time).naive_local(),
            Self::Named(zone) => zone.from_utc_datetime(&time).naive_local(),
        })
    }
}

/// From the last bit on: 24 bits of microseconds, 6 of seconds, 6 of minutes, 5 of hours, 5 of days, and the months of years that have 13.
fn unpack(packed: u64) -> Option<NaiveDateTime> {
    let bits = |from: u32, count: u32| (packed >> from & ((1 << count) - 1)) as u32;
    let months = packed >> 46;
    let date = NaiveDate::from_ymd_opt((months / 13) as i32, (months % 13) as u32, bits(41, 5))?;
    date.and_hms_micro_opt(bits(36, 5), bits(30, 6), bits(24, 6), bits(0, 24))
}

fn pack(time: NaiveDateTime) -> u64 {
    let months = u64::from(time.year().unsigned_abs()) * 13 + u64::from(time.month());
    let days = months << 5 | u64::from(time.day());
    let seconds = (days << 5 | u64::from(time.hour())) << 12 | u64::from(time.minute() << 6 | time.second());
    seconds << 24 | u64::from(time.nanosecond() / 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(text: &str) -> u64 {
        pack(text.parse().unwrap())
    }

    #[test]
    fn clocks_follow_the_rules_of_their_place() {
        let zone = |name: &str, offset| {
            let plan = DagRequest { time_zone_name: name.to_owned(), time_zone_offset: offset, ..Default::default() };
            Zone::of(&plan)
        };
        let table = [
            ("", -5400, "2020-01-01T01:00:00.25", "2019-12-31T23:30:00.25"),
            ("UTC", 0, "2020-07-01T12:00:00", "2020-07-01T12:00:00"),
            // In winter its clocks show UTC, and that is what the offset says of them then.
            ("Europe/Lisbon", 0, "2020-07-01T12:00:00", "2020-07-01T13:00:00"),
            ("Europe/Lisbon", 0, "2020-12-01T12:00:00", "2020-12-01T12:00:00"),
            ("Asia/Shanghai", 28_800, "2020-02-28T23:00:00", "2020-02-29T07:00:00"),
        ];
        for (name, offset, utc, local) in table {
            assert_eq!(zone(name, offset).unwrap().local(packed(utc)), packed(local), "{utc} in {name}");
        }
        assert_eq!(zone("System", 0), None);
        assert_eq!(zone("", i64::MAX), None);
    }

    #[test]
    fn times_are_packed_as_sql_layers_pack_them() {
        let months = 2020 * 13 + 3;
        assert_eq!(packed("2020-03-04T05:06:07.000008"), ((((months << 5 | 4) << 5 | 5) << 6 | 6) << 6 | 7) << 24 | 8);
        for no_time in [0, 1, u64::MAX] {
            assert_eq!(Zone::Named(Tz::Europe__Lisbon).local(no_time), no_time);
        }
    }
}

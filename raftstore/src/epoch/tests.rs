//! The epoch checks of each command.

use super::*;

fn region(version: u64, conf_ver: u64) -> Region {
    Region { id: 1, region_epoch: Some(RegionEpoch { conf_ver, version }), ..Default::default() }
}

fn rule(cmd_type: AdminCmdType) -> EpochRule {
    EpochRule::of_admin(&AdminRequest { cmd_type: cmd_type as i32, ..Default::default() }).unwrap()
}

#[test]
fn each_row_compares_its_parts_both_ways_2b() {
    let current = region(3, 7);
    let epoch = |version, conf_ver| RegionEpoch { conf_ver, version };
    let accepts = |rule: EpochRule, sent: RegionEpoch| match rule.check(&current, &sent) {
        Ok(()) => true,
        Err(Refusal::EpochNotMatch { current: told }) => {
            assert_eq!(told[..], *std::slice::from_ref(&current));
            false
        }
        Err(other) => panic!("{other}"),
    };
    let rows = [
        (EpochRule::DATA, true, false),
        (rule(AdminCmdType::CompactLog), false, false),
        (rule(AdminCmdType::TransferLeader), false, false),
        (rule(AdminCmdType::ChangePeer), false, true),
        (rule(AdminCmdType::BatchSplit), true, true),
        (rule(AdminCmdType::PrepareFlashback), true, false),
    ];
    for (row, version, conf_ver) in rows {
        assert!(accepts(row, epoch(3, 7)), "{row:?}");
        for other in [2, 4] {
            assert_eq!(accepts(row, epoch(other, 7)), !version, "{row:?}");
        }
        for other in [6, 8] {
            assert_eq!(accepts(row, epoch(3, other)), !conf_ver, "{row:?}");
        }
    }
    for version in [0, 1] {
        let result = EpochRule::DATA.check(&Region::default(), &epoch(version, 0));
        assert_eq!(result.is_ok(), version == 0, "version {version} and a region without an epoch give {result:?}");
    }
}

#[test]
fn commands_wait_for_the_changes_that_would_refuse_them() {
    let (split, change) = (rule(AdminCmdType::BatchSplit), rule(AdminCmdType::ChangePeer));
    let compact = rule(AdminCmdType::CompactLog);
    let mut in_flight = ChangesInFlight::default();
    in_flight.proposed(10, compact);
    assert_eq!(in_flight.overtaking(split), None);
    in_flight.proposed(11, change);
    assert_eq!((in_flight.overtaking(EpochRule::DATA), in_flight.overtaking(split)), (None, Some(11)));
    in_flight.proposed(12, split);
    assert_eq!((in_flight.overtaking(EpochRule::DATA), in_flight.overtaking(compact)), (Some(12), None));
    in_flight.applied_to(11);
    assert_eq!((in_flight.overtaking(change), in_flight.overtaking(split)), (None, Some(12)));
    in_flight.applied_to(12);
    assert_eq!(in_flight.overtaking(EpochRule::DATA), None);
}

#[test]
#[should_panic(expected = "S-EPOCH-STEP")]
fn a_command_that_moves_what_it_must_not_is_found_out() {
    let (before, after) = (RegionEpoch { conf_ver: 1, version: 1 }, RegionEpoch { conf_ver: 2, version: 1 });
    rule(AdminCmdType::BatchSplit).assert_moved(&before, &after, 1);
}

use bytes::Bytes;
use storage::MemEngine;

use crate::state::Error;
use crate::state::tests::open;

const NOW_MS: u64 = 1_000_000_000;

#[test]
fn the_safe_point_never_goes_back_and_survives_a_crash() {
    let engine = MemEngine::new();
    let mut cluster = open(&engine);
    assert_eq!(cluster.gc_safe_point(), 0);
    assert_eq!(cluster.advance_gc_safe_point(100, NOW_MS).unwrap(), 100);
    assert_eq!(cluster.advance_gc_safe_point(50, NOW_MS).unwrap(), 100);
    assert_eq!(open(&engine.crash(0)).gc_safe_point(), 100);
}

#[test]
fn the_smallest_wish_of_all_services_is_reported_until_it_lapses() {
    let engine = MemEngine::new();
    let mut cluster = open(&engine);
    let (cdc, backup) = (Bytes::from("cdc"), Bytes::from("backup"));
    cluster.update_service_safe_point(&Bytes::from("gc_worker"), 0, i64::MAX, NOW_MS).unwrap();
    cluster.update_service_safe_point(&cdc, 200, 60, NOW_MS).unwrap();
    cluster.update_service_safe_point(&Bytes::from("gc_worker"), 400, i64::MAX, NOW_MS).unwrap();
    let smallest = cluster.update_service_safe_point(&cdc, 200, 60, NOW_MS).unwrap();
    assert_eq!((smallest.safe_point, smallest.ttl(NOW_MS / 1000)), (200, 60));
    let smallest = cluster.update_service_safe_point(&backup, 300, 600, NOW_MS).unwrap();
    assert_eq!(smallest.service_id, cdc);

    // Somebody is about to remove what is older. So it is too late to ask for that; the answer shows it, nothing is
    // kept.
    let remover = Bytes::from("tinykv_gc");
    cluster.update_service_safe_point(&remover, 250, 600, NOW_MS).unwrap();
    let smallest = cluster.update_service_safe_point(&backup, 100, 600, NOW_MS).unwrap();
    assert_eq!((smallest.service_id.clone(), smallest.safe_point), (cdc.clone(), 200));
    cluster.update_service_safe_point(&remover, 0, 0, NOW_MS).unwrap();

    let mut cluster = open(&engine.crash(0));
    let wishes = cluster.gc_state(NOW_MS).services;
    assert_eq!(wishes.iter().map(|wish| wish.safe_point).collect::<Vec<_>>(), [300, 200, 400]);

    // A minute later the first one has lapsed, and withdrawing the other leaves the SQL layer's.
    let smallest = cluster.update_service_safe_point(&backup, 300, 600, NOW_MS + 61_000).unwrap();
    assert_eq!(smallest.service_id, backup);
    let smallest = cluster.update_service_safe_point(&backup, 0, 0, NOW_MS + 61_000).unwrap();
    assert_eq!((smallest.service_id.as_ref(), smallest.safe_point), (&b"gc_worker"[..], 400));
}

#[test]
fn a_sql_layer_does_not_wait_for_the_stores_own_collection() {
    let mut cluster = open(&MemEngine::new());
    let (stores, sql, backup) = (Bytes::from("tinykv_gc"), Bytes::from("gc_worker"), Bytes::from("backup"));
    cluster.update_service_safe_point(&stores, 100, 60, NOW_MS).unwrap();
    let smallest = cluster.update_service_safe_point(&sql, 200, i64::MAX, NOW_MS).unwrap();
    assert_eq!(smallest.safe_point, 200);
    assert_eq!(cluster.update_service_safe_point(&stores, 300, 60, NOW_MS).unwrap().safe_point, 200);
    cluster.update_service_safe_point(&backup, 250, 60, NOW_MS).unwrap();
    let smallest = cluster.update_service_safe_point(&sql, 400, i64::MAX, NOW_MS).unwrap();
    assert_eq!(smallest.safe_point, 250, "somebody needs what is older");
}

/// The stores' own collection may have stopped half way, and its older wish is still there.
#[test]
fn what_a_sql_layer_may_remove_is_promised_to_nobody_else() {
    let mut cluster = open(&MemEngine::new());
    let mut wish = |name: &'static str, safe_point| {
        cluster.update_service_safe_point(&Bytes::from(name), safe_point, i64::MAX, NOW_MS).unwrap().safe_point
    };
    assert_eq!((wish("tinykv_gc", 100), wish("gc_worker", 200)), (100, 200));
    assert_eq!(wish("backup", 150), 200, "it is too late, and the answer says so");
}

#[test]
fn who_needs_old_versions_keeps_nobody_from_asking_for_older_ones() {
    let mut cluster = open(&MemEngine::new());
    cluster.advance_gc_safe_point(50, NOW_MS).unwrap();
    let (feed, flashback) = (Bytes::from("feed"), Bytes::from("flashback"));
    cluster.update_service_safe_point(&feed, 200, 60, NOW_MS).unwrap();
    let smallest = cluster.update_service_safe_point(&flashback, 100, 60, NOW_MS).unwrap();
    assert_eq!(smallest.safe_point, 50);
    assert_eq!(cluster.advance_gc_safe_point(300, NOW_MS).unwrap(), 100);
}

/// One of them withdraws the wish that held for both, and somebody asks for old versions just then.
#[test]
fn two_collections_at_a_time_take_nothing_that_somebody_needs() {
    let mut cluster = open(&MemEngine::new());
    let (collector, backup) = (Bytes::from("tinykv_gc"), Bytes::from("backup"));
    for safe_point in [100, 200] {
        let smallest = cluster.update_service_safe_point(&collector, safe_point, 60, NOW_MS).unwrap();
        assert_eq!(smallest.safe_point, safe_point, "nobody needs what is older");
    }
    cluster.update_service_safe_point(&collector, 0, 0, NOW_MS).unwrap();
    cluster.update_service_safe_point(&backup, 150, 60, NOW_MS).unwrap();
    assert_eq!(cluster.advance_gc_safe_point(200, NOW_MS).unwrap(), 150);
    assert_eq!(cluster.advance_gc_safe_point(200, NOW_MS + 61_000).unwrap(), 200, "the backup's wish has lapsed");
}

/// TiCDC refuses to create a feed unless the minimum is below its start timestamp.
#[test]
fn the_minimum_includes_the_safe_point_even_without_a_gc_worker() {
    let mut cluster = open(&MemEngine::new());
    cluster.advance_gc_safe_point(50, NOW_MS).unwrap();
    let minimum = cluster.update_service_safe_point(&Bytes::from("ticdc"), 200, 60, NOW_MS).unwrap();
    assert_eq!((minimum.service_id.as_ref(), minimum.safe_point), (&b"gc_worker"[..], 50));
}

#[test]
fn a_sql_layer_that_wants_more_history_than_is_left_stops_the_stores() {
    let mut cluster = open(&MemEngine::new());
    let (stores, sql) = (Bytes::from("tinykv_gc"), Bytes::from("gc_worker"));
    cluster.advance_gc_safe_point(1000, NOW_MS).unwrap();
    assert_eq!(cluster.update_service_safe_point(&stores, 2000, 60, NOW_MS).unwrap().safe_point, 2000);
    assert_eq!(cluster.update_service_safe_point(&sql, 10, i64::MAX, NOW_MS).unwrap().safe_point, 1000);
    assert_eq!(cluster.advance_gc_safe_point(2000, NOW_MS).unwrap(), 1000, "a collection under way stops too");
    cluster.update_service_safe_point(&sql, 0, 0, NOW_MS).unwrap();
    assert_eq!(cluster.advance_gc_safe_point(2000, NOW_MS).unwrap(), 2000, "an operator has removed it");
}

#[test]
fn stores_do_not_pass_an_application_that_advances_the_safe_point_itself() {
    let engine = MemEngine::new();
    let mut cluster = open(&engine);
    cluster.advance_gc_safe_point(1000, NOW_MS).unwrap();
    assert_eq!(cluster.advance_gc_safe_point_for_application(10, NOW_MS).unwrap(), 1000);
    let mut cluster = open(&engine.crash(0));
    assert_eq!(cluster.advance_gc_safe_point(5000, NOW_MS).unwrap(), 1000);
    assert_eq!(cluster.advance_gc_safe_point_for_application(1500, NOW_MS).unwrap(), 1500);
    assert_eq!(cluster.advance_gc_safe_point(5000, NOW_MS).unwrap(), 1500);
}

#[test]
fn a_released_store_is_not_taken_for_an_application() {
    let mut cluster = open(&MemEngine::new());
    let stores = Bytes::from("tinykv_gc");
    cluster.update_service_safe_point(&stores, 1000, 60, NOW_MS).unwrap();
    assert_eq!(cluster.advance_gc_safe_point_for_application(1000, NOW_MS).unwrap(), 1000);
    cluster.update_service_safe_point(&stores, 0, 0, NOW_MS).unwrap();
    assert_eq!(cluster.gc_state(NOW_MS).services, []);
}

#[test]
fn a_service_below_the_safe_point_is_told_the_minimum_and_not_recorded() {
    let mut cluster = open(&MemEngine::new());
    cluster.advance_gc_safe_point(1000, NOW_MS).unwrap();
    assert_eq!(cluster.update_service_safe_point(&Bytes::from("cdc"), 999, 60, NOW_MS).unwrap().safe_point, 1000);
    assert_eq!(cluster.gc_state(NOW_MS).services, []);
    assert!(cluster.update_service_safe_point(&Bytes::new(), 2000, 60, NOW_MS).is_err());
    assert!(cluster.update_service_safe_point(&Bytes::from("gc_worker"), 2000, 60, NOW_MS).is_err());
    cluster.update_service_safe_point(&Bytes::from("gc_worker"), 2000, i64::MAX, NOW_MS).unwrap();
}

#[test]
fn names_of_services_are_short_and_few() {
    let engine = MemEngine::new();
    let mut cluster = open(&engine);
    let long = Bytes::from(vec![b'x'; 3_000_000]);
    assert!(matches!(cluster.update_service_safe_point(&long, 1, 60, NOW_MS), Err(Error::InvalidRequest { .. })));
    let name = |number: usize| Bytes::from(format!("backup-{number}"));
    for number in 0..1000 {
        cluster.update_service_safe_point(&name(number), 1, 60, NOW_MS).unwrap();
    }
    assert!(matches!(cluster.update_service_safe_point(&name(1000), 1, 60, NOW_MS), Err(Error::InvalidRequest { .. })));
    cluster.update_service_safe_point(&name(7), 2, 60, NOW_MS).unwrap();
    // What has lapsed makes room, on disk as well.
    cluster.update_service_safe_point(&name(1000), 1, 60, NOW_MS + 61_000).unwrap();
    assert_eq!(open(&engine.crash(0)).gc_state(0).services.len(), 1);
}

//! Every background reader of a region reports corruption. Otherwise it would fail in the same place for ever.

use proto::cdcpb::ChangeDataRequest;
use proto::cdcpb::change_data_request::{Register, Request};
use proto::kvrpcpb::Context;
use raftstore::ext::expiry::Expirer;
use raftstore::{RaftStorage, Router, Write, WriteCommand};
use storage::mvcc::Key;
use storage::{Cf, Modify, Reader};

use super::changes::Fetch;
use super::env::Service;
use super::tasks::Owner;
use crate::cluster::driver::header;
use crate::faults::FaultMix;
use crate::sim::disk::SimDisk;
use crate::sim::{Settings, Simulation};

/// Runs `reader` on an idle store that has one unreadable pair in `cf`.
fn assert_reports(cf: Cf, reader: impl AsyncFnOnce(Service, Router<SimDisk>, Context) + 'static) {
    let settings = Settings::campaign().with(|it| {
        (it.stores, it.clients, it.faults, it.fault_time) = (Some(1), Some(0), Some(FaultMix::NONE), 1_000);
    });
    let mut sim = Simulation::with_settings(0, settings);
    sim.run().unwrap();
    let router = sim.stores[&1].running.as_ref().unwrap().parts.router.clone();
    let (key, deadline) = (Key::new(b"key").at(1), sim.clock.now() + 2_000_000);
    let (region, _) = sim.scheduler.find(&key).unwrap();
    let write = Write::Changes(vec![Modify::Put { cf, key: key.clone(), value: "record".into() }]);
    router.write(WriteCommand { header: header(&region, 1), write, callback: Box::new(drop) });
    while sim.stores[&1].engines.kv.get(cf, &key).unwrap().is_none() {
        assert!(sim.clock.now() < deadline, "the pair is not written");
        sim.run_event().unwrap();
    }
    sim.stores.get_mut(&1).unwrap().corrupt_pair(cf, key, "record".into());

    let (region_id, region_epoch, peer) = (region.id, region.region_epoch, Some(region.peers[0]));
    let ctx = Context { region_id, region_epoch, peer, ..Default::default() };
    let (service, own_router) = (sim.service_of(1).unwrap(), router.clone());
    sim.ext.transactions.tasks.spawn(Owner::Client(1), async move { reader(service, own_router, ctx).await });
    while !router.meta().lock().damaged().contains(&region_id) {
        assert!(sim.clock.now() < deadline, "the replica does not know of the corruption in {cf}");
        sim.run_event().unwrap();
    }
}

#[test]
fn a_feed_reports_corruption() {
    for cf in [Cf::Lock, Cf::Write] {
        assert_reports(cf, async |service, _, Context { region_id, region_epoch, .. }| {
            let request = Some(Request::Register(Register {}));
            let requests = vec![ChangeDataRequest { region_id, region_epoch, request, ..Default::default() }];
            let fetch = Fetch { stream: 1, is_new: true, requests, from: 0 };
            while service.changes.fetch(fetch.clone(), &service.commands).await.unwrap().is_empty() {}
        });
    }
}

#[test]
fn a_gc_sweep_reports_corruption() {
    assert_reports(Cf::Write, async |service, _, ctx| assert!(service.commands.sweep(&ctx, b"", 5).await.is_err()));
}

#[test]
fn resolving_a_timestamp_reports_corruption() {
    assert_reports(Cf::Lock, async |service, _, ctx| {
        service.commands.track_resolved(&[ctx]);
        service.commands.resolve().await.unwrap();
    });
}

#[test]
fn expiry_reports_corruption() {
    assert_reports(Cf::Raw, async |_, router, ctx| {
        let mut expirer = Expirer::new(router.clone(), RaftStorage::new(router), 1 << 20);
        let sweep = expirer.due(1).into_iter().find(|sweep| sweep.region_id() == ctx.region_id).unwrap();
        assert!(expirer.step(sweep).await.is_err());
    });
}

//! Seeds with mixed data: two keyspaces, and API V1 raw keys with long common prefixes, beside the usual workload.
//!
//! Both keyspaces and API V1 use the same user keys. The keyspaces are created while faults strike. One has its own GC,
//! and one follows the cluster's. The choice of seeds is by remainder, so that all others replay as without this.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use client_core::Layout;
use raftstore::split::bound_for_transactional;

use super::ledger::{self, Ledger};
use super::raw::{self, SUFFIX};
use super::{Process, archive, outsider};

/// The seeds with this remainder and this divisor have mixed data.
const SEEDS: (u64, u64) = (2, 4);
/// The names of the keyspaces, and whether each has its own GC.
pub(super) const KEYSPACES: [(&str, bool); 2] = [("shop", true), ("blog", false)];
/// The number of the first client, above those of all other programs.
const FIRST_CLIENT: u64 = 100;
/// How often a writer dies, per mille.
const DEATHS: u32 = 10;

type Program = Pin<Box<dyn Future<Output = ()>>>;

/// What the programs of a run share.
#[derive(Default)]
pub(in crate::ext::transactions) struct Tenants {
    is_active: Cell<bool>,
    /// The keyspaces that have been created.
    ids: RefCell<BTreeMap<&'static str, u32>>,
}

/// User keys that no encoding separates.
pub(super) fn session_keys() -> Vec<Bytes> {
    (0..8).map(|number| [format!("session:{number:07}").as_bytes(), SUFFIX].concat().into()).collect()
}

/// Raw keys that lie between the encodings of the archive's keys, so that its scans and flashbacks cross regions
/// without transactional keys. The official clients' rows all come before.
fn keys_in_archive() -> Vec<Bytes> {
    let keys = [2, 5].into_iter().flat_map(|number| {
        let encoded = bound_for_transactional(&archive::key(number));
        (b'a'..=b'c').map(move |letter| [&encoded[..encoded.len() - 1], &[letter], SUFFIX].concat().into())
    });
    keys.collect()
}

impl Tenants {
    /// The programs of this seed, by client. `process` starts a client that dies with this probability.
    pub(in crate::ext::transactions) fn programs(
        &self,
        seed: u64,
        process: impl Fn(u64, u32) -> Process,
    ) -> Vec<(u64, Program)> {
        let mut programs: Vec<(u64, Program)> = Vec::new();
        if seed % SEEDS.1 != SEEDS.0 {
            return programs;
        }
        self.is_active.set(true);
        let mut start = |deaths, program: &dyn Fn(Process) -> Program| {
            let client = FIRST_CLIENT + programs.len() as u64;
            programs.push((client, program(process(client, deaths))));
        };
        for keys in [session_keys(), keys_in_archive()] {
            start(0, &|process| {
                process.sender.cluster().scheduler().allow_exact_splits(true);
                Box::pin(raw::use_and_read_back(process, keys.clone()))
            });
        }
        for keyspace @ (name, _) in KEYSPACES {
            let ledger = Rc::new(Ledger::new(name));
            start(0, &|process| inside(process, keyspace, |process| raw::use_and_read_back(process, session_keys())));
            for writer in 0..ledger::WRITERS {
                start(DEATHS, &|process| {
                    let ledger = ledger.clone();
                    inside(process, keyspace, move |process| ledger::write(process, ledger, writer))
                });
            }
            start(0, &|process| {
                let ledger = ledger.clone();
                inside(process, keyspace, move |process| ledger::collect_garbage(process, ledger))
            });
        }
        start(0, &|process| Box::pin(outsider::probe(process)));
        programs
    }

    /// The ids of the keyspaces that have been created.
    pub(super) fn ids(&self) -> Vec<u32> {
        self.ids.borrow().values().copied().collect()
    }

    /// Boundaries at the keys of these programs. Those of API V1 are no encodings.
    pub(in crate::ext::transactions) fn split_keys(&self) -> Vec<Bytes> {
        let layouts = self.ids().into_iter().flat_map(|id| [Layout::raw(Some(id)), Layout::transactional(Some(id))]);
        let mut keys = Vec::new();
        if self.is_active.get() {
            for layout in layouts.chain([Layout::raw(None)]) {
                keys.extend(session_keys().iter().step_by(2).map(|key| layout.place(key)));
            }
            keys.extend(keys_in_archive());
        }
        keys
    }
}

/// Creates a keyspace if necessary, and then runs a program in it. The run may end first.
fn inside<F: Future<Output = ()>>(
    mut process: Process,
    (name, has_own_gc): (&'static str, bool),
    program: impl FnOnce(Process) -> F + 'static,
) -> Program {
    Box::pin(async move {
        while !process.env.is_closed() {
            let known = process.env.tenants.ids.borrow().get(name).copied();
            if known.is_some() {
                process.sender = process.sender.in_keyspace(known);
                return program(process).await;
            }
            if let Some(id) = process.sender.cluster().create_keyspace(name) {
                let is_new = !process.env.tenants.ids().contains(&id);
                require!(process.env, "K-APART", is_new, "keyspace {name} got the id {id} of another keyspace");
                process.env.tenants.ids.borrow_mut().insert(name, id);
                process.env.gc.add_keyspace(name, id, has_own_gc);
            }
            process.pause(100_000).await;
        }
    })
}

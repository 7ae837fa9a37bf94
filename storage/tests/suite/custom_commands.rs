//! Another crate can wrap and execute commands without the deprecated `Command`.

use std::sync::Arc;

use pollster::block_on;
use proto::kvrpcpb::*;
use storage::kv::{KvStorage, ReadFrom};
use storage::mvcc::{LockRecords, timestamp};
use storage::raw::{Limits, Unlimited};
use storage::txn::command::{Callbacks, CommandKind, Descriptor, Input, TxnCommand};
use storage::txn::{Executed, TxnStore};
use storage::{MemEngine, Reader, Result, Standalone};

/// Exempts a command from the memory quota.
#[derive(Clone)]
struct Wrapped<C>(C);

impl<C> AsRef<C> for Wrapped<C> {
    fn as_ref(&self) -> &C {
        &self.0
    }
}

impl<C> AsMut<C> for Wrapped<C> {
    fn as_mut(&mut self) -> &mut C {
        &mut self.0
    }
}

impl<C: TxnCommand> TxnCommand for Wrapped<C> {
    type Response = C::Response;
    const KIND: CommandKind = C::KIND;

    fn take_context(&mut self) -> Context {
        self.0.take_context()
    }

    fn describe(&self) -> Descriptor<'_> {
        self.0.describe()
    }

    fn callbacks(&self) -> Callbacks<Self> {
        Callbacks::forward::<C>(self)
    }

    fn validate(&self, ctx: &Context) -> Result<()> {
        self.0.validate(ctx)
    }

    fn execute<R: Reader>(self, input: &Input<'_, R>) -> Executed<C::Response> {
        let mut input = input.clone();
        input.quota = &Unlimited;
        self.0.execute(&input)
    }
}

fn store() -> TxnStore<Standalone<MemEngine>> {
    TxnStore::new(Standalone::new(MemEngine::new()), Limits::default())
}

fn run<C: TxnCommand>(store: &TxnStore<Standalone<MemEngine>>, command: C) -> C::Response {
    block_on(store.run(&Context::default(), Wrapped(command), &Unlimited))
}

fn prewrite() -> PrewriteRequest {
    let mutations = vec![Mutation { key: "k".into(), value: "v".into(), ..Default::default() }];
    PrewriteRequest { mutations, primary_lock: "k".into(), start_version: 10, ..Default::default() }
}

#[test]
fn wrapped_commands_commit_asynchronously_and_select_locks() {
    let store = store().with_timestamps(Arc::new(|| 20));
    assert_eq!(run(&store, PrewriteRequest { use_async_commit: true, ..prewrite() }).min_commit_ts, 21);
    run(&store, ResolveLockRequest { start_version: 10, commit_version: 21, ..Default::default() });
    assert_eq!(run(&store, GetRequest { key: "k".into(), version: 30, ..Default::default() }).value, "v");
}

#[test]
fn a_wrapped_status_check_detects_an_orphan() {
    let store = store();
    run(&store, PrewriteRequest { primary_lock: "p".into(), ..prewrite() });
    let current_ts = timestamp(60_000, 0);
    let check = CheckTxnStatusRequest { primary_key: "p".into(), lock_ts: 10, current_ts, ..Default::default() };
    assert_eq!(run(&store, check).action(), Action::LockNotExistRollback);
}

#[test]
fn a_wrapped_scan_keeps_its_range_and_selects_no_locks() {
    let scan = Wrapped(ScanRequest { end_key: "m".into(), ..Default::default() });
    let Callbacks { covers, lock_selector, .. } = scan.callbacks();
    assert!(covers(&scan, b"a") && !covers(&scan, b"m") && lock_selector.is_none());
}

#[test]
fn a_command_executes_without_a_store() {
    let (ctx, locks) = (Context::default(), LockRecords::new());
    let region = block_on(Standalone::new(MemEngine::new()).reader(&ctx, ReadFrom::Leader)).unwrap();
    let mut input = Input::new(&region, &locks, &ctx, &Unlimited);
    input.min_commit_ts = Some(15);
    let (response, changes) = PrewriteRequest { use_async_commit: true, ..prewrite() }.execute(&input).unwrap();
    assert_eq!((response.min_commit_ts, changes.len()), (15, 1));
}

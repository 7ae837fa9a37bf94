//! GC and expiry on real stores and a real scheduler state, step by step and in virtual time.

#[path = "../../../tests/stores/answer.rs"]
#[allow(dead_code)] // shared with raftstore's tests
mod answer;
#[path = "../../../tests/stores/common/mod.rs"]
#[allow(dead_code)] // likewise
mod common;
mod locks;
mod progress;
mod recovery;
#[path = "../../../../storage/tests/support/txn_fixture.rs"]
mod txn_fixture;
mod world;

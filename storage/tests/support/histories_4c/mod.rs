//! Random histories in which transactions are rolled back, checked and resolved while their clients still run.
//!
//! Requests arrive late, twice and in any order, but clients obey the protocol: they commit the primary first, and
//! resolve only what the primary has decided. The test tracks what the clients were told, and checks that no later
//! response contradicts it. At the end it compares that with the stored records.
//!
//! | File | Job |
//! |---|---|
//! | `plan.rs` | generates transactions and steps |
//! | `commands.rs` | sends the requests that write, and checks their responses |
//! | `reads.rs` | checks gets, scans and the stored records |
//! | `hunt.rs` | runs one history for a bug hunt |

mod commands;
mod hunt;
mod plan;
mod reads;

use std::collections::BTreeMap;

use self::plan::{Plan, Step};
use crate::histories::{Failure, Random, check_steps};
use crate::txn_fixture::Fixture;

const KEYS: [&str; 4] = ["a", "ab", "b", "c"];

/// Panics at the first wrong response, with the fewest steps that cause one.
pub fn check(seed: u64) {
    for mut random in Random::for_histories(seed) {
        let (plans, steps) = plan::generate(&mut random);
        check_steps("random_histories_4c", seed, steps, |steps| run(&plans, steps, true));
    }
}

fn run(plans: &[Plan], steps: &[Step], checks_records: bool) -> Result<(), Failure> {
    let mut history = History { fixture: Fixture::new(), now: 0, txns: BTreeMap::new(), log: Vec::new() };
    let outcome = steps.iter().try_for_each(|step| history.step(plans, *step));
    let outcome = outcome.and_then(|()| if checks_records { history.check_records() } else { Ok(()) });
    outcome.map_err(|reason| Failure { reason, history: history.log })
}

/// How far a transaction has come on one key, according to the responses.
#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Absent,
    LockedPessimistically,
    Prewritten,
    Committed(u64),
    RolledBack,
}

impl Phase {
    fn holds_lock(self) -> bool {
        matches!(self, Self::LockedPessimistically | Self::Prewritten)
    }

    fn is_final(self) -> bool {
        matches!(self, Self::Committed(_) | Self::RolledBack)
    }

    /// Completes "transaction 5 is ...".
    fn describe(self) -> String {
        match self {
            Self::Absent => "unknown".to_owned(),
            Self::LockedPessimistically => "holding a pessimistic lock".to_owned(),
            Self::Prewritten => "holding a prewritten lock".to_owned(),
            Self::Committed(commit_ts) => format!("committed at {commit_ts}"),
            Self::RolledBack => "rolled back".to_owned(),
        }
    }
}

#[derive(Clone)]
struct Transaction {
    plan: Plan,
    start_ts: u64,
    /// 0 for an optimistic transaction.
    for_update_ts: u64,
    /// Chosen when all keys are prewritten.
    commit_ts: Option<u64>,
    /// The highest timestamp of a reader that was allowed to read past the transaction's locks.
    passed_at: u64,
    /// One for each of the plan's mutations.
    phases: Vec<Phase>,
}

impl Transaction {
    fn key(&self, index: usize) -> &'static str {
        self.plan.mutations[index].key
    }

    fn phase_on(&self, key: &str) -> Phase {
        let index = self.plan.mutations.iter().position(|mutation| mutation.key == key);
        index.map_or(Phase::Absent, |index| self.phases[index])
    }

    /// The primary's phase, which decides the transaction.
    fn status(&self) -> Phase {
        self.phases[0]
    }
}

struct History {
    fixture: Fixture,
    now: u64,
    /// The transactions that have started, by the number of their plan.
    txns: BTreeMap<usize, Transaction>,
    log: Vec<String>,
}

impl History {
    fn timestamp(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    /// A new timestamp, or one that was new `age` timestamps ago.
    fn read_ts(&mut self, age: u64) -> u64 {
        self.timestamp().saturating_sub(age).max(1)
    }

    fn txn_mut(&mut self, id: usize) -> &mut Transaction {
        self.txns.get_mut(&id).expect("the transaction has started")
    }

    fn holder(&self, key: &str) -> Option<&Transaction> {
        self.txns.values().find(|txn| txn.phase_on(key).holds_lock())
    }

    /// A step that the protocol does not allow at this point is skipped, so any step can be removed from a history.
    fn step(&mut self, plans: &[Plan], step: Step) -> Result<(), String> {
        match step {
            Step::Client { id, request } => {
                if !self.txns.contains_key(&id) {
                    self.begin(id, &plans[id]);
                }
                self.send(id, request)
            }
            Step::Get { key, reader } => self.get(key, reader),
            Step::Scan { range, reader } => self.scan(range, reader),
        }
    }
}

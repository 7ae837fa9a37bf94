//! `make txn-shell`: steps transactions through each other on the code of project 4, and shows the records.
//!
//! The shell is the client of every transaction, and the timestamp oracle.

#[path = "../prompt/mod.rs"]
mod prompt;
mod records;
mod transaction;

use std::collections::BTreeMap;

use prompt::{Reply, bytes};
use records::records;
use storage::raw::Limits;
use storage::txn::TxnStore;
use storage::{MemEngine, Standalone};
use transaction::{LOCK_TTL_MS, Phase, Store, Transaction};

const HELP: &str = "Your transactions of project 4. T is any name, such as t1.
  T begin            takes a start timestamp
  T get KEY          reads at that timestamp
  T put KEY VALUE    buffers a write in the client, and so does `T delete KEY`
  T prewrite         locks all buffered keys; the smallest is the primary
  T commit           commits one key, the primary first
From project 4C on:
  T scan             reads all keys in the store
  T rollback         aborts the transaction
  T crash            ends its client, and leaves its locks
  T check            asks about the last lock that T has met, at that lock's primary
  T resolve          applies the outcome to that lock
  wait               lets the time pass in which a lock expires
After a change, the store's records follow: + is new, and - is deleted.";

const VERBS: [&str; 11] =
    ["begin", "get", "put", "delete", "prewrite", "commit", "scan", "rollback", "crash", "check", "resolve"];

struct Shell {
    engine: MemEngine,
    store: Store,
    last_ts: u64,
    /// The time for the expiry of locks. Timestamps stay small, so that they are easy to read.
    now_ms: u64,
    open: BTreeMap<String, Transaction>,
}

fn main() -> std::io::Result<()> {
    let mut shell = Shell::new();
    prompt::run(HELP, |words| shell.run(words))
}

impl Shell {
    fn new() -> Self {
        let engine = MemEngine::new();
        let store = TxnStore::new(Standalone::new(engine.clone()), Limits::default());
        Self { engine, store, last_ts: 0, now_ms: 0, open: BTreeMap::new() }
    }

    fn run(&mut self, words: &[&str]) -> Reply {
        let before = records(&self.engine)?;
        let (mut reply, after) = (self.step(words)?, records(&self.engine)?);
        if before != after {
            reply.extend(before.iter().filter(|it| !after.contains(it)).map(|it| format!("\n  - {it}")));
            reply.extend(after.iter().map(|it| format!("\n  {} {it}", if before.contains(it) { ' ' } else { '+' })));
        }
        Ok(reply)
    }

    fn step(&mut self, words: &[&str]) -> Reply {
        let mut next_ts = || {
            self.last_ts += 1;
            self.last_ts
        };
        let (name, verb, arguments) = match *words {
            ["wait"] => {
                self.now_ms += LOCK_TTL_MS;
                return Ok(format!("{LOCK_TTL_MS} ms have passed"));
            }
            [name, verb, ref arguments @ ..] if VERBS.contains(&verb) => (name, verb, arguments),
            _ => return prompt::unknown(),
        };
        if verb == "begin" && self.open.get(name).is_none_or(|txn| txn.phase == Phase::Buffering) {
            let start_ts = next_ts();
            self.open.insert(name.to_owned(), Transaction::begin(start_ts));
            return Ok(format!("start_ts {start_ts}"));
        }
        let txn = self.open.get_mut(name).ok_or(format!("{name} is not open; run `{name} begin`"))?;
        let reply = match (txn.phase, verb, arguments) {
            (_, "crash", []) => {
                txn.phase = Phase::Ended;
                Ok("crashed".to_owned())
            }
            (Phase::Buffering, "commit", []) => Err(format!("{name} has no locks yet; run `{name} prewrite`").into()),
            (_, "commit", []) => txn.commit_next_key(&self.store, next_ts),
            (Phase::Committed, ..) => Err(format!("the primary of {name} is committed; run `{name} commit`").into()),
            (_, "rollback", []) => Ok(txn.roll_back(&self.store)),
            (_, "prewrite", []) => txn.prewrite(&self.store, self.now_ms),
            (Phase::Prewritten, ..) => Err(format!("{name} has prewritten; run `{name} commit` or `rollback`").into()),
            (_, "get", [key]) => Ok(txn.get(&self.store, bytes(key)?)),
            (_, "scan", []) => Ok(txn.scan(&self.store)),
            (_, "put", [key, value]) => Ok(txn.write(bytes(key)?, Some(bytes(value)?))),
            (_, "delete", [key]) => Ok(txn.write(bytes(key)?, None)),
            (_, "check", []) => txn.check(&self.store, self.now_ms),
            (_, "resolve", []) => txn.resolve(&self.store),
            _ => prompt::unknown(),
        };
        self.open.retain(|_, txn| txn.phase != Phase::Ended);
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Shell {
        /// The reply to the last of these commands, without the records. All the others must succeed.
        fn after(&mut self, commands: &str) -> Reply {
            let mut reply = String::new();
            for command in commands.split("; ") {
                reply = self.step(&Vec::from_iter(command.split(' ')))?;
            }
            Ok(reply)
        }

        /// Runs the session in a chapter, and compares each reply.
        fn replay(chapter: &str) -> Self {
            let session = chapter.split("```").find_map(|block| block.strip_prefix("text\n> ")).unwrap();
            let mut shell = Self::new();
            for (line, expected) in session.trim_end().split("\n> ").map(|it| it.split_once('\n').unwrap()) {
                assert_eq!(shell.run(&Vec::from_iter(line.split(' '))).unwrap(), expected, "{line}");
            }
            shell
        }
    }

    const TRANSFER: &str = "t1 begin; t1 put a 1; t1 put b 2; t1 prewrite";

    #[test]
    fn the_chapters_sessions_are_what_the_shell_prints() {
        Shell::replay(include_str!("../../../docs/lab/4c-lock-resolution.md"));
        let mut shell = Shell::replay(include_str!("../../../docs/lab/4b-two-phase-commit.md"));
        assert!(shell.after("t2 commit").is_err(), "a rejected prewrite permits no commit");
    }

    #[test]
    fn a_reader_resolves_only_a_decided_transaction_and_a_slow_client_cannot_commit_after_it() {
        let mut shell = Shell::new();
        let status = shell.after(&format!("wait; {TRANSFER}; t2 begin; t2 get b; t2 check")).unwrap();
        assert_eq!(status, "primary a: start_ts 1 is alive for 3000 ms more");
        assert!(shell.after("t2 resolve").is_err());
        assert!(shell.after("wait; t2 check").unwrap().ends_with("has expired, and is now rolled back"));
        assert_eq!(shell.after("t2 resolve; t2 scan").unwrap(), "(no keys)");
        assert!(shell.after("t1 commit").unwrap().starts_with("rejected"));
        assert_eq!(shell.after("t1 prewrite").unwrap(), "rejected: a has this transaction's rollback record");
        assert_eq!(shell.after("t1 rollback").unwrap(), "rolled back");
    }

    #[test]
    fn the_client_does_not_roll_back_after_its_commit_point() {
        let error = Shell::new().after(&format!("{TRANSFER}; t1 commit; t1 rollback")).unwrap_err();
        assert!(error.to_string().contains("primary of t1 is committed"), "{error}");
    }
}

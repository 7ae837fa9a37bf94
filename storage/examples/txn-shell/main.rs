//! `make txn-shell`: steps transactions through each other on the code of projects 4A and 4B, and shows the records.
//!
//! The shell is the client. It obeys two-phase commit, so a wrong result comes from the store.

mod prompt;

use std::collections::BTreeMap;

use bytes::Bytes;
use pollster::block_on;
use prompt::{Reply, bytes};
use proto::kvrpcpb::{CommitRequest, Context, GetRequest, KeyError, Mutation, Op, PrewriteRequest};
use storage::mvcc::{Key, Lock, Write, split_versioned};
use storage::raw::{Limits, Unlimited};
use storage::text::escape;
use storage::txn::{TxnStore, command::AnyCommand};
use storage::{Cf, Cursor, MemEngine, Reader, Standalone};

const HELP: &str = "Your transactions of project 4. T is any name, such as t1.
  T begin            takes a start timestamp
  T get KEY          reads at that timestamp
  T put KEY VALUE    buffers a write in the client, and so does `T delete KEY`
  T prewrite         locks all buffered keys; the smallest is the primary
  T commit           commits one key, the primary first
After a change, the store's records follow: + is new, and - is deleted.";

const LOCK_TTL_MS: u64 = 3000;
/// How many bytes of a value are shown.
const SHOWN_BYTES: usize = 24;

type Store = TxnStore<Standalone<MemEngine>>;

#[derive(Default)]
struct Transaction {
    start_ts: u64,
    /// The writes that are not committed yet; `None` is a delete.
    buffer: BTreeMap<Bytes, Option<Bytes>>,
    is_prewritten: bool,
    commit_ts: Option<u64>,
}

struct Shell {
    engine: MemEngine,
    store: Store,
    last_ts: u64,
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
        Self { engine, store, last_ts: 0, open: BTreeMap::new() }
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
        let [name, verb @ ("begin" | "get" | "put" | "delete" | "prewrite" | "commit"), ref arguments @ ..] = *words
        else {
            return prompt::unknown();
        };
        if verb == "begin" && !self.open.get(name).is_some_and(|txn| txn.is_prewritten) {
            self.last_ts += 1;
            self.open.insert(name.to_owned(), Transaction { start_ts: self.last_ts, ..Transaction::default() });
            return Ok(format!("start_ts {}", self.last_ts));
        }
        let txn = self.open.get_mut(name).ok_or(format!("{name} is not open; run `{name} begin`"))?;
        match (verb, arguments) {
            ("commit", []) if txn.is_prewritten => {
                self.last_ts += u64::from(txn.commit_ts.is_none());
                let reply = txn.commit_next_key(&self.store, self.last_ts);
                self.open.retain(|_, txn| !(txn.is_prewritten && txn.buffer.is_empty()));
                reply
            }
            ("commit", []) => Err(format!("{name} has no locks yet; run `{name} prewrite`").into()),
            _ if txn.is_prewritten => Err(format!("{name} holds locks; run `{name} commit`").into()),
            ("get", [key]) => Ok(txn.get(&self.store, bytes(key)?)),
            ("put", [key, value]) => Ok(txn.write(bytes(key)?, Some(bytes(value)?))),
            ("delete", [key]) => Ok(txn.write(bytes(key)?, None)),
            ("prewrite", []) => txn.prewrite(&self.store),
            _ => prompt::unknown(),
        }
    }
}

impl Transaction {
    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> String {
        self.buffer.insert(key, value);
        "buffered".to_owned()
    }

    fn get(&self, store: &Store, key: Bytes) -> String {
        if let Some(own) = self.buffer.get(&key) {
            return format!("{}, from its buffer", prompt::found(own.clone()));
        }
        let response = send(store, GetRequest { key, version: self.start_ts, ..GetRequest::default() });
        response.error.as_ref().map_or(prompt::found((!response.not_found).then_some(response.value)), rejection)
    }

    fn prewrite(&mut self, store: &Store) -> Reply {
        let mutation = |(key, value): (Bytes, Option<Bytes>)| {
            let op = if value.is_some() { Op::Put } else { Op::Del };
            Mutation { op: op as i32, key, value: value.unwrap_or_default(), ..Mutation::default() }
        };
        let request = PrewriteRequest {
            primary_lock: self.buffer.keys().next().ok_or("nothing is buffered; put a key first")?.clone(),
            mutations: self.buffer.clone().into_iter().map(mutation).collect(),
            start_version: self.start_ts,
            lock_ttl: LOCK_TTL_MS,
            ..PrewriteRequest::default()
        };
        let errors = send(store, request).errors;
        self.is_prewritten = errors.is_empty();
        Ok(errors.first().map_or("prewritten".to_owned(), rejection))
    }

    fn commit_next_key(&mut self, store: &Store, now: u64) -> Reply {
        let key = self.buffer.keys().next().ok_or("all keys are committed")?.clone();
        let (start_version, commit_version) = (self.start_ts, *self.commit_ts.get_or_insert(now));
        let request =
            CommitRequest { keys: vec![key.clone()], start_version, commit_version, ..CommitRequest::default() };
        if let Some(error) = send(store, request).error {
            return Ok(rejection(&error));
        }
        self.buffer.remove(&key);
        let rest = if self.buffer.is_empty() { "" } else { "; commit again for the next key" };
        Ok(format!("committed {} at {commit_version}{rest}", escape(&key)))
    }
}

fn send<C: AnyCommand>(store: &Store, request: C) -> C::Response {
    block_on(store.run(&Context::default(), request, &Unlimited))
}

fn rejection(error: &KeyError) -> String {
    match (&error.locked, &error.conflict) {
        (Some(lock), _) => format!("rejected: {} is locked by start_ts {}", escape(&lock.key), lock.lock_version),
        (_, Some(it)) => {
            format!("rejected: write conflict on {}, committed at {}", escape(&it.key), it.conflict_commit_ts)
        }
        _ if error.abort.is_empty() && error.retryable.is_empty() => format!("rejected: {error:?}"),
        _ => format!("rejected: {}{}", error.abort, error.retryable),
    }
}

/// A line for each record, read without any exercise.
fn records(engine: &MemEngine) -> Reply<Vec<String>> {
    let mut lines = Vec::new();
    for cf in [Cf::Lock, Cf::Write, Cf::Default] {
        let mut cursor = engine.cursor(cf, None, None)?;
        cursor.seek_to_first();
        while cursor.valid() {
            let malformed = |error| format!("{} is malformed: {error}", escape(cursor.key()));
            lines.push(format!(
                "{:<8}{}",
                cf.name(),
                describe(cf, cursor.key(), cursor.value()).unwrap_or_else(malformed)
            ));
            cursor.next();
        }
        cursor.status()?;
    }
    Ok(lines)
}

fn describe(cf: Cf, key: &[u8], stored: &[u8]) -> storage::Result<String> {
    let user_key = |encoded| Key::from_encoded(encoded).to_user().map(|key| escape(&key));
    let inline =
        |value: &Option<Bytes>| value.as_ref().map(|it| format!(", value {}", clipped(it))).unwrap_or_default();
    if cf == Cf::Lock {
        let lock = Lock::parse(stored)?;
        let (kind, primary, value) = (lock.kind(), escape(&lock.primary), inline(&lock.short_value));
        return Ok(format!("{:<7} {kind:?}, start_ts {}, primary {primary}{value}", user_key(key)?, lock.start_ts));
    }
    let (key, ts) = split_versioned(key)?;
    let version = format!("{}@{ts}", user_key(key)?);
    if cf == Cf::Default {
        return Ok(format!("{version:<7} {}", clipped(stored)));
    }
    let write = Write::parse(stored)?;
    Ok(format!("{version:<7} {:?}, start_ts {}{}", write.kind(), write.start_ts, inline(&write.short_value)))
}

fn clipped(value: &[u8]) -> String {
    match value.len() {
        ..=SHOWN_BYTES => escape(value),
        length => format!("{}... ({length} bytes)", escape(&value[..SHOWN_BYTES])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chapters_session_is_what_the_shell_prints() {
        let chapter = include_str!("../../docs/lab/4b-two-phase-commit.md");
        let session = chapter.split("```").find_map(|block| block.strip_prefix("text\n> ")).unwrap();
        let mut shell = Shell::new();
        for (line, expected) in session.trim_end().split("\n> ").map(|it| it.split_once('\n').unwrap()) {
            assert_eq!(shell.run(&Vec::from_iter(line.split(' '))).unwrap(), expected, "{line}");
        }
        assert!(shell.run(&["t2", "commit"]).is_err(), "a rejected prewrite permits no commit");
    }
}

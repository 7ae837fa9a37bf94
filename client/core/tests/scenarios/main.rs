//! How a client finds its way, told in scenarios: each file in `stories/` is a test of that name. Commands stand above the line of dashes, and below it
//! every message that the client has sent for them, and what came back.
//!
//! | command | |
//! |---|---|
//! | `split KEY`, `transfer KEY STORE`, `move KEY FROM TO` | the region of a key changes. There is one at first, on the stores 1 to 3, and store 1 leads |
//! | `store ID up\|dead\|down\|behind\|near` | the scheduler reports one that is down; one that is behind knows of no change from then on |
//! | `refuse STORE WHY [times=N]` | its next answers are `busy`, `no-leader`, `too-large`, `not-ready`, `no-region`, `other-store`, or name a store as the leader |
//! | `scheduler up\|dead\|behind`, `pass SECONDS` | |
//! | `get KEY`, `batch-get KEY…`, `scan FROM TO`, `scan-back FROM TO`, `swap KEY`, `regions FROM TO`, `warm-up` | the client, which has ten seconds for each. The keys are the letters |
//! | `read-from leader\|follower\|nearest\|stale` | |
//! | `events` | the events since the last such command |
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p client-core --test scenarios` writes all outputs anew: read the difference.

mod deadlines;
mod world;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client_core::regions::Region;
use client_core::{Pair, RawClient, Replica, Sender, TxnClient};
use futures_util::TryStreamExt;
use goldenscript::{Command, Context, Runner};
use kv_types::codec::encode_bound;
use pollster::block_on;

use self::world::World;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Story {
    sender: Sender<World>,
    replica: Replica,
}

impl Story {
    /// What a call of the client comes to; `None` if there is no such call.
    fn call(&self, name: &str, words: &[&str]) -> Option<client_core::Result<String>> {
        let snapshot = TxnClient::new(self.sender.clone()).reading_from(self.replica).snapshot_at(1);
        let key = |word: &str| Bytes::copy_from_slice(word.as_bytes());
        let letters = |pairs: Vec<Pair>| pairs.iter().map(|(key, _)| key.escape_ascii().to_string()).collect();
        let bound = |word: &str| encode_bound(word.as_bytes());
        let ids = |found: Vec<Arc<Region>>| format!("regions {:?}", found.iter().map(|it| it.id()).collect::<Vec<_>>());
        Some(match (name, words) {
            ("get", [wanted]) => block_on(snapshot.get(key(wanted))).map(|_| (*wanted).to_owned()),
            ("batch-get", _) => block_on(snapshot.batch_get(words.iter().map(|word| key(word))))
                .map(|found| letters(found.into_iter().collect())),
            ("scan", [from, to]) => block_on(snapshot.scan(key(from)..key(to)).try_collect()).map(letters),
            ("scan-back", [from, to]) => {
                block_on(snapshot.scan_backwards(key(from)..key(to)).try_collect()).map(letters)
            }
            ("swap", [wanted]) => block_on(RawClient::new(self.sender.clone()).compare_and_swap(key(wanted), None, ""))
                .map(|_| "swapped".to_owned()),
            ("warm-up", []) => block_on(self.sender.regions_between(b"", b"")).map(ids),
            ("regions", [from, to]) => block_on(self.sender.regions_between(&bound(from), &bound(to))).map(ids),
            _ => return None,
        })
    }
}

impl Runner for Story {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String> {
        let mut arguments = command.consume_args();
        let times = arguments.take_key("times").map_or(Ok(1), str::parse)?;
        let words: Vec<&str> = std::iter::from_fn(|| arguments.next_pos()).collect();
        let world = self.sender.cluster();
        match (command.name.as_str(), &words[..]) {
            ("events", []) => return Ok(world.take_events()),
            ("read-from", ["leader"]) => self.replica = Replica::Leader,
            ("read-from", ["follower"]) => self.replica = Replica::Follower,
            ("read-from", ["nearest"]) => self.replica = Replica::Nearest,
            ("read-from", ["stale"]) => self.replica = Replica::Stale,
            (name, words) => match self.call(name, words) {
                Some(outcome) => {
                    let outcome = outcome.unwrap_or_else(|error| error.to_string());
                    return Ok(format!("{}= {outcome}", world.take_told()));
                }
                None => world.change(name, words, times)?,
            },
        }
        Ok(String::new())
    }
}

fn tell(story: &str) {
    let sender = Sender::new(Arc::new(World::new()), Duration::from_secs(10));
    let path = format!("tests/scenarios/stories/{story}");
    goldenscript::run(&mut Story { sender, replica: Replica::Leader }, path).unwrap();
}

#[test]
fn finding_regions() {
    tell("finding_regions");
}

#[test]
fn leaders() {
    tell("leaders");
}

#[test]
fn splits() {
    tell("splits");
}

#[test]
fn dead_stores() {
    tell("dead_stores");
}

#[test]
fn down_peers() {
    tell("down_peers");
}

#[test]
fn silent_scheduler() {
    tell("silent_scheduler");
}

#[test]
fn refusals() {
    tell("refusals");
}

#[test]
fn replicas() {
    tell("replicas");
}

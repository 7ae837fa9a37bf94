//! One node among made-up neighbours. Its Readies are not taken, so it needs no code beyond that of elections, or of the log.

use std::collections::BTreeSet;

use raft_core::{Config, MemStorage, RawNode, Role};
use slog::Logger;

use super::neighbours::{LISTENER, Neighbours};
use super::words::{CAMPAIGN, TICK_OF_LEADER, TICK_OF_OTHERS, function_for, note};
use super::{Run, Stage, Step, Trouble};
use crate::group::{Marks, Rng, describe};
use crate::panics::capture;

const STEPS: usize = 150;

/// Runs a seed.
pub(super) fn run(stage: Stage, seed: u64) -> Run {
    let mut steps = Vec::new();
    let end = capture(|| live(stage, seed, &mut steps));
    Run::of(steps, end)
}

fn live(stage: Stage, seed: u64, steps: &mut Vec<Step>) -> Result<(), Trouble> {
    let config = Config { id: LISTENER, seed, ..Config::lab() };
    let logger = Logger::root(slog::Discard, slog::o!());
    let mut node =
        RawNode::new(&config, MemStorage::with_voters(1..=5), &logger).expect("the lab's settings are valid");
    let (mut rng, mut neighbours) = (Rng::new(!seed), Neighbours::new(stage, seed));
    let (mut campaigns, mut heard) = (BTreeSet::new(), 0);
    for _ in 0..STEPS {
        match rng.below(10) {
            0..=3 => {
                let leads = node.raft.is_leader();
                steps.push(Step {
                    node: LISTENER,
                    words: "n1 ticks".to_owned(),
                    function: if leads { TICK_OF_LEADER } else { TICK_OF_OTHERS },
                });
                node.tick();
            }
            4 => {
                steps.push(Step {
                    node: LISTENER,
                    words: "n1 is asked to start an election".to_owned(),
                    function: CAMPAIGN,
                });
                node.campaign().expect("campaign must not return an error");
            }
            _ => {
                let message = neighbours.say(node.raft.term(), &campaigns);
                steps.push(Step {
                    node: LISTENER,
                    words: format!("{} arrives", describe(&message)),
                    function: function_for(&message),
                });
                node.step(message).expect("step must accept a message from a member");
            }
        }
        if node.raft.role() != Role::Follower {
            campaigns.insert(node.raft.term());
        }
        note(steps, &node.raft.unsent()[heard..], Marks::of(1, &node.raft));
        heard = node.raft.unsent().len();
    }
    Ok(())
}

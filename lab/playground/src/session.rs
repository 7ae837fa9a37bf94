//! One cluster and the list of what was done to it.

use serde_json::{Value, json};
use test_raftstore::page::meaning;
use test_raftstore::sim::Simulation;
use test_raftstore::verdict::Failure;

use crate::action::{Command, NotUnderstood};

/// The most stores that fit on the page.
const MOST_STORES: u64 = 5;

/// See the module.
#[derive(Default)]
pub struct Session {
    run: Option<Run>,
}

struct Run {
    /// The first line of the list.
    cluster: String,
    /// The others.
    done: Vec<String>,
    simulation: Simulation,
    /// The rule that broke. Nothing is done after that.
    broken: Option<Box<Failure>>,
}

impl Session {
    /// What the cluster looks like after a list: first a line `cluster SEED STORES`, then one for each action. The answer is JSON.
    pub fn show(&mut self, list: &str) -> String {
        self.try_to_show(list).unwrap_or_else(|error| json!({ "error": error.to_string() }).to_string())
    }

    fn try_to_show(&mut self, list: &str) -> Result<String, NotUnderstood> {
        let mut lines = list.lines();
        let cluster = lines.next().unwrap_or_default();
        let lines: Vec<&str> = lines.collect();
        let actions = lines.iter().map(|line| Command::parse(line)).collect::<Result<Vec<_>, _>>()?;
        // What goes on from where the last list has ended is not done again.
        let goes_on = |run: &Run| {
            run.cluster == cluster && lines.len() >= run.done.len() && run.done.iter().eq(&lines[..run.done.len()])
        };
        let mut run = match self.run.take().filter(goes_on) {
            Some(run) => run,
            None => Run::begin(cluster)?,
        };
        let told = run.simulation.trace().len() * u64::from(!run.done.is_empty());
        for (line, action) in lines.iter().zip(&actions).skip(run.done.len()) {
            if run.broken.is_some() {
                break;
            }
            run.broken = action.take_place(&mut run.simulation).err();
            run.done.push((*line).to_owned());
        }
        let answer = run.describe(told);
        self.run = Some(run);
        Ok(answer)
    }
}

impl Run {
    fn begin(cluster: &str) -> Result<Self, NotUnderstood> {
        let words: Vec<&str> = cluster.split_whitespace().collect();
        let numbers = match words[..] {
            ["cluster", seed, stores] => seed.parse().ok().zip(stores.parse().ok()),
            _ => None,
        };
        let (seed, stores) = numbers
            .filter(|(_, stores)| (1..=MOST_STORES).contains(stores))
            .ok_or_else(|| NotUnderstood(cluster.to_owned()))?;
        let mut simulation = Simulation::by_hand(seed, stores);
        // The stores start.
        let broken = simulation.wait(0).err();
        Ok(Self { cluster: cluster.to_owned(), done: Vec::new(), simulation, broken })
    }

    fn describe(&self, told: u64) -> String {
        let broken = self.broken.as_ref().map_or(
            Value::Null,
            |failure| json!({ "rule": failure.id, "means": meaning(failure.id), "details": failure.details }),
        );
        let (picture, events) = (self.simulation.picture(), self.simulation.events_shown_after(told));
        format!(r#"{{"done":{},"broken":{broken},"picture":{picture},"events":{events}}}"#, self.done.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn show(session: &mut Session, lines: &[&str]) -> Value {
        let list = [&["cluster 1 3"], lines].concat().join("\n");
        serde_json::from_str(&session.show(&list)).expect("an answer is JSON")
    }

    fn leader(answer: &Value) -> Option<u64> {
        let stores = answer["picture"]["stores"].as_array()?;
        let leads = |store: &&Value| store["peers"][0]["role"] == "leader";
        stores.iter().filter(leads).max_by_key(|store| store["peers"][0]["term"].as_u64())?["id"].as_u64()
    }

    #[test]
    fn a_shorter_list_is_a_step_back() {
        let mut session = Session::default();
        let before = show(&mut session, &["wait 3000"]);
        let first = leader(&before).expect("three stores elect a leader");
        let after = show(&mut session, &["wait 3000", "isolate leader", "wait 3000"]);
        assert!(leader(&after).is_some_and(|second| second != first), "{after}");
        let again = show(&mut session, &["wait 3000"]);
        assert_eq!(again["picture"], before["picture"]);
        assert_eq!(again["events"], before["events"]);
    }

    #[test]
    fn two_regions_merge_unless_a_store_is_down() {
        let begin = ["wait 2000", "put apple red", "wait 300", "split m", "wait 1500"];
        let regions = |rest: &[&str]| {
            let answer = show(&mut Session::default(), &[&begin[..], rest].concat());
            assert!(answer["broken"].is_null(), "{answer}");
            answer["picture"]["regions"].as_array().expect("a picture has regions").len()
        };
        assert_eq!(regions(&["merge apple", "wait 1000"]), 1);
        assert_eq!(regions(&["crash follower", "merge apple", "wait 5000"]), 2);
    }

    /// A link to a moment has all time that passed in pieces in one.
    #[test]
    fn time_in_pieces_is_the_same_time() {
        let begin = ["wait 3000", "isolate leader", "put colour blue"];
        let show = |waits: &[&str]| show(&mut Session::default(), &[&begin[..], waits].concat());
        assert_eq!(show(&["wait 3000"])["picture"], show(&["wait 900", "wait 400", "wait 1", "wait 1699"])["picture"]);
    }

    #[test]
    fn a_broken_rule_is_named_and_ends_the_run() {
        let lines = [
            "wait 3000",
            "bug acknowledge-early",
            "isolate leader",
            "put colour blue",
            "wait 3000",
            "get colour",
            "wait 500",
            "step",
        ];
        let answer = show(&mut Session::default(), &lines);
        assert_eq!(answer["broken"]["rule"], "LINEARIZABLE", "{answer}");
        assert!(answer["done"].as_u64() < Some(lines.len() as u64));
    }
}

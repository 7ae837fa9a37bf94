//! One cluster and the list of what was done to it.

use serde_json::{Value, json};
use sim_kit::page::meaning;

use crate::group::Group;
use crate::scene::{MOST_STORES, NotUnderstood, Scene, Violated};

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
    scene: Box<dyn Scene>,
    /// The rule that broke. Nothing is done after that.
    broken: Option<Violated>,
}

impl Session {
    /// What the cluster looks like after a list: first a line `cluster SEED STORES`, then one for each action. The answer is JSON.
    ///
    /// In place of `cluster`, `elections` and `replication` start a bare Raft group. `compacting` adds log compaction,
    /// and `balancing` the scheduler.
    pub fn show(&mut self, list: &str) -> String {
        self.try_to_show(list).unwrap_or_else(|error| json!({ "error": error.to_string() }).to_string())
    }

    fn try_to_show(&mut self, list: &str) -> Result<String, NotUnderstood> {
        let mut lines = list.lines();
        let cluster = lines.next().unwrap_or_default();
        let lines: Vec<&str> = lines.collect();
        // What goes on from where the last list has ended is not done again.
        let goes_on = |run: &Run| {
            run.cluster == cluster && lines.len() >= run.done.len() && run.done.iter().eq(&lines[..run.done.len()])
        };
        let mut run = match self.run.take().filter(goes_on) {
            Some(run) => run,
            None => Run::begin(cluster)?,
        };
        let told = run.scene.event_count() * u64::from(!run.done.is_empty());
        for line in lines.iter().skip(run.done.len()) {
            if run.broken.is_some() {
                break;
            }
            run.broken = run.scene.run(line)?;
            run.done.push((*line).to_owned());
        }
        let answer = run.describe(told);
        self.run = Some(run);
        Ok(answer)
    }
}

impl Run {
    fn begin(cluster: &str) -> Result<Self, NotUnderstood> {
        let invalid = || NotUnderstood(cluster.to_owned());
        let [kind, seed, stores] = Vec::from_iter(cluster.split_whitespace())[..] else { return Err(invalid()) };
        let stores = stores.parse().ok().filter(|stores| (1..=MOST_STORES).contains(stores));
        let (seed, stores) = seed.parse().ok().zip(stores).ok_or_else(invalid)?;
        let mut scene: Box<dyn Scene> = match kind {
            "elections" | "replication" => Box::new(Group::new(seed, stores, kind == "replication")),
            #[cfg(feature = "cluster")]
            "cluster" | "compacting" | "balancing" => Box::new(crate::cluster::start(kind, seed, stores)),
            _ => return Err(invalid()),
        };
        // The stores start.
        let broken = scene.run("wait 0")?;
        Ok(Self { cluster: cluster.to_owned(), done: Vec::new(), scene, broken })
    }

    fn describe(&self, told: u64) -> String {
        let broken = self.broken.as_ref().map_or(
            Value::Null,
            |failure| json!({ "rule": failure.id, "means": meaning(failure.id), "details": failure.details }),
        );
        let (picture, events) = (self.scene.picture(), self.scene.events_after(told));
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

    fn run(list: &str) -> Value {
        let answer: Value = serde_json::from_str(&Session::default().show(&list.replace("; ", "\n"))).unwrap();
        assert!(answer["broken"].is_null() && answer["error"].is_null(), "{} {}", answer["broken"], answer["error"]);
        answer
    }

    #[test]
    fn a_group_replaces_its_crashed_leader_without_replicating() {
        let first = leader(&run("elections 1 3; wait 1000")).unwrap();
        let later = run(&format!("elections 1 3; wait 1000; crash leader; wait 2000; start {first}; wait 1000"));
        assert_ne!(leader(&later).unwrap(), first);
        assert!(!later["events"].to_string().contains("MsgAppend"));
    }

    #[test]
    fn a_diverged_log_is_repaired() {
        let list = "replication 1 3; wait 1000; isolate leader; propose leader old; wait 2000; propose leader new";
        let logs = |answer: &Value| [0, 1, 2].map(|at| answer["picture"]["stores"][at]["peers"][0]["log"].to_string());
        assert_eq!(logs(&run(list)).iter().filter(|log| log.contains("old")).count(), 1);
        let healed = run(&format!("{list}; rejoin 1; rejoin 2; wait 500"));
        assert!(logs(&healed).iter().all(|log| log.contains("new") && !log.contains("old")));
        let outcomes = [0, 1].map(|at| &healed["picture"]["operations"][at]["outcome"]);
        assert_eq!(outcomes, ["✗ will never be committed", "✓ committed at index 4"]);
    }

    #[test]
    fn no_sequence_of_commands_violates_an_invariant_of_a_correct_group() {
        for (seed, kind) in (0..40).zip(["elections", "replication"].iter().cycle()) {
            let (mut rng, nodes) = (test_raft::group::Rng::new(seed), 1 + seed % 5);
            let commands = (0..60).map(|_| {
                let command =
                    rng.pick(&["crash N", "start N", "restart N", "isolate N", "rejoin N", "propose leader a", "news"]);
                format!(
                    "; {}; wait {}",
                    command.replace('N', &(1 + rng.below(nodes)).to_string()),
                    rng.pick(&[0, 13, 300])
                )
            });
            run(&format!("{kind} {seed} {nodes}{}", String::from_iter(commands)));
        }
    }

    #[test]
    fn the_scheduler_moves_replicas_to_an_added_store() {
        let splits = String::from_iter(["g", "m", "t"].map(|key| format!("; split {key}; wait 1000")));
        let answer = run(&format!("balancing 1 3; wait 2000{splits}; grow; wait 8000"));
        assert!(
            answer["picture"]["stores"][3]["peers"].as_array().unwrap().len() >= 2,
            "{}",
            answer["picture"]["regions"]
        );
    }

    /// The stages that a store has reported since the last event of the kind `since`.
    fn stages(answer: &Value, store: u64, since: &str) -> Vec<String> {
        let events = answer["events"].as_array().unwrap();
        let recent = &events[events.iter().rposition(|event| event["kind"] == since).unwrap()..];
        let own = recent.iter().filter(|event| event["store"] == store);
        own.filter_map(|event| Some(event["stage"].as_str()?.to_owned())).collect()
    }

    #[test]
    fn a_write_passes_its_stages_in_order_and_a_slow_leader_commits_before_its_sync() {
        let answer = run("cluster 1 3; stages; wait 2000; put colour blue; wait 1000");
        for store in 1..=3 {
            assert_eq!(stages(&answer, store, "invoke"), ["Ready", "sync", "commit", "apply"], "store {store}");
        }
        let slow = run("cluster 1 3; stages; wait 2000; disk leader 400; put colour blue; wait 1000");
        assert_eq!(stages(&slow, leader(&slow).unwrap(), "invoke")[..2], ["Ready", "commit"]);
        assert!(stages(&run("cluster 1 3; wait 2000; put colour blue; wait 1000"), 1, "invoke").is_empty());
    }

    #[test]
    fn a_store_shows_an_entry_as_applied_in_the_step_that_reports_it() {
        let after = |steps| run(&format!("cluster 1 3; stages; wait 2000; put colour blue{}", "; step".repeat(steps)));
        let has_applied = |answer: &Value| stages(answer, 1, "invoke").contains(&"apply".to_owned());
        let answer = (1..100).map(after).find(has_applied).expect("store 1 applies the write");
        let peer = &answer["picture"]["stores"][0]["peers"][0];
        assert_eq!(peer["applied"], peer["last"]);
    }

    #[test]
    fn a_follower_that_has_missed_a_compaction_restores_a_snapshot() {
        let writes = String::from_iter((0..9).map(|value| format!("; put count {value}; wait 200")));
        let list = format!("compacting 1 3; stages; wait 2000; crash 3; wait 2000{writes}");
        let compacted = run(&list);
        assert!(stages(&compacted, leader(&compacted).unwrap(), "crash").contains(&"compaction".to_owned()));
        let restored = stages(&run(&format!("{list}; start 3; wait 2000")), 3, "start");
        assert_eq!(restored[..3], ["restore"; 3], "{restored:?}");
    }

    #[test]
    fn writes_continue_through_a_move_and_a_split() {
        let answer = run("cluster 1 4; wait 2000; writes; add 4; wait 2000; remove 1; wait 2000; split m; wait 2000");
        let placement = Vec::from_iter(answer["picture"]["regions"].as_array().unwrap().iter().map(|it| &it["stores"]));
        assert_eq!(placement, [&json!([2, 3, 4]); 2]);
        let completed = answer["events"].as_array().unwrap().iter().filter(|event| event["outcome"] == "ok");
        assert!(completed.count() >= 20);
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

//! The contract as this tree keeps it, and what a student reads who does not.

use super::{Breach, Outcome, Stage, Step, Trouble, check};

#[test]
fn every_promise_is_kept_in_every_stage() {
    for (stage, seed) in Stage::ALL.into_iter().flat_map(|stage| (0..20).map(move |seed| (stage, seed))) {
        match check(stage, seed) {
            Outcome::Kept => {}
            Outcome::Unwritten(piece) => panic!("{stage:?} lacks {piece}"),
            Outcome::Broken(breach) => panic!("{stage:?}\n{breach}"),
        }
    }
}

fn steps(words: &[&str]) -> Vec<Step> {
    words
        .iter()
        .map(|words| Step { node: 1, words: (*words).to_owned(), function: "replication.rs: handle_append" })
        .collect()
}

#[test]
fn two_runs_are_compared_step_by_step() {
    let one = steps(&["a", "b", "c"]);
    assert!(Breach::of_two(&one, &one, 7).is_none());
    let told = Breach::of_two(&one, &steps(&["a", "x", "c"]), 7).expect("they differ").to_string();
    assert!(told.contains("run 1: b") && told.contains("run 2: x") && told.contains("SEED=7"), "{told}");
    assert!(Breach::of_two(&one, &one[..2], 7).is_some(), "one of them ended early");
}

#[test]
fn a_breach_names_the_function_and_the_last_steps_on_one_screen() {
    let words: Vec<String> = (0..100).map(|step| format!("step {step}")).collect();
    let steps = steps(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let told = Breach::of(&steps, Trouble::Panic("too short (a.rs:1)".to_owned()), 3).to_string();
    assert!(
        told.contains("src/replication.rs: handle_append") && told.contains("a.rs:1") && told.contains("step 99"),
        "{told}"
    );
    assert!(told.lines().count() < 25, "{told}");
}

//! Checks the hints and specifications of the whole course. Handouts, whose hints are optional, do not have this file.

use super::*;

fn markers() -> Markers {
    Markers::load(&Labs::load().unwrap()).unwrap()
}

#[test]
fn every_exercise_has_a_specification_and_hints_in_steps() {
    let markers = markers();
    let is_taught = |exercise: &&Region| {
        specification(exercise).unwrap().is_some() && steps(exercise).unwrap().is_some_and(|steps| steps.len() >= 2)
    };
    let untaught: Vec<_> = markers.regions().filter(|it| !is_taught(it)).map(|it| (&it.tag, &it.name)).collect();
    assert_eq!(untaught, []);
}

#[test]
fn an_exercise_is_found_by_the_end_of_its_name_and_a_wrong_name_gets_candidates() {
    let markers = markers();
    for exercise in markers.regions() {
        for name in exercise.names() {
            assert_eq!(find(&markers, &format!("{}/{name}", exercise.tag)).unwrap().1, exercise);
        }
    }
    assert_eq!(find(&markers, "tick_election").unwrap().0, "raft-core/src/election.rs");
    let error = find(&markers, "tick_elec").unwrap_err().to_string();
    assert!(error.starts_with("no exercise is called") && error.ends_with("2aa/election::tick_election"), "{error}");
}

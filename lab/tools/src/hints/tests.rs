//! Checks the hints and specifications of the whole course. Handouts, whose hints are optional, do not have this file.

use super::*;

fn markers() -> Markers {
    Markers::load(&Labs::load().unwrap()).unwrap()
}

#[test]
fn every_exercise_has_a_specification_and_hints_in_steps() {
    let markers = markers();
    let is_taught = |exercise: &&Region| {
        specification(&exercise.tag.to_lowercase(), &exercise.name).unwrap().is_some()
            && steps(exercise).unwrap().is_some_and(|steps| steps.len() >= 2)
    };
    let untaught: Vec<_> = markers.regions().filter(|it| !is_taught(it)).map(|it| (&it.tag, &it.name)).collect();
    assert_eq!(untaught, []);
}

#[test]
fn every_addition_has_a_specification_and_a_hint() {
    let labs = Labs::load().unwrap();
    let steps = labs.projects.iter().flat_map(|project| project.exercises.iter().map(|step| (&project.id, step)));
    let additions = Vec::from_iter(steps.filter(|(_, step)| step.starts_with('+')));
    assert!(!additions.is_empty());
    for (id, step) in additions {
        assert!(specification(id, step).unwrap().is_some() && algorithm(id, step).unwrap().is_some(), "{id}/{step}");
    }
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

#[test]
fn every_exercise_of_a_companion_is_in_its_chapter_and_ends_the_hints() {
    let (markers, mut checked) = (markers(), 0);
    let read = |name: &str| fs::read_to_string(tree::root().join(name)).expect(name);
    for (_, page) in pages(DIRECTORY).unwrap() {
        let chapter = read(&companion::chapter_of(&page).unwrap());
        for section in companion::sections(&read(&page)) {
            let (heading, text) = companion::parts(&section);
            let title = heading.trim_start_matches(['#', ' ']).trim_start_matches("Addition to ");
            let Some(name) = title.strip_prefix('`').and_then(|it| it.strip_suffix('`')) else { continue };
            assert!(chapter.lines().any(|line| line == heading), "the chapter of {page} lacks {heading}");
            let is_last = |exercise: &Region| {
                steps(exercise).unwrap().unwrap().last().unwrap().ends_with(&text.replace("](../../", "]("))
            };
            let is_shown = heading.contains("Addition") || markers.regions().filter(|it| it.name == name).any(is_last);
            assert!(text.is_empty() || is_shown, "{page}: {name} is not a last hint");
            checked += 1;
        }
    }
    assert!(checked > 0);
}

#[test]
fn a_companions_sections_extend_or_follow_those_of_the_chapter() {
    let page = |text: &str| text.replace('|', "\n\n") + "\n";
    let chapter = page("# C|intro|## A|a|### x|```sh\n# code\n```|### y|## Z");
    let extra =
        page("# H|## First|## A|[l](../../docs/lab/l.md)|### x|[m](../../docs/m.md)|### New|## Mistakes|### New");
    let all = "# C|intro|## First|## A|a|[l](l.md)|### x|```sh\n# code\n```|[m](../m.md)|### New|### y|## Mistakes|### New|## Z";
    assert_eq!(companion::merged(&chapter, &extra), page(all));
}

//! What a graded test is worth in an edition that has other tests than `labs.toml`.
//!
//! Invariant: the points of each of our tests go to at most one test of the edition.

use std::iter;

use crate::labs::{Project, Test};

/// A test of an edition, with the title and the points that `labs.toml` gives it.
pub struct Share<'a> {
    /// The name of the test function.
    pub name: &'a str,
    /// What it checks.
    pub title: &'a str,
    /// What passing it is worth.
    pub points: u32,
}

/// The tests of `ours`, current or retired, that an edition has in `theirs`.
pub fn shares<'a>(ours: &'a Project, theirs: &Project) -> Vec<Share<'a>> {
    let current = ours.tests.iter().map(|it| (&it.name, &it.title));
    let all = current.chain(ours.retired.iter().map(|it| (&it.name, &it.title)));
    let share = |(name, title): (&'a String, &'a String)| {
        let parts = ours.tests.iter().filter(|test| holder(ours, test, theirs) == Some(name));
        Share { name, title, points: parts.map(|test| test.points).sum() }
    };
    all.filter(|(name, _)| has(theirs, name)).map(share).collect()
}

/// The test of `theirs` that has the points of `test`: itself, or the nearest one that `split_from` leads to.
pub fn holder<'a>(ours: &'a Project, test: &'a Test, theirs: &Project) -> Option<&'a String> {
    let source = |name: &&String| {
        let current = ours.tests.iter().map(|it| (&it.name, &it.split_from));
        let mut all = current.chain(ours.retired.iter().map(|it| (&it.name, &it.split_from)));
        all.find(|(it, _)| it == name)?.1.as_ref()
    };
    // The bound ends a cycle of `split_from`.
    let mut lineage = iter::successors(Some(&test.name), source).take(ours.tests.len() + ours.retired.len());
    lineage.find(|name| has(theirs, name))
}

fn has(project: &Project, name: &str) -> bool {
    project.tests.iter().any(|test| test.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labs::Labs;

    const PROJECT: &str = r#"
        id = "p"
        title = "p"
        cargo = []
        seconds = 1
        retired = [{ name = "given", title = "t", split_from = "oldest" }]
        tests = [
            { points = 1, name = "oldest", title = "t" },
            { points = 2, name = "second", title = "t", split_from = "oldest" },
            { points = 4, name = "third", title = "t", split_from = "second" },
            { points = 8, name = "successor", title = "t", split_from = "given" },
            { points = 16, name = "cyclic", title = "t", split_from = "cyclic" },
        ]"#;

    #[test]
    fn points_go_to_the_nearest_test_that_an_edition_has() {
        let ours: Project = toml::from_str(PROJECT).unwrap();
        let points = |names: &[&str]| {
            let test = |name| toml::from_str(&format!("name = '{name}'\ntitle = ''\npoints = 99")).unwrap();
            let theirs = Project { tests: names.iter().map(test).collect(), ..Project::default() };
            Vec::from_iter(shares(&ours, &theirs).iter().map(|it| (it.name, it.points)))
        };
        assert_eq!(points(&["oldest"]), [("oldest", 15)]);
        assert_eq!(points(&["oldest", "second", "given"]), [("oldest", 1), ("second", 6), ("given", 8)]);
        assert_eq!(points(&["third", "successor"]), [("third", 4), ("successor", 8)]);
    }

    #[test]
    fn split_from_names_a_test_of_its_project() {
        for project in Labs::load().unwrap().projects {
            let current = project.tests.iter().map(|it| &it.split_from);
            let sources = Vec::from_iter(current.chain(project.retired.iter().map(|it| &it.split_from)).flatten());
            for name in &sources {
                let is_retired = project.retired.iter().any(|it| it.name == **name);
                assert!(has(&project, name) != is_retired, "{name} must be in either `tests` or `retired`");
            }
            for test in &project.retired {
                assert!(sources.contains(&&test.name), "no `split_from` gives points to {}", test.name);
            }
        }
    }
}

//! Tests of editions that need no git history; `make check-editions` has the rest. Handouts do not have this file.

use super::{
    desk::marks,
    edition::{Edition, Editions},
};
use crate::{
    labs::Labs,
    stamp::{self, Stamp},
    tree,
};

#[test]
fn only_a_submission_without_a_stamp_needs_the_history() {
    let directory = tempfile::tempdir().unwrap();
    let (submission, editions) = (directory.path(), Editions::new(directory.path()));
    assert_eq!(editions.recognise(tree::root()).unwrap(), [Edition::Full]);
    for (through, edition) in [(None, Edition::Full), (Some("2ac"), Edition::Partial)] {
        Stamp::write(submission, through).unwrap();
        assert_eq!(editions.recognise(submission).unwrap(), [edition]);
    }
    tree::write(&submission.join(stamp::FILE), "<<<<<<< HEAD").unwrap();
    assert!(editions.recognise(submission).unwrap_err().to_string().contains("git fetch --unshallow"));
}

#[test]
fn the_instructors_points_count_for_the_tests_that_an_edition_has() {
    let [mut ours, mut theirs] = [(); 2].map(|()| Labs::load().unwrap().projects.remove(0));
    ours.tests[0].points = 77;
    theirs.tests.truncate(1);
    let graded = marks(&ours, &theirs, None, |_| true);
    assert_eq!((graded.points, graded.possible), (77, 77));
}

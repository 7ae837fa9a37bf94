//! Finds the guided track's files in an upload: by their paths, or else by the markers in them.

use std::collections::{BTreeMap, BTreeSet};

use super::{copies::Candidate, files::Texts, suffixes};
use crate::{
    grade::given,
    markers::{self, Markers, SECOND_SOLUTION},
    stamp,
};

/// Where the exercises belong.
#[derive(Default)]
pub struct ExercisePaths {
    /// The file of each exercise, by tag and name.
    files: BTreeMap<(String, String), String>,
}

impl ExercisePaths {
    /// Those of an edition.
    pub fn of(markers: &Markers) -> Self {
        let mut exercise_paths = Self::default();
        for (path, file) in markers.names().zip(markers.files()) {
            let keys = file.regions.iter().flat_map(|it| it.names().map(|name| (it.tag.clone(), name.clone())));
            exercise_paths.files.extend(keys.map(|key| (key, path.to_owned())));
        }
        exercise_paths
    }

    /// The copies of each file with exercises, by its path in the handout.
    pub fn candidates(&self, texts: &Texts) -> BTreeMap<String, Vec<Candidate>> {
        let known: BTreeSet<&str> = self.files.values().map(String::as_str).collect();
        let (mut found, mut worked_in) = (BTreeMap::<String, Vec<Candidate>>::new(), BTreeSet::new());
        for (path, text) in texts.iter().filter(|(path, _)| path.ends_with(".rs") && !path.contains(SECOND_SOLUTION)) {
            let pieces = if text.contains("lab:begin") { markers::pieces_of(text) } else { Vec::new() };
            // A file whose markers are lost is kept, so that the report can say so.
            let in_place = suffixes(path).find(|it| known.contains(it));
            let by_markers = || pieces.iter().find_map(|(key, _)| self.files.get(key).map(String::as_str));
            let Some(destination) = in_place.or_else(by_markers) else { continue };
            let tree = in_place.and_then(|it| path.strip_suffix(it)).map(str::to_owned);
            let is_untouched = pieces.iter().all(|((tag, name), code)| markers::is_stub(tag, name, code));
            worked_in.extend(tree.clone().filter(|_| !is_untouched));
            let files = [(destination.to_owned(), text.clone())].into();
            found.entry(destination.to_owned()).or_default().push(Candidate {
                origin: path.clone(),
                tree,
                is_untouched,
                files,
            });
        }
        found.values_mut().for_each(|copies| rank_stubs(copies, &worked_in, texts));
        found
    }
}

/// A file that is untouched in a tree with other work is replaced by a loose one, but not from an abandoned tree.
fn rank_stubs(copies: &mut [Candidate], worked_in: &BTreeSet<String>, texts: &Texts) {
    let is_stub = |it: &Candidate| it.is_untouched && it.tree.as_ref().is_some_and(|tree| worked_in.contains(tree));
    // Inside a handout whose test targets show the grade, a loose file is a backup: those targets ignore it.
    let shows_grade =
        |tree: &String| texts.get(&format!("{tree}{}", stamp::FILE)).is_some_and(|it| it.contains(given::FILE));
    let is_backup = |it: &Candidate| worked_in.iter().filter(|tree| it.origin.starts_with(*tree)).any(shows_grade);
    let is_loose_work = |it: &Candidate| !it.is_untouched && it.tree.is_none() && !is_backup(it);
    if copies.iter().any(is_loose_work) {
        let tree = copies.iter().filter(|it| is_stub(it)).filter_map(|it| it.tree.clone()).min_by_key(String::len);
        copies.iter_mut().filter(|it| is_loose_work(it)).for_each(|it| it.tree.clone_from(&tree));
    } else {
        copies.iter_mut().filter(|it| is_stub(it)).for_each(|it| it.is_untouched = false);
    }
}

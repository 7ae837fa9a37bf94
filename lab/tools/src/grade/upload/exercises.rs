//! Finds the guided track's files in an upload: by their paths, or else by the markers in them.

use std::collections::{BTreeMap, BTreeSet};

use super::{copies::Candidate, files::Texts, suffixes};
use crate::markers::{self, Markers, SECOND_SOLUTION};

/// Where the exercises belong.
#[derive(Default)]
pub struct Homes {
    /// The file of each exercise, by tag and name.
    files: BTreeMap<(String, String), String>,
    /// The `src` directories of those files. Editions differ in the paths below them.
    directories: BTreeSet<String>,
}

impl Homes {
    /// Those of an edition.
    pub fn of(markers: &Markers) -> Self {
        let mut homes = Self::default();
        for (path, file) in markers.names().zip(markers.files()) {
            let keys = file.regions.iter().flat_map(|it| it.names().map(|name| (it.tag.clone(), name.clone())));
            homes.files.extend(keys.map(|key| (key, path.to_owned())));
            homes.directories.extend(path.split_inclusive("/src/").next().map(str::to_owned));
        }
        homes
    }

    /// The copies of each file with exercises, by its path in the handout.
    pub fn candidates(&self, texts: &Texts) -> BTreeMap<String, Vec<Candidate>> {
        let known: BTreeSet<&str> = self.files.values().map(String::as_str).collect();
        let (mut found, mut worked_in) = (BTreeMap::<String, Vec<Candidate>>::new(), BTreeSet::new());
        for (path, text) in texts.iter().filter(|(path, _)| path.ends_with(".rs") && !path.contains(SECOND_SOLUTION)) {
            let pieces = if text.contains("lab:begin") { markers::pieces_of(text) } else { Vec::new() };
            let in_place = suffixes(path).filter(|it| self.directories.iter().any(|src| it.starts_with(src))).last();
            // A file whose markers are lost is kept, so that the report can say so.
            let in_place = in_place.filter(|it| !pieces.is_empty() || known.contains(it));
            let by_markers = || pieces.iter().find_map(|(key, _)| self.files.get(key).map(String::as_str));
            let Some(home) = in_place.or_else(by_markers) else { continue };
            let tree = in_place.and_then(|it| path.strip_suffix(it)).map(str::to_owned);
            let is_untouched = pieces.iter().all(|((tag, name), code)| markers::is_stub(tag, name, code));
            worked_in.extend(tree.clone().filter(|_| !is_untouched));
            let files = [(home.to_owned(), text.clone())].into();
            found.entry(home.to_owned()).or_default().push(Candidate {
                origin: path.clone(),
                tree,
                is_untouched,
                files,
            });
        }
        // A file that is untouched in the student's tree must not be taken from an abandoned attempt.
        for copy in found.values_mut().flatten() {
            copy.is_untouched &= copy.tree.as_ref().is_none_or(|tree| !worked_in.contains(tree));
        }
        found
    }
}

//! The grader's view of a guided submission: the given code, with the student's graded code in it.
//!
//! `make grade`, `make submission` and `make test-project…` all decide here what counts. Every project runs on the
//! student's own earlier projects, because exercises depend on each other's design and on the student's fields.
//!
//! Invariant: a view has no code that [`Submission`] rejects.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    given::Texts,
    submission::{Submission, words},
};
use crate::{
    error::Result,
    labs::{Labs, Project},
    markers::{Marked, Markers, Region, blank, helpers, imports::Import, regions_in, tag_of},
};

/// A result, or the reason for the student why there is none.
pub type Verdict<T> = std::result::Result<T, String>;

/// Part of each note that says that a project ran on code which the student did not submit.
pub const BORROWED: &str = "the instructor's solution of";

/// Where the code of an exercise comes from.
#[derive(Clone, Copy, PartialEq)]
enum Source<'a> {
    Student(&'a str),
    Stub,
    Given,
}

/// What counts for one project.
#[derive(Clone)]
pub struct View<'a> {
    markers: &'a Markers,
    submission: &'a Submission,
    /// By tag and name.
    sources: BTreeMap<(&'a str, &'a str), Source<'a>>,
    helpers: BTreeMap<&'a str, &'a str>,
    /// The tags of the project and of those before it.
    due: Vec<String>,
    /// The files that were not submitted, and have fields or exercises of those projects.
    pub missing: Vec<&'a str>,
    /// What was left out or replaced, and why.
    pub notes: Vec<String>,
}

impl<'a> View<'a> {
    /// The view for a project, unless its own code is rejected. Rejected code of other projects is only left out.
    pub fn new(labs: &Labs, project: &Project, markers: &'a Markers, submission: &'a Submission) -> Verdict<Self> {
        let due = Vec::from_iter(labs.through(project).map(tag_of));
        let (mut sources, mut helpers, mut notes, mut lent) = (BTreeMap::new(), BTreeMap::new(), vec![], vec![]);
        for (name, file) in markers.iter() {
            let (is_own, is_missing) =
                (file.regions.iter().any(|it| project.owns(it)), submission.file(name).is_none());
            if is_own && is_missing {
                notes.push(format!("{name} is not in the upload, so its exercises are stubs"));
            }
            let mut accepted = |code: Verdict<&'a str>, is_own| match code {
                Err(reason) if is_own => Err(reason),
                code => Ok(code.map_err(|why| notes.push(format!("the grader leaves out rejected code: {why}"))).ok()),
            };
            for region in &file.regions {
                let source = match submission.piece(region) {
                    None if !region.is_exercise() => Source::Given,
                    None if is_missing && project.owns(region) => Source::Stub,
                    None if is_missing => {
                        lent.push(&region.tag);
                        Source::Given
                    }
                    _ => accepted(submission.accepted_piece(name, region), project.owns(region))?
                        .map_or(if region.is_exercise() { Source::Stub } else { Source::Given }, Source::Student),
                };
                sources.insert((region.tag.as_str(), region.name.as_str()), source);
            }
            helpers.insert(name, accepted(submission.accepted_helpers(name), is_own)?.unwrap_or_default());
            // Such code works, so later projects still run on it.
            for region in file.regions.iter().filter(|it| it.tag == tag_of(project)) {
                if let Some(note) = submission.banned_call(name, region) {
                    sources.insert((region.tag.as_str(), region.name.as_str()), Source::Stub);
                    notes.push(note);
                }
            }
        }
        let lent = Vec::from_iter(due.iter().filter(|tag| lent.contains(tag)).cloned()).join(", ");
        if !lent.is_empty() {
            notes.push(format!("the upload lacks files of earlier projects ({lent}); graded with {BORROWED} those"));
        }
        let is_needed = |file: &Marked| file.regions.iter().any(|it| !it.is_exercise() || due.contains(&it.tag));
        let missing = markers.iter().filter(|(name, file)| submission.file(name).is_none() && is_needed(file));
        let missing = missing.map(|(name, _)| name).collect();
        Ok(Self { markers, submission, sources, helpers, due, missing, notes })
    }

    /// The view with the given code for the exercises of all other projects.
    #[cfg(feature = "full")]
    pub fn isolated(&self, project: &Project) -> Self {
        let note = &format!("graded with {BORROWED} the other projects, as this handout's version allows");
        self.replaced(|region, _| !project.owns(region), Source::Given, note)
    }

    /// Whether this exercise, as in `2B peer::persist`, has the given code, which may be the solution.
    #[cfg(feature = "full")]
    pub fn is_given(&self, exercise: &str) -> bool {
        exercise.split_once(' ').and_then(|key| self.sources.get(&key)).is_none_or(|it| *it == Source::Given)
    }

    fn replaced(&self, is_chosen: impl Fn(&Region, Source) -> bool, source: Source<'a>, note: &str) -> Self {
        let mut view = self.clone();
        for region in self.markers.regions().filter(|region| is_chosen(region, self.source(region))) {
            view.sources.insert((&region.tag, &region.name), source);
        }
        view.notes.push(note.to_owned());
        view
    }

    fn source(&self, region: &'a Region) -> Source<'a> {
        self.sources[&(region.tag.as_str(), region.name.as_str())]
    }

    /// Whether an exercise of a later project has been started.
    pub fn has_later_work(&self) -> bool {
        let is_edited = |file: &Marked, it| self.submission.piece(it).is_some_and(|code| code.text != file.piece(it));
        let is_later = |it: &&Region| it.is_exercise() && !self.due.contains(&it.tag);
        self.markers.files().any(|file| file.regions.iter().filter(is_later).any(|it| is_edited(file, it)))
    }

    /// Whether an added import may name the student's own code.
    pub fn has_own_imports(&self) -> bool {
        let mut files = self.markers.names().filter_map(|name| self.submission.file(name));
        files.any(|file| file.imports.iter().any(|import| import.in_std().is_none()))
    }

    /// The words in the student's code.
    fn words(&self) -> BTreeSet<&str> {
        let pieces =
            self.sources.values().filter_map(|it| if let Source::Student(code) = it { Some(code) } else { None });
        pieces.chain(self.helpers.values()).flat_map(|code| words(code)).collect()
    }

    /// The files with markers, with the added imports that `keep` accepts. `given` may rewrite a given exercise.
    pub fn files(&self, keep: &dyn Fn(&Import) -> bool, given: fn(&Marked, &Region) -> Option<String>) -> Texts {
        let fill = |(name, file): (&str, &Marked)| {
            // A design exercise and its field blocks are either all given, or none of them is.
            let text = file.with(|region| match (self.source(file.owner(region)), self.source(region)) {
                (Source::Given, _) => given(file, region),
                (_, Source::Student(code)) => Some(code.to_owned()),
                _ => Some(blank::todo(file, region)),
            });
            let imports = self.submission.file(name).into_iter().flat_map(|it| &it.imports).filter(|it| keep(it));
            let block = imports.fold(self.helpers[name].to_owned(), |block, import| block + &format!("{import}\n"));
            (name.to_owned(), self.aligned(name, &helpers::appended(helpers::replaced(&text, &block), &block)))
        };
        self.markers.iter().map(fill).collect()
    }

    /// The file with blank lines in place of the student's discarded ones, so that errors name the student's lines.
    fn aligned(&self, name: &str, text: &str) -> String {
        let pieces = regions_in(text).into_iter().filter_map(|it| Some((it.begin, self.submission.piece(&it)?.line)));
        let block = helpers::lines_of(text).zip(self.submission.file(name));
        let wanted = BTreeMap::from_iter(pieces.chain(block.map(|(lines, file)| (lines.start - 1, file.helpers.line))));
        let mut lines = Vec::new();
        for (number, line) in text.split_inclusive('\n').enumerate() {
            lines.resize(wanted.get(&number).map_or(0, |line| line.saturating_sub(1)).max(lines.len()), "\n");
            lines.push(line);
        }
        lines.concat()
    }

    /// Calls `attempt` with the files until they compile, and returns its result with the notes, or the first errors.
    ///
    /// Later attempts leave out what the project should not need: the exercises of later projects, which may be half
    /// written, and added imports, which may name something that the grader does not have.
    pub fn compile<T>(
        &self,
        given: fn(&Marked, &Region) -> Option<String>,
        mut attempt: impl FnMut(&Texts) -> Result<Verdict<T>>,
    ) -> Result<Verdict<(T, Vec<String>)>> {
        let is_later = |it: &Region, source: Source| !self.due.contains(&it.tag) && source != Source::Given;
        let note = "exercises of later projects do not compile, so the grader leaves them out";
        let (mut tried, mut first_errors) = (Vec::new(), None);
        for view in [self, &self.replaced(is_later, Source::Stub, note)] {
            let words = view.words();
            let is_needed = |it: &Import| it.in_std().is_some() || it.is_named() && words.contains(it.name());
            let filters: [&dyn Fn(&Import) -> bool; 5] =
                [&|_| true, &|it| is_needed(it) || !it.is_named(), &is_needed, &|it| it.in_std().is_some(), &|_| false];
            for (round, files) in filters.iter().map(|keep| view.files(keep, given)).enumerate() {
                if tried.contains(&files) {
                    continue;
                }
                match attempt(&files)? {
                    Ok(result) => {
                        let note = (round > 0)
                            .then(|| "added imports do not compile, so the grader leaves them out".to_owned());
                        return Ok(Ok((result, view.notes.iter().cloned().chain(note).collect())));
                    }
                    Err(errors) => first_errors = first_errors.or(Some(errors)),
                }
                tried.push(files);
            }
        }
        Ok(Err(first_errors.unwrap_or_default()))
    }
}

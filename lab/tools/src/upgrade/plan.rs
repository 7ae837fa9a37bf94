//! Decides what an upgrade makes of each file, without changing any.
//!
//! Exercises move by name, and helpers and added imports follow their file's first exercise. Only the rest of a file,
//! its skeleton, is merged, so graded code never conflicts. A design project's solution and answer are not even read.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::{imports, merge, origin::Origin, unstamped};
use crate::{
    design,
    error::{Error, Result},
    grade::given,
    markers::{self, Marked, Region, helpers, imports::Import, renamed},
    stamp::{self, Stamp},
    tree,
};

type Files = BTreeMap<String, Vec<u8>>;
/// The tag and name of an exercise.
type Id = (String, String);

/// An upgrade that has not been applied.
#[derive(Default)]
pub struct Plan {
    /// The new contents of each file that changes; `None` removes it.
    pub changes: BTreeMap<String, Option<Vec<u8>>>,
    /// The files with work that is not carried over, each with the reason.
    pub kept: BTreeMap<String, String>,
    /// The skeletons of the new release, for the merges of the next upgrade.
    pub bases: Files,
    /// The first lines of the report.
    pub report: Vec<String>,
}

/// A student's graded code, by its place in the new release.
#[derive(Default)]
struct Graded {
    exercises: BTreeMap<Id, String>,
    helpers: BTreeMap<String, String>,
    imports: BTreeMap<String, Vec<Import>>,
    /// The new path of each of the student's files with exercises.
    homes: BTreeMap<String, String>,
}

/// The files of the handout in `release`. They must match its stamp, or the next upgrade would take them for edits.
pub fn read_release(release: &Path, stamp: &Stamp) -> Result<Files> {
    let files = read(release, stamp.files.keys().map(String::as_str).chain([stamp.file()]))?;
    for name in stamp.files.keys() {
        let problem = match files.get(name) {
            // Cargo may rewrite its lock file when it builds this tool.
            Some(contents) if is_lock_file(name) || stamp.matches(name, &stamp::skeleton(name, contents)) => continue,
            Some(_) => "was edited",
            None => "is missing",
        };
        let remedy = "if this directory has your work, run `make upgrade` in the new release instead; otherwise \
                      download the release again, or ask your instructor to generate it again";
        return Err(Error::Usage(format!("this release's {name} {problem}, so nothing was changed; {remedy}")));
    }
    Ok(files)
}

/// Plans the upgrade of a student's tree to the release with these files and this stamp.
pub fn make(new: &Files, stamp: &Stamp, origin: &Origin, scratch: &Path) -> Result<Plan> {
    let mut names: BTreeSet<&str> = origin.stamp.files.keys().chain(new.keys()).map(String::as_str).collect();
    names.retain(|name| !is_design_work(origin.work, name));
    let mine = read(origin.work, names.iter().copied())?;
    let mut plan = Plan::default();
    let mut graded = Graded::collect(&mine, new, &mut plan.kept)?;
    let mut without_imports = graded.extract_imports(&mine, new, origin)?;
    plan.report.push(format!("{} now has {}", origin.work.display(), stamp.title()));
    if stamp.design.is_none() {
        let exercises = graded.exercises.keys().filter(|(tag, _)| tag != markers::FIELDS).count();
        let counts = format!("exercises: {exercises}, helper blocks: {}", graded.helpers.len());
        plan.report.push(format!("  carried   {counts}"));
        if origin.stamp.files.contains_key(unstamped::GIVEN) && new.contains_key(given::FILE) {
            plan.report.push("  note      the grader now runs each project on your own earlier projects".to_owned());
        }
    }
    for name in names {
        let (mine, new) = (mine.get(name), new.get(name));
        if [stamp.file(), given::FILE, unstamped::GIVEN].contains(&name) {
            // These describe the release, so they are copied byte for byte.
            plan.changes.extend((mine != new).then(|| (name.to_owned(), new.cloned())));
            continue;
        }
        let mut skeleton = new.map(|it| stamp::skeleton(name, it));
        plan.bases.extend(skeleton.clone().map(|it| (name.to_owned(), it)));
        let is_edited = |it: &Vec<u8>| !origin.stamp.matches(name, it);
        let my_skeleton = without_imports.remove(name).or_else(|| mine.map(|it| stamp::skeleton(name, it)));
        match (my_skeleton.filter(is_edited), &skeleton) {
            (Some(edited), Some(new)) => skeleton = plan.merge_edits(origin, name, &edited, new, scratch)?.or(skeleton),
            (Some(_), None) => match graded.homes.get(name) {
                Some(home) => {
                    plan.keep(name, &format!("it has moved to {home}, without your edits outside the markers"))
                }
                None => plan.keep(name, "this release has no such file"),
            },
            (None, None) if mine.is_some() => plan.report.push(match graded.homes.get(name) {
                Some(home) => format!("  moved     {name} to {home}"),
                None => format!("  removed   {name}"),
            }),
            (None, _) => {}
        }
        let contents = skeleton.zip(new).map(|(skeleton, new)| match String::from_utf8(skeleton) {
            Ok(text) => with_line_ends_of(mine, graded.fill(name, text, new, &mut plan.report)).into_bytes(),
            Err(binary) => binary.into_bytes(),
        });
        if contents.as_ref() != mine {
            plan.changes.insert(name.to_owned(), contents);
        }
    }
    Ok(plan)
}

impl Plan {
    /// The new skeleton with the student's edits, if they merge. Reports what became of them.
    fn merge_edits(
        &mut self,
        origin: &Origin,
        name: &str,
        mine: &[u8],
        new: &[u8],
        scratch: &Path,
    ) -> Result<Option<Vec<u8>>> {
        if mine == new {
            return Ok(None);
        }
        if is_lock_file(name) {
            self.report.push(format!("  replaced  {name}, which is generated; your version is in the backup"));
            return Ok(None);
        }
        let reason = match origin.base(name, new)? {
            None if !origin.stamp.files.contains_key(name) => "this release has a file of the same name",
            None => "merging your edits needs the original file, which is not in your git history",
            Some(base) => match merge::three_way(&base, mine, new, scratch)? {
                Some(merged) if graded_places(name, &merged) == graded_places(name, new) => {
                    self.report.push(format!("  merged    {name}"));
                    return Ok(Some(merged));
                }
                Some(_) => "its markers were changed or removed",
                None => "this release changes the same lines as you did",
            },
        };
        self.keep(name, reason);
        Ok(None)
    }

    fn keep(&mut self, name: &str, reason: &str) {
        self.kept.entry(name.to_owned()).or_insert_with(|| reason.to_owned());
    }
}

impl Graded {
    /// Finds the student's code, and adds the files with code that has no new place to `kept`.
    fn collect(mine: &Files, new: &Files, kept: &mut BTreeMap<String, String>) -> Result<Self> {
        let mut places = BTreeMap::new();
        let earlier_names = new.get(renamed::FILE).map(|it| String::from_utf8_lossy(it)).unwrap_or_default();
        for (file, contents) in new {
            for mut region in markers::regions_in(code_of(file, contents)) {
                renamed::restore(&mut region, &earlier_names);
                places.extend(region.names().map(|name| ((region.tag.clone(), name.clone()), (file, id(&region)))));
            }
        }
        let (mut graded, mut problems) = (Self::default(), Vec::new());
        for (file, contents) in mine {
            if file.ends_with(".rs") && str::from_utf8(contents).is_err() {
                problems.push(format!("{file}: the file is not UTF-8"));
            }
            let code = code_of(file, contents);
            problems.extend(markers::problems_in(code).iter().map(|(line, why)| format!("{file}:{}: {why}", line + 1)));
            let pieces = markers::pieces_of(code);
            for (key @ (tag, name), piece) in pieces.iter().filter(|((tag, name), it)| !markers::is_stub(tag, name, it))
            {
                let Some((_, id)) = places.get(key) else {
                    kept.insert(file.clone(), format!("this release has no exercise {tag} {name}"));
                    continue;
                };
                if graded.exercises.insert(id.clone(), piece.clone()).is_some() {
                    problems.push(format!("{file}: exercise {tag} {name} is written twice"));
                }
            }
            let block = helpers::code_of(code);
            let home = pieces.iter().find_map(|(key, _)| places.get(key)).map(|(home, _)| *home);
            graded.homes.extend(home.map(|home| (file.clone(), home.clone())));
            match home {
                _ if block.is_empty() => {}
                Some(home) => graded.helpers.entry(home.clone()).or_default().push_str(&block),
                None => drop(kept.insert(file.clone(), "its helper block has no place in this release".to_owned())),
            }
        }
        let refusal = || format!("nothing was changed; repair these and try again:\n  {}", problems.join("\n  "));
        if problems.is_empty() { Ok(graded) } else { Err(Error::Usage(refusal())) }
    }

    /// Takes the added imports of the files that the release changes or moves, and returns their remaining skeletons.
    fn extract_imports(&mut self, mine: &Files, new: &Files, origin: &Origin) -> Result<Files> {
        let mut skeletons = Files::new();
        for (name, home) in &self.homes {
            let (edited, released) = (stamp::skeleton(name, &mine[name]), stamp::skeleton(home, &new[home]));
            if origin.stamp.matches(name, &edited) || name == home && origin.stamp.matches(name, &released) {
                continue;
            }
            let Some(base) = origin.base(name, &released)? else { continue };
            if let Some((rest, added)) = imports::extract(code_of(name, &base), code_of(name, &edited)) {
                self.imports.entry(home.clone()).or_default().extend(added);
                skeletons.insert(name.clone(), rest.into_bytes());
            }
        }
        Ok(skeletons)
    }

    /// Puts the student's code into a skeleton. An unwritten exercise is taken from `new`, the release's file.
    fn fill(&self, name: &str, skeleton: String, new: &[u8], report: &mut Vec<String>) -> String {
        let given: BTreeMap<Id, String> = markers::pieces_of(code_of(name, new)).into_iter().collect();
        if given.is_empty() {
            return skeleton;
        }
        let file = Marked { regions: markers::regions_in(&skeleton), text: skeleton };
        let text = file.with(|region| self.exercises.get(&id(region)).or(given.get(&id(region))).cloned());
        let block = self.helpers.get(name).map_or("", String::as_str);
        let text = helpers::appended(helpers::replaced(&text, block), block);
        let (text, dropped) = imports::insert(&text, self.imports.get(name).map_or(&[], Vec::as_slice));
        let reason = "which already imports that name; if yours is another item, import it with `as`";
        report.extend(dropped.iter().map(|import| format!("  dropped   `{import}` from {name}, {reason}")));
        text
    }
}

fn is_lock_file(name: &str) -> bool {
    Path::new(name).ends_with("Cargo.lock")
}

/// Whether a path belongs to a design project's solution or answer that the tree in `work` already has.
fn is_design_work(work: &Path, name: &str) -> bool {
    let is_own = |path: &Path| path.ends_with("solution/src") || path.ends_with("ANSWER.md");
    name.starts_with(design::DIRECTORY) && Path::new(name).ancestors().any(|it| is_own(it) && work.join(it).exists())
}

fn id(region: &Region) -> Id {
    (region.tag.clone(), region.name.clone())
}

/// The text of a Rust file. Other files have no markers, even if they quote one.
fn code_of<'a>(name: &str, contents: &'a [u8]) -> &'a str {
    str::from_utf8(contents).ok().filter(|_| name.ends_with(".rs")).unwrap_or_default()
}

/// A file's exercises, and whether it has a helper block.
fn graded_places(name: &str, contents: &[u8]) -> (BTreeSet<Id>, bool) {
    let code = code_of(name, contents);
    (markers::regions_in(code).iter().map(id).collect(), helpers::lines_of(code).is_some())
}

fn with_line_ends_of(model: Option<&Vec<u8>>, text: String) -> String {
    let first_line = model.and_then(|it| it.split(|byte| *byte == b'\n').next());
    if first_line.is_some_and(|line| line.ends_with(b"\r")) { text.replace('\n', "\r\n") } else { text }
}

fn read<'a>(root: &Path, names: impl Iterator<Item = &'a str>) -> Result<Files> {
    let mut files = Files::new();
    for name in names {
        files.extend(tree::read_if_present(&root.join(name))?.map(|contents| (name.to_owned(), contents)));
    }
    Ok(files)
}

//! `make handout THROUGH=2a`: reduces the full handout to what the projects so far need.
//!
//! `lab/partial/releases.toml` says which files each project adds. Invariant: a release has all files and exercises of
//! the releases before it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::{later, manifests, modules::Modules, ungraded, without_words};
use crate::{
    error::{Error, Result},
    hints::companion,
    hunt,
    labs::{Labs, Project},
    release::{FULL, guided_argument},
    snapshot::Snapshot,
    subset, tree,
};

/// The list of releases, and the Makefile and README of a partial handout.
pub const DIRECTORY: &str = "lab/partial/";

/// `releases.toml`, which explains its keys.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Releases {
    features_off: Vec<String>,
    full_only: Vec<String>,
    /// The most lines of hand-written Rust, by the last project.
    pub limits: BTreeMap<String, usize>,
    project: BTreeMap<String, Additions>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Additions {
    files: Vec<String>,
    targets: Vec<String>,
    features: Vec<String>,
    profiles: Vec<String>,
}

impl Releases {
    /// Reads the file.
    pub fn load() -> Result<Self> {
        tree::read_toml(&format!("{DIRECTORY}releases.toml"))
    }

    /// The same for the tree that has these files.
    fn read(files: &Snapshot) -> Result<Self> {
        let name = format!("{DIRECTORY}releases.toml");
        toml::from_str(files.text(&name)?).map_err(|error| Error::Usage(format!("{name}: {error}")))
    }

    fn of<'a>(&'a self, projects: &'a [Project]) -> impl Iterator<Item = &'a Additions> {
        projects.iter().filter_map(|project| self.project.get(&project.id))
    }

    /// The targets of these projects and then of the full handout, each with the argument that selects its release.
    fn later_targets(&self, projects: &[Project], full_makefile: &str) -> Vec<(String, String)> {
        let mut targets = Vec::new();
        for project in projects {
            let added = self.project.get(&project.id).into_iter().flat_map(|it| it.targets.clone());
            targets.extend(added.chain([project.make_target()]).map(|it| (it, guided_argument(&project.id))));
        }
        targets.extend(later::targets(full_makefile).map(|it| (it.to_owned(), guided_argument(FULL))));
        targets
    }

    /// Whether these projects have a file, if a list decides that. The longest prefix wins.
    fn includes(&self, projects: &[Project], name: &str) -> Option<bool> {
        let lists = self.project.iter().map(|(id, it)| (&it.files, projects.iter().any(|project| project.id == *id)));
        let prefixes =
            lists.chain([(&self.full_only, false)]).flat_map(|(list, has)| list.iter().map(move |it| (it, has)));
        prefixes.filter(|(it, _)| name.starts_with(*it)).max_by_key(|(it, _)| it.len()).map(|(_, has)| has)
    }
}

/// The projects up to `through`, which is a project or a group such as `2a`.
pub fn projects<'a>(labs: &'a Labs, through: &str) -> Result<&'a [Project]> {
    let group = through.to_lowercase();
    let last = labs.projects.iter().rposition(|project| !group.is_empty() && project.id.starts_with(&group));
    let known = || labs.projects.iter().map(|project| project.id.clone()).collect();
    Ok(&labs.projects[..=last.ok_or_else(|| Error::UnknownProject { id: through.to_owned(), known: known() })?])
}

/// The position of the project `from`, or of the first project of that group.
pub fn first_of(labs: &Labs, from: &str) -> Result<usize> {
    let up_to_last = projects(labs, from)?;
    Ok(up_to_last.iter().take_while(|project| !project.id.starts_with(&from.to_lowercase())).count())
}

/// Reduces `files`, the full handout with its solution, to the release of `projects`.
pub fn reduce(files: &mut Snapshot, labs: &Labs, projects: &[Project]) -> Result<()> {
    let (releases, later) = (Releases::read(files)?, &labs.projects[projects.len()..]);
    let targets: Vec<_> = releases.of(later).flat_map(|it| &it.targets).map(|it| format!(".PHONY: {it}\n")).collect();
    let makefile = without_words(files.text(&format!("{DIRECTORY}Makefile"))?, &targets);
    let makefile = later::with_rules(&makefile, &releases.later_targets(later, files.text("Makefile")?));
    let ids: Vec<String> = projects.iter().map(|project| project.id.to_uppercase()).collect();
    let readme = files.text(&format!("{DIRECTORY}README.md"))?.replace("](../../", "](");
    files.texts.insert("Makefile".to_owned(), makefile);
    files.texts.insert("README.md".to_owned(), readme.replace("{projects}", &ids.join(", ")));
    files.edit("labs.toml", |text| manifests::labs(text, later))?;
    files.edit(".cargo/config.toml", |text| {
        Ok(without_words(&text.replace("--bin xtask --features upkeep", "-p xtask"), &["ROCKSDB_".to_owned()]))
    })?;

    let types = ungraded::types(files.texts.iter().filter(|(name, _)| name.ends_with(".rs")).map(|(_, code)| code));
    let includes = |name: &str| releases.includes(projects, companion::chapter_of(name).as_deref().unwrap_or(name));
    let is_chapter = |page: &str| page.starts_with("docs/lab/") || companion::chapter_of(page).is_some();
    let pages = linked(files, "docs/", |page| is_chapter(page) && includes(page) == Some(true));
    let pictures = linked(files, "docs/pictures/", |page| includes(page).unwrap_or(pages.contains(page)));
    files.retain(|name| includes(name).unwrap_or(pages.contains(name) || pictures.contains(name)));

    let graded = projects.iter().flat_map(|project| &project.tests).map(|test| test.name.clone());
    let graded = graded.chain([hunt::workload::TEST.to_owned()]).collect();
    let off = &Vec::from_iter(releases.of(later).flat_map(|it| &it.features).chain(&releases.features_off).cloned());
    let mut kept = BTreeMap::new();
    for directory in files.texts.keys().filter_map(|name| name.strip_suffix("/Cargo.toml")) {
        let mut modules = Modules { available: &files.texts, off, found: BTreeMap::new() };
        for name in files.texts.keys() {
            if let Some(path) = name.strip_prefix(&format!("{directory}/")).filter(|it| is_target(it, projects)) {
                modules.add(name, true, path.starts_with("tests/"))?;
            }
        }
        let code = ungraded::remove(&modules.found, &graded, &types)?;
        let manifest = manifests::package(directory, &code, &files.texts, off)?;
        kept.extend(code.into_iter().chain([(format!("{directory}/Cargo.toml"), manifest)]));
    }
    // The data of ungraded tests goes with them.
    let is_test_data = |name: &str| name.contains("/tests/") || name.ends_with(".seeds");
    files.retain(|name| !name.ends_with(".rs") && !is_test_data(name));
    files.texts.extend(kept);
    let profiles: Vec<&String> = releases.of(projects).flat_map(|it| &it.profiles).collect();
    files.texts.insert("Cargo.toml".to_owned(), manifests::workspace(&files.texts, &profiles)?);
    Ok(())
}

/// Whether a path in a package is the root of a library, a program, an example, or a test target of these projects.
fn is_target(path: &str, projects: &[Project]) -> bool {
    let stem = path.strip_suffix("/main.rs").or_else(|| path.strip_suffix(".rs")).unwrap_or_default();
    let mut arguments = projects.iter().flat_map(|project| project.cargo.windows(2).chain(project.cluster.windows(2)));
    match stem.rsplit_once('/') {
        Some(("tests", name)) => arguments.any(|pair| pair == ["--test", name]),
        Some(("src/bin" | "examples", _)) => true,
        _ => ["build", "src", "src/lib"].contains(&stem),
    }
}

/// The files below `directory` that the chosen pages link to.
fn linked(files: &Snapshot, directory: &str, is_chosen: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let pages = files.texts.iter().filter(|(name, _)| name.ends_with(".md") && is_chosen(name));
    pages.flat_map(|(name, page)| subset::links(name, page)).filter(|name| name.starts_with(directory)).collect()
}

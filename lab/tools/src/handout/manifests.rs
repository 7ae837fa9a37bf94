//! Prunes the TOML files of a partial handout, and keeps their comments and order.

use std::collections::{BTreeMap, BTreeSet};

use toml_edit::{Array, DocumentMut, Item, Table, TableLike};

use super::conditions;
use crate::{
    error::{Error, Result},
    labs::Project,
    subset,
};

const DEPENDENCIES: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

type Texts = BTreeMap<String, String>;

fn parse(name: &str, text: &str) -> Result<DocumentMut> {
    text.parse().map_err(|error| Error::Usage(format!("{name}: {error}")))
}

/// The table at a path of keys, if there is one.
fn table<'a>(parent: &'a mut Item, path: &[&str]) -> Option<&'a mut dyn TableLike> {
    path.iter().try_fold(parent.as_table_like_mut()?, |table, key| table.get_mut(key)?.as_table_like_mut())
}

fn retain(parent: &mut Item, path: &[&str], mut keep: impl FnMut(&str, &mut Item) -> bool) {
    let Some(table) = table(parent, path) else { return };
    let gone: Vec<_> =
        table.iter_mut().filter_map(|(key, it)| (!keep(&key, it)).then(|| key.get().to_owned())).collect();
    gone.iter().for_each(|key| drop(table.remove(key)));
}

fn retain_strings(list: &mut Item, keep: impl Fn(&str) -> bool) {
    list.as_array_mut().into_iter().for_each(|list| list.retain(|it| it.as_str().is_some_and(&keep)));
}

/// Whether a dependency in the manifest `name` is on a package of the tree that is not handed out.
fn is_missing(name: &str, dependency: &Item, files: &Texts) -> bool {
    let path = dependency.get("path").and_then(Item::as_str);
    path.is_some_and(|path| !files.contains_key(&subset::resolve(name, &format!("{path}/Cargo.toml"))))
}

/// The manifest of the package in `directory`, whose remaining source is `code`, without unused targets, features and
/// dependencies.
pub fn package(directory: &str, code: &Texts, files: &Texts, off: &[String]) -> Result<String> {
    let name = format!("{directory}/Cargo.toml");
    let (mut manifest, workspace) = (parse(&name, &files[&name])?, parse("Cargo.toml", &files["Cargo.toml"])?);
    for (kind, place) in [("bin", "src/bin"), ("test", "tests"), ("bench", "benches"), ("example", "examples")] {
        let Some(targets) = manifest.get_mut(kind).and_then(Item::as_array_of_tables_mut) else { continue };
        targets.retain(|target| {
            let [name, path] = ["name", "path"].map(|key| target.get(key).and_then(Item::as_str).unwrap_or_default());
            let paths = [path.to_owned(), format!("{place}/{name}.rs"), format!("{place}/{name}/main.rs")];
            paths.iter().any(|path| code.contains_key(&format!("{directory}/{path}")))
        });
    }
    let is_on = |feature: &str| !off.iter().any(|it| Some(it.as_str()) == feature.rsplit('/').next());
    let mut enabled = String::new();
    retain(manifest.as_item_mut(), &["features"], |feature, list| {
        retain_strings(list, is_on);
        enabled.extend(is_on(feature).then(|| list.to_string()));
        is_on(feature)
    });
    let keep = |package: &str, dependency: &mut Item| {
        let identifier = package.replace('-', "_");
        let uses = [format!("{identifier}::"), format!("use {identifier}"), format!("use ::{identifier}")];
        let is_named = code.values().any(|text| uses.iter().any(|it| text.contains(it)));
        let is_enabled = enabled.contains(&format!("dep:{package}\"")) || enabled.contains(&format!("\"{package}/"));
        let shared = workspace["workspace"]["dependencies"].get(package);
        (is_enabled || is_named && dependency.get("optional").is_none())
            && !is_missing(&name, dependency, files)
            && !shared.is_some_and(|it| is_missing("Cargo.toml", it, files))
    };
    let prune = |parent: &mut Item| {
        DEPENDENCIES.iter().for_each(|kind| retain(parent, &[kind], keep));
        retain(parent, &[], |_, it| !it.as_table().is_some_and(|table| table.is_empty()));
    };
    retain(manifest.as_item_mut(), &["target"], |condition, tables| {
        let applies = syn::parse_str(condition).ok().and_then(|it| conditions::evaluate(&it, off)) != Some(false);
        if applies {
            prune(tables);
        }
        applies
    });
    prune(manifest.as_item_mut());
    if directory == "test-raftstore" {
        // In the early handouts, only a test uses mimalloc.
        manifest["lints"]["cargo"] = Item::Table(Table::from_iter([("unused_dependencies", "allow")]));
    }
    Ok(manifest.to_string())
}

/// A manifest whose features are empty, without optional dependencies and dev-dependencies.
pub fn without_features(name: &str, text: &str) -> Result<String> {
    let mut manifest = parse(name, text)?;
    for (_, list) in table(manifest.as_item_mut(), &["features"]).into_iter().flat_map(|it| it.iter_mut()) {
        retain_strings(list, |_| false);
    }
    let prune = |parent: &mut Item| {
        retain(parent, &[], |key, _| key != "dev-dependencies");
        for kind in DEPENDENCIES {
            retain(parent, &[kind], |_, it| it.get("optional").is_none());
        }
    };
    table(manifest.as_item_mut(), &["target"]).into_iter().flat_map(|it| it.iter_mut()).for_each(|(_, it)| prune(it));
    prune(manifest.as_item_mut());
    Ok(manifest.to_string())
}

/// The workspace's manifest with only the members among `files`, and these `profiles`.
pub fn workspace(files: &Texts, profiles: &[&String]) -> Result<String> {
    let mut manifest = parse("Cargo.toml", &files["Cargo.toml"])?;
    let top = manifest.as_item_mut();
    retain_strings(&mut top["workspace"]["members"], |path| files.contains_key(&format!("{path}/Cargo.toml")));
    retain(top, &["workspace"], |key, _| key != "exclude" && key != "default-members");
    retain(top, &["profile"], |name, _| profiles.iter().any(|it| *it == name));
    Ok(manifest.to_string())
}

/// Removes the workspace's dependencies that no package among `files` inherits, of which cargo would warn.
pub(crate) fn remove_unused_dependencies(files: &mut Texts) -> Result<()> {
    let mut inherited = BTreeSet::new();
    for (name, text) in files.iter().filter(|(name, _)| name.ends_with("/Cargo.toml")) {
        let manifest = parse(name, text)?;
        let targets = manifest.get("target").and_then(Item::as_table_like).into_iter().flat_map(|it| it.iter());
        let parents = targets.map(|(_, tables)| tables).chain([manifest.as_item()]);
        let tables = parents.flat_map(|parent| DEPENDENCIES.map(|kind| parent.get(kind)?.as_table_like())).flatten();
        let dependencies = tables.flat_map(|table| table.iter()).filter(|(_, it)| it.get("workspace").is_some());
        inherited.extend(dependencies.map(|(package, _)| package.to_owned()));
    }
    let Some(text) = files.get_mut("Cargo.toml") else { return Ok(()) };
    let mut manifest = parse("Cargo.toml", text)?;
    retain(manifest.as_item_mut(), &["workspace", "dependencies"], |package, _| inherited.contains(package));
    *text = manifest.to_string();
    Ok(())
}

/// The workspace's manifest without the profile settings of packages that `lock` lacks, of which cargo would warn.
pub fn without_unused_overrides(manifest: &str, lock: &str) -> Result<String> {
    let mut manifest = parse("Cargo.toml", manifest)?;
    let is_locked = |spec: &str| {
        let (name, version) = spec.split_once('@').unwrap_or((spec, ""));
        spec == "*" || lock.contains(&format!("name = \"{name}\"\nversion = \"{version}"))
    };
    for (_, profile) in table(manifest.as_item_mut(), &["profile"]).into_iter().flat_map(|it| it.iter_mut()) {
        retain(profile, &["package"], |spec, _| is_locked(spec));
    }
    Ok(manifest.to_string())
}

/// `labs.toml` with only the ids of the `later` projects.
pub fn labs(text: &str, later: &[Project]) -> Result<String> {
    let mut labs = parse("labs.toml", text)?;
    if let Some(projects) = labs["project"].as_array_of_tables_mut() {
        projects.retain(|project| later.iter().all(|it| project["id"].as_str() != Some(&it.id)));
    }
    labs.remove("handout");
    let later = Array::from_iter(later.iter().map(|project| &project.id));
    Ok(format!("# The graded tests of this release, and the projects of later ones.\nlater = {later}\n{labs}"))
}

//! Removes the test code of a package that no graded test needs.
//!
//! Starting at the graded tests, an item stays if an item that stays mentions its name. Names are not resolved, so
//! this can keep too much. `make check-handouts` shows that it keeps enough.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use syn::{Attribute, ImplItem, Item, UseTree, Visibility};

use super::{
    cuts::{self, Cuts, range},
    modules::{Module, is_for_tests},
};
use crate::error::Result;

type Names = BTreeSet<String>;

/// When a unit stays.
enum Need {
    /// It is a test, or a macro call that defines tests; it stays if it is graded.
    Test(bool),
    /// If its name is mentioned: anywhere if it is public, and otherwise in its file or a module below.
    Named { name: String, is_public: bool },
    /// It imports this name, and stays if that is mentioned and its module stays.
    Import { name: String, is_public: bool },
    /// It implements a trait for this type, and stays with the type, or with its module if tests do not define that.
    Implements(String),
    /// If its module stays.
    WithParent,
    /// It is a module or an `impl` block, and stays if something in it does.
    WithChild,
}

/// A part of the test code that stays or goes as a whole.
struct Unit<'a> {
    file: &'a str,
    range: Range<usize>,
    parent: Option<usize>,
    need: Need,
    mentions: Names,
    stays: bool,
}

struct Sweep<'a> {
    modules: &'a BTreeMap<String, Module>,
    graded: &'a Names,
    /// Names that are certainly not traits. An import of a trait is needed without being mentioned.
    types: &'a Names,
    units: Vec<Unit<'a>>,
    imports: Vec<(&'a str, syn::ItemUse)>,
}

/// The source of the files that stay, given the names of the `graded` tests and of the workspace's `types`.
pub fn remove(modules: &BTreeMap<String, Module>, graded: &Names, types: &Names) -> Result<BTreeMap<String, String>> {
    let mut sweep = Sweep { modules, graded, types, units: Vec::new(), imports: Vec::new() };
    let mut files = BTreeMap::new();
    for (name, module) in modules {
        let whole = sweep.push(name, 0..0, None, Need::WithChild);
        sweep.units[whole].stays = !module.is_test;
        files.insert(name, whole);
    }
    let mut declarations = Vec::new();
    for (name, module) in modules.iter().filter(|(_, it)| it.is_test || it.code.contains("(test")) {
        for item in cuts::parse(name, &module.code)?.items {
            if module.is_test || is_for_tests(describe(&item).0) {
                sweep.add(name, item, files[name], &mut declarations);
            }
        }
    }
    let declarations: Vec<_> = declarations.into_iter().map(|(unit, file)| (unit, files[file])).collect();
    sweep.mark(&declarations);
    let staying = files.into_iter().filter(|(_, whole)| sweep.units[*whole].stays);
    Ok(staying.map(|(name, _)| (name.clone(), sweep.remaining(name))).collect())
}

impl<'a> Sweep<'a> {
    fn push(&mut self, file: &'a str, range: Range<usize>, parent: Option<usize>, need: Need) -> usize {
        let code = &self.modules[file].code[range.clone()];
        let own = if matches!(need, Need::WithChild) { code.split('{').next().unwrap_or(code) } else { code };
        self.units.push(Unit { file, range, parent, need, mentions: identifiers(own), stays: false });
        self.units.len() - 1
    }

    /// Adds the units of an item. `declarations` gets the unit and the file of each `mod x;`.
    fn add(&mut self, file: &'a str, item: Item, parent: usize, declarations: &mut Vec<(usize, &'a String)>) {
        let (bytes, parent) = (range(&item), Some(parent));
        let need = match item {
            Item::Use(import) => return self.add_import(file, import, parent),
            Item::Mod(module) => {
                let unit = self.push(file, bytes, parent, Need::WithChild);
                match module.content {
                    Some((_, items)) => items.into_iter().for_each(|it| self.add(file, it, unit, declarations)),
                    None => declarations.push((unit, &self.modules[file].children[&module.ident.to_string()])),
                }
                return;
            }
            Item::Impl(block) if block.trait_.is_none() => {
                let unit = self.push(file, bytes, parent, Need::WithChild);
                self.units[unit].need = Need::Implements(type_name(&block.self_ty));
                for inner in &block.items {
                    let need = match inner {
                        ImplItem::Fn(method) => named(&method.sig.ident, &method.vis),
                        ImplItem::Const(constant) => named(&constant.ident, &constant.vis),
                        _ => Need::WithParent,
                    };
                    self.push(file, range(inner), Some(unit), need);
                }
                return;
            }
            Item::Impl(block) => Need::Implements(type_name(&block.self_ty)),
            Item::Macro(syn::ItemMacro { ident: Some(name), .. }) => {
                Need::Named { name: name.to_string(), is_public: true }
            }
            Item::Macro(call) if call.mac.path.is_ident("thread_local") => Need::WithParent,
            Item::Macro(call) => Need::Test(!identifiers(&call.mac.tokens.to_string()).is_disjoint(self.graded)),
            other => match describe(&other) {
                (attributes, Some((name, _))) if has(attributes, "test") => {
                    Need::Test(self.graded.contains(&name.to_string()))
                }
                (attributes, Some((name, visibility))) if !has(attributes, "global_allocator") => {
                    named(name, visibility)
                }
                _ => Need::WithParent,
            },
        };
        self.push(file, bytes, parent, need);
    }

    fn add_import(&mut self, file: &'a str, import: syn::ItemUse, parent: Option<usize>) {
        let is_public = !matches!(import.vis, Visibility::Inherited);
        Cuts::new("").imports(&import, &mut |path, leaf| {
            let last = path.last().cloned().unwrap_or_default();
            let is_camel_case = last.starts_with(char::is_uppercase) && last.contains(char::is_lowercase);
            let is_foreign = path.first().is_some_and(|first| first == "std" || first == "prost");
            let need = match leaf {
                UseTree::Glob(_) => Need::WithParent,
                _ if is_camel_case && (is_foreign || !self.types.contains(&last)) => Need::WithParent,
                UseTree::Rename(it) => Need::Import { name: it.rename.to_string(), is_public },
                _ => Need::Import { name: last, is_public },
            };
            let mentions = path.iter().cloned().collect();
            self.units.push(Unit { file, range: range(leaf), parent, need, mentions, stays: false });
            false
        });
        self.imports.push((file, import));
    }

    /// Marks units until no more have to stay. `declarations` pairs each `mod x;` with the unit of its file.
    fn mark(&mut self, declarations: &[(usize, usize)]) {
        let mut mentioned: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        loop {
            let declared = declarations.iter().filter(|(_, file)| self.units[*file].stays).map(|(unit, _)| *unit);
            let parents = self.units.iter().filter(|it| it.stays).filter_map(|it| it.parent);
            let needed = (0..self.units.len()).filter(|at| !self.units[*at].stays && self.is_needed(*at, &mentioned));
            let added: Vec<_> = declared.chain(parents).chain(needed).filter(|at| !self.units[*at].stays).collect();
            if added.is_empty() {
                return;
            }
            for at in added {
                let unit = &mut self.units[at];
                unit.stays = true;
                for name in std::mem::take(&mut unit.mentions) {
                    mentioned.entry(name).or_default().insert(unit.file);
                }
            }
        }
    }

    fn is_needed(&self, at: usize, mentioned: &BTreeMap<String, BTreeSet<&str>>) -> bool {
        let unit = &self.units[at];
        let parent = unit.parent.map(|parent| &self.units[parent]);
        let parent_stays = parent.is_some_and(|it| it.stays);
        let is_mentioned = |name: &String, is_public: bool| {
            mentioned.get(name).into_iter().flatten().any(|file| is_public || self.contains(unit.file, file))
        };
        match &unit.need {
            Need::Test(is_graded) => *is_graded,
            Need::Named { name, is_public } => {
                is_mentioned(name, *is_public)
                    && match parent.map(|it| &it.need) {
                        Some(Need::Implements(owner)) => self.type_stays(owner, unit.file) != Some(false),
                        _ => parent_stays || self.is_imported(unit, mentioned),
                    }
            }
            Need::Import { name, is_public } => parent_stays && is_mentioned(name, *is_public),
            Need::Implements(_) if self.units.get(at + 1).is_some_and(|next| next.parent == Some(at)) => false,
            Need::Implements(owner) => parent_stays && self.type_stays(owner, unit.file) != Some(false),
            Need::WithParent => parent_stays,
            Need::WithChild => false,
        }
    }

    /// Whether the code that stays names the module of a unit's file.
    fn is_imported(&self, unit: &Unit, mentioned: &BTreeMap<String, BTreeSet<&str>>) -> bool {
        let mut declared = self.modules.values().flat_map(|module| &module.children);
        declared.any(|(name, file)| file == unit.file && mentioned.contains_key(name))
    }

    /// Whether the type that `file` calls `owner` stays, if the tests define it.
    fn type_stays(&self, owner: &str, file: &str) -> Option<bool> {
        let defines = |it: &&Unit| match &it.need {
            Need::Named { name, is_public } => name == owner && (*is_public || self.contains(it.file, file)),
            _ => false,
        };
        self.units.iter().filter(defines).max_by_key(|it| (it.file == file, it.stays)).map(|it| it.stays)
    }

    /// Whether `inner` is the file `outer`, or a module below it.
    fn contains(&self, outer: &str, inner: &str) -> bool {
        outer == inner || self.modules[outer].children.values().any(|child| self.contains(child, inner))
    }

    fn remaining(&self, file: &str) -> String {
        let mut cuts = Cuts::new(&self.modules[file].code);
        let dead: Vec<_> = self.units.iter().filter(|it| it.file == file && !it.stays).map(|it| &it.range).collect();
        dead.iter().for_each(|bytes| cuts.node((*bytes).clone()));
        for (_, import) in self.imports.iter().filter(|(name, _)| *name == file) {
            cuts.imports(import, &mut |_, leaf| dead.contains(&&range(leaf)));
        }
        cuts.apply()
    }
}

/// An item's attributes, and the name that it defines.
fn describe(item: &Item) -> (&[Attribute], Option<(&syn::Ident, &Visibility)>) {
    match item {
        Item::Const(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Enum(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Fn(it) => (&it.attrs, Some((&it.sig.ident, &it.vis))),
        Item::Static(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Struct(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Trait(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Type(it) => (&it.attrs, Some((&it.ident, &it.vis))),
        Item::Impl(it) => (&it.attrs, None),
        Item::Mod(it) => (&it.attrs, None),
        Item::Use(it) => (&it.attrs, None),
        _ => (&[], None),
    }
}

fn named(name: &syn::Ident, visibility: &Visibility) -> Need {
    Need::Named { name: name.to_string(), is_public: !matches!(visibility, Visibility::Inherited) }
}

fn has(attributes: &[Attribute], name: &str) -> bool {
    attributes.iter().any(|it| it.path().segments.last().is_some_and(|last| last.ident == name))
}

fn type_name(of: &syn::Type) -> String {
    let syn::Type::Path(of) = of else { return String::new() };
    of.path.segments.last().map(|last| last.ident.to_string()).unwrap_or_default()
}

/// The words of the code outside comment lines. Strings count, because a format string can name a constant.
fn identifiers(code: &str) -> Names {
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    lines.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && c != '_')).map(str::to_owned).collect()
}

/// The names that these files define as a struct, an enum or an alias, and never as a trait.
pub fn types<'a>(files: impl Iterator<Item = &'a String>) -> Names {
    let (mut types, mut traits) = (Names::new(), Names::new());
    for line in files.flat_map(|code| code.lines()) {
        let mut words = line.trim_start().split([' ', '<', '(', ':', ';']);
        match words.find(|word| !["pub", "crate)", "super)"].contains(word)) {
            Some("struct" | "enum" | "type") => types.extend(words.next().map(str::to_owned)),
            Some("trait") => traits.extend(words.next().map(str::to_owned)),
            _ => {}
        }
    }
    &types - &traits
}

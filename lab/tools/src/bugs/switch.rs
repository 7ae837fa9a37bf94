//! Compiles many bugs into one copy of the code, so that trying one costs no compilation.
//!
//! Each function that a bug edits becomes a `match` over its versions. The variable [`MISTAKE`] names the bug whose
//! versions run, and each function reads it once.
//!
//! Invariants: without the variable, the copy behaves like the correct code. With it, the copy behaves like the code
//! with that bug alone. A bug that changes any code outside the bodies of functions is not switched at all.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use syn::visit::Visit;

use super::Texts;
use crate::error::{Error, Result};

/// The variable that selects a bug by its name.
pub const MISTAKE: &str = "MISTAKE";
/// Starts the comment above each version, by which a compiler's error is traced to its bug.
const LABEL: &str = "// version: ";

/// One version of some statements.
pub(crate) struct Version {
    /// The Rust expression that selects it.
    pub condition: String,
    pub code: String,
}

impl Version {
    /// The version of the bug with this name.
    pub fn of_bug(name: &str, code: &str) -> Self {
        Self { condition: format!("{} == {name:?}", value_of(MISTAKE)), code: code.to_owned() }
    }
}

/// The Rust expression for the value of an environment variable.
pub(crate) fn value_of(variable: &str) -> String {
    format!("std::env::var({variable:?}).unwrap_or_default()")
}

/// A block that runs the first version whose condition holds, or else `default`.
pub(crate) fn select(versions: &[Version], default: &str) -> String {
    let conditions: String = versions.iter().map(|it| format!("{}, ", it.condition)).collect();
    let mut arms = String::new();
    for (number, Version { condition, code }) in versions.iter().enumerate() {
        arms += &format!("{LABEL}{condition}\nSome({number}) => {{\n{code}\n}}\n");
    }
    format!(
        "{{\nstatic SWITCHED_VERSION: std::sync::OnceLock<Option<usize>> = std::sync::OnceLock::new();\n\
         match SWITCHED_VERSION.get_or_init(|| [{conditions}].iter().position(|it| *it)) {{\n\
         {arms}{LABEL}default\n_ => {{\n{default}\n}}\n}}\n}}"
    )
}

/// Code with bugs that are selected at run time.
pub struct Switched {
    files: Texts,
    separate: BTreeSet<String>,
}

impl Switched {
    /// Combines `correct` with these bugs, each as its name and the files that it changes.
    pub fn new<'a>(correct: &Texts, bugs: impl IntoIterator<Item = (&'a str, &'a Texts)>) -> Result<Self> {
        let (mut outlines, mut names, mut separate) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for (name, changed) in bugs {
            if !names.insert(name) {
                return Err(Error::Usage(format!("two bugs are called `{name}`; rename one")));
            }
            let mut edited = Vec::new();
            for (file, code) in changed {
                let unparsable = |error| Error::Usage(format!("{name}: {file} is not valid Rust: {error}"));
                if !outlines.contains_key(file) {
                    outlines.insert(file, Outline::of(&correct[file]).map_err(unparsable)?);
                }
                edited.push((file, Outline::of(code).map_err(unparsable)?));
            }
            if edited.iter().any(|(file, outline)| outline.fixed_code().ne(outlines[file].fixed_code())) {
                separate.insert(name.to_owned());
                continue;
            }
            for (file, outline) in edited {
                outlines.entry(file).and_modify(|correct| correct.add_versions(name, &outline));
            }
        }
        let files = outlines.into_iter().map(|(file, outline)| (file.clone(), outline.render())).collect();
        Ok(Self { files, separate })
    }

    /// Every file that a bug changes.
    pub fn files(&self) -> &Texts {
        &self.files
    }

    /// Whether [`MISTAKE`] selects this bug. Otherwise it needs a build of its own.
    pub fn has(&self, name: &str) -> bool {
        !self.separate.contains(name)
    }

    /// If the error is the compiler's, and in the versions of some bugs, one that names them.
    pub fn blame(&self, error: Error) -> Error {
        let Error::DoesNotCompile { errors } = &error else { return error };
        let bug_at = |line: &str| {
            let mut place = line.trim_start().strip_prefix("--> ")?.split(':');
            let (code, number) = (self.files.get(place.next()?)?, place.next()?.parse().ok()?);
            let label = code.lines().take(number).filter(|line| line.starts_with(LABEL)).last()?;
            Some(label.split_once(" == ")?.1)
        };
        let names = Vec::from_iter(BTreeSet::from_iter(errors.lines().filter_map(bug_at))).join(", ");
        if names.is_empty() { error } else { Error::Usage(format!("these bugs do not compile; repair them: {names}")) }
    }
}

/// A file, cut at the bodies that can be switched.
struct Outline<'a> {
    /// The text before each body, and after the last.
    between: Vec<&'a str>,
    /// The statements of each body, and their other versions.
    bodies: Vec<(&'a str, Vec<Version>)>,
}

impl<'a> Outline<'a> {
    fn of(code: &'a str) -> syn::Result<Self> {
        let mut finder = Bodies::default();
        finder.visit_file(&syn::parse_file(code)?);
        let (mut outline, mut next) = (Self { between: Vec::new(), bodies: Vec::new() }, 0);
        for body in finder.0 {
            outline.between.push(&code[next..body.start]);
            next = body.end;
            outline.bodies.push((&code[body], Vec::new()));
        }
        outline.between.push(&code[next..]);
        Ok(outline)
    }

    /// The lines outside the bodies. A hunt may also rewrite a comment there, which would give its bug away.
    fn fixed_code(&self) -> impl Iterator<Item = &str> {
        self.between.iter().flat_map(|text| text.lines()).filter(|line| !line.trim_start().starts_with("//"))
    }

    fn add_versions(&mut self, bug: &str, edited: &Outline) {
        for ((correct, versions), (code, _)) in self.bodies.iter_mut().zip(&edited.bodies) {
            versions.extend((correct != code).then(|| Version::of_bug(bug, code)));
        }
    }

    fn render(&self) -> String {
        let mut code = self.between[0].to_owned();
        for ((correct, versions), after) in self.bodies.iter().zip(&self.between[1..]) {
            code += &if versions.is_empty() { (*correct).to_owned() } else { select(versions, correct) };
            code += after;
        }
        code
    }
}

/// The byte ranges between the braces of the outermost functions that can be switched, in order.
#[derive(Default)]
struct Bodies(Vec<Range<usize>>);

impl Bodies {
    fn add(&mut self, signature: &syn::Signature, body: &syn::Block) {
        // A `const fn` cannot read a variable, and each version of an `impl Trait` would have a type of its own.
        let mut result = OpaqueType(false);
        result.visit_return_type(&signature.output);
        if signature.constness.is_none() && !result.0 {
            let braces = body.brace_token.span;
            self.0.push(braces.open().byte_range().end..braces.close().byte_range().start);
        }
    }
}

impl Visit<'_> for Bodies {
    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.add(&function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, method: &syn::ImplItemFn) {
        self.add(&method.sig, &method.block);
    }

    fn visit_trait_item_fn(&mut self, method: &syn::TraitItemFn) {
        method.default.iter().for_each(|body| self.add(&method.sig, body));
    }
}

/// Whether a type contains `impl Trait`.
struct OpaqueType(bool);

impl Visit<'_> for OpaqueType {
    fn visit_type_impl_trait(&mut self, _: &syn::TypeImplTrait) {
        self.0 = true;
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::tree;

    const CORRECT: &str = "/// Grüße 7\nconst A: u8 = 1;\nconst fn b() -> u8 { 2 }\nfn c() -> impl Fn() -> u8 { || 3 }\n\
        trait T { fn d(&self) -> u8 { 4 } fn e(&self) -> u8; }\n\
        impl T for () { fn e(&self) -> u8 { fn inner() -> u8 { 5 } inner() } }\n\
        fn main() { print!(\"{A}{}{}{}{}{}\", b(), c()(), ().d(), ().e(), 6); }";

    /// Each bug is named after the digits that it replaces.
    fn switched(bugs: &[(&str, &str)]) -> Switched {
        let file = |code: String| Texts::from([("main.rs".to_owned(), code)]);
        let edited = |digits: &str, wrong| file(CORRECT.replace(|it| digits.contains(it), wrong));
        let bugs = Vec::from_iter(bugs.iter().map(|(digits, wrong)| (*digits, edited(digits, wrong))));
        Switched::new(&file(CORRECT.to_owned()), bugs.iter().map(|(name, files)| (*name, files))).unwrap()
    }

    /// The directory with the program `main`, and the compiler's errors.
    fn compile(switched: &Switched) -> (tempfile::TempDir, String) {
        let directory = tempfile::tempdir().unwrap();
        tree::write(&directory.path().join("main.rs"), &switched.files()["main.rs"]).unwrap();
        let output = Command::new("rustc").current_dir(&directory).args(["--edition=2024", "main.rs"]).output();
        (directory, String::from_utf8(output.unwrap().stderr).unwrap())
    }

    #[test]
    fn the_variable_selects_all_edits_of_one_bug_or_none() {
        let names = ["", "1", "2", "3", "4", "5", "467", "16"];
        let switched = switched(&names.map(|digits| (digits, "0"))[1..]);
        assert_eq!(Vec::from_iter(names.into_iter().filter(|name| !switched.has(name))), ["1", "2", "3", "16"]);
        let (directory, errors) = compile(&switched);
        assert_eq!(errors, "");
        let run = |name| Command::new(directory.path().join("main")).env(MISTAKE, name).output().unwrap().stdout;
        let printed = names.map(|name| String::from_utf8(run(name)).unwrap());
        assert_eq!(printed, ["123456", "123456", "123456", "123456", "123056", "123406", "123050", "123456"]);
    }

    #[test]
    fn two_switches_fit_into_one_block() {
        let switch = select(&[Version::of_bug("bug", "drop(0);")], "drop(1);");
        let files = Texts::from([("main.rs".to_owned(), format!("fn main() {{ {switch} {switch} }}"))]);
        assert!(!compile(&Switched { files, separate: BTreeSet::new() }).1.contains("error"));
    }

    #[test]
    fn a_compiler_error_names_its_bug() {
        let switched = switched(&[("4", "0"), ("46", "missing"), ("6", "0")]);
        let error = switched.blame(Error::DoesNotCompile { errors: compile(&switched).1 });
        assert_eq!(error.to_string(), "these bugs do not compile; repair them: \"46\"");
    }
}

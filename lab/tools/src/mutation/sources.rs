//! The code that is mutated: the exercises of a guided project, or every function of a design project's reference.

use std::collections::BTreeMap;

use syn::{ImplItem, Item, spanned::Spanned};

use crate::{
    design::{Solution, check::rules},
    error::{Error, Result},
    labs::{Labs, Project},
    markers::{Markers, Region, tag_of},
    tree,
};

/// A file with code to mutate.
pub struct Source {
    /// Its path, relative to the root of the tree.
    pub name: String,
    pub text: String,
    /// The code lies between the lines `begin` and `end` of each.
    pub regions: Vec<Region>,
}

/// The files of these projects.
pub fn of(labs: &Labs, projects: &[&Project]) -> Result<Vec<Source>> {
    let (markers, mut sources) = (Markers::load(labs)?, Vec::new());
    for (name, file) in markers.names().zip(markers.files()) {
        let mut regions = file.regions.clone();
        regions.retain(|region| projects.iter().any(|project| tag_of(project) == region.tag));
        sources.push(Source { name: name.to_owned(), text: file.text.clone(), regions });
    }
    for project in projects.iter().filter(|project| project.is_design()) {
        let package = own_crate(project).ok_or_else(|| {
            Error::Usage(format!("{} has no solution of its own; name the project whose crate it tests", project.id))
        })?;
        for (file, text) in Solution::read(tree::root(), package).map_err(Error::Usage)?.0 {
            let name = format!("{package}/{file}");
            let module = file.trim_start_matches("src/").trim_end_matches(".rs").replace('/', "::");
            let regions = functions(&text, &tag_of(project), &module).map_err(|error| unparsable(&name, &error))?;
            sources.push(Source { name, text, regions });
        }
    }
    sources.retain(|source| !source.regions.is_empty());
    Ok(sources)
}

/// The directory of the crate that students write for this design project.
pub fn own_crate(project: &Project) -> Option<&String> {
    project.solution.as_ref().filter(|_| rules::apply_to(project))
}

/// The error for a file that is not valid Rust.
pub fn unparsable(name: &str, error: &syn::Error) -> Error {
    Error::Usage(format!("{name}:{}: {error}", error.span().start().line))
}

/// A region for each function and method, named like `log::append`.
fn functions(text: &str, tag: &str, module: &str) -> syn::Result<Vec<Region>> {
    let (mut regions, mut seen) = (Vec::new(), BTreeMap::new());
    let mut add = |signature: &syn::Signature, body: &syn::Block| {
        let name = format!("{module}::{}", signature.ident);
        let count = *seen.entry(name.clone()).and_modify(|count| *count += 1).or_insert(1);
        let name = if count == 1 { name } else { format!("{name} #{count}") };
        // A span counts lines from 1, and a region from 0.
        let (begin, end) = (signature.span().start().line.saturating_sub(2), body.span().end().line);
        regions.push(Region { tag: tag.to_owned(), name, begin, end, ..Region::default() });
    };
    for item in syn::parse_file(text)?.items {
        match item {
            Item::Fn(function) => add(&function.sig, &function.block),
            Item::Impl(block) => {
                for item in block.items {
                    if let ImplItem::Fn(method) = item {
                        add(&method.sig, &method.block);
                    }
                }
            }
            _ => {}
        }
    }
    Ok(regions)
}

#[cfg(test)]
mod tests {
    use super::{super::generate::mutants_of, *};

    #[test]
    fn each_mutant_of_a_whole_file_belongs_to_its_function() {
        let text = "//! A.\nfn f() { a(); }\nimpl A {\nfn f() {\nb();\n}\nfn g() { c(); }\n}\n";
        let regions = functions(text, "T", "m").unwrap();
        let mutants = mutants_of(text, &regions).unwrap();
        let found: Vec<String> =
            mutants.iter().map(|it| format!("{}: {}", regions[it.region].name, it.change)).collect();
        assert_eq!(found, ["m::f: delete `a();`", "m::f #2: delete `b();`", "m::g: delete `c();`"]);
    }
}

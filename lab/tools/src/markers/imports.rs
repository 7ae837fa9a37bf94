//! The top-level `use` declarations of a file: those outside its exercises and helper block, unless stated otherwise.
//!
//! Editors merge, regroup and reorder declarations, so they are compared as single [`Import`]s. This module reads
//! tokens, because partial handouts do not have `syn`. It does not recurse: a submission chooses how deeply it nests.

use std::{fmt, ops::Range};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{helpers, regions_in};

/// The most bytes of a path. Each import has a copy of its prefix, which could otherwise exhaust the grader's memory.
const LONGEST_PATH: usize = 500;

/// One imported name, or one glob.
#[derive(Clone, Debug, Default)]
pub struct Import {
    /// The declaration's `cfg` attributes and visibility, each followed by a space.
    qualifiers: String,
    /// As in `std::cmp::min`.
    pub path: String,
    alias: Option<String>,
    /// The line of its last token; the first line is 1.
    pub line: usize,
}

impl Import {
    /// The name that it binds, `_` or `*`.
    pub fn name(&self) -> &str {
        self.alias.as_deref().or(self.path.rsplit("::").next()).unwrap_or_default().trim_start_matches("r#")
    }

    /// Whether it binds one name, unlike a glob or an import `as _`.
    pub fn is_named(&self) -> bool {
        !["_", "*"].contains(&self.name())
    }

    /// Whether it binds a name that `other` binds in every configuration in which this import is compiled.
    pub fn repeats(&self, other: &Self) -> bool {
        let is_covered = !other.qualifiers.contains('#') || other.qualifiers == self.qualifiers;
        self.is_named() && self.name() == other.name() && is_covered
    }

    /// Its path inside the standard library, if it is from there and keeps its name.
    pub fn in_std(&self) -> Option<&str> {
        let (root, rest) = self.path.trim_start_matches("::").split_once("::")?;
        (["std", "core"].contains(&root) && self.alias.as_ref().is_none_or(|alias| alias == "_")).then_some(rest)
    }
}

impl fmt::Display for Import {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let alias = self.alias.as_ref().map_or_else(String::new, |alias| format!(" as {alias}"));
        write!(formatter, "{}use {}{alias};", self.qualifiers, self.path)
    }
}

/// One `use` declaration.
pub struct Declaration {
    /// Its place in the file, with its attributes.
    pub bytes: Range<usize>,
    /// What it imports.
    pub imports: Vec<Import>,
}

/// The file's declarations, in order.
pub fn declarations(text: &str) -> Vec<Declaration> {
    split(given_tokens(text)).0
}

/// The file's imports, in order.
pub fn of(text: &str) -> Vec<Import> {
    declarations(text).into_iter().flat_map(|declaration| declaration.imports).collect()
}

/// The file with spaces in place of its declarations.
pub fn blanked(text: &str) -> String {
    let mut text = text.to_owned();
    for Declaration { bytes, .. } in declarations(&text) {
        text.replace_range(bytes.clone(), &spaces(&text[bytes]));
    }
    text
}

/// The code of the file's helper block without the imports that repeat one of `others`. Also returns those of them
/// that have another path, and so may have meant another item. The remaining code keeps its line numbers.
pub fn helpers_without(text: &str, others: &[Import]) -> (String, Vec<Import>) {
    let (mut code, mut conflicts) = (helpers::code_of(text), Vec::new());
    let offset = helpers::lines_of(text).unwrap_or_default().start;
    for Declaration { bytes, imports } in split(code.parse().unwrap_or_default()).0.into_iter().rev() {
        let (dropped, kept): (Vec<_>, Vec<_>) =
            imports.into_iter().partition(|import| others.iter().any(|other| import.repeats(other)));
        if !dropped.is_empty() {
            let line_ends: String = code[bytes.clone()].matches('\n').collect();
            code.replace_range(bytes, &(Vec::from_iter(kept.iter().map(Import::to_string)).join(" ") + &line_ends));
        }
        let different = dropped.into_iter().filter(|import| others.iter().all(|other| other.path != import.path));
        conflicts.splice(..0, different.map(|import| Import { line: import.line + offset, ..import }));
    }
    (code, conflicts)
}

/// The tokens outside the exercises and the helper block; none if a bracket, string or comment there is not closed.
pub fn given_tokens(text: &str) -> TokenStream {
    let mut lines: Vec<String> = text.split_inclusive('\n').map(str::to_owned).collect();
    let exercises = regions_in(text).into_iter().map(|region| region.begin..region.end);
    exercises.chain(helpers::lines_of(text)).flatten().for_each(|number| lines[number] = spaces(&lines[number]));
    lines.concat().parse().unwrap_or_default()
}

/// Keeps the byte offsets and line numbers of what follows.
pub fn spaces(text: &str) -> String {
    text.bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }).collect()
}

/// Separates the declarations among `tokens` from the other tokens. It does not look into brackets.
pub fn split(tokens: TokenStream) -> (Vec<Declaration>, Vec<TokenTree>) {
    let (mut declarations, mut others) = (Vec::new(), Vec::new());
    for statement in Vec::from_iter(tokens).split_inclusive(|token| is(token, ";")) {
        let found = trailing_declaration(statement);
        others.extend_from_slice(found.as_ref().map_or(statement, |(before, _)| before));
        declarations.extend(found.map(|(_, declaration)| declaration));
    }
    (declarations, others)
}

/// Whether the token is this word or punctuation mark.
pub fn is(token: &TokenTree, text: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == text
}

/// The declaration that `tokens` end with, and the tokens before it.
fn trailing_declaration(tokens: &[TokenTree]) -> Option<(&[TokenTree], Declaration)> {
    let (end, tokens) = tokens.split_last().filter(|(end, _)| is(end, ";"))?;
    let keyword = tokens.iter().rposition(|token| is(token, "use"))?;
    let (mut before, mut qualifiers) = (&tokens[..keyword], String::new());
    loop {
        let (rest, qualifier) = match before {
            [rest @ .., word] if is(word, "pub") => (rest, "pub ".to_owned()),
            [rest @ .., word, TokenTree::Group(scope)] if is(word, "pub") => {
                (rest, format!("pub{} ", scope.span().source_text()?))
            }
            [rest @ .., hash, TokenTree::Group(attribute)] if is(hash, "#") => {
                let is_condition = attribute.stream().into_iter().next().is_some_and(|name| is(&name, "cfg"));
                (rest, if is_condition { format!("#{} ", attribute.span().source_text()?) } else { String::new() })
            }
            _ => break,
        };
        qualifiers.insert_str(0, &qualifier);
        before = rest;
    }
    let bytes = tokens[before.len()].span().byte_range().start..end.span().byte_range().end;
    let imports = flatten(Import { qualifiers, ..Import::default() }, &tokens[keyword + 1..])?;
    Some((before, Declaration { bytes, imports }))
}

/// The leaves of a use tree, or `None` if the tokens are not one.
fn flatten(root: Import, tree: &[TokenTree]) -> Option<Vec<Import>> {
    let (mut imports, mut waiting) = (Vec::new(), vec![(root, tree.to_vec())]);
    while let Some((mut import, tree)) = waiting.pop() {
        import.line = tree.last()?.span().start().line;
        let (path, alias, branches) = match &tree[..] {
            [path @ .., TokenTree::Group(group)] if group.delimiter() == Delimiter::Brace => (path, None, Some(group)),
            [path @ .., word, TokenTree::Ident(alias)] if is(word, "as") => (path, Some(alias.to_string()), None),
            path => (path, None, None),
        };
        if !path.iter().all(|token| matches!(token, TokenTree::Ident(_)) || is(token, ":") || is(token, "*")) {
            return None;
        }
        import.path.extend(path.iter().map(TokenTree::to_string));
        if import.qualifiers.len() + import.path.len() > LONGEST_PATH {
            return None;
        }
        if let Some(group) = branches {
            let tokens = Vec::from_iter(group.stream());
            let branches = tokens.rsplit(|token| is(token, ",")).filter(|branch| !branch.is_empty());
            waiting.extend(branches.map(|branch| (import.clone(), branch.to_vec())));
        } else {
            imports.push(Import { path: import.path.trim_end_matches("::self").to_owned(), alias, ..import });
        }
    }
    Some(imports)
}

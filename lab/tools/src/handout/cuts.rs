//! Removes syntax from Rust source by its spans, so that all other text and comments stay as they are.

use std::{collections::BTreeMap, ops::Range};

use syn::{ItemUse, UseTree, spanned::Spanned};

use crate::error::{Error, Result};

/// Parses the file `name`.
pub fn parse(name: &str, code: &str) -> Result<syn::File> {
    syn::parse_file(code).map_err(|error| Error::Usage(format!("{name}:{}: {error}", error.span().start().line)))
}

/// The bytes of a node, with its attributes.
pub fn range(node: &impl Spanned) -> Range<usize> {
    node.span().byte_range()
}

/// The parts to remove from one file. They may overlap.
pub struct Cuts<'a> {
    code: &'a str,
    ranges: Vec<Range<usize>>,
    /// What replaces the range that starts at an offset.
    replacements: BTreeMap<usize, String>,
}

impl<'a> Cuts<'a> {
    /// No cuts in `code`.
    pub fn new(code: &'a str) -> Self {
        Self { code, ranges: Vec::new(), replacements: BTreeMap::new() }
    }

    /// Removes these bytes, and their lines if nothing else is on them but a comment. Returns whether lines went.
    pub fn text(&mut self, range: Range<usize>) -> bool {
        let before = self.code[..range.start].trim_end_matches(' ');
        let after = self.code[range.end..].split_inclusive('\n').next().unwrap_or_default();
        let is_alone = (before.is_empty() || before.ends_with('\n'))
            && (after.trim().is_empty() || after.trim().starts_with("//"));
        self.ranges.push(if is_alone { before.len()..range.end + after.len() } else { range });
        is_alone
    }

    /// Replaces these bytes, unless they are removed with a larger part.
    pub fn replace(&mut self, range: Range<usize>, text: String) {
        self.replacements.insert(range.start, text);
        self.ranges.push(range);
    }

    /// Removes a node with its comma, and with the comment directly above it.
    pub fn node(&mut self, range: Range<usize>) {
        if self.text(range.start..range.end + usize::from(self.code[range.end..].starts_with(','))) {
            let before = self.code[..range.start].trim_end_matches(' ');
            let is_comment = |line: &&str| line.trim().starts_with("// ") && !line.trim().starts_with("// lab:");
            let comment: usize = before.split_inclusive('\n').rev().take_while(is_comment).map(str::len).sum();
            self.ranges.push(before.len() - comment..before.len());
        }
    }

    /// Removes the imports for which `is_dead` holds. It gets the path of each, and the last node of that path.
    pub fn imports(&mut self, item: &ItemUse, is_dead: &mut impl FnMut(&[String], &UseTree) -> bool) {
        if self.prune(&item.tree, &[], is_dead) {
            self.node(range(item));
        }
    }

    /// Removes the dead parts of groups, and returns whether the whole tree is dead.
    fn prune(
        &mut self,
        tree: &UseTree,
        path: &[String],
        is_dead: &mut impl FnMut(&[String], &UseTree) -> bool,
    ) -> bool {
        let with = |last: &syn::Ident| match last == "self" {
            true => path.to_vec(),
            false => [path, &[last.to_string()]].concat(),
        };
        match tree {
            UseTree::Path(inner) => self.prune(&inner.tree, &with(&inner.ident), is_dead),
            UseTree::Name(leaf) => is_dead(&with(&leaf.ident), tree),
            UseTree::Rename(leaf) => is_dead(&with(&leaf.ident), tree),
            UseTree::Glob(_) => is_dead(path, tree),
            UseTree::Group(group) => {
                let dead: Vec<_> = group.items.iter().filter(|inner| self.prune(inner, path, is_dead)).collect();
                dead.iter().for_each(|inner| self.node(range(inner)));
                dead.len() == group.items.len()
            }
        }
    }

    /// The remaining code. rustfmt tidies the blank lines.
    pub fn apply(mut self) -> String {
        self.ranges.sort_by_key(|range| range.start);
        let (mut kept, mut next) = (String::new(), 0);
        for range in self.ranges {
            kept.push_str(&self.code[next..range.start.max(next)]);
            kept.extend(self.replacements.remove(&range.start).filter(|_| range.start >= next));
            next = next.max(range.end);
            if kept.ends_with("\n\n") && self.code[next..].starts_with('\n') {
                next += 1;
            }
        }
        kept + &self.code[next..]
    }
}

//! The identifiers and items of a student's code. Strings and comments have neither.
//!
//! Nothing here recurses, because a submission chooses how deeply its brackets nest.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

use super::imports::{is, spaces};

/// A name or keyword.
pub struct Identifier {
    /// Without `r#`.
    pub word: String,
    /// The first line is 1.
    pub line: usize,
    /// Whether `!` follows it.
    pub calls_macro: bool,
}

/// The identifiers of `code` by line, without lifetimes. The error is the line of something that is not closed.
pub fn identifiers(code: &str) -> Result<Vec<Identifier>, usize> {
    let tokens = code.parse::<TokenStream>().map_err(|error| error.span().start().line)?;
    let (mut groups, mut found) = (vec![tokens], Vec::new());
    while let Some(group) = groups.pop() {
        let tokens = Vec::from_iter(group);
        for (index, token) in tokens.iter().enumerate() {
            match token {
                TokenTree::Group(inner) => groups.push(inner.stream()),
                TokenTree::Ident(name) if !tokens[..index].last().is_some_and(|it| is(it, "'")) => {
                    found.push(Identifier {
                        word: name.to_string().trim_start_matches("r#").to_owned(),
                        line: name.span().start().line,
                        calls_macro: tokens.get(index + 1).is_some_and(|it| is(it, "!")),
                    });
                }
                _ => {}
            }
        }
    }
    found.sort_by_key(|identifier| identifier.line);
    Ok(found)
}

/// Tokens up to a semicolon or a block: roughly, a function, type, module, import or statement.
pub struct Item(Vec<TokenTree>);

impl Item {
    /// Splits tokens into items.
    pub fn all(tokens: TokenStream) -> Vec<Self> {
        let is_inside =
            |token: &TokenTree, next: &TokenTree| !is(token, ";") && (block(token).is_none() || is(next, ";"));
        Vec::from_iter(tokens).chunk_by(is_inside).map(|tokens| Self(tokens.to_vec())).collect()
    }

    /// Its tokens without attributes and documentation.
    pub fn code(&self) -> &[TokenTree] {
        let is_attribute =
            |token: &&TokenTree| is(token, "#") || is(token, "!") || matches!(token, TokenTree::Group(_));
        &self.0[self.0.iter().take_while(is_attribute).count()..]
    }

    /// Its attributes without spaces, as in `[cfg(test)]`. Documentation is left out.
    pub fn attributes(&self) -> impl Iterator<Item = String> {
        let texts = self.0[..self.0.len() - self.code().len()].iter().filter_map(|token| token.span().source_text());
        texts.filter(|text| text.starts_with('[')).map(|text| text.replace(char::is_whitespace, ""))
    }

    /// Whether only tests have it.
    pub fn is_test_code(&self) -> bool {
        self.attributes().any(|it| it == "[test]" || it == "[cfg(test)]")
    }

    /// The token after this keyword, as the name after `mod`.
    pub fn after(&self, keyword: &str) -> Option<&TokenTree> {
        self.code().windows(2).find(|pair| is(&pair[0], keyword)).map(|pair| &pair[1])
    }

    /// The block with which it ends.
    pub fn body(&self) -> Option<&Group> {
        block(self.0.last()?)
    }
}

fn block(token: &TokenTree) -> Option<&Group> {
    match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => Some(group),
        _ => None,
    }
}

/// The code with spaces in place of its top-level tests and test modules, and the names of those modules.
pub fn without_tests(code: &str) -> (String, Vec<String>) {
    let (mut rest, mut modules) = (code.to_owned(), Vec::new());
    for item in Item::all(code.parse().unwrap_or_default()) {
        let module = item.after("mod").filter(|name| matches!(name, TokenTree::Ident(_)) && item.is_test_code());
        if module.is_some() || item.attributes().any(|it| it == "[test]") {
            // Inner attributes belong to the file.
            let inner =
                item.0.as_chunks().0.iter().take_while(|[hash, bang, _]| is(hash, "#") && is(bang, "!")).count();
            let (Some(first), Some(last)) = (item.0.get(3 * inner), item.0.last()) else { continue };
            let bytes = first.span().byte_range().start..last.span().byte_range().end;
            rest.replace_range(bytes.clone(), &spaces(&code[bytes]));
            modules.extend(module.map(TokenTree::to_string));
        }
    }
    (rest, modules)
}

//! Just enough of Rust's syntax to take apart an assertion's arguments and the `Debug` output of a value.

/// The characters of `text` that are outside of all brackets, literals and comments, with their byte offsets.
///
/// It includes the outermost brackets, and ends after a closing bracket that nothing in `text` opened.
pub fn top_level(text: &str) -> Vec<(usize, char)> {
    let (mut found, mut depth, mut generics, mut at) = (Vec::new(), 0_usize, 0_usize, 0);
    while let Some(next) = text[at..].chars().next() {
        if let Some(length) = literal_or_comment(&text[at..]) {
            at += length;
            continue;
        }
        let depth_before = depth;
        match next {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth == 0 => {
                found.push((at, next));
                break;
            }
            ')' | ']' | '}' => depth -= 1,
            '<' if generics > 0 || text[..at].ends_with("::") => generics += 1,
            '>' if generics > 0 => generics -= 1,
            _ => {}
        }
        if depth.min(depth_before) == 0 && generics == 0 {
            found.push((at, next));
        }
        at += next.len_utf8();
    }
    found
}

/// The length of the string, character literal or line comment that `text` starts with.
fn literal_or_comment(text: &str) -> Option<usize> {
    if text.starts_with("//") {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    if let Some(raw) = text.strip_prefix("r#\"") {
        return Some(raw.find("\"#").map_or(text.len(), |end| end + 5));
    }
    let mut chars = text.char_indices();
    let (_, quote) = chars.next().filter(|(_, first)| matches!(first, '"' | '\''))?;
    let is_lifetime = quote == '\'' && !text[1..].starts_with('\\') && text.chars().nth(2) != Some('\'');
    if is_lifetime {
        return None;
    }
    while let Some((at, next)) = chars.next() {
        if next == quote {
            return Some(at + 1);
        } else if next == '\\' {
            chars.next();
        }
    }
    Some(text.len())
}

/// The comma-separated items that follow an opening bracket, and the offset of the closing bracket.
pub fn items(text: &str) -> Option<(Vec<&str>, usize)> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0);
    for (at, next) in top_level(text) {
        match next {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth > 0 => depth -= 1,
            ',' => items.push(text[std::mem::replace(&mut start, at + 1)..at].trim()),
            ')' | ']' | '}' => {
                items.extend(Some(text[start..at].trim()).filter(|last| !last.is_empty()));
                return Some((items, at));
            }
            _ => {}
        }
    }
    None
}

/// A tuple, list, struct or call, such as `(1, 2)` or `Lock { ts: 5 }`.
pub struct Group<'a> {
    /// The name in front of the bracket, if there is one.
    pub name: &'a str,
    /// The opening bracket.
    pub bracket: char,
    /// What is inside.
    pub items: Vec<&'a str>,
}

/// `text` as a group, if all of it is one.
pub fn group(text: &str) -> Option<Group<'_>> {
    let (open, bracket) = top_level(text).into_iter().find(|(_, next)| matches!(next, '(' | '[' | '{'))?;
    let (items, close) = items(&text[open + 1..])?;
    (open + close + 2 == text.len()).then(|| Group { name: text[..open].trim(), bracket, items })
}

/// An expression on one line, without comments.
pub fn one_line(expression: &str) -> String {
    let mut joined = String::new();
    for line in expression.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        if line.starts_with([')', ']', '}']) && joined.ends_with(',') {
            joined.pop();
        }
        if !joined.is_empty() && !joined.ends_with(['(', '[']) && !line.starts_with(['.', ')', ']']) {
            joined.push(' ');
        }
        joined.push_str(line);
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_brackets_literals_generics_and_comments_separate_nothing() {
        let text =
            "f(a, [b, c]), \"x\\\", )\", ',', r#\"\",\"#, m.collect::<Map<_, Vec<_>>>(), // no, )\n a < b,\n); rest";
        let (found, close) = items(text).unwrap();
        let found: Vec<String> = found.into_iter().map(one_line).collect();
        let expected = ["f(a, [b, c])", "\"x\\\", )\"", "','", "r#\"\",\"#", "m.collect::<Map<_, Vec<_>>>()", "a < b"];
        assert_eq!((found, &text[close..]), (expected.map(str::to_owned).to_vec(), "); rest"));
        assert!(items("a, (b)").is_none());
    }

    #[test]
    fn a_group_spans_the_whole_text() {
        let lock = group("Lock { ts: 5, key: \"é}\" }").unwrap();
        assert_eq!((lock.name, lock.bracket, lock.items), ("Lock", '{', vec!["ts: 5", "key: \"é}\""]));
        assert!(group("(a, b).0").is_none() && group("f(a).g(b)").is_none() && group("7").is_none());
    }

    #[test]
    fn a_wrapped_expression_is_joined_as_rustfmt_would_write_it() {
        assert_eq!(one_line("node\n    .send(\n        a,\n        b,\n    )\n    .len()"), "node.send(a, b).len()");
    }
}

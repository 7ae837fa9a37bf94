//! Rewrites the message of a failed assertion or `unwrap` as sentences, such as "`node.term()` is 1, but should be 2".
//!
//! The values come from the message and the expressions from the test's source. The tests write the actual value first
//! and the expected value second. Without the source, a sentence does not claim which value is right.

use super::syntax::{group, items, one_line, top_level};

/// Longer values are compared field by field.
const SHORT: usize = 60;
/// Values with more differences than this are shown whole.
const DIFFERENCES: usize = 4;

/// The code at which a test panicked.
#[derive(Debug, PartialEq, Eq)]
pub enum Check {
    /// `assert!`, with its condition.
    Condition(String),
    /// `assert_eq!` or `assert_ne!`, with its two expressions.
    Comparison(String, String),
    /// `unwrap` or `unwrap_err`, with its receiver.
    Unwrap(String),
    /// `expect` or `expect_err`, with its receiver if that is known. Its message says what should have been true.
    Expect { receiver: Option<String>, of_error: bool, expectation: String },
    /// A `panic!` whose message is only a value, in the arm of a `match` for all other outcomes.
    Unexpected,
    /// A call of a helper that reports its caller's location, with the line of the call.
    Helper(String),
}

impl Check {
    /// Parses the code `before` a panic's location in its line, and the code `after` it.
    pub fn parse(before: &str, after: &str) -> Option<Self> {
        if after.starts_with("unwrap") {
            return receiver(before.strip_suffix('.')?).map(|receiver| Self::Unwrap(receiver.to_owned()));
        }
        let (name, arguments) = after.split_once('(')?;
        match (name, items(arguments)?.0.as_slice()) {
            ("assert!", [condition, ..]) => Some(Self::Condition(one_line(condition))),
            ("assert_eq!" | "assert_ne!", [left, right, ..]) => Some(Self::Comparison(one_line(left), one_line(right))),
            ("expect" | "expect_err", [literal]) => Some(Self::Expect {
                receiver: before.strip_suffix('.').and_then(receiver).map(str::to_owned),
                of_error: name == "expect_err",
                expectation: literal.strip_prefix('"')?.strip_suffix('"')?.to_owned(),
            }),
            ("panic!", [literal]) if before.ends_with("=> ") && literal.starts_with("\"{") => Some(Self::Unexpected),
            _ if name.chars().all(|next| next.is_alphanumeric() || next == '_') => {
                Some(Self::Helper(format!("{before}{}", after.lines().next()?).trim().to_owned()))
            }
            _ => None,
        }
    }
}

/// The chain of calls and fields that `code` ends in, if all of it is on this line.
fn receiver(code: &str) -> Option<&str> {
    let is_chain = |text: &&str| {
        let chars = top_level(text);
        let count = |brackets: &str| chars.iter().filter(|(_, next)| brackets.contains(*next)).count();
        let is_allowed = |(_, next): &(usize, char)| next.is_alphanumeric() || "_.:()[]>".contains(*next);
        text.starts_with(char::is_alphabetic) && chars.iter().all(is_allowed) && count("([") == count(")]")
    };
    let starts = code.match_indices([' ', '(', '&', '!', '*', '[']).map(|(at, _)| &code[at + 1..]);
    starts.into_iter().find(is_chain).filter(|_| !code.trim_start().starts_with(['.', ')']))
}

/// A panic's message in words: the assertion's own message, if it has one, and then what is wrong.
pub fn reword(message: &str, check: Option<&Check>) -> String {
    let reworded = comparison(message, check).or_else(|| unwrap(message, check));
    let reworded = reworded.or_else(|| expect(message, check?)).unwrap_or_else(|| {
        match (message.strip_prefix("assertion failed: "), check) {
            (Some(_), Some(Check::Condition(source))) => condition(source),
            (Some(printed), _) => condition(&one_line(printed)),
            (None, Some(Check::Condition(source))) => format!("{message}\n{}", condition(source)),
            (None, Some(Check::Unexpected)) => format!("the test expected another outcome than this: {message}"),
            (None, _) => message.to_owned(),
        }
    });
    match check {
        Some(Check::Helper(call)) => format!("{reworded}\n  in `{call}`"),
        _ => reworded,
    }
}

fn comparison(message: &str, check: Option<&Check>) -> Option<String> {
    let (operator, rest) = message.strip_prefix("assertion `left ")?.split_once(" right` failed")?;
    let (own, values) = rest.split_once("\n  left: ")?;
    let (left, right) = values.split_once("\n right: ")?;
    let sentences = match (operator, check) {
        ("==", Some(Check::Comparison(found, expected))) => unequal(found, expected, left, right).join("\n"),
        ("==", Some(Check::Helper(_))) => unequal("result", "", left, right).join("\n"),
        ("==", _) => format!("two values that should be equal differ: {left} and {right}"),
        (_, Some(Check::Comparison(found, other))) => format!("`{found}` is {left}, but should differ from `{other}`"),
        _ => format!("two values that should differ are both {left}"),
    };
    Some(own.strip_prefix(": ").map_or_else(|| sentences.clone(), |own| format!("{own}\n{sentences}")))
}

/// A sentence for each difference between the expressions `found` and `expected`, whose values are `left` and `right`.
fn unequal(found: &str, expected: &str, left: &str, right: &str) -> Vec<String> {
    if let (Some(names), Some(lefts), Some(rights)) = (tuple(found), tuple(left), tuple(right))
        && names.len() == lefts.len()
        && names.len() == rights.len()
        && left != right
    {
        let sources = tuple(expected).unwrap_or_default();
        let differing = (0..names.len()).filter(|&at| lefts[at] != rights[at]);
        let source = |at: usize| sources.get(at).copied().unwrap_or_default();
        return differing.flat_map(|at| unequal(names[at], source(at), lefts[at], rights[at])).collect();
    }
    let parts = differences(found, left, right);
    if (1..=DIFFERENCES).contains(&parts.len()) && parts[0].0 != found {
        return parts.into_iter().map(|(path, left, right)| should_be(&path, left, right)).collect();
    }
    // An expected value that the test computes, such as another node's log, says more than the value alone.
    let is_computed = expected.starts_with(char::is_lowercase) && expected.contains('.') && !expected.contains('"');
    let fits = [expected, left, right].iter().all(|text| text.len() <= SHORT);
    let origin = if is_computed && fits { format!(", like `{expected}`") } else { String::new() };
    vec![should_be(found, left, right) + &origin]
}

fn should_be(expression: &str, left: &str, right: &str) -> String {
    if left.len().max(right.len()) <= SHORT {
        return format!("`{expression}` is {left}, but should be {right}");
    }
    format!("`{expression}` has the wrong value\n  it is:        {left}\n  it should be: {right}")
}

fn tuple(text: &str) -> Option<Vec<&str>> {
    group(text).filter(|group| group.name.is_empty() && group.bracket == '(').map(|group| group.items)
}

/// The parts in which two long values of the same shape differ, each with its path from `path`.
fn differences<'a>(path: &str, left: &'a str, right: &'a str) -> Vec<(String, &'a str, &'a str)> {
    let whole = || vec![(path.to_owned(), left, right)];
    let (Some(lefts), Some(rights)) = (group(left), group(right)) else { return whole() };
    let is_map = lefts.bracket == '{' && lefts.name.is_empty();
    let is_same_shape =
        (lefts.name, lefts.bracket, lefts.items.len()) == (rights.name, rights.bracket, rights.items.len());
    if left.len().max(right.len()) <= SHORT || is_map || !is_same_shape {
        return whole();
    }
    let pairs = lefts.items.iter().zip(&rights.items).enumerate().filter(|(_, (left, right))| left != right);
    let descend = |(at, (&left, &right)): (usize, (&&'a str, &&'a str))| match (
        lefts.bracket,
        left.split_once(": "),
        right.split_once(": "),
    ) {
        ('{', Some((field, left)), Some((_, right))) => differences(&format!("{path}.{field}"), left, right),
        ('[', ..) => differences(&format!("{path}[{at}]"), left, right),
        _ if ["Some", "Ok"].contains(&lefts.name) => differences(&format!("{path}?"), left, right),
        _ => differences(&format!("{path}.{at}"), left, right),
    };
    pairs.flat_map(descend).collect()
}

fn condition(source: &str) -> String {
    const PREDICATES: [(&str, &str, &str); 5] = [
        (".is_empty()", "is not empty, but should be", "is empty, but should not be"),
        (".is_some()", "is None, but should have a value", "has a value, but should be None"),
        (".is_none()", "has a value, but should be None", "is None, but should have a value"),
        (".is_ok()", "failed, but should succeed", "succeeded, but should fail"),
        (".is_err()", "succeeded, but should fail", "failed, but should succeed"),
    ];
    let has_operator = top_level(source).iter().any(|(_, next)| *next == ' ');
    let (is_negated, inner) = source.strip_prefix('!').map_or((false, source), |inner| (true, inner));
    if has_operator {
        return format!("`{source}` is false, but should be true");
    }
    for (method, if_false, if_true) in PREDICATES {
        if let Some(subject) = inner.strip_suffix(method) {
            return format!("`{subject}` {}", if is_negated { if_true } else { if_false });
        }
    }
    match group(inner).filter(|call| call.name == "matches!").as_ref().map(|call| call.items.as_slice()) {
        _ if is_negated => format!("`{inner}` is true, but should be false"),
        Some([subject, pattern]) => format!("`{subject}` does not match `{pattern}`, but should"),
        _ => format!("`{source}` is false, but should be true"),
    }
}

fn unwrap(message: &str, check: Option<&Check>) -> Option<String> {
    let subject = match check {
        Some(Check::Unwrap(receiver)) => format!("`{receiver}`"),
        _ => "an unwrapped expression".to_owned(),
    };
    if message == "called `Option::unwrap()` on a `None` value" {
        return Some(format!("{subject} is None, but should have a value"));
    }
    if let Some(error) = message.strip_prefix("called `Result::unwrap()` on an `Err` value: ") {
        return Some(format!("{subject} should succeed, but failed with {error}"));
    }
    let value = message.strip_prefix("called `Result::unwrap_err()` on an `Ok` value: ")?;
    Some(format!("{subject} should fail, but succeeded with {value}"))
}

fn expect(message: &str, check: &Check) -> Option<String> {
    let Check::Expect { receiver, of_error, expectation } = check else { return None };
    let subject = receiver.as_ref().map_or_else(|| "the result".to_owned(), |receiver| format!("`{receiver}`"));
    let outcome = match message.strip_prefix(expectation)?.strip_prefix(": ") {
        None => "is None".to_owned(),
        Some(value) if *of_error => format!("succeeded with {value}"),
        Some(error) => format!("failed with {error}"),
    };
    Some(format!("the test expects \"{expectation}\", but {subject} {outcome}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn equal(source: &str, own: &str, left: &str, right: &str) -> String {
        let message = format!("assertion `left == right` failed{own}\n  left: {left}\n right: {right}");
        reword(&message, Check::parse("", source).as_ref())
    }

    #[test]
    fn a_comparison_names_the_expression_and_both_values() {
        assert_eq!(equal("assert_eq!(node.term(), 2);", "", "1", "2"), "`node.term()` is 1, but should be 2");
        assert_eq!(
            equal("assert_eq!(\n  a.term(),\n  b.term(),\n  \"x, {y}\"\n);", ": x, 3", "1", "2"),
            "x, 3\n`a.term()` is 1, but should be 2, like `b.term()`"
        );
        assert_eq!(equal("panic!()", "", "1", "2"), "two values that should be equal differ: 1 and 2");
        let same = "assertion `left != right` failed\n  left: 1\n right: 1";
        assert_eq!(reword(same, Check::parse("", "assert_ne!(a, b)").as_ref()), "`a` is 1, but should differ from `b`");
        assert_eq!(reword(same, None), "two values that should differ are both 1");
    }

    #[test]
    fn of_a_tuple_or_a_long_value_only_the_differences_are_shown() {
        assert_eq!(
            equal("assert_eq!((role, term, vote), (Leader, 2, 1))", "", "(Follower, 2, 0)", "(Leader, 2, 1)"),
            "`role` is Follower, but should be Leader\n`vote` is 0, but should be 1"
        );
        let lock =
            |ttl| format!("[Some(Lock {{ primary: b\"a, b: c\", start_ts: 100, ttl: {ttl}, kind: Pessimistic }})]");
        assert_eq!(equal("assert_eq!(locks, all)", "", &lock(0), &lock(9)), "`locks[0]?.ttl` is 0, but should be 9");
        assert_eq!(
            equal("assert_eq!(locks, all)", "", "[]", &lock(9)),
            format!("`locks` has the wrong value\n  it is:        []\n  it should be: {}", lock(9))
        );
    }

    #[test]
    fn a_condition_becomes_a_sentence() {
        for (source, sentence) in [
            ("sent.is_empty()", "`sent` is not empty, but should be"),
            ("!sent.is_empty()", "`sent` is empty, but should not be"),
            ("!vote.reject", "`vote.reject` is true, but should be false"),
            ("!a && b.is_ok()", "`!a && b.is_ok()` is false, but should be true"),
            ("matches!(e, Stale { .. })", "`e` does not match `Stale { .. }`, but should"),
        ] {
            assert_eq!(reword(&format!("assertion failed: {source}"), None), sentence);
            let check = Check::parse("", &format!("assert!({source}, \"why\");"));
            assert_eq!(reword("why", check.as_ref()), format!("why\n{sentence}"));
        }
        assert_eq!(reword("index out of bounds", None), "index out of bounds");
    }

    #[test]
    fn an_expectation_is_not_presented_as_a_fact() {
        let reworded = |message, before, after| reword(message, Check::parse(before, after).as_ref());
        assert_eq!(
            reworded("there is a leader", "let id = cluster.leader().", "expect(\"there is a leader\");"),
            "the test expects \"there is a leader\", but `cluster.leader()` is None"
        );
        assert_eq!(
            reworded("rejected: 7", "    .", "expect_err(\"rejected\");"),
            "the test expects \"rejected\", but the result succeeded with 7"
        );
        assert_eq!(
            reworded("Ok(())", "other => ", "panic!(\"{other:?}\"),"),
            "the test expected another outcome than this: Ok(())"
        );
    }

    #[test]
    fn a_helpers_assertion_is_shown_with_its_call() {
        let shown = equal("sees(&store, 70);\nnext();", ": at 70", "None", "Some(1)");
        assert_eq!(shown, "at 70\n`result` is None, but should be Some(1)\n  in `sees(&store, 70);`");
    }

    #[test]
    fn an_unwrap_names_its_receiver_if_that_is_on_one_line() {
        let none =
            |before| reword("called `Option::unwrap()` on a `None` value", Check::parse(before, "unwrap()").as_ref());
        assert_eq!(none("    let x = f(a, store.get(k, 1)."), "`store.get(k, 1)` is None, but should have a value");
        assert_eq!(none("    .get(k)."), "an unwrapped expression is None, but should have a value");
        let failed =
            reword("called `Result::unwrap()` on an `Err` value: Locked", Some(&Check::Unwrap("x".to_owned())));
        assert_eq!(failed, "`x` should succeed, but failed with Locked");
    }
}

//! Text where SQL expects a number: MySQL reads the longest prefix that is one, and 0 if there is none.

/// The number that `text` begins with, and whether that is all of the text. Surrounding white space does not count.
pub(crate) fn to_number(text: &[u8]) -> (f64, bool) {
    let text = text.trim_ascii();
    let after_sign = |at: usize| at + usize::from(matches!(text.get(at), Some(b'+' | b'-')));
    let after_digits = |at: usize| at + text[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let mut end = after_digits(after_sign(0));
    if text.get(end) == Some(&b'.') {
        end = after_digits(end + 1);
    }
    if matches!(text.get(end), Some(b'e' | b'E')) {
        let exponent = after_sign(end + 1);
        if after_digits(exponent) > exponent {
            end = after_digits(exponent);
        }
    }
    match std::str::from_utf8(&text[..end]).ok().and_then(|prefix| prefix.parse::<f64>().ok()) {
        Some(number) => (number, end == text.len() && number.is_finite()),
        None => (0.0, text.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::to_number;

    #[test]
    fn the_longest_numeric_prefix_counts() {
        let whole = [("", 0.0), (" 12 ", 12.0), ("-.5", -0.5), ("+3.", 3.0), ("1e2", 100.0), ("1E-999", 0.0)];
        for (text, number) in whole {
            assert_eq!(to_number(text.as_bytes()), (number, true), "{text:?}");
        }
        let truncated = [("1x", 1.0), ("2e", 2.0), ("2e+", 2.0), ("1.5.5", 1.5), ("1e999", f64::INFINITY)];
        let no_number = ["x1", "-", ".", "e5", ".e5", "inf", "nan", "0x1", "- 1"].map(|text| (text, 0.0));
        for (text, number) in truncated.into_iter().chain(no_number) {
            assert_eq!(to_number(text.as_bytes()), (number, false), "{text:?}");
        }
    }
}

//! Whether a text fits the terminal's screen.

use console::{Term, measure_text_width};

/// Whether `text` and the next prompt fit the terminal on standard output. One of unknown size has 24 rows of 80.
pub fn fits(text: &str) -> bool {
    let (rows, columns) = Term::stdout().size();
    height(text, columns.into()) < usize::from(rows)
}

fn height(text: &str, columns: usize) -> usize {
    text.lines().map(|line| measure_text_width(line).div_ceil(columns).max(1)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_and_empty_lines_take_rows() {
        assert_eq!(["abcd\n", "abcde\n", "a\n\nb\n", "東京都\n"].map(|text| height(text, 4)), [1, 2, 3, 2]);
    }
}

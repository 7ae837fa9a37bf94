//! Shows escaped UTF-8 as text, and timestamps with their time, for a terminal. Scripts depend on pipes and JSON having
//! neither.
//!
//! Invariant: a key or value stands for the same bytes afterwards, and gains no invisible or control character.

use program::is_invisible;
use program::time::dated;
use storage::text::unescape;

use super::{Cell, Output};

impl Output {
    /// Like [`Output::to_text`], with UTF-8 text in place of its `\xNN` escapes, and the time of each timestamp.
    pub fn to_terminal_text(&self) -> String {
        let mut output = self.clone();
        output.reveal();
        output.to_text()
    }

    /// Changes the cells, and not the finished table, whose columns would then be misaligned.
    fn reveal(&mut self) {
        let reveal_cell = |cell: &mut Cell| cell.text = cell.add_time(reveal(&cell.text));
        match self {
            Self::List(list) => list.rows.iter_mut().flatten().for_each(reveal_cell),
            Self::Facts(facts) => facts.iter_mut().map(|(_, cell)| cell).for_each(reveal_cell),
            Self::Words(text, facts) => {
                let revealed = text.split_inclusive(['\t', '\n']).map(reveal).collect();
                *text = facts.iter().fold(revealed, |text, (_, cell)| cell.add_time(text));
            }
            Self::Page(parts) => parts.iter_mut().for_each(|(_, part)| part.reveal()),
        }
    }
}

impl Cell {
    /// If this is a timestamp, adds its time where `text` has it as a word.
    fn add_time(&self, text: String) -> String {
        let Some(ts) = self.value.as_u64().filter(|_| self.is_timestamp) else { return text };
        let number = ts.to_string();
        let add = |word: &str| word.strip_prefix(&number).map_or_else(|| word.to_owned(), |rest| dated(ts) + rest);
        text.split_inclusive(' ').map(add).collect()
    }
}

/// Decodes the visible characters beyond ASCII. Binary data stays escaped as a whole.
fn reveal(escaped: &str) -> String {
    if unescape(escaped).is_none_or(|bytes| str::from_utf8(&bytes).is_err()) {
        return escaped.to_owned();
    }
    let (mut text, mut rest) = (String::new(), escaped);
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(character) = leading_character(rest) {
            text.push(character);
            rest = &rest[4 * character.len_utf8()..];
        } else {
            // `\x` or `\\`.
            text.push_str(&rest[..2]);
            rest = &rest[2..];
        }
    }
    text + rest
}

/// The visible character of two to four bytes whose escapes begin `escaped`.
fn leading_character(escaped: &str) -> Option<char> {
    (2..=4).find_map(|length| {
        let bytes = unescape(escaped.get(..4 * length)?)?;
        let character = str::from_utf8(&bytes).ok()?.chars().next()?;
        (character.len_utf8() == length && !is_invisible(character)).then_some(character)
    })
}

#[cfg(test)]
mod tests {
    use storage::text::escape;

    use super::*;

    #[test]
    fn text_is_revealed_and_everything_else_stays_escaped() {
        assert_eq!(reveal(&escape("Zoë 東京 🦀".as_bytes())), "Zoë 東京 🦀");
        assert_eq!(reveal(r"\\\xc3\xab\x0a"), r"\\ë\x0a");
        for kept in [r"\xc3\xab\xff", r"\\xc3\\xab", r"\x1b[0m\xc2\x9b\xe2\x80\xae", r#""a\x22""#, "C:\\", "\\é"] {
            assert_eq!(reveal(kept), kept);
        }
    }

    #[test]
    fn only_a_terminal_gets_utf8_and_its_columns_stay_aligned() {
        let row = |key: &str| [Cell::bytes(key.as_bytes()), Cell::bytes(b"\xff")];
        let list = Output::list(["key", "value"], [row("Zoë"), row("Adam")]);
        assert_eq!(list.to_terminal_text(), " KEY   VALUE\n Zoë   \\xff\n Adam  \\xff\n");
        assert!(list.to_text().contains(r"Zo\xc3\xab"));
        assert_eq!(Output::words("\\xc3\\xab\t\\xff").to_terminal_text(), "ë\t\\xff\n");
    }
}

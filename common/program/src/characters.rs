//! Which characters the command-line tools print as they are.

/// Whether a character is blank, has no glyph, or controls a terminal or the direction of text.
pub fn is_invisible(character: char) -> bool {
    let is_format = matches!(character, '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}');
    character.is_control() || character.is_whitespace() || is_format
}

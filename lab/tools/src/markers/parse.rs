//! Reads the markers of one file.
//!
//! A marker is a comment with a line to itself: `lab:begin TAG name  hint="…"` or `lab:end`. The hint is plain text without quotes.
//! A renamed exercise has `was=name` before its hint.

/// The tag of a field block: a place for a student's own fields in a given struct, or for their initial values.
/// It is graded and upgraded like an exercise, but belongs to no project and may be empty.
pub const FIELDS: &str = "FIELDS";

/// One piece that students write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Region {
    /// The project, as in `2AB`.
    pub tag: String,
    /// What the piece is called, as in `log::append`.
    pub name: String,
    /// Its name in released handouts, if that differs.
    pub was: Option<String>,
    /// What the student is told.
    pub hint: String,
    /// Number of the line with the opening marker; the first line is 0.
    pub begin: usize,
    /// Number of the line with the closing marker.
    pub end: usize,
}

impl Region {
    /// Whether it is an exercise, and not a field block.
    pub fn is_exercise(&self) -> bool {
        self.tag != FIELDS
    }

    /// Its name, and then its released one.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.was)
    }
}

/// What is wrong, and in which line (the first line is 0).
pub type Problem = (usize, String);

/// What a line is.
enum Line {
    Begin { tag: String, name: String, was: Option<String>, hint: String },
    End,
    Other,
}

/// The regions of a file in their order, and what is wrong with its markers.
pub fn regions_of(text: &str) -> (Vec<Region>, Vec<Problem>) {
    let (mut regions, mut problems): (Vec<Region>, Vec<Problem>) = (Vec::new(), Vec::new());
    let mut open: Option<Region> = None;
    let mut has_code = false;
    for (number, line) in text.lines().enumerate() {
        match read(line) {
            Err(why) => problems.push((number, why)),
            Ok(Line::Begin { tag, name, was, hint }) => {
                if let Some(outer) = &open {
                    problems.push((number, format!("{tag} {name} is nested inside {} {}", outer.tag, outer.name)));
                }
                open = Some(Region { tag, name, was, hint, begin: number, end: number });
                has_code = false;
            }
            Ok(Line::End) => match open.take() {
                None => problems.push((number, "`lab:end` has no matching `lab:begin`".to_owned())),
                Some(region) if !has_code && region.is_exercise() => {
                    problems.push((region.begin, format!("{} {} contains no code", region.tag, region.name)));
                }
                Some(region) => regions.push(Region { end: number, ..region }),
            },
            Ok(Line::Other) => has_code |= !line.trim().is_empty() && !line.trim_start().starts_with("//"),
        }
    }
    if let Some(region) = open {
        problems.push((region.begin, format!("{} {} has no `lab:end`", region.tag, region.name)));
    }
    (regions, problems)
}

/// What a line is; why it is no marker, although it looks like one.
fn read(line: &str) -> Result<Line, String> {
    let Some(comment) = line.trim().strip_prefix("//").map(str::trim_start).filter(|text| text.starts_with("lab:"))
    else {
        return Ok(Line::Other);
    };
    if super::helpers::is_marker(line) {
        return Ok(Line::Other);
    }
    if comment == "lab:end" {
        return Ok(Line::End);
    }
    let wanted = "invalid marker: expected `lab:begin TAG name  hint=\"…\"` or `lab:end`";
    let begin = comment.strip_prefix("lab:begin ").ok_or(wanted)?;
    let (head, hint) = begin.split_once("hint=").ok_or("the marker has no hint")?;
    let (head, was) = head.split_once(" was=").map_or((head, None), |(head, was)| (head, Some(was.trim().to_owned())));
    if was.as_ref().is_some_and(|was| was.split_whitespace().count() != 1) {
        return Err("`was=` takes one name".to_owned());
    }
    let mut words = head.split_whitespace().map(str::to_owned);
    let (Some(tag), Some(name), None) = (words.next(), words.next(), words.next()) else {
        return Err(wanted.to_owned());
    };
    let hint = hint.strip_prefix('"').and_then(|hint| hint.strip_suffix('"')).map(str::trim);
    match hint {
        Some("") => Err(format!("the hint of {tag} {name} is empty")),
        Some(hint) if !hint.contains('"') => Ok(Line::Begin { tag, name, was, hint: hint.to_owned() }),
        _ => Err(format!("the hint of {tag} {name} must be a single string in quotes")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGIN: &str = "    // lab:begin 2AB log::append  hint=\"append what is new\"\n";
    const END: &str = "    // lab:end\n";

    fn complaint(text: &str) -> String {
        let (_, problems) = regions_of(text);
        assert_eq!(problems.len(), 1, "{text}{problems:?}");
        format!("{}: {}", problems[0].0, problems[0].1)
    }

    #[test]
    fn a_region_is_read_with_its_hint() {
        let (regions, problems) = regions_of(&format!("fn append() {{\n{BEGIN}    push();\n{END}}}\n"));
        assert!(problems.is_empty(), "{problems:?}");
        let (tag, name, hint) = ("2AB".to_owned(), "log::append".to_owned(), "append what is new".to_owned());
        assert_eq!(regions, [Region { tag, name, was: None, hint, begin: 1, end: 3 }]);
    }

    #[test]
    fn what_has_no_end_or_no_beginning_or_lies_within_another_is_found() {
        assert_eq!(complaint(&format!("{BEGIN}code();\n")), "0: 2AB log::append has no `lab:end`");
        assert_eq!(complaint(&format!("code();\n{END}")), "1: `lab:end` has no matching `lab:begin`");
        let nested = complaint(&format!("{BEGIN}code();\n{BEGIN}code();\n{END}"));
        assert_eq!(nested, "2: 2AB log::append is nested inside 2AB log::append");
    }

    #[test]
    fn a_region_without_code_is_found() {
        assert_eq!(complaint(&format!("{BEGIN}\n    // later\n{END}")), "0: 2AB log::append contains no code");
    }

    #[test]
    fn a_marker_that_cannot_be_read_is_not_passed_over() {
        for (marker, why) in [
            ("lab:begin 2AB log::append", "has no hint"),
            ("lab:begin 2AB log::append hint=\"\"", "is empty"),
            ("lab:begin 2AB log::append hint=soon", "in quotes"),
            ("lab:begin 2AB log::append hint=\"a\" b\"", "in quotes"),
            ("lab:begin log::append hint=\"a\"", "expected"),
            ("lab:begin 2AB log::append was= hint=\"a\"", "one name"),
            ("lab:ends", "expected"),
        ] {
            let text = format!("//{marker}\n");
            assert!(complaint(&text).contains(why), "{marker}: {}", complaint(&text));
        }
    }
}

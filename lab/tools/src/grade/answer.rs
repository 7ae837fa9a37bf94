//! A student's answer to the question of a design project, which the instructor grades by hand.

use super::given::Texts;
use crate::labs::Project;

/// The name of the file, in the project's directory.
pub const FILE: &str = "ANSWER.md";

/// Whether a file is an answer. Its case does not matter.
pub fn is_answer(path: &str) -> bool {
    path.rsplit('/').next().is_some_and(|name| name.eq_ignore_ascii_case(FILE))
}

/// The answer for a project among a student's files. It belongs to the innermost directory that is named after a
/// project in `all`. With `is_only`, no other question is graded, so an answer outside those directories counts too.
pub fn find<'a>(texts: &'a Texts, project: &Project, all: &[Project], is_only: bool) -> Option<&'a str> {
    let owner = |path: &'a str| path.rsplit('/').find(|directory| all.iter().any(|it| it.suffix() == *directory));
    let answers = texts.iter().filter(|(path, text)| is_answer(path) && !text.trim().is_empty());
    let fitting = answers.filter(|(path, _)| owner(path).map_or(is_only, |it| it == project.suffix()));
    fitting.min_by_key(|(path, _)| (owner(path).is_none(), path.len())).map(|(_, text)| text.as_str())
}

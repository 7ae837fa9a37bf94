//! Decides which copy of a file or solution is graded, when an upload has several.
//!
//! Invariant: a copy with other work in it is never passed over silently.

use super::files::Texts;

/// One copy of a file with exercises, or of a design project's solution.
pub struct Candidate {
    /// Its path in the upload.
    pub origin: String,
    /// The top directory of the tree around it, if it has the path that it has in the handout. It ends with a slash, or
    /// is empty.
    pub tree: Option<String>,
    /// Whether it is still what was handed out.
    pub is_untouched: bool,
    /// Its files, by their paths in the clean tree.
    pub files: Texts,
}

impl Candidate {
    /// Work wins over an untouched handout, a file in its place over a loose one, and a tree over a backup inside it.
    fn wins_over(&self, other: &Self) -> bool {
        match (&self.tree, &other.tree) {
            _ if self.is_untouched != other.is_untouched => other.is_untouched,
            (Some(outer), Some(inner)) => inner != outer && inner.starts_with(outer),
            (own, _) => own.is_some(),
        }
    }
}

/// The copy to grade, among at least one. The error says that the student must choose.
pub fn choose(mut copies: Vec<Candidate>, warnings: &mut Vec<String>) -> Result<Candidate, String> {
    copies.sort_by_key(|it| (it.is_untouched, it.tree.as_ref().map_or(usize::MAX, String::len)));
    let best = copies.remove(0);
    copies.retain(|other| !other.is_untouched && other.files != best.files);
    if let Some(rival) = copies.iter().find(|other| !best.wins_over(other)) {
        return Err(format!("the upload has two versions, {} and {}; upload only one", best.origin, rival.origin));
    }
    warnings.extend(copies.iter().map(|other| format!("{} was graded, and not {}", best.origin, other.origin)));
    Ok(best)
}

//! The companion of a chapter: `lab/hints/NAME.md` has the algorithms that `docs/lab/NAME.md` leaves to the student.
//!
//! `make hint` prints one section of it, and `make handout DETAIL=full` merges all its sections into the chapter.

/// The sections of a page, each with its heading line and without its subsections.
pub fn sections(page: &str) -> Vec<String> {
    let (mut sections, mut in_code) = (Vec::<String>::new(), false);
    for line in page.lines() {
        in_code ^= line.trim_start().starts_with("```");
        match sections.last_mut() {
            Some(section) if in_code || level(line) == 0 => section.extend([line, "\n"]),
            _ => sections.push(format!("{line}\n")),
        }
    }
    sections
}

/// The heading line of a section, and its text.
pub fn parts(section: &str) -> (&str, &str) {
    section.split_once('\n').map_or((section, ""), |(heading, text)| (heading, text.trim_matches('\n')))
}

/// The level of the heading that the text starts with, or 0.
fn level(text: &str) -> usize {
    text.split_once(' ').filter(|(marks, _)| marks.bytes().all(|it| it == b'#')).map_or(0, |(marks, _)| marks.len())
}

/// The path of the chapter, if `name` is that of a companion.
#[cfg(feature = "full")]
pub fn chapter_of(name: &str) -> Option<String> {
    name.strip_prefix(super::DIRECTORY).filter(|it| it.ends_with(".md")).map(|it| format!("docs/lab/{it}"))
}

/// The chapter with the companion's sections. Each extends the section with its heading, or follows the previous one.
#[cfg(feature = "full")]
pub fn merged(chapter: &str, companion: &str) -> String {
    // In the book, a link must not leave `docs` and enter it again.
    let companion = companion.replace("](../../docs/lab/", "](").replace("](../../docs/", "](../");
    let mut all: Vec<(String, bool)> = sections(chapter).into_iter().map(|it| (it, true)).collect();
    let mut next = all.len().min(1);
    for section in sections(&companion).into_iter().filter(|it| level(it) > 1) {
        let (heading, text) = parts(&section);
        let is_match = |&at: &usize| matches!(&all[at], (it, in_chapter) if *in_chapter && parts(it).0 == heading);
        if let Some(at) = (next..all.len()).chain(0..next).find(is_match) {
            all[at].0 = format!("{}\n\n{text}", all[at].0.trim_end());
            next = at;
        } else {
            // The chapter's subsections stay under their own heading.
            next += all[next..].iter().take_while(|(it, _)| level(it) > level(heading)).count();
            all.insert(next, (section, false));
        }
        next += 1;
    }
    Vec::from_iter(all.iter().map(|(section, _)| section.trim_end())).join("\n\n") + "\n"
}

//! `make handout OUT=folder`: the tree that students get.
//!
//! All pieces are missing, as in `blank.rs`, and so is what would tell them: the files that `labs.toml` names, and whatever the documentation says of these. The
//! README is one for students. No
//! three lines of a piece stand one behind the other anywhere in what is left, or there is no handout. The same tree gives the same files.

use std::{collections::BTreeMap, fs, path::Path};

use super::{Markers, Region, blank, classroom, tag_of};
use crate::{
    error::{Error, Result, at},
    grade::given,
    labs::{Handout, Labs},
    tree::{self, Copied},
};

/// Lines with fewer characters tell nothing: many functions have them.
const TELLING: usize = 24;

/// The README that students get.
const README: &str = "lab/handout.md";

/// Three lines, one behind the other.
type Three = [String; 3];

/// Writes it into the folder `out`, which must be new or empty.
pub fn run(out: &Path) -> Result<()> {
    let labs = Labs::load()?;
    let markers = Markers::load(&labs)?;
    blank::must_be_empty(out)?;
    let places = leaks(&labs, &markers)?;
    if !places.is_empty() {
        return Err(Error::Leaks { places });
    }
    tree::copy(out, |name| handed_out(&labs, &markers, name))?;
    given::record(&markers, out)?;
    let workflow = out.join(classroom::PATH);
    workflow.parent().map_or(Ok(()), fs::create_dir_all).map_err(at(&workflow))?;
    fs::write(&workflow, classroom::workflow(&labs)).map_err(at(&workflow))?;
    println!("{}: {} exercises in {} projects", out.display(), markers.regions().count(), labs.projects.len());
    Ok(())
}

/// What students get of a file.
fn handed_out(labs: &Labs, markers: &Markers, name: &str) -> Result<Copied> {
    if is_left_out(&labs.handout, name) || name == README {
        return Ok(Copied::Not);
    }
    if name == "README.md" {
        let path = tree::root().join(README);
        let text = fs::read_to_string(&path).map_err(at(path))?;
        return Ok(Copied::As(text.replace("](../", "](")));
    }
    if name.ends_with(".md") || name == "Makefile" || name == "tests/tiers.toml" {
        let path = tree::root().join(name);
        let text = fs::read_to_string(&path).map_err(at(path))?;
        return Ok(Copied::As(without_words(&text, &labs.handout.words)));
    }
    let tags: Vec<String> = labs.projects.iter().map(tag_of).collect();
    blank::blanked(markers, &tags, name)
}

/// Whether students do not get the file.
fn is_left_out(handout: &Handout, name: &str) -> bool {
    let (name, is_in) = (format!("/{name}"), |part: &String| format!("/{part}"));
    handout.files.iter().any(|part| match part.ends_with('/') {
        true => name.contains(&is_in(part)),
        false => name.ends_with(&is_in(part)),
    })
}

/// The text without paragraphs that have one of the words in them. Of a table only the rows go, and of a bulleted list
/// only the items, each with all its lines.
fn without_words(text: &str, words: &[String]) -> String {
    let is_told = |part: &str| words.iter().all(|word| !part.contains(word.as_str()));
    let mut paragraphs = Vec::new();
    for paragraph in text.split("\n\n") {
        if paragraph.trim_start().starts_with('|') {
            paragraphs.push(paragraph.split('\n').filter(|row| is_told(row)).collect::<Vec<_>>().join("\n"));
        } else if let Some(list) = paragraph.strip_prefix("- ") {
            let items: Vec<&str> = list.split("\n- ").filter(|item| is_told(item)).collect();
            if !items.is_empty() {
                paragraphs.push(format!("- {}", items.join("\n- ")));
            }
        } else if is_told(paragraph) {
            paragraphs.push(paragraph.to_owned());
        }
    }
    paragraphs.join("\n\n").trim_end().to_owned() + "\n"
}

/// Where three lines of a piece are left one behind the other.
fn leaks(labs: &Labs, markers: &Markers) -> Result<Vec<String>> {
    let threes = telling_threes(markers);
    let mut places = Vec::new();
    for name in tree::files()? {
        let text = match handed_out(labs, markers, &name)? {
            Copied::Not => continue,
            Copied::As(text) => text,
            Copied::Unchanged => {
                let path = tree::root().join(&name);
                String::from_utf8_lossy(&fs::read(&path).map_err(at(path))?).into_owned()
            }
        };
        let found = threes_of(&text).into_iter().filter_map(|(line, three)| Some((line, threes.get(&three)?)));
        places.extend(found.map(|(line, region)| format!("{name}:{line}: {} {}", region.tag, region.name)));
    }
    Ok(places)
}

/// All threes of the pieces, and where each comes from.
fn telling_threes(markers: &Markers) -> BTreeMap<Three, &Region> {
    let mut threes = BTreeMap::new();
    for file in markers.files() {
        for region in &file.regions {
            threes.extend(threes_of(&file.piece(region)).into_iter().map(|(_, three)| (three, region)));
        }
    }
    threes
}

/// Lines that tell something, three at a time, each with the number of its first line. Comments do not count.
fn threes_of(text: &str) -> Vec<(usize, Three)> {
    // A patch has a sign before each line.
    let code = |line: &str| line.trim_start_matches(['+', '-', ' ']).trim_end().to_owned();
    let lines: Vec<_> = (1..).zip(text.lines().map(code)).filter(|(_, line)| !line.starts_with("//")).collect();
    let tell = lines.windows(3).filter(|lines| lines.iter().all(|(_, line)| line.chars().count() >= TELLING));
    tell.map(|lines| (lines[0].0, [0, 1, 2].map(|at| lines[at].1.clone()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_of_the_solution_is_handed_out() {
        let labs = Labs::load().unwrap();
        let markers = Markers::load(&labs).unwrap();
        assert_eq!(leaks(&labs, &markers).unwrap(), Vec::<String>::new());
    }

    #[test]
    fn files_are_named_by_their_last_parts_and_folders_wherever_they_are() {
        let handout = Handout { files: vec!["bugs/".to_owned(), "a/b.rs".to_owned()], words: Vec::new() };
        for out in ["bugs/x.patch", "c/bugs/d/x", "a/b.rs", "c/a/b.rs"] {
            assert!(is_left_out(&handout, out), "{out}");
        }
        for stays in ["debugs/x", "b.rs", "a/b.rs.txt", "ca/b.rs"] {
            assert!(!is_left_out(&handout, stays), "{stays}");
        }
    }

    #[test]
    fn paragraphs_and_rows_with_a_word_go() {
        let text = "# Title\n\nabout x\nand more\n\n| a | b |\n|---|---|\n| x | 1 |\n| y | 2 |\n\nend\n";
        assert_eq!(without_words(text, &["x".to_owned()]), "# Title\n\n| a | b |\n|---|---|\n| y | 2 |\n\nend\n");
    }

    #[test]
    fn a_wrapped_list_item_is_dropped_whole_and_the_other_items_stay() {
        let text = "- x first\n- one\n  more\n- two\n  with x\n- three\n\n- only x\n\nend\n";
        assert_eq!(without_words(text, &["x".to_owned()]), "- one\n  more\n- three\n\nend\n");
    }

    #[test]
    fn three_lines_of_a_piece_are_found_in_a_patch_too() {
        let piece = "let first = something_long();\nlet second = something_long();\nlet third = something_long();";
        let patch = "     fn x() {\n-        let first = something_long();\n-        let second = something_long();\n-        // Why.\n-        let third = something_long();\n }\n";
        let (_, three) = threes_of(piece).remove(0);
        assert_eq!(threes_of(patch), [(2, three)]);
        assert_eq!(threes_of("some\nshort\nlines\n"), []);
    }
}

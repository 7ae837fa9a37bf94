//! `make handout OUT=folder`: the tree that students get.
//!
//! All pieces are missing, as in `blank.rs`, and so is what would tell them: the files that `labs.toml` names, and whatever the documentation says of these. The
//! README is one for students. No
//! three lines of a piece stand one behind the other anywhere in what is left, or there is no handout. The same tree gives the same files.

use std::{collections::BTreeMap, fs, path::Path};

use super::{Markers, Region, blank, classroom, tag_of};
use crate::{
    design,
    error::{Error, Result, at},
    grade::given,
    hints,
    labs::{Labs, Project},
    subset,
    tree::{self, Copied},
};

/// Lines with fewer characters tell nothing: many functions have them.
const TELLING: usize = 24;

/// The README that students get.
const README: &str = "lab/handout.md";

/// Three lines, one behind the other.
type Three = [String; 3];

/// Writes the handout of all projects into the directory `out`, which must be new or empty.
pub fn run(out: &Path, with_hints: bool) -> Result<()> {
    let labs = load(with_hints)?;
    write(&labs, &labs.projects, out)
}

/// The same with the solution of all projects except `id` and, with `and_later`, those after it.
pub fn run_for_project(id: &str, and_later: bool, out: &Path, with_hints: bool) -> Result<()> {
    let labs = load(with_hints)?;
    labs.project(id)?;
    let first = labs.projects.iter().position(|project| project.id == id).unwrap_or_default();
    write(&labs, if and_later { &labs.projects[first..] } else { &labs.projects[first..=first] }, out)
}

fn load(with_hints: bool) -> Result<Labs> {
    let mut labs = Labs::load()?;
    labs.handout.files.extend((!with_hints).then(|| hints::DIRECTORY.to_owned()));
    Ok(labs)
}

fn write(labs: &Labs, projects: &[Project], out: &Path) -> Result<()> {
    let markers = Markers::load(labs)?;
    subset::must_be_empty(out)?;
    let places = leaks(labs, &markers)?;
    if !places.is_empty() {
        return Err(Error::Leaks { places });
    }
    let tags: Vec<String> = projects.iter().map(tag_of).collect();
    tree::copy(out, |name| handed_out(labs, &markers, &tags, name))?;
    subset::prune_lock_file(out)?;
    given::record(&markers, out)?;
    tree::write(&out.join(classroom::PATH), &classroom::workflow(projects))?;
    let stubs = markers.regions().filter(|region| tags.contains(&region.tag)).count();
    println!("{}: {stubs} exercises to write, in {}", out.display(), tags.join(", "));
    Ok(())
}

/// What students get of a file when the exercises with these tags are stubs.
fn handed_out(labs: &Labs, markers: &Markers, tags: &[String], name: &str) -> Result<Copied> {
    let is_kept = |name: &str| !subset::is_listed(&labs.handout.files, name);
    let read = |name: &str| fs::read_to_string(tree::root().join(name)).map_err(at(name));
    if !is_kept(name) || name == README {
        return Ok(Copied::Not);
    }
    if name == "README.md" {
        return Ok(Copied::As(read(README)?.replace("](../", "](")));
    }
    if name == "tests/tiers.toml" {
        // A line of an array goes alone, without the table around it.
        let is_named =
            |line: &&str| line.starts_with("    \"") && labs.handout.words.iter().any(|it| line.contains(it));
        let text: String = read(name)?.split_inclusive('\n').filter(|line| !is_named(line)).collect();
        return Ok(Copied::As(without_words(&text, &labs.handout.words)));
    }
    if name.ends_with(".md") || name == "Makefile" {
        let text = without_words(&read(name)?, &labs.handout.words);
        return Ok(Copied::As(subset::without_dead_links(name, &text, is_kept)));
    }
    Ok(match blank::blanked(markers, tags, name)? {
        Copied::As(manifest) if name == "Cargo.toml" => Copied::As(without_design_track(&manifest)),
        Copied::Unchanged if name.starts_with("lab/tools/src/") && name.ends_with(".rs") => {
            let exists = |name: &str| is_kept(name) && tree::root().join(name).exists();
            Copied::As(subset::without_missing_modules(name, &read(name)?, exists))
        }
        other => other,
    })
}

/// The workspace's manifest without the design track's crates and profile.
fn without_design_track(manifest: &str) -> String {
    let names_a_crate = |line: &&str| line.contains(design::DIRECTORY) && !line.starts_with("exclude");
    let lines: String = manifest.split_inclusive('\n').filter(|line| !names_a_crate(line)).collect();
    without_words(&lines, &["[profile.design".to_owned()])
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
    let tags: Vec<String> = labs.projects.iter().map(tag_of).collect();
    let mut places = Vec::new();
    for name in tree::files()? {
        let text = match handed_out(labs, markers, &tags, &name)? {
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

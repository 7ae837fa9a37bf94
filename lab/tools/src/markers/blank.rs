//! The stub of an exercise: a `todo!` that names it, between its markers.

use super::{Marked, Region};

/// What stands in the place of a piece. A field block is empty.
pub fn todo(file: &Marked, region: &Region) -> String {
    if !region.is_exercise() {
        return String::new();
    }
    let mut lines = file.text.lines().skip(region.begin);
    let marker = lines.next().unwrap_or_default();
    let indent = &marker[..marker.len() - marker.trim_start().len()];
    // The last expression of a block is its value; before other statements it is a statement itself.
    let after = lines.skip(region.end - region.begin).map(str::trim_start).find(|line| !line.is_empty());
    let semicolon = if after.is_none_or(|line| line.starts_with('}')) { "" } else { ";" };
    format!("{indent}todo!(\"{}: {}\"){semicolon}", region.tag, region.name)
}

#[cfg(test)]
mod tests {
    use super::{super::parse::regions_of, *};

    fn blanked(text: &str) -> String {
        let (regions, problems) = regions_of(text);
        assert!(problems.is_empty(), "{problems:?}");
        let file = Marked { text: text.to_owned(), regions };
        file.with(|region| Some(todo(&file, region)))
    }

    #[test]
    fn a_piece_becomes_a_todo_with_its_name_between_its_markers() {
        let text =
            "fn a() -> u8 {\n    // lab:begin 2B x::a  hint=\"count\"\n    let one = 1;\n    one\n    // lab:end\n}\n";
        let left =
            "fn a() -> u8 {\n    // lab:begin 2B x::a  hint=\"count\"\n    todo!(\"2B: x::a\")\n    // lab:end\n}\n";
        assert_eq!(blanked(text), left);
        assert_eq!(blanked(left), left, "and nothing changes when it is done again");
    }

    #[test]
    fn what_comes_behind_a_piece_stays() {
        let text = "// lab:begin 2B a  hint=\"h\"\none();\n// lab:end\n\ntwo();\n// lab:begin 2B b  hint=\"h\"\nthree();\n// lab:end\n";
        let left = "// lab:begin 2B a  hint=\"h\"\ntodo!(\"2B: a\");\n// lab:end\n\ntwo();\n// lab:begin 2B b  hint=\"h\"\ntodo!(\"2B: b\")\n// lab:end\n";
        assert_eq!(blanked(text), left);
    }
}

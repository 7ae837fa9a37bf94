//! The earlier names of renamed exercises. A handout lists them in one file, so that its markers show only one name.

use super::Region;

/// Where a guided handout has a line `TAG name earlier-name` for each.
pub const FILE: &str = "lab/renamed.txt";

/// Gives a region the earlier name that `list`, the text of [`FILE`], has for it.
pub fn restore(region: &mut Region, list: &str) {
    let start = format!("{} {} ", region.tag, region.name);
    if let Some(was) = list.lines().find_map(|line| line.strip_prefix(&start)) {
        region.was = Some(was.to_owned());
    }
}

/// Removes the earlier names from the markers in these files, and returns the text of [`FILE`].
#[cfg(feature = "full")]
pub fn extract(files: &mut crate::grade::given::Texts) -> String {
    let mut list = "# Earlier names of exercises, for `make upgrade`, `make hint` and the grader.\n".to_owned();
    for (_, code) in files.iter_mut().filter(|(name, code)| name.ends_with(".rs") && code.contains(" was=")) {
        let regions = super::regions_in(code);
        list.extend(regions.iter().filter_map(|it| Some(format!("{} {} {}\n", it.tag, it.name, it.was.as_ref()?))));
        *code = hidden(code);
    }
    list
}

/// The code without the earlier names in its markers.
#[cfg(feature = "full")]
pub fn hidden(code: &str) -> String {
    let names = super::regions_in(code).into_iter().filter_map(|it| it.was);
    names.fold(code.to_owned(), |code, was| code.replace(&format!(" was={was} "), " "))
}

//! Tells the crashes of a program apart by what it has printed.

/// How Go, Rust and Java begin a report whose innermost frame comes first. Python's comes last, before its message.
const HEADINGS: [&str; 4] = ["panic: ", "fatal error: ", "panicked at ", "Exception in thread "];

/// The first words of a crash's message, and its place in the source. Values that differ between runs are left out.
pub fn signature(details: &str) -> String {
    let printed = Vec::from_iter(details.lines().filter_map(|line| line.strip_prefix("| ")));
    let (message, place) = match printed.iter().position(|line| HEADINGS.iter().any(|it| line.contains(it))) {
        Some(at) => (printed[at], printed[at..].iter().flat_map(|line| line.split_whitespace()).find(is_place)),
        None => {
            let frame = printed.iter().map(|line| line.trim()).rfind(|line| line.starts_with("File \""));
            (printed.last().and_then(|line| line.split(':').next()).unwrap_or_default(), frame)
        }
    };
    let words = message.split([' ', ':']).filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic));
    let file = place.and_then(|place| place.rsplit('/').next());
    Vec::from_iter(words.take(8).chain(file)).join(" ").replace('"', "")
}

/// Whether the word is like `raft.go:12`.
fn is_place(word: &&str) -> bool {
    word.split_once(':').is_some_and(|(file, line)| file.contains('.') && line.starts_with(char::is_numeric))
}

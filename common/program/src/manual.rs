//! `PROGRAM --generate-manual DIR` writes a program's man pages and shell completions.
//!
//! DIR is laid out like `/usr/share`. Invariant: the files depend only on the command and its version.

use std::{
    ffi::OsStr,
    fs, io,
    path::{Path, PathBuf},
    process,
};

use clap::{Arg, Command, value_parser};
use clap_complete::Shell;
use clap_mangen::Man;

const FLAG: &str = "generate-manual";

/// Whether an argument is `--generate-manual` or `--generate-manual=DIR`.
pub(crate) fn is_flag(argument: &OsStr) -> bool {
    argument.to_string_lossy().split('=').next().and_then(|name| name.strip_prefix("--")) == Some(FLAG)
}

/// Writes the files into the directory that the command line names, and exits.
pub(crate) fn run(command: Command) -> ! {
    let name = command.get_name().to_owned();
    let flag = Arg::new(FLAG).long(FLAG).value_name("DIR").required(true).value_parser(value_parser!(PathBuf));
    let flag = flag.help("Writes man pages and shell completions into DIR, for example ~/.local/share");
    let matches = Command::new(FLAG).arg(flag).get_matches();
    let directory: &PathBuf = matches.get_one(FLAG).expect("invariant: the flag is required");
    if let Err(error) = write(command, directory) {
        eprintln!("{name}: cannot write the manual into {}: {error}", directory.display());
        process::exit(1);
    }
    process::exit(0)
}

fn write(command: Command, share: &Path) -> io::Result<()> {
    let name = command.get_name().to_owned();
    for (shell, file) in [
        (Shell::Bash, format!("bash-completion/completions/{name}")),
        (Shell::Zsh, format!("zsh/site-functions/_{name}")),
        (Shell::Fish, format!("fish/vendor_completions.d/{name}.fish")),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command.clone(), &name, &mut script);
        write_file(&share.join(file), &script)?;
    }
    let source = format!("tinykv-rs {}", command.get_version().unwrap_or_default());
    let mut command = command.disable_help_subcommand(true);
    command.build();
    write_pages(&command, &source, &share.join("man/man1"))
}

/// Writes one page for the command and one for each visible subcommand, at any depth.
fn write_pages(command: &Command, source: &str, directory: &Path) -> io::Result<()> {
    // An empty date is not quoted, so the fields after it would each move up by one.
    let page = Man::new(command.clone()).date("\"\"").source(source).manual("tinykv-rs manual");
    let mut text = Vec::new();
    page.render(&mut text)?;
    write_file(&directory.join(page.get_filename()), &text)?;
    let mut visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
    visible.try_for_each(|subcommand| write_pages(subcommand, source, directory))
}

fn write_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written() -> tempfile::TempDir {
        let list = Command::new("list").about("Lists the stores").arg(Arg::new("wide").long("wide"));
        let command = Command::new("demo").version("1.2.3 (2ce9afa)");
        let command = command.subcommand(Command::new("store").subcommand(list));
        let share = tempfile::tempdir().unwrap();
        write(command.subcommand(Command::new("internal").hide(true)), share.path()).unwrap();
        share
    }

    #[test]
    fn every_visible_subcommand_has_a_page_with_the_version() {
        let share = written();
        let pages = share.path().join("man/man1");
        let mut names: Vec<_> = fs::read_dir(&pages).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["demo-store-list.1", "demo-store.1", "demo.1"]);
        let page = fs::read_to_string(pages.join("demo-store-list.1")).unwrap();
        assert!(page.contains(r#".TH demo-store-list 1 "" "tinykv-rs 1.2.3 (2ce9afa)" "tinykv-rs manual""#), "{page}");
        assert!(page.contains("Lists the stores"), "{page}");
    }

    #[test]
    fn each_shell_completes_the_flags_of_subcommands() {
        let share = written();
        for file in
            ["bash-completion/completions/demo", "zsh/site-functions/_demo", "fish/vendor_completions.d/demo.fish"]
        {
            assert!(fs::read_to_string(share.path().join(file)).unwrap().contains("wide"), "{file}");
        }
    }

    #[test]
    fn only_the_exact_flag_is_recognised() {
        assert!(is_flag("--generate-manual".as_ref()) && is_flag("--generate-manual=share".as_ref()));
        assert!(!is_flag("--generate-manuals".as_ref()) && !is_flag("generate-manual".as_ref()));
    }
}

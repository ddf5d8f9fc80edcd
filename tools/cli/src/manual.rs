//! Generates completions and man pages from the command-line definition, and checks help texts.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::Failure;

/// Replacements applied to the output of `clap_mangen`. They disable hyphenation and justification, because users copy
/// commands from the pages, and they give the text after the options the conventional heading.
const REPLACEMENTS: [(&str, &str); 2] = [
    ("\n.SH NAME\n", "\n.nh\n.ad l\n.SH NAME\n"),
    ("\n.SH EXTRA\n", "\n.SH NOTES\n"),
];

/// Returns the completion script of `program` for `shell`.
pub fn completions(mut program: Command, shell: Shell) -> String {
    let name = program.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, name, &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Writes man pages for `program` and each of its visible commands, such as `ordain-config-fetch.1`, into `folder`.
/// Creates the folder if necessary.
pub fn write_pages(program: Command, folder: &Path) -> Result<(), Failure> {
    let source = format!(
        "{} {}",
        program.get_name(),
        program.get_version().unwrap_or_default()
    );
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let written = fs::create_dir_all(folder).and_then(|()| write_tree(&program, &source, folder));
    written.map_err(|error| {
        let message = format!("cannot write to the directory {}: {error}", folder.display());
        Failure::new(message).hint("choose a writable directory")
    })
}

fn write_tree(command: &Command, source: &str, folder: &Path) -> io::Result<()> {
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        write_tree(inner, source, folder)?;
    }
    let page = Man::new(command.clone()).source(source);
    let mut text = Vec::new();
    page.render(&mut text)?;
    let mut text = String::from_utf8_lossy(&text).into_owned();
    for (from, to) in REPLACEMENTS {
        text = text.replace(from, to);
    }
    fs::write(folder.join(page.get_filename()), text)
}

/// Test helper: panics unless every command has a description and an example with its full name, and every argument has
/// help text and a unique flag.
pub fn check_help(program: &Command) {
    for command in program.get_subcommands() {
        check_command(command, program.get_name());
    }
    let mut with_global_flags = program.clone();
    with_global_flags.build();
    check_headings(&mut with_global_flags);
}

fn check_headings(command: &mut Command) {
    let help = command.render_long_help().to_string();
    assert!(
        help.matches("\nOptions:\n").count() <= 1,
        "repeated heading:\n{help}"
    );
    command.get_subcommands_mut().for_each(check_headings);
}

fn check_command(command: &Command, parent: &str) {
    let name = format!("{parent} {}", command.get_name());
    let help = command.clone().render_long_help().to_string();
    assert!(command.get_about().is_some(), "{name} has no description");
    assert!(help.contains("Example"), "{name} has no example");
    assert!(
        help.contains(&name),
        "the example for {name} does not use the command:\n{help}"
    );
    for argument in command.get_arguments() {
        let id = argument.get_id();
        assert!(argument.get_help().is_some(), "{name}: {id} has no help text");
    }
    check_flags(command.clone(), &name);
    for inner in command.get_subcommands() {
        check_command(inner, &name);
    }
}

/// Checks that flags are unique, which `clap` itself does only in debug builds.
fn check_flags(mut command: Command, name: &str) {
    command.build();
    let mut flags = BTreeSet::new();
    for argument in command.get_arguments() {
        let short = argument.get_short_and_visible_aliases().unwrap_or_default();
        let long = argument.get_long_and_visible_aliases().unwrap_or_default();
        let short = short.into_iter().map(String::from);
        for flag in short.chain(long.into_iter().map(str::to_owned)) {
            assert!(!flags.contains(&flag), "{name}: {flag} is used by two arguments");
            flags.insert(flag);
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Arg;

    use super::*;

    fn program() -> Command {
        let fetch = Command::new("fetch").about("Fetch it").after_help("Example:");
        let inner = Command::new("config").subcommand(fetch.arg(Arg::new("from").long("from")));
        let hidden = Command::new("internal").hide(true);
        let program = Command::new("tool").version("1.2").about("Do things");
        program.subcommand(inner).subcommand(hidden)
    }

    #[test]
    fn each_visible_command_has_man_page() {
        let folder = tempfile::tempdir().unwrap();
        let pages = folder.path().join("not/yet");
        write_pages(program(), &pages).unwrap();
        let names: BTreeSet<_> = fs::read_dir(&pages)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        let expected = ["tool-config-fetch.1", "tool-config.1", "tool.1"];
        assert_eq!(names, BTreeSet::from(expected.map(str::to_owned)));
        let page = fs::read_to_string(pages.join("tool-config-fetch.1")).unwrap();
        for part in [
            "\"tool 1.2\"",
            "\n.ad l\n",
            "Fetch it",
            "\\-\\-from",
            ".SH NOTES\nExample:",
        ] {
            assert!(page.contains(part), "no {part:?} in {page}");
        }
    }

    #[test]
    fn completions_include_subcommand_flags() {
        for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
            let script = completions(program(), shell);
            assert!(script.contains("fetch") && script.contains("from"), "{script}");
        }
    }
}

//! Checks the help of every command of the three programs, as a narrow terminal shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use tests::fixture::binaries;

const COLUMNS: usize = 80;
const SHORT_HELP_LINES_MAX: usize = 80;
/// One flag from each of the larger shared groups.
const SHARED_FLAGS: [&str; 4] = ["--client-key", "--wait-max", "--allow-lockout", "--no-peers"];

struct Help {
    /// The command, starting with its program.
    name: String,
    short: String,
    long: String,
    /// The output of `--help` in a wider terminal.
    wide: String,
}

static HELP: LazyLock<Vec<Help>> = LazyLock::new(|| {
    let all = programs().map(|(name, binary)| walk(binary, name.to_owned()));
    all.into_iter().flatten().collect()
});

fn programs() -> [(&'static str, &'static Path); 3] {
    [
        ("orderer", binaries::orderer()),
        ("ordain", binaries::ordain()),
        ("ordain-agent", binaries::agent()),
    ]
}

fn walk(binary: &Path, name: String) -> Vec<Help> {
    let run = |flag, columns: usize| {
        let mut command = Command::new(binary);
        command.args(name.split(' ').skip(1)).arg(flag);
        let output = command.env_clear().env("COLUMNS", columns.to_string()).output();
        String::from_utf8(output.expect("the binary runs").stdout).expect("text")
    };
    let (short, long, wide) = (run("-h", COLUMNS), run("--help", COLUMNS), run("--help", 1000));
    let list = short.lines().skip_while(|line| *line != "Commands:").skip(1);
    let list = list.take_while(|line| line.is_empty() || line.starts_with(' '));
    let mut all: Vec<_> = list
        .filter_map(|line| line.strip_prefix("  ")?.split([' ', ',']).next())
        .filter(|inner| !["", "help"].contains(inner))
        .flat_map(|inner| walk(binary, format!("{name} {inner}")))
        .collect();
    all.push(Help {
        name,
        short,
        long,
        wide,
    });
    all
}

/// Returns the long flags that `help` describes. Each starts in the seventh column, with or without a short flag.
fn flags(help: &str) -> BTreeSet<&str> {
    let lists = help.lines().take_while(|line| !line.starts_with("Example"));
    let entries = lists.filter(|line| line.starts_with("  "));
    let entries = entries.filter_map(|line| line.get(6..).filter(|entry| entry.starts_with("--")));
    entries
        .filter_map(|entry| entry.split([' ', '[']).next())
        .collect()
}

/// Returns the indented lines below the last list of flags.
fn examples(help: &str) -> Vec<&str> {
    let is_start = |line: &&str| {
        ["Example", "Start here", "Get started"]
            .iter()
            .any(|start| line.starts_with(start))
    };
    let below = help.lines().skip_while(|line| !is_start(line));
    below.filter(|line| line.starts_with(' ')).collect()
}

#[test]
fn help_wraps_to_the_width_of_the_terminal() {
    for help in &*HELP {
        let lines = help.short.lines().chain(help.long.lines());
        // `clap` does not wrap the usage line.
        for line in lines.filter(|line| !line.starts_with("Usage: ")) {
            assert!(line.chars().count() <= COLUMNS, "{}: {line}", help.name);
        }
    }
}

/// A wrapped example cannot be copied.
#[test]
fn wrapping_leaves_the_examples_intact() {
    for help in &*HELP {
        assert_eq!(examples(&help.long), examples(&help.wide), "{}", help.name);
    }
}

#[test]
fn short_help_is_short_and_has_an_example() {
    for Help { name, short, .. } in &*HELP {
        assert!(short.lines().count() <= SHORT_HELP_LINES_MAX, "{short}");
        assert!(examples(short).iter().any(|line| line.contains(name)), "{short}");
    }
}

#[test]
fn short_help_omits_only_the_shared_flags() {
    let mut omitted_by: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for help in &*HELP {
        let shown = flags(&help.short);
        assert!(shown.contains("--help"), "{}", help.short);
        assert!(
            !SHARED_FLAGS.iter().any(|flag| shown.contains(flag)),
            "{}",
            help.short
        );
        for flag in flags(&help.long).difference(&shown) {
            omitted_by.entry(*flag).or_default().push(&help.name);
        }
    }
    assert!(SHARED_FLAGS.iter().all(|flag| omitted_by.contains_key(flag)));
    for (flag, commands) in omitted_by {
        assert!(commands.len() > 1, "{flag} belongs only to {commands:?}");
    }
}

/// The groups of commands are written by hand, whereas the man pages come from the definitions.
#[test]
fn help_lists_every_visible_command_once() {
    let folder = tempfile::tempdir().expect("a folder");
    for (_, binary) in programs() {
        let status = Command::new(binary).arg("man-pages").arg(folder.path()).status();
        assert!(status.expect("the binary runs").success());
    }
    let pages = fs::read_dir(folder.path()).expect("the pages");
    let mut pages: Vec<_> = pages
        .map(|page| page.expect("a page").file_name().into_string().expect("a name"))
        .collect();
    let page_of = |help: &Help| format!("{}.1", help.name.replace(' ', "-"));
    let mut listed: Vec<_> = HELP.iter().map(page_of).collect();
    pages.sort_unstable();
    listed.sort_unstable();
    assert_eq!(listed, pages);
}

//! The layout of help: the short form that `-h` prints, and groups of subcommands.
//!
//! `clap` wraps all text to the terminal's width. A paragraph of prose is therefore one line in the source, and the
//! lines of an example have at most 80 columns, so that they can be copied.

use std::fmt::Write as _;

use clap::Command;

/// The headings of the flags that many commands share. Only `--help` lists these flags.
const SHARED_HEADINGS: [&str; 7] = [
    "Connection",
    "TLS",
    "Agent",
    "Approval",
    "Showing",
    "Submitting",
    "Fabric peers",
];

/// Limits `-h` to the command's own flags and its first example, in all commands of the tree. `name` includes the
/// command's parents.
pub(crate) fn shorten(mut command: Command, name: &str) -> Command {
    let long = command.get_after_long_help().map(ToString::to_string);
    if let Some(example) = long.and_then(|text| first_example(&text, name)) {
        command = command.after_help(example);
    }
    command
        .mut_args(|argument| {
            let heading = argument.get_help_heading().unwrap_or_default();
            let is_shared = SHARED_HEADINGS.contains(&heading);
            argument.hide_short_help(is_shared)
        })
        .mut_subcommands(|inner| {
            let name = format!("{name} {}", inner.get_name());
            shorten(inner, &name)
        })
}

/// Returns the examples in `text` up to the end of the first command line that contains `name`.
fn first_example(text: &str, name: &str) -> Option<String> {
    let lines = text.lines().skip_while(|line| !line.starts_with("Example"));
    let mut example = String::from("Example:");
    for line in lines.skip(1) {
        let _ = write!(example, "\n{line}");
        if example.contains(name) && !line.ends_with(['\\', '|', ':']) {
            return Some(example);
        }
    }
    None
}

/// A heading, and the names of its commands, separated by spaces.
pub type Group = (&'static str, &'static str);

/// Adds `#[command(subcommand_groups(..))]`, because the derive macros call a method for each attribute.
pub trait SubcommandGroups {
    /// Lists the subcommands in groups, which `clap` does not support. The list is not wrapped.
    #[must_use]
    fn subcommand_groups(self, groups: &[Group]) -> Self;
}

impl SubcommandGroups for Command {
    /// Scripts find the commands below `Commands:` by their indentation of two spaces, so headings have one space.
    fn subcommand_groups(self, groups: &[Group]) -> Self {
        let header = self.get_styles().get_header();
        let literal = self.get_styles().get_literal();
        let lengths = self.get_subcommands().map(|command| command.get_name().len());
        let width = lengths.max().unwrap_or_default();
        let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
        let _ = write!(template, "{header}Commands:{header:#}");
        for (heading, names) in groups {
            let _ = writeln!(template, "\n {header}{heading}:{header:#}");
            for name in names.split(' ') {
                let summary = self.find_subcommand(name).and_then(Command::get_about);
                let summary = summary.cloned().unwrap_or_default();
                let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {summary}");
            }
        }
        let _ = write!(
            template,
            "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
        );
        self.help_template(template)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_example_includes_its_preparation_and_continuation() {
        let first = "\n  tool init\n  tool send \\\n      --to bob";
        let text = format!("Use tool send.\n\nExamples:{first}\n  tool send --all\n\nExit status: 0");
        assert_eq!(
            first_example(&text, "tool send"),
            Some(format!("Example:{first}"))
        );
        assert_eq!(first_example(&text, "tool show"), None);
    }
}

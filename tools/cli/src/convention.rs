//! Command-line parsing, and the flags that all three binaries share.
//!
//! | flag | meaning |
//! |---|---|
//! | `--config FILE` | the settings file |
//! | `--channel NAME` | the channel |
//! | `--output PATH` | the file or folder to write |
//! | `--timeout TIME` | how long to wait |
//! | `--json` | print the result and any error as JSON |

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Arg, ArgAction, Command, CommandFactory, Parser};

use crate::{Failure, help, output};

const JSON: &str = "json";
/// Longer lines of help are hard to read.
const HELP_COLUMNS_MAX: usize = 100;

/// Each conventional flag, with the other flags and positional arguments that mean the same thing.
const SYNONYMS: [(&str, &[&str]); 4] = [
    ("config", &["connection", "settings"]),
    ("channel", &["channelID", "channel_id", "channels"]),
    ("output", &["out", "outputfile", "outputBlock", "save"]),
    ("timeout", &["wait-max", "patience"]),
];

/// Returns the command tree of `P`, with `--json` on every command. A command may declare its own `json` to describe
/// its output.
pub fn command<P: CommandFactory>() -> Command {
    let json = Arg::new(JSON)
        .long(JSON)
        .global(true)
        .action(ArgAction::SetTrue)
        .help_heading(None)
        .help("Print the result as JSON, and errors as JSON on standard error");
    let program = P::command().arg(json).max_term_width(HELP_COLUMNS_MAX);
    let name = program.get_name().to_owned();
    help::shorten(program, &name)
}

/// A lookalike in an argument is no error, because the argument may be a payload or a file name.
fn lookalike_warning(argument: &str) -> Option<String> {
    let found = if argument.ends_with('\r') {
        "a carriage return; save the script with Unix line endings".to_owned()
    } else {
        input::lookalike::find(argument)?.to_string()
    };
    Some(format!("the argument {argument:?} contains {found}"))
}

/// Parses the arguments of this process and selects the output format.
///
/// # Errors
/// Returns the exit status after printing help, the version, or a usage error. A usage error returns `usage_status`.
pub fn parse<P: Parser>(usage_status: u8) -> Result<P, ExitCode> {
    let arguments: Vec<_> = std::env::args_os().collect();
    let texts = arguments.iter().skip(1).filter_map(|argument| argument.to_str());
    output::warn(&texts.filter_map(lookalike_warning).collect::<Vec<_>>());
    let parsed = command::<P>()
        .try_get_matches_from(&arguments)
        .and_then(|matches| {
            output::set_json(wants_json(&matches));
            P::from_arg_matches(&matches)
        });
    parsed.map_err(|error| {
        if error.use_stderr() && mentions_json(&arguments) {
            output::set_json(true);
            return usage_failure(&error).with_status(usage_status).report("error");
        }
        let _ = error.print(); // a failure to print cannot be reported anywhere
        ExitCode::from(if error.use_stderr() { usage_status } else { 0 })
    })
}

fn wants_json(matches: &clap::ArgMatches) -> bool {
    matches.get_flag(JSON)
}

/// Detects `--json` in a command line that failed to parse.
fn mentions_json(arguments: &[OsString]) -> bool {
    let mut flags = arguments.iter().take_while(|argument| *argument != "--");
    flags.any(|flag| flag == "--json")
}

/// Converts a `clap` error into a failure. The first paragraph is the cause, and the remaining paragraphs are advice.
fn usage_failure(error: &clap::Error) -> Failure {
    let text = error.to_string();
    let (cause, advice) = text.split_once("\n\n").unwrap_or((&text, "see --help"));
    let one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    Failure::usage(one_line(cause.trim_start_matches("error: "))).hint(one_line(advice))
}

/// Test helper: returns the commands of `program` that violate the convention, each with its missing flag.
pub fn violations(mut program: Command) -> Vec<String> {
    program = program.disable_help_subcommand(true);
    program.build();
    let mut found = Vec::new();
    visit(&program, program.get_name(), &mut found);
    found
}

fn visit(command: &Command, name: &str, found: &mut Vec<String>) {
    let arguments = || command.get_arguments().filter(|argument| !argument.is_hide_set());
    let shown: Vec<_> = arguments()
        .filter_map(Arg::get_long_and_visible_aliases)
        .flatten()
        .collect();
    let names: Vec<_> = command.get_arguments().flat_map(names_of).collect();
    let needed = SYNONYMS.iter().filter_map(|(flag, synonyms)| {
        let has_meaning = |name: &&str| name == flag || synonyms.contains(name);
        names.iter().any(has_meaning).then_some(*flag)
    });
    let missing = needed.chain([JSON]).filter(|flag| !shown.contains(flag));
    found.extend(missing.map(|flag| format!("{name} lacks --{flag}")));
    for inner in command.get_subcommands() {
        visit(inner, &format!("{name} {}", inner.get_name()), found);
    }
}

fn names_of(argument: &Arg) -> Vec<&str> {
    let mut names = argument.get_all_aliases().unwrap_or_default();
    names.push(argument.get_long().unwrap_or(argument.get_id().as_str()));
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookalike_in_an_argument_is_named() {
        for (argument, cause) in [("eur\r", "carriage return"), ("–channel", "dash")] {
            assert!(
                lookalike_warning(argument).unwrap().contains(cause),
                "{argument:?}"
            );
        }
        assert_eq!(lookalike_warning("a\nb"), None);
    }

    #[derive(Debug, Parser)]
    #[command(name = "tool")]
    enum Tool {
        Show {
            channel: String,
            #[arg(long)]
            json: bool,
        },
        Send {
            #[arg(long)]
            wait_max: Option<u32>,
            #[arg(long, visible_alias = "output")]
            save: Option<String>,
        },
    }

    #[test]
    fn synonym_without_the_conventional_flag_is_a_violation() {
        assert_eq!(
            violations(command::<Tool>()),
            ["tool show lacks --channel", "tool send lacks --timeout"]
        );
        assert!(violations(Tool::command()).contains(&"tool send lacks --json".to_owned()));
    }

    #[test]
    fn json_flag_is_found_before_and_after_the_command() {
        for (line, expected) in [
            ("tool send", false),
            ("tool send --json", true),
            ("tool --json send", true),
            ("tool show a", false),
            ("tool show a --json", true),
            ("tool --json show a", true),
        ] {
            let matches = command::<Tool>().get_matches_from(line.split(' '));
            assert_eq!(wants_json(&matches), expected, "{line}");
            assert_eq!(wants_json(matches.subcommand().unwrap().1), expected, "{line}");
        }
    }

    #[test]
    fn usage_error_is_split_into_cause_and_advice() {
        let error = command::<Tool>().try_get_matches_from(["tool", "show"]);
        let failure = usage_failure(&error.unwrap_err());
        assert!(
            failure.to_string().ends_with("not provided: <CHANNEL>"),
            "{failure}"
        );
        assert!(failure.next().unwrap().contains("--help"));
    }
}

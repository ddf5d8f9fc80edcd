//! Prints an update as text or JSON.

use configtx::Bundle;
use serde_json::json;

use super::report::Report;
use super::terminal;
use crate::{Failure, output};

#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Showing")]
pub(crate) struct ShowArgs {
    /// Print the result as a single-line JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Show the versions of changed elements.
    #[arg(long)]
    versions: bool,
    /// Show every change of a plan that you write or have signed, instead of one line for each step.
    #[arg(long)]
    verbose: bool,
}

impl ShowArgs {
    /// Returns the settings for commands that do not have their own --json and --versions flags.
    pub(crate) fn inherited() -> Self {
        Self {
            json: output::is_json(),
            versions: false,
            verbose: false,
        }
    }

    /// Returns the settings that print the review even with --json.
    pub(crate) fn text() -> Self {
        Self {
            json: false,
            versions: false,
            verbose: false,
        }
    }

    /// Returns the settings for a review that precedes a prompt unless `yes` is set. JSON would come too late for it.
    pub(crate) fn before_prompt(&self, yes: bool) -> Self {
        Self {
            json: self.json && yes,
            ..*self
        }
    }

    pub(crate) fn is_verbose(&self) -> bool {
        self.verbose || self.versions
    }

    /// Prints the update, unless the result will be printed as JSON at the end.
    pub(crate) fn print(&self, report: &Report) -> Result<(), Failure> {
        self.print_text(&report.text(self.versions))
    }

    pub(crate) fn print_text(&self, text: &str) -> Result<(), Failure> {
        if self.json {
            return Ok(());
        }
        terminal::print(text)
    }

    pub(crate) fn finish(&self, report: &Report) -> Result<(), Failure> {
        if self.json {
            return output::json(&report.json());
        }
        match report.outcome() {
            Some(outcome) => output::lines(format!("\n{outcome}")),
            None => Ok(()),
        }
    }

    /// Prints the empty result if there is nothing to change.
    pub(crate) fn nothing(&self, current: &Bundle) -> Result<(), Failure> {
        if !self.json {
            return Ok(());
        }
        output::json(&json!({
            "channel": current.channel_id().as_str(),
            "sequence": current.sequence().0,
            "changes": [],
        }))
    }
}

//! Prints an update as text or JSON.

use configtx::Bundle;
use serde_json::json;

use super::super::{Failure, output, table};
use super::report::Report;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Showing")]
pub(super) struct ShowArgs {
    /// Print the result as a single-line JSON object instead of text.
    #[arg(long)]
    json: bool,
    /// Show the versions of changed elements.
    #[arg(long)]
    versions: bool,
}

impl ShowArgs {
    /// Returns the settings for commands that do not have their own --json and --versions flags.
    pub(super) fn inherited() -> Self {
        Self {
            json: output::is_json(),
            versions: false,
        }
    }

    /// Prints the update, unless the result will be printed as JSON at the end.
    pub(super) fn print(&self, report: &Report) -> Result<(), Failure> {
        if self.json {
            return Ok(());
        }
        output::line(report.text(self.versions, table::has_colors()))
    }

    pub(super) fn finish(&self, report: &Report) -> Result<(), Failure> {
        if self.json {
            return output::json(&report.json());
        }
        match report.outcome() {
            Some(outcome) => output::line(format!("\n{outcome}")),
            None => Ok(()),
        }
    }

    /// Prints the empty result if there is nothing to change.
    pub(super) fn nothing(&self, current: &Bundle) -> Result<(), Failure> {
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

//! Prints a review, and asks for its confirmation.

use std::sync::atomic::{AtomicUsize, Ordering};

use cli::table::{self, Color};

use crate::{Failure, output, prompt};

/// The width of a small terminal.
const COLUMNS: usize = 80;

/// A longer review may have pushed a change out of sight.
const USUAL_ROWS_MAX: usize = 400;

static PRINTED_ROWS: AtomicUsize = AtomicUsize::new(0);

/// Prints a part of a review; with `--json`, to standard error.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let rows = text.lines().map(|line| line.len() / COLUMNS + 1);
    PRINTED_ROWS.fetch_add(rows.sum(), Ordering::Relaxed);
    if output::is_json() {
        return output::step(text);
    }
    let colors = table::has_colors();
    let lines = text
        .split('\n')
        .map(|line| color(line).paint(&input::escape::line(line), colors) + "\n");
    output::bytes(lines.collect::<String>().as_bytes())
}

/// Returns the colour for the sign with which a change starts.
fn color(line: &str) -> Color {
    match line.trim_start().get(..2) {
        Some("+ ") => Color::Green,
        Some("- ") => Color::Red,
        Some("~ ") => Color::Yellow,
        _ => Color::None,
    }
}

pub(crate) fn warn_if_long() {
    let rows = PRINTED_ROWS.swap(0, Ordering::Relaxed);
    if rows > USUAL_ROWS_MAX {
        output::warn(&[format!(
            "the review is about {rows} lines long, and any of them may be a change; read it from the start, for \
             example with ordain config explain FILE | less"
        )]);
    }
}

/// Asks for confirmation. `wants` describes the action.
pub(crate) fn confirm(wants: &str) -> Result<(), Failure> {
    warn_if_long();
    prompt::confirm(wants, "not submitted")
}

/// Fails early if confirmation will be needed but there is no terminal.
pub(crate) fn require_confirmation(yes: bool) -> Result<(), Failure> {
    let instead = "pass --yes to submit without confirmation, --output FILE to let others sign first, or --dry-run to see the change";
    prompt::require_terminal(yes, "submit", instead)
}

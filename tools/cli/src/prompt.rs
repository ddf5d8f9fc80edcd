//! Confirmation prompts for irreversible actions.

use std::io::{self, IsTerminal as _, Write as _};

use crate::Failure;

/// Asks on the terminal "`question`? \[y/N\]". Any answer but yes is a failure with the message `refused`.
pub fn confirm(question: &str, refused: &str) -> Result<(), Failure> {
    eprint!("{question}? [y/N] ");
    let failed = |error| Failure::new(format!("cannot prompt for confirmation: {error}"));
    io::stderr().flush().map_err(failed)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(failed)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(refused)),
    }
}

/// Before the last copy of data is deleted: prints `notice`, which names the data, and asks as [`confirm`] does unless `yes` is given
/// or standard input is not a terminal.
pub fn confirm_loss(yes: bool, notice: &str, question: &str, refused: &str) -> Result<(), Failure> {
    eprintln!("{notice}");
    if yes || !io::stdin().is_terminal() {
        return Ok(());
    }
    confirm(question, refused)
}

/// Fails before any work is done if the user will have to [`confirm`] and cannot. `action` completes "cannot ask whether to".
pub fn require_terminal(yes: bool, action: &str, hint: &str) -> Result<(), Failure> {
    if yes || io::stdin().is_terminal() {
        return Ok(());
    }
    let message = format!("cannot ask whether to {action}: standard input is not a terminal");
    Err(Failure::usage(message).hint(hint))
}

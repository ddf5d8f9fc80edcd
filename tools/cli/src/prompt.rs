//! Confirmation prompts for irreversible actions.

use std::io::{self, IsTerminal as _, Write as _};

use crate::Failure;

/// Asks on the terminal "`question`? \[y/N\]". Any answer but yes is a failure with the message `refused`.
pub fn confirm(question: &str, refused: &str) -> Result<(), Failure> {
    eprint!("{}? [y/N] ", input::escape::lines(question));
    let failed = |error| Failure::new(format!("cannot prompt for confirmation: {error}"));
    io::stderr().flush().map_err(failed)?;
    let mut response = String::new();
    io::stdin().read_line(&mut response).map_err(failed)?;
    match response.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(refused)),
    }
}

/// Confirms an irreversible loss. Prints `notice`, which describes it, and then prompts like [`confirm`] unless `yes` is
/// set. A missing terminal is no consent.
pub fn confirm_loss(yes: bool, notice: &str, question: &str, refused: &str) -> Result<(), Failure> {
    crate::output::note(notice);
    require_terminal(yes, question, "pass --yes to accept this loss without a prompt")?;
    if yes {
        return Ok(());
    }
    confirm(question, refused)
}

/// Fails early if the command will need to call [`confirm`] but standard input is not a terminal. `action` completes
/// the sentence "cannot ask whether to".
pub fn require_terminal(yes: bool, action: &str, hint: &str) -> Result<(), Failure> {
    if yes || io::stdin().is_terminal() {
        return Ok(());
    }
    let message = format!("cannot prompt for confirmation to {action}: standard input is not a terminal");
    Err(Failure::usage(message).hint(hint))
}

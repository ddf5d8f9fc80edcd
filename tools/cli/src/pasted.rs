//! Warns about arguments that an editor or a mail program has altered.

use crate::output;

/// Warns about each argument of this process that has a misleading character. The arguments stay unchanged, because
/// one may be a payload or a file name.
pub fn warn_about_arguments() {
    let warnings = std::env::args_os().skip(1).filter_map(|argument| {
        let text = argument.to_str()?;
        let character = yaml::pasted::suspicious_character(text)?;
        Some(format!("the argument {text:?} contains {character}"))
    });
    output::warn(&warnings.collect::<Vec<_>>());
}

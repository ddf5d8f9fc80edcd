//! The next step in a message. Logs and responses have no field for it, so it follows the cause in the same text.

/// Separates the cause from the next step.
pub const NEXT: &str = "; next: ";

/// Splits `message` into its cause and its next step.
pub fn split(message: &str) -> (&str, Option<&str>) {
    match message.split_once(NEXT) {
        Some((cause, next)) => (cause, Some(next)),
        None => (message, None),
    }
}

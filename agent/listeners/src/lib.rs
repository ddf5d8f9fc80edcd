//! The built-in listeners, which report external events to a channel.
//!
//! ```text
//! Ethereum ─► eth_deposits ──┐
//!                            ├──► services::listeners: events ─► votes ─► ordering channel
//! programs ─► webhook ───────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`ethereum`] | deposits to and withdrawals from an escrow contract |
//! | [`webhook`] | events that other applications post over HTTP |
//! | `settings` | parsing of listener settings |
//!
//! The contract's source and compiled form are in `contract`. See [`services::listeners`] for when listeners run and
//! how events are voted on.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod ethereum;
mod settings;
#[cfg(test)]
mod testing;
pub mod webhook;

use std::path::Path;
use std::sync::Arc;

use services::listeners::{ListenError, ListenFunc, RegisterError, Settings, register_listener};

/// Registers all built-in listeners. Call this once at startup.
pub fn register() -> Result<(), RegisterError> {
    let ethereum: ListenFunc = Arc::new(|ct, service, store| Box::pin(ethereum::listen(ct, service, store)));
    register_listener(ethereum::NAME, ethereum)?;
    let webhook: ListenFunc = Arc::new(|ct, service, store| Box::pin(webhook::listen(ct, service, store)));
    register_listener(webhook::NAME, webhook)
}

/// Resolves relative paths in a listener's settings against `folder`. Affects only the listeners of this crate.
pub fn resolve_paths(folder: &Path, listener: &str, mut settings: Settings) -> Settings {
    let files = match listener {
        ethereum::NAME => &ethereum::FILES[..],
        webhook::NAME => &webhook::FILES[..],
        _ => &[],
    };
    settings::resolve_paths(folder, files, &mut settings);
    settings
}

/// Validates a listener's settings, including the files that they name. Covers only the listeners of this crate.
pub fn check(listener: &str, settings: &Settings) -> Result<(), ListenError> {
    match listener {
        ethereum::NAME => ethereum::check(settings),
        webhook::NAME => webhook::check(settings),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use services::listeners::get_listener;

    use super::*;

    #[test]
    fn built_in_listeners_are_registered_once_by_name() {
        register().unwrap();
        for name in ["eth_deposits", "webhook"] {
            assert!(get_listener(name).is_some(), "{name}");
        }
        register().unwrap_err();
    }

    #[test]
    fn settings_are_checked_before_a_listener_is_called() {
        for name in ["eth_deposits", "webhook"] {
            let error = check(name, &Settings::new()).unwrap_err().to_string();
            assert!(error.contains("is not set"), "{name}: {error}");
        }
        check("another", &Settings::new()).unwrap();
        let settings = Settings::from([("secret".to_owned(), "webhook.secret".to_owned())]);
        let settings = resolve_paths(Path::new("/etc/agent"), "webhook", settings);
        assert_eq!(settings["secret"], "/etc/agent/webhook.secret");
    }
}

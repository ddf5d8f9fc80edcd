//! Hints for `ordain-agent` errors.

use std::error::Error;
use std::io;

use ::settings::{Listen, SettingsError};
use cli::Failure;
use http_server::operations::systemd::{is_permanent, settings_exit_status};
use sdk::connection::ConnectError;
use sdk::connection_file::ConnectionFileError;
use tonic::{Code, Status};
use yaml::{YamlError, YamlFault};

use crate::refusal::CODE;

/// Adds hints to library errors.
pub(crate) fn explain(error: &(dyn Error + 'static)) -> Option<Failure> {
    let explained = error.downcast_ref().map(status);
    explained
        .or_else(|| error.downcast_ref().map(settings))
        .or_else(|| error.downcast_ref().map(connect))
        .or_else(|| error.downcast_ref().map(connection_file))
        .or_else(|| error.downcast_ref().map(yaml))
}

/// Marks a failed start that a restart cannot fix.
pub(crate) fn in_settings(error: impl Into<Failure>) -> Failure {
    let failure = error.into();
    let status = settings_exit_status(failure.status());
    failure.with_status(status)
}

pub(crate) fn cannot_listen(section: &str, listen: &Listen, error: &io::Error) -> Failure {
    let failure = Failure::new(format!("cannot listen on {listen}: {error}")).hint(format!(
        "another agent may be using this address; set {section}.ListenAddress to a different port"
    ));
    if is_permanent(error) {
        in_settings(failure)
    } else {
        failure
    }
}

/// Converts an error status from the agent.
pub(crate) fn status(status: &Status) -> Failure {
    if status.code() == Code::Unimplemented {
        return Failure::new("the agent does not support this call")
            .hint("restart the agent with this version");
    }
    let failure = match status.message() {
        "" => Failure::new(format!("the agent terminated the call ({})", status.code())),
        message => Failure::new(message),
    };
    match status.metadata().get(CODE).and_then(|code| code.to_str().ok()) {
        Some("POOR") => failure.hint("run ordain-agent balance to see the account's balances"),
        Some("OLD_NUMBER") => failure.hint("another message from this account was ordered first; try again"),
        Some("UNKNOWN") => failure.hint("run ordain-agent asset list to see the channel's assets"),
        None if matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled) => {
            failure.hint("run ordain-agent doctor to diagnose the problem")
        }
        _ => failure,
    }
}

fn settings(error: &SettingsError) -> Failure {
    let hint = match error {
        SettingsError::Unreadable { .. } => {
            "specify the file with --config, or omit that flag to use the defaults"
        }
        SettingsError::Yaml { .. } | SettingsError::Invalid { .. } => {
            "see docs/services/settings.md for a description of each key"
        }
    };
    Failure::new(error).hint(hint)
}

fn connect(error: &ConnectError) -> Failure {
    let hint = match error {
        ConnectError::Tcp { .. } | ConnectError::Timeout { .. } => {
            "check that the agent is running and that this is its API address (API.ListenAddress); to start \
             an agent, run `ordain-agent`"
        }
        ConnectError::Tls { .. } | ConnectError::Name(_) => {
            "check that --ca is the CA of the agent's certificate, and that the agent trusts your \
             certificate (API.TLS.ClientRootCAs)"
        }
        ConnectError::Http { .. } => {
            "if the agent uses TLS on this address, pass --ca; otherwise check whether another server is \
             listening there"
        }
    };
    Failure::new(error).hint(hint)
}

fn connection_file(error: &ConnectionFileError) -> Failure {
    Failure::new(error).hint(
        "the connection file specifies the ordering channel's addresses and the identity to use; run ordain \
         network init to create one",
    )
}

fn yaml(error: &YamlError) -> Failure {
    match &error.fault {
        YamlFault::Unreadable(reason) => Failure::file(&error.file, reason),
        _ => Failure::new(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusal::refuse;

    #[test]
    fn channel_rejection_includes_a_hint() {
        let failure = status(&refuse(services::Code::InsufficientFunds));
        assert!(failure.to_string().starts_with("POOR: "), "{failure}");
        assert!(failure.next().unwrap().contains("ordain-agent balance"));
    }

    #[test]
    fn advice_of_the_agent_is_in_the_field_next() {
        let json = status(&Status::failed_precondition("no stake; next: stake more")).to_json();
        assert_eq!([&json["error"], &json["next"]], ["no stake", "stake more"]);
    }

    #[test]
    fn status_without_message_still_yields_an_error_text() {
        let failure = status(&Status::new(Code::Cancelled, ""));
        assert!(failure.to_string().contains("terminated the call"), "{failure}");
        assert!(failure.next().unwrap().contains("doctor"));
    }
}

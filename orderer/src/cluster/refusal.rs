//! Reasons for closing an incoming stream from another orderer.

use consensus::ReceiveError;
use tonic::{Code, Status};

use super::counters::RefusalReason;
use super::message::MessageError;
use super::tls_key::describe;

#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) reason: RefusalReason,
    pub(super) status: Status,
    /// Details that appear only in the log.
    pub(super) detail: String,
    /// Empty if the message does not identify a channel.
    pub(super) channel: String,
    /// Number of lost envelopes that another implementation had accepted.
    pub(super) lost: usize,
}

impl Refusal {
    fn new(reason: RefusalReason, status: Status) -> Self {
        Self {
            reason,
            status,
            detail: String::new(),
            channel: String::new(),
            lost: 0,
        }
    }

    pub(super) fn no_certificate() -> Self {
        let status = Status::unauthenticated("no TLS certificate sent");
        Self::new(RefusalReason::NoCertificate, status)
    }

    /// The first message of the stream fails authentication.
    pub(super) fn access_denied(why: &str) -> Self {
        Self {
            detail: format!(": {why:.300}"),
            ..Self::new(
                RefusalReason::NotAuthorized,
                Status::unauthenticated("access denied"),
            )
        }
    }

    /// The caller's certificate matches no consenter of `channel`; `known` lists the consenters.
    pub(super) fn not_a_consenter(certificate: &[u8], channel: &str, known: &str) -> Self {
        let text = "certificate extracted from TLS connection isn't authorized";
        Self {
            detail: format!("; presented: {}; consenters: {known}", describe(certificate)),
            channel: shortened(channel),
            ..Self::new(RefusalReason::NotAuthorized, Status::permission_denied(text))
        }
    }

    /// The caller was a consenter of `channel` when the stream began, but no longer is.
    pub(super) fn stale(from: u64, channel: &str) -> Self {
        let text = format!("stream {from} is stale");
        Self {
            detail: format!(": the channel config no longer lists consenter {from} with this enrolment key"),
            channel: shortened(channel),
            ..Self::new(RefusalReason::NotAuthorized, Status::permission_denied(text))
        }
    }

    pub(super) fn unknown_channel(certificate: &[u8], channel: &str) -> Self {
        let channel = shortened(channel);
        let status = Status::not_found(format!("channel {channel} is not ordered by this node"));
        Self {
            detail: caller(certificate),
            channel,
            ..Self::new(RefusalReason::UnknownChannel, status)
        }
    }

    /// The stream cannot be read any further.
    pub(super) fn broken(status: Status, certificate: &[u8]) -> Self {
        let reason = match status.code() {
            Code::ResourceExhausted => RefusalReason::TooLarge,
            _ => RefusalReason::Undecodable,
        };
        Self {
            detail: caller(certificate),
            ..Self::new(reason, status)
        }
    }

    pub(super) fn undecodable(error: &MessageError) -> Self {
        let reason = match error {
            MessageError::Decode(_) | MessageError::Limit(_) => RefusalReason::Undecodable,
            MessageError::NeitherKind => RefusalReason::NeitherKind,
        };
        Self::new(reason, Status::invalid_argument(error.to_string()))
    }

    /// The chain rejected a message from consenter `from`.
    pub(super) fn rejected_by_chain(error: &ReceiveError, from: u64, channel: String) -> Self {
        let text = error.to_string();
        let (reason, status) = match error {
            ReceiveError::Bad { .. } => (RefusalReason::Bad, Status::invalid_argument(text)),
            ReceiveError::NoCluster { .. } => (RefusalReason::NotRunning, Status::failed_precondition(text)),
            ReceiveError::Stopped | ReceiveError::Full => {
                (RefusalReason::NotRunning, Status::unavailable(text))
            }
            ReceiveError::NoLeader { .. } => (RefusalReason::NoLeader, Status::unavailable(text)),
        };
        Self {
            detail: format!("; sent by consenter {from}"),
            channel,
            ..Self::new(reason, status)
        }
    }
}

/// Truncates a channel name, whose length the caller controls.
fn shortened(text: &str) -> String {
    text.chars().take(300).collect()
}

fn caller(certificate: &[u8]) -> String {
    if certificate.is_empty() {
        return "; the caller presented no certificate".to_owned();
    }
    format!("; the caller is {}", describe(certificate))
}

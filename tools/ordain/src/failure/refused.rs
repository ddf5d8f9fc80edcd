//! Advice for refused envelopes, and for requests that an admin listener refuses.

use cli::Failure;
use protos::status::{BODY_TOO_LARGE, CHANNEL_EXISTS, ENVELOPE_TOO_LARGE, INVALID_METHOD, MESSAGE_TOO_LARGE};
use sdk::broadcast::BroadcastError;
use sdk::participation::AdminError;

use super::{forbidden, unless_certificate_fault};

pub(crate) const ABOVE_ABSOLUTE_MAX: &str = "the channel rejects envelopes larger than its AbsoluteMaxBytes, including config envelopes; send smaller \
     envelopes, or raise the limit with ordain config set-batch --absolute-bytes";

/// Whether `reason` indicates that an envelope is too large for the channel.
pub(crate) fn is_above_absolute_max(reason: &str) -> bool {
    reason.contains(ENVELOPE_TOO_LARGE)
}

/// Returns the cause in an admin listener's rejection of a config update, as Broadcast would report it.
pub(crate) fn update_cause<'a>(reason: &'a str, channel: &protos::ChannelId) -> &'a str {
    let parts = reason.split_once(&format!("channel {channel}: "));
    parts.map_or(reason, |(_, cause)| cause)
}

/// Advice for in-flight envelopes after a stream broke with this error.
fn after_break(text: &str) -> &'static str {
    if text.contains(MESSAGE_TOO_LARGE) {
        "the first unacknowledged envelope is too large, so neither it nor any later envelope was ordered. \
         The node rejects messages larger than General.MaxRecvMsgSize: send smaller envelopes, or raise that \
         limit in the node's orderer.yaml and restart the node"
    } else {
        "the unacknowledged envelopes may or may not have been ordered, and may still be; sending their data \
         again can repeat it, even if ordain find does not show them yet"
    }
}

pub(super) fn admin(error: &AdminError) -> Failure {
    let failure = Failure::new(error);
    match error {
        AdminError::Refused { reason, .. } if reason.ends_with(BODY_TOO_LARGE) => failure.hint(
            "the node rejects requests larger than ChannelParticipation.MaxRequestBodySize (100 MB by \
             default; its log shows the current limit): raise the limit in the node's orderer.yaml and \
             restart the node",
        ),
        AdminError::Refused { reason, .. } if is_above_absolute_max(reason) => {
            failure.hint(ABOVE_ABSOLUTE_MAX)
        }
        AdminError::Transport { reason, .. } if reason.contains("Connection refused") => failure
            .hint("start the node; if it is running, check that this is the address of its admin listener"),
        AdminError::Transport { .. } => failure.hint(unless_certificate_fault(
            error,
            "is this the address of the node's admin listener? If it uses TLS, pass -c with a connection \
             file that sets admin_tls, or pass --ca, --client-cert and --client-key with certificates \
             issued by the orderer organisation's TLS CA. A new administrator must be in the node's \
             tls/admins.crt",
        )),
        AdminError::Refused {
            status: 405, reason, ..
        } if reason.starts_with(INVALID_METHOD) => {
            failure.hint("this operation is supported by Ordain nodes only, not by Fabric orderers")
        }
        AdminError::Refused { status: 404, .. } => {
            failure.hint("run ordain channel list to see the node's channels")
        }
        AdminError::Refused {
            status: 405, reason, ..
        } if reason.contains(CHANNEL_EXISTS) => {
            failure.hint("the node has already joined this channel; see ordain channel info NAME")
        }
        AdminError::Refused { status: 405, .. } => {
            failure.hint("run ordain channel info NAME to check the node's role and status in the channel")
        }
        _ => failure,
    }
}

pub(super) fn broadcast(error: &BroadcastError) -> Failure {
    let failure = Failure::new(error);
    match error {
        BroadcastError::Refused { status: 403, .. } => failure.hint(format!(
            "{}. Usually clients and administrators may write, but peers may not; the role is taken from a \
             lower-case OU in the certificate",
            forbidden("write")
        )),
        BroadcastError::Refused { .. } if error.is_outcome_unknown() => failure.hint(
            "the envelope may still be ordered; sending its data again can repeat it, even if ordain \
             find does not show it yet",
        ),
        BroadcastError::Refused { info, .. } if info.contains(protos::status::IDENTITY_EXPIRED) => {
            failure.hint("renew the identity's certificate, or select another identity with --msp")
        }
        BroadcastError::Refused { status: 503, .. } => failure.hint(
            "this node cannot order transactions on the channel at the moment: try another node, or \
             retry shortly",
        ),
        BroadcastError::Refused { info, .. } if is_above_absolute_max(info) => {
            failure.hint(ABOVE_ABSOLUTE_MAX)
        }
        BroadcastError::Broken { source, .. } => {
            failure.hint(unless_certificate_fault(error, after_break(source.message())))
        }
        BroadcastError::Ended { .. } => failure.hint(after_break("")),
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::super::explain;
    use super::*;

    fn advice(error: impl std::error::Error + 'static) -> String {
        let failure = explain(&error).unwrap();
        failure.next().unwrap_or_default().to_owned()
    }

    #[test]
    fn size_errors_name_the_limiting_setting() {
        let refused = |reason: &str| AdminError::Refused {
            status: 400,
            reason: reason.to_owned(),
        };
        let body = refused("cannot read form from request body: http: request body too large");
        assert!(advice(body).contains("ChannelParticipation.MaxRequestBodySize"));
        let info = "message payload is 11 bytes and exceeds maximum allowed 10 bytes";
        assert_eq!(advice(refused(info)), ABOVE_ABSOLUTE_MAX);
        let envelope = BroadcastError::Refused {
            index: 0,
            status: 400,
            info: info.to_owned(),
        };
        assert_eq!(advice(envelope), ABOVE_ABSOLUTE_MAX);
    }

    #[test]
    fn advice_of_the_node_comes_first_in_the_field_next() {
        for status in [400, 405] {
            let reason = "all blocks are retained; next: pass --older-than".to_owned();
            let json = explain(&AdminError::Refused { status, reason })
                .unwrap()
                .to_json();
            assert!(
                json["error"]
                    .as_str()
                    .unwrap()
                    .ends_with("all blocks are retained"),
                "{json}"
            );
            assert!(
                json["next"].as_str().unwrap().starts_with("pass --older-than"),
                "{json}"
            );
        }
    }

    #[test]
    fn forbidden_request_names_revocation_as_a_cause() {
        let write = BroadcastError::Refused {
            index: 0,
            status: 403,
            info: String::new(),
        };
        let read = sdk::deliver::DeliverError::Refused { status: 403 };
        let either = sdk::Error::Refused {
            status: "FORBIDDEN".to_owned(),
            reason: String::new(),
        };
        for advice in [advice(write), advice(read), advice(either)] {
            assert!(
                advice.contains("revoked") && !advice.contains("--msp"),
                "{advice}"
            );
        }
    }

    #[test]
    fn transport_advice_follows_the_cause() {
        for (reason, expected) in [
            ("Connection refused (os error 111)", "start the node"),
            ("the server's certificate expired on Dec 28", "emergencies.md"),
            ("the server's certificate is signed by an untrusted CA", "--ca"),
        ] {
            let error = AdminError::Transport {
                url: "https://localhost:9443".to_owned(),
                reason: reason.to_owned(),
            };
            assert!(advice(error).contains(expected), "{reason}");
        }
    }

    #[test]
    fn unknown_outcome_is_not_reported_as_refused() {
        let message = |info: &str| {
            let error = BroadcastError::Refused {
                index: 3,
                status: 503,
                info: info.to_owned(),
            };
            explain(&error).unwrap().to_string()
        };
        assert_eq!(
            message("outcome unknown: the node stops"),
            "envelope 3 is not confirmed: SERVICE_UNAVAILABLE outcome unknown: the node stops"
        );
        assert!(message("no Raft leader").starts_with("envelope 3 was refused: "));
    }

    #[test]
    fn oversized_message_has_known_outcome() {
        let too_large = after_break("received message larger than max (11 vs. 10)");
        assert!(
            too_large.contains("neither it nor any later envelope was ordered")
                && too_large.contains("General.MaxRecvMsgSize")
        );
        assert!(after_break("the connection is gone").contains("may or may not have been ordered"));
    }
}

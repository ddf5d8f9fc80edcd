//! Advice for refused envelopes, and for requests that an admin listener refuses.

use cli::Failure;
use client::broadcast::{BroadcastError, status_name};
use client::participation::AdminError;

use super::unless_certificate_required;

/// Part of the reasons for which nodes, also those of Fabric, refuse something that is too large.
const BODY_TOO_LARGE: &str = "request body too large";
const MESSAGE_TOO_LARGE: &str = "received message larger than max";
const ENVELOPE_TOO_LARGE: &str = "exceeds maximum allowed";

pub(crate) const ABOVE_ABSOLUTE_MAX: &str = "the channel accepts no envelope above its AbsoluteMaxBytes, and a config is one \
                                             envelope: send less in one, or raise the limit with ordain config set-batch \
                                             --absolute-bytes";

/// Whether this is the reason for an envelope that is too large for the channel.
pub(crate) fn is_above_absolute_max(reason: &str) -> bool {
    reason.contains(ENVELOPE_TOO_LARGE)
}

/// Advice for unanswered envelopes after a stream broke with this error.
fn after_break(text: &str) -> &'static str {
    if text.contains(MESSAGE_TOO_LARGE) {
        "the first unanswered envelope is too large, and neither it nor any after it was ordered. The node accepts no \
         message above General.MaxRecvMsgSize: send less in one envelope, or set that higher in the node's orderer.yaml \
         and restart the node"
    } else {
        "the unanswered envelopes may or may not have been ordered; look for their ids with ordain find before sending them again"
    }
}

pub(super) fn admin(error: &AdminError) -> Failure {
    let failure = Failure::new(error);
    match error {
        AdminError::Refused { reason, .. } if reason.ends_with(BODY_TOO_LARGE) => failure.hint(
            "the node accepts no request above ChannelParticipation.MaxRequestBodySize (1 MB by default; its log \
             names the limit in force): set it higher in the node's orderer.yaml and restart the node",
        ),
        AdminError::Refused { reason, .. } if is_above_absolute_max(reason) => {
            failure.hint(ABOVE_ABSOLUTE_MAX)
        }
        AdminError::Transport { .. } => failure.hint(unless_certificate_required(
            error,
            "is this the address of the node's admin listener? If it uses TLS, add -c with a connection file \
             that has admin_tls, or give --ca, --client-cert and --client-key of the orderer organisation's TLS authority",
        )),
        AdminError::Refused {
            status: 405, reason, ..
        } if reason.starts_with("invalid request method") => {
            failure.hint("only Ordain's nodes can do that, not Fabric's")
        }
        AdminError::Refused { status: 404, .. } => {
            failure.hint("ordain channel list shows what the node has")
        }
        AdminError::Refused {
            status: 405, reason, ..
        } if reason.contains("already exists") => {
            failure.hint("the node is in this channel already; see ordain channel info NAME")
        }
        AdminError::Refused { status: 405, .. } => {
            failure.hint("ordain channel info NAME shows the node's role and status in the channel")
        }
        _ => failure,
    }
}

pub(super) fn broadcast(error: &BroadcastError) -> Failure {
    let failure = Failure::new(error);
    match error {
        BroadcastError::Refused { status: 403, .. } => failure.hint(
            "the identity does not meet the channel's writers policy. Usually clients and administrators may write, \
             peers may not, and the role is an OU of the certificate in lower case: check --msp, --msp-id and the \
             channel",
        ),
        // Whoever reads "refused" sends it again.
        BroadcastError::Refused { index, status, info } if error.is_outcome_unknown() => {
            let status = status_name(*status);
            failure
                .with_message(format!("envelope {index} is not confirmed: {status} {info}"))
                .hint("it may still be ordered: look for it with ordain find before you send it again")
        }
        BroadcastError::Refused { status: 503, .. } => {
            failure.hint("this node cannot order the channel at the moment: try another one, or this one again shortly")
        }
        BroadcastError::Refused { info, .. } if is_above_absolute_max(info) => {
            failure.hint(ABOVE_ABSOLUTE_MAX)
        }
        BroadcastError::Broken { source, .. } => {
            failure.hint(unless_certificate_required(error, after_break(source.message())))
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
    fn what_is_too_large_gets_the_setting_that_limits_it() {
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
    fn an_envelope_that_may_still_be_ordered_is_not_called_refused() {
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
    fn after_a_message_that_was_too_large_the_outcome_is_known() {
        let too_large = after_break("received message larger than max (11 vs. 10)");
        assert!(
            too_large.contains("neither it nor any after it was ordered")
                && too_large.contains("General.MaxRecvMsgSize")
        );
        assert!(after_break("the connection is gone").contains("may or may not have been ordered"));
    }
}

//! The texts in responses that clients interpret. Nodes build their messages from these constants. Fabric and released
//! nodes send them too, so they cannot change.

pub const OUTCOME_UNKNOWN: &str = "outcome unknown";
pub const NO_LEADER: &str = "no Raft leader";
pub const CHAIN_STOPPED: &str = "chain is stopped";
pub const CHAIN_NOT_STARTED: &str = "chain is not started";
pub const NODE_STOPPING: &str = "the node is stopping";
pub const INTAKE_PAUSED: &str = "intake is paused";
pub const IDENTITY_REFUSED: &str = "the channel does not accept the identity of this node";
pub const MAINTENANCE: &str = "normal transactions are rejected";
pub const NO_CHANNEL: &str = "channel does not exist";
pub const NOT_SERVED: &str = "is not serviced by me";
pub const NOT_IDEMPOTENT: &str = "idempotent submission is not available";
pub const ONLY_TRANSACTIONS: &str = "order endorser transactions";
pub const ALREADY_PENDING: &str = "failed to submit request: request already exists";
pub const ALREADY_PROCESSED: &str = "failed to submit request: request already processed";
pub const IDENTITY_EXPIRED: &str = "broadcast client identity expired";
pub const ENVELOPE_TOO_LARGE: &str = "exceeds maximum allowed";
/// Part of a gRPC status message.
pub const MESSAGE_TOO_LARGE: &str = "received message larger than max";
/// Starts the message of the gRPC status `RESOURCE_EXHAUSTED` with which Fabric ends a stream before its first envelope.
pub const TOO_MANY_STREAMS: &str = "too many broadcast";
/// Starts the message of the gRPC status `DEADLINE_EXCEEDED` with which Fabric stops waiting for the next envelope.
pub const STREAM_IDLE: &str = "no broadcast message received";

pub const LIVENESS_UNKNOWN: &str = "not known yet which consenters are alive";
/// Follows the number of active consenters. Zero means that the number is not known yet.
pub const ACTIVE_OUT_OF: &str = "out of";
pub const CONFIG_REFUSED: &str = "consensus refuses the config";
pub const INVALID_MAPPING: &str = "invalid consenter mapping";
pub const INVALID_CERTIFICATE: &str = "has invalid certificate";

/// Parts of the admin listener's responses.
pub const BODY_TOO_LARGE: &str = "request body too large";
pub const INVALID_METHOD: &str = "invalid request method";
pub const CHANNEL_EXISTS: &str = "channel already exists";

/// The gRPC status message for a request of `bytes` that exceeds the listener's limit, as grpc-go words it.
pub fn message_too_large(bytes: usize, bytes_max: usize) -> String {
    format!("{MESSAGE_TOO_LARGE} ({bytes} vs. {bytes_max})")
}

/// Returns the size of the request that a [`message_too_large`] in `text` rejects.
pub fn rejected_bytes(text: &str) -> Option<usize> {
    let (_, sizes) = text.split_once(MESSAGE_TOO_LARGE)?;
    sizes.strip_prefix(" (")?.split_once(' ')?.0.parse().ok()
}

/// The cause of a rejection, as far as a client reacts to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// The envelope may still be ordered.
    OutcomeUnknown,
    /// This node cannot accept envelopes now.
    Unavailable,
    /// This node has closed the stream without reading the envelope, and may soon accept a new stream.
    StreamClosed,
    Maintenance,
    /// This node lacks the channel.
    NoChannel,
    NotIdempotent,
    /// The channel orders only endorser transactions.
    OnlyTransactions,
    /// A BFT member has the envelope in its pool or in a block.
    AlreadySubmitted,
    IdentityExpired,
    /// The envelope exceeds the channel's limit.
    TooLarge,
    /// A membership change can be validated shortly.
    LivenessUnknown,
    /// A consenter's certificate in a config update is invalid.
    InvalidCertificate,
    /// The consenter rejects a config permanently, whatever the status.
    ConfigRefused,
    Other,
}

impl Condition {
    /// Classifies the text of a response.
    pub fn from_info(info: &str) -> Self {
        let none_active = format!(" 0 {ACTIVE_OUT_OF} ");
        let prefixes = [
            (OUTCOME_UNKNOWN, Self::OutcomeUnknown),
            (NO_LEADER, Self::Unavailable),
            (CHAIN_STOPPED, Self::Unavailable),
            (CHAIN_NOT_STARTED, Self::Unavailable),
            (NODE_STOPPING, Self::Unavailable),
            (INTAKE_PAUSED, Self::Unavailable),
            (IDENTITY_REFUSED, Self::Unavailable),
            (TOO_MANY_STREAMS, Self::StreamClosed),
            (STREAM_IDLE, Self::StreamClosed),
            (MAINTENANCE, Self::Maintenance),
            (NOT_IDEMPOTENT, Self::NotIdempotent),
        ];
        let parts = [
            (NO_CHANNEL, Self::NoChannel),
            (NOT_SERVED, Self::NoChannel),
            (ONLY_TRANSACTIONS, Self::OnlyTransactions),
            (ALREADY_PENDING, Self::AlreadySubmitted),
            (ALREADY_PROCESSED, Self::AlreadySubmitted),
            (IDENTITY_EXPIRED, Self::IdentityExpired),
            (ENVELOPE_TOO_LARGE, Self::TooLarge),
            (LIVENESS_UNKNOWN, Self::LivenessUnknown),
            (&none_active, Self::LivenessUnknown),
            (CONFIG_REFUSED, Self::ConfigRefused),
            (INVALID_MAPPING, Self::ConfigRefused),
            (INVALID_CERTIFICATE, Self::InvalidCertificate),
        ];
        let found = prefixes.iter().find(|(text, _)| info.starts_with(text));
        let found = found.or_else(|| parts.iter().find(|(text, _)| info.contains(text)));
        found.map_or(Self::Other, |(_, condition)| *condition)
    }

    /// Whether the node has not accepted the envelope, and another node or a later attempt may accept it.
    pub fn is_not_taken(self) -> bool {
        matches!(
            self,
            Self::Unavailable | Self::StreamClosed | Self::Maintenance | Self::NoChannel
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_of_a_rejected_request_is_read_back() {
        assert_eq!(
            rejected_bytes(&format!("grpc: {}", message_too_large(11, 10))),
            Some(11)
        );
        assert_eq!(rejected_bytes("too many streams (11 vs. 10)"), None);
    }

    #[test]
    fn quoted_cause_does_not_hide_an_unknown_outcome() {
        for cause in [CHAIN_STOPPED, NO_CHANNEL, ALREADY_PROCESSED] {
            let info = format!("{OUTCOME_UNKNOWN}: {cause}");
            assert_eq!(Condition::from_info(&info), Condition::OutcomeUnknown);
        }
    }
}

//! Maps the channel's codes and the agent's errors to gRPC statuses.

use std::fmt::Display;

use services::Code;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Name of the trailer that carries the channel's result code for a message.
pub(crate) const CODE: &str = "ordain-code";
/// The values of the trailer [`OUTCOME`](crate::api::OUTCOME).
pub(crate) const FAILED: &str = "failed";
pub(crate) const UNDECIDED: &str = "undecided";
pub(crate) const UNKNOWN: &str = "unknown";

/// Converts a result code to a `Result`. A duplicate of an already applied message counts as success.
pub(crate) fn accept(code: Code) -> Result<(), Status> {
    match code {
        Code::Ok | Code::Same => Ok(()),
        refused => Err(refuse(refused)),
    }
}

/// Returns the status for a message that was ordered but is invalid.
pub(crate) fn refuse(code: Code) -> Status {
    refuse_because(code, None)
}

/// Like [`refuse`], with a specific reason instead of the code's generic description.
pub(crate) fn refuse_because(code: Code, reason: Option<&str>) -> Status {
    use tonic::Code as Grpc;
    let (grpc, why) = match code {
        Code::Ok => (Grpc::Ok, "the message was applied"),
        Code::Same => (Grpc::AlreadyExists, "the message has already been applied"),
        Code::Bad => (
            Grpc::InvalidArgument,
            "the message is malformed, or an amount or text exceeds its limit",
        ),
        Code::BadSignature => (Grpc::PermissionDenied, "a signature is not valid"),
        Code::Denied => (
            Grpc::PermissionDenied,
            "this member is not authorized to send the message",
        ),
        Code::InsufficientFunds => (
            Grpc::FailedPrecondition,
            "insufficient available balance, or the issuer's limit has been reached",
        ),
        Code::Early => (Grpc::FailedPrecondition, "the message arrived too early"),
        Code::Late => (Grpc::FailedPrecondition, "the message arrived too late"),
        Code::Unknown => (
            Grpc::NotFound,
            "the message refers to an asset, service or other object that does not exist on the channel",
        ),
        Code::Panic => (Grpc::Internal, "the module panicked while processing the message"),
        Code::OldNumber => (Grpc::Aborted, "the message has an unexpected sequence number"),
        Code::NoRequest => (
            Grpc::FailedPrecondition,
            "no authorized party has requested that the payment channel be closed",
        ),
        Code::NoMoves => (
            Grpc::FailedPrecondition,
            "no further state transition is possible",
        ),
    };
    let mut metadata = MetadataMap::new();
    if let Ok(name) = code.to_string().parse() {
        metadata.insert(CODE, name);
    }
    Status::with_metadata(grpc, format!("{code}: {}", reason.unwrap_or(why)), metadata)
}

/// Returns the status for an error of the agent itself. The code is not retryable, because a repeated transfer would
/// pay twice.
pub(crate) fn failed(error: impl Display) -> Status {
    Status::failed_precondition(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codes() -> impl Iterator<Item = Code> {
        (0..=u8::MAX).map_while(Code::from_number)
    }

    #[test]
    fn every_code_has_a_status_that_names_it() {
        assert!(codes().count() > 10);
        for code in codes().skip(1) {
            let status = refuse(code);
            assert!(status.message().starts_with(&format!("{code}: ")), "{status}");
            assert_ne!(status.code(), tonic::Code::Ok);
            assert_ne!(status.code(), tonic::Code::Unavailable, "clients would try again");
            let trailer = status.metadata().get(CODE).unwrap();
            assert_eq!(trailer.to_str().unwrap(), code.to_string());
        }
    }

    #[test]
    fn duplicate_message_is_not_an_error() {
        let good: Vec<_> = codes().filter(|code| accept(*code).is_ok()).collect();
        assert_eq!(good, [Code::Ok, Code::Same]);
    }
}

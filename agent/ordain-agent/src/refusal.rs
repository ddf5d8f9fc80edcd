//! Maps the channel's codes and the agent's errors to gRPC statuses.

use std::fmt::Display;

use services::Code;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// The trailer with the channel's code for a message.
pub(crate) const CODE: &str = "ordain-code";

/// Also succeeds if the message repeats something that has been done.
pub(crate) fn accept(code: Code) -> Result<(), Status> {
    match code {
        Code::Ok | Code::Same => Ok(()),
        refused => Err(refuse(refused)),
    }
}

/// The status for a message that is in a block and was invalid.
pub(crate) fn refuse(code: Code) -> Status {
    refuse_because(code, None)
}

/// The same with what is known of this case, in place of what the code says in general.
pub(crate) fn refuse_because(code: Code, reason: Option<&str>) -> Status {
    use tonic::Code as Grpc;
    let (grpc, why) = match code {
        Code::Ok => (Grpc::Ok, "it counts"),
        Code::Same => (Grpc::AlreadyExists, "it stands already"),
        Code::Bad => (
            Grpc::InvalidArgument,
            "its form is not good, or an amount or a text is beyond its limit",
        ),
        Code::BadSignature => (Grpc::PermissionDenied, "a signature is not valid"),
        Code::Denied => (Grpc::PermissionDenied, "this member has no right to it"),
        Code::Poor => (
            Grpc::FailedPrecondition,
            "there is too little free money, or the issuer's limit is reached",
        ),
        Code::Early => (Grpc::FailedPrecondition, "it is too early"),
        Code::Late => (Grpc::FailedPrecondition, "it is too late"),
        Code::Unknown => (
            Grpc::NotFound,
            "the message refers to an asset, service or other object that the channel does not have",
        ),
        Code::Panic => (Grpc::Internal, "the module has failed over it"),
        Code::OldNumber => (Grpc::Aborted, "its number is not the next one"),
        Code::NoRequest => (
            Grpc::FailedPrecondition,
            "nobody who may has asked for the payment channel to be closed",
        ),
        Code::NoMoves => (Grpc::FailedPrecondition, "no move is possible"),
    };
    let mut metadata = MetadataMap::new();
    if let Ok(name) = code.to_string().parse() {
        metadata.insert(CODE, name);
    }
    Status::with_metadata(grpc, format!("{code}: {}", reason.unwrap_or(why)), metadata)
}

/// The status for an error of the agent itself. Not one that makes clients retry: a second transfer would be a second
/// payment.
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
    fn what_stands_already_is_no_error() {
        let good: Vec<_> = codes().filter(|code| accept(*code).is_ok()).collect();
        assert_eq!(good, [Code::Ok, Code::Same]);
    }
}

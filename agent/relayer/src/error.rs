//! Errors of the relay miner.

use http::StatusCode;

use crate::channel::ChannelError;

/// Why a relay is not served, or why a part does not start or stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RelayError {
    /// The request is not signed by the session's application. The text says why.
    #[error("{0}; next: send requests through a gateway, which signs them (`ordain-agent relay gateway`)")]
    Signature(&'static str),
    /// Unknown session, or the agent has not read the newest blocks.
    #[error(
        "this supplier knows of no such session; next: try again after the next block, or open a session"
    )]
    Session,
    /// This supplier is not part of the session.
    #[error("the session is not with this supplier; next: send the request to the one that it names")]
    NotSupplier,
    /// The supplier does not serve this, or not at the session's price.
    #[error("this supplier does not serve {service} for {price}; next: choose another one")]
    Service {
        service: String,
        /// Of the session, for each request.
        price: u64,
    },
    /// A request with this number was served, or is being served.
    #[error("request {number} of this session was served already; next: sign the next number")]
    Repeated { number: u64 },
    /// The session and its grace time are over.
    #[error("the session is over; next: open another one")]
    Late,
    /// Another request would not be paid. The text says why.
    #[error("{0}; next: open another session")]
    OverShare(&'static str),
    /// The request does not fit a service whose answers are paid in pieces. The text says why.
    #[error("{0}")]
    Piece(&'static str),
    /// Too many relays wait to be written.
    #[error(
        "this supplier has more to do than it can write down; next: try another one, or again in a second"
    )]
    Busy,
    /// Cancelled. What was durable stays.
    #[error("cancelled")]
    Cancelled,
    /// A listener does not start.
    #[error("cannot listen on {listen}: {reason}; next: free the address, or choose another one")]
    Listen { listen: String, reason: String },
    /// The channel's state, or records of this member.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// A file of the miner.
    #[error("{0}")]
    File(String),
    /// Several parts have failed to stop.
    #[error("{}", join(.0))]
    Several(Vec<RelayError>),
}

fn join(errors: &[RelayError]) -> String {
    let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
    texts.join("; and ")
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct OptionError {
    pub name: &'static str,
    /// What is wrong with its value.
    pub reason: String,
}

impl RelayError {
    /// The names of all refusals.
    pub const REFUSALS: [&str; 9] = [
        "Signature",
        "Session",
        "NotSupplier",
        "Service",
        "Repeated",
        "Late",
        "OverShare",
        "Piece",
        "Busy",
    ];

    /// Name and HTTP status of a refusal. None for other errors.
    pub fn refusal(&self) -> Option<(&'static str, StatusCode)> {
        Some(match self {
            Self::Signature(_) => ("Signature", StatusCode::UNAUTHORIZED),
            Self::Session => ("Session", StatusCode::NOT_FOUND),
            Self::NotSupplier => ("NotSupplier", StatusCode::MISDIRECTED_REQUEST),
            Self::Service { .. } => ("Service", StatusCode::NOT_FOUND),
            Self::Repeated { .. } => ("Repeated", StatusCode::CONFLICT),
            Self::Late => ("Late", StatusCode::GONE),
            Self::OverShare(_) => ("OverShare", StatusCode::PAYMENT_REQUIRED),
            Self::Piece(_) => ("Piece", StatusCode::PRECONDITION_FAILED),
            Self::Busy => ("Busy", StatusCode::TOO_MANY_REQUESTS),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_in_the_list_of_their_names() {
        let service = RelayError::Service {
            service: "weather".to_owned(),
            price: 3,
        };
        let refusals = [
            RelayError::Signature("it is not signed"),
            RelayError::Session,
            RelayError::NotSupplier,
            service,
            RelayError::Repeated { number: 7 },
            RelayError::Late,
            RelayError::OverShare("nothing is left"),
            RelayError::Piece("the rest is gone"),
            RelayError::Busy,
        ];
        let names = refusals.map(|refusal| refusal.refusal().unwrap().0);
        assert_eq!(names, RelayError::REFUSALS);
        assert_eq!(RelayError::Cancelled.refusal(), None);
    }
}

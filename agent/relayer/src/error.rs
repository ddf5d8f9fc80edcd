//! Relay miner errors.

use http::StatusCode;

use crate::channel::ChannelError;

/// An error in serving a relay, or in starting or stopping a component.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RelayError {
    /// The request is not signed by the session's application. Contains the reason.
    #[error("{0}; next: send requests through a gateway, which signs them (`ordain-agent relay gateway`)")]
    Signature(&'static str),
    /// The session is unknown, or the agent has not read the latest blocks yet.
    #[error(
        "the session is unknown to this supplier; next: try again after the next block, or open a session"
    )]
    Session,
    /// This supplier is not part of the session.
    #[error("this supplier is not part of the session; next: send the request to a supplier of the session")]
    NotSupplier,
    /// The supplier does not serve this service here, or not at the session's price.
    #[error("this supplier does not serve {service} at price {price}; next: choose another supplier")]
    Service {
        service: String,
        /// The session's price per request.
        price: u64,
    },
    /// The supplier has no minimum price for this service, so it does not sell the service.
    #[error(
        "this supplier does not sell {service}, because it has no lowest price with an asset; next: choose another \
         supplier, or have this one set `Relay.LowestPrices: [{service}={asset}={price}]`"
    )]
    Unpriced {
        service: String,
        /// The session's asset and price.
        asset: String,
        price: u64,
    },
    /// A request with this number was served, or is being served.
    #[error(
        "request {number} of this session was served already; next: sign the request with the next number"
    )]
    Repeated { number: u64 },
    /// The session and its grace period have ended.
    #[error("the session has ended; next: open a new session")]
    Late,
    /// A further request would not be paid. Contains the reason.
    #[error("{0}; next: open another session")]
    OverShare(&'static str),
    /// The request is invalid for a service whose responses are paid in pieces. Contains the reason.
    #[error("{0}")]
    Piece(&'static str),
    /// Too many relays are waiting to be written, or writing them has failed.
    #[error(
        "this supplier is overloaded and cannot record more relays; next: try another supplier, or retry in a second"
    )]
    Busy,
    /// The operation was cancelled. Durable data is kept.
    #[error("cancelled")]
    Cancelled,
    /// A listener failed to start.
    #[error("cannot listen on {listen}: {reason}; next: free the address, or choose another one")]
    Listen { listen: String, reason: String },
    /// Accessing the channel state or this member's records failed.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// Accessing one of the miner's files failed.
    #[error("{0}")]
    File(String),
    /// Several components failed to stop.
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
    /// Why the value is invalid.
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

    /// Returns the name and HTTP status of a refusal, or `None` for other errors.
    pub fn refusal(&self) -> Option<(&'static str, StatusCode)> {
        Some(match self {
            Self::Signature(_) => ("Signature", StatusCode::UNAUTHORIZED),
            Self::Session => ("Session", StatusCode::NOT_FOUND),
            Self::NotSupplier => ("NotSupplier", StatusCode::MISDIRECTED_REQUEST),
            Self::Service { .. } | Self::Unpriced { .. } => ("Service", StatusCode::NOT_FOUND),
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
    fn refusals_list_contains_every_refusal_name() {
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

//! Selects when a stream sends SUCCESS, from the node's setting or the client's request metadata.

use http::HeaderMap;
use protos::idempotent;
use tonic::Status;

use crate::config::Acknowledge;

/// Metadata key with which a client selects the level for its stream.
pub const METADATA: &str = "x-acknowledge";

/// Returns the acknowledgement level requested in `headers`, defaulting to `setting`.
pub fn requested_level(headers: &HeaderMap, setting: Acknowledge) -> Result<Acknowledge, Status> {
    let Some(value) = headers.get(METADATA) else {
        return Ok(setting);
    };
    match value.as_bytes() {
        b"accepted" => Ok(Acknowledge::Accepted),
        b"committed" => Ok(Acknowledge::Committed),
        _ => Err(Status::invalid_argument(format!(
            "{METADATA} must be `accepted` or `committed`, got {value:?}"
        ))),
    }
}

/// Returns whether `headers` request idempotent submission.
pub(super) fn is_idempotent(headers: &HeaderMap) -> Result<bool, Status> {
    match headers.get(idempotent::METADATA) {
        Some(value) if value != "true" => Err(Status::invalid_argument(format!(
            "{} must be `true` or absent, got {value:?}",
            idempotent::METADATA
        ))),
        value => Ok(value.is_some()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_overrides_setting_and_unknown_values_are_rejected() {
        let mut headers = HeaderMap::new();
        assert_eq!(
            requested_level(&headers, Acknowledge::Committed).unwrap(),
            Acknowledge::Committed
        );
        for (value, level) in [
            ("accepted", Acknowledge::Accepted),
            ("committed", Acknowledge::Committed),
        ] {
            headers.insert(METADATA, value.parse().unwrap());
            assert_eq!(requested_level(&headers, Acknowledge::Accepted).unwrap(), level);
        }
        headers.insert(METADATA, "eventually".parse().unwrap());
        let error = requested_level(&headers, Acknowledge::Accepted).unwrap_err();
        assert_eq!(error.code(), tonic::Code::InvalidArgument);
    }
}

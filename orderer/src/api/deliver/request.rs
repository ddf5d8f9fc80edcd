//! Parses a Deliver request (a signed envelope that contains a `SeekInfo`) and checks its headers.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use node_api::statement::StatementRequest;
use prost::Message;
use protos::envelope::{OpenError, Opened};
use protos::wire::common::SignatureHeader;
use protos::wire::orderer::SeekInfo;

/// A parsed request and its signer.
#[derive(Clone, Debug)]
pub struct SeekRequest {
    opened: Opened,
    creator: Bytes,
}

/// Reason for rejecting a request before the channel lookup. Clients see only `BAD_REQUEST`.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RequestError {
    /// The envelope, payload or channel header cannot be decoded.
    #[error(transparent)]
    Unreadable(#[from] OpenError),
    /// The signature header is absent or cannot be read.
    #[error("cannot decode the signature header: {0}")]
    SignatureHeader(prost::DecodeError),
    /// The timestamp is missing or out of range.
    #[error("channel header has no timestamp")]
    NoTimestamp,
    /// The clocks disagree by more than the window.
    #[error("timestamp differs from the server time by {skew:?}; the maximum is {window:?}")]
    ClockSkew { skew: Duration, window: Duration },
    /// The TLS certificate hash is missing or does not match.
    #[error("request is not bound to the client's TLS certificate")]
    TlsBinding,
}

impl RequestError {
    /// Returns the error category, without variable details.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "unreadable",
            Self::SignatureHeader(_) => "signature header",
            Self::NoTimestamp => "no timestamp",
            Self::ClockSkew { .. } => "time",
            Self::TlsBinding => "TLS binding",
        }
    }
}

impl SeekRequest {
    pub fn parse(received: Bytes) -> Result<Self, RequestError> {
        let opened = Opened::open(received)?;
        let header: SignatureHeader = opened.signature_header().map_err(RequestError::SignatureHeader)?;
        Ok(Self {
            creator: header.creator,
            opened,
        })
    }

    /// Checks that the request's timestamp is within `window` of `now`, in either direction.
    pub fn check_time(&self, now: SystemTime, window: Duration) -> Result<(), RequestError> {
        let created_at = self.timestamp().ok_or(RequestError::NoTimestamp)?;
        let skew = now
            .duration_since(created_at)
            .unwrap_or_else(|later| later.duration());
        if skew > window {
            return Err(RequestError::ClockSkew { skew, window });
        }
        Ok(())
    }

    fn timestamp(&self) -> Option<SystemTime> {
        let stamp = self.opened.channel_header.timestamp.as_ref()?;
        let nanos = Duration::from_nanos(u64::try_from(stamp.nanos).ok()?);
        let seconds = Duration::from_secs(stamp.seconds.unsigned_abs());
        let whole = if stamp.seconds < 0 {
            UNIX_EPOCH.checked_sub(seconds)
        } else {
            UNIX_EPOCH.checked_add(seconds)
        };
        whole?.checked_add(nanos)
    }

    /// Checks that the request carries the hash of the connection's TLS certificate.
    pub fn check_tls(&self, client: Option<&[u8; 32]>) -> Result<(), RequestError> {
        let named = &self.opened.channel_header.tls_cert_hash;
        match client {
            Some(hash) if named[..] == hash[..] => Ok(()),
            _ => Err(RequestError::TlsBinding),
        }
    }

    /// The requested channel.
    pub fn channel(&self) -> &str {
        &self.opened.channel_header.channel_id
    }

    /// Returns the serialized identity of the signer.
    pub fn creator(&self) -> &Bytes {
        &self.creator
    }

    /// The signed bytes.
    pub fn payload(&self) -> &Bytes {
        &self.opened.payload
    }

    /// The signature over [`payload`](Self::payload).
    pub fn signature(&self) -> &Bytes {
        &self.opened.signature
    }

    pub fn seek_info(&self) -> Result<SeekInfo, prost::DecodeError> {
        SeekInfo::decode(self.opened.data.clone())
    }

    pub(super) fn statement(&self) -> Result<StatementRequest, prost::DecodeError> {
        StatementRequest::decode(self.opened.data.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protos::wire::common::{ChannelHeader, Envelope, Header, Payload};

    fn request(timestamp: Option<prost_types::Timestamp>, tls_cert_hash: &[u8]) -> SeekRequest {
        let channel_header = ChannelHeader {
            channel_id: "ch".to_owned(),
            timestamp,
            tls_cert_hash: Bytes::copy_from_slice(tls_cert_hash),
            ..Default::default()
        };
        let header = Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: Bytes::new(),
        };
        let payload = Payload {
            header: Some(header),
            data: Bytes::new(),
        };
        let envelope = Envelope {
            payload: payload.encode_to_vec().into(),
            signature: Bytes::new(),
        };
        SeekRequest::parse(envelope.encode_to_vec().into()).unwrap()
    }

    #[test]
    fn time_window_applies_to_past_and_future() {
        let at = |seconds| request(Some(prost_types::Timestamp { seconds, nanos: 0 }), b"");
        let now = UNIX_EPOCH + Duration::from_secs(1000);
        let window = Duration::from_secs(10);
        for (seconds, fine) in [
            (989, false),
            (990, true),
            (1010, true),
            (1011, false),
            (i64::MIN, false),
        ] {
            assert_eq!(at(seconds).check_time(now, window).is_ok(), fine, "{seconds}");
        }
        let missing = request(None, b"").check_time(now, window);
        assert!(matches!(missing, Err(RequestError::NoTimestamp)));
    }

    #[test]
    fn tls_hash_must_match_the_connection() {
        let bound = request(None, &[7; 32]);
        assert!(bound.check_tls(Some(&[7; 32])).is_ok());
        assert!(bound.check_tls(Some(&[8; 32])).is_err());
        assert!(bound.check_tls(None).is_err());
        assert!(request(None, b"").check_tls(Some(&[7; 32])).is_err());
    }
}

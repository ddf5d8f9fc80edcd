//! Parses and verifies requests, without I/O.

use aws_lc_rs::hmac;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::body;

/// Maximum clock skew between sender and agent, in seconds. Limits replays.
const CLOCK_SKEW_MAX: u64 = 300;
const KEY_BYTES_MAX: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    /// The resolution type.
    pub(super) kind: String,
    pub(super) body: Vec<u8>,
    pub(super) is_retracted: bool,
    /// Hash of the event's idempotency key.
    pub(super) key: [u8; 32],
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EventJson {
    key: String,
    #[serde(rename = "type")]
    kind: String,
    text: Option<String>,
    base64: Option<String>,
    #[serde(default)]
    retract: bool,
}

/// The status and message with which a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal(pub(super) StatusCode, pub(super) String);

impl Refusal {
    fn unauthorized(what: &str) -> Self {
        Self(StatusCode::UNAUTHORIZED, what.to_owned())
    }

    fn bad(what: impl Into<String>) -> Self {
        Self(StatusCode::BAD_REQUEST, what.into())
    }
}

/// Verifies the signature over time and body. `now` and `time` are in seconds since 1970.
pub(super) fn verify(
    secret: &hmac::Key,
    (time, signature): (Option<&str>, Option<&str>),
    body: &[u8],
    now: u64,
) -> Result<(), Refusal> {
    let (Some(time), Some(signature)) = (time, signature) else {
        return Err(Refusal::unauthorized(
            "the headers ordain-time and ordain-signature are required; next: sign the request as described \
             in docs/services/webhook.md",
        ));
    };
    let signature = hex::decode(signature).unwrap_or_default();
    let signed = [time.as_bytes(), b".", body].concat();
    if hmac::verify(secret, &signed, &signature).is_err() {
        return Err(Refusal::unauthorized(
            "the signature is invalid; next: check the secret, and compute the signature over the \
             ordain-time value, a dot and the exact request body",
        ));
    }
    match time.parse::<u64>() {
        Ok(time) if time.abs_diff(now) <= CLOCK_SKEW_MAX => Ok(()),
        _ => Err(Refusal::unauthorized(
            "ordain-time differs from the server's clock by more than 5 minutes; next: synchronize the \
             clocks, and sign each request with the current time",
        )),
    }
}

pub(super) fn read(body: &[u8]) -> Result<Event, Refusal> {
    let event: EventJson = serde_json::from_slice(body)
        .map_err(|error| Refusal::bad(format!("the request body is not a valid JSON event: {error}")))?;
    if !(1..=KEY_BYTES_MAX).contains(&event.key.len()) {
        return Err(Refusal::bad(format!(
            "`key` must be 1 to {KEY_BYTES_MAX} characters long and unique for each event"
        )));
    }
    let body = match (event.text, event.base64) {
        (Some(text), None) => body::body_from_text(&event.kind, text),
        (None, Some(text)) => {
            let decoded = STANDARD.decode(text);
            decoded.map_err(|_| Refusal::bad("the `base64` field is not valid padded base64"))?
        }
        _ => {
            return Err(Refusal::bad(
                "either `text` or `base64` is required, but not both",
            ));
        }
    };
    Ok(Event {
        kind: event.kind,
        body,
        is_retracted: event.retract,
        key: Sha256::digest(event.key).into(),
    })
}

impl Event {
    /// Returns a digest that distinguishes a repeated request from a different request with the same key.
    pub(super) fn digest(&self) -> [u8; 32] {
        let length = (self.kind.len() as u64).to_be_bytes();
        let is_retracted = [u8::from(self.is_retracted)];
        let parts = [&is_retracted[..], &length, self.kind.as_bytes(), &self.body];
        Sha256::digest(parts.concat()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret() -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, b"a secret of many characters")
    }

    #[test]
    fn signature_is_bound_to_time_and_body() {
        let signed = hmac::sign(&secret(), b"1000.body");
        let signature = hex::encode(signed.as_ref());
        let check = |time, body: &[u8], now| verify(&secret(), (Some(time), Some(&signature)), body, now);
        for now in [700, 1000, 1300] {
            assert_eq!(check("1000", b"body", now), Ok(()));
        }
        for (time, body, now) in [
            ("1000", &b"body"[..], 1301),
            ("1000", b"body", 699),
            ("1001", b"body", 1000),
            ("1000", b"bodY", 1000),
            ("100", b"0.body", 1000),
        ] {
            let Err(Refusal(status, _)) = check(time, body, now) else {
                panic!("{time} {now} was accepted");
            };
            assert_eq!(status, StatusCode::UNAUTHORIZED);
        }
        let missing = verify(&secret(), (None, Some(&signature)), b"body", 1000);
        assert!(missing.unwrap_err().1.contains("ordain-time"));
    }

    #[test]
    fn an_event_is_read_from_text_or_base64() {
        let text = read(br#"{"key":"17","type":"price","text":"EUR 1.08"}"#).unwrap();
        assert_eq!(
            (&text.kind[..], &text.body[..], text.is_retracted),
            ("price", &b"EUR 1.08"[..], false)
        );
        let bytes = read(br#"{"key":"17","type":"price","base64":"RVVSIDEuMDg=","retract":true}"#).unwrap();
        assert_eq!((bytes.key, &bytes.body), (text.key, &text.body));
        assert!(bytes.is_retracted && bytes.digest() != text.digest());
    }

    #[test]
    fn invalid_event_is_rejected_with_the_reason() {
        for (body, expected) in [
            ("", "not a valid JSON event"),
            (r#"{"type":"price","text":""}"#, "key"),
            (r#"{"key":"","type":"price","text":""}"#, "`key` must be 1 to"),
            (r#"{"key":"1","type":"price"}"#, "either `text` or `base64`"),
            (
                r#"{"key":"1","type":"price","text":"","base64":""}"#,
                "either `text` or `base64`",
            ),
            (
                r#"{"key":"1","type":"price","base64":"?"}"#,
                "not valid padded base64",
            ),
            (
                r#"{"key":"1","type":"price","text":"","retracted":true}"#,
                "unknown field",
            ),
        ] {
            let Refusal(status, text) = read(body.as_bytes()).unwrap_err();
            assert_eq!(status, StatusCode::BAD_REQUEST);
            assert!(text.contains(expected), "{body}: {text}");
        }
    }
}

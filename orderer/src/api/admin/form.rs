//! The multipart body of a join or an update: exactly one file part under one key.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequest, Multipart};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Request};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;

use crate::cause::{BoxedError, Cause, cause};

const BODY_TIME_MAX: Duration = Duration::from_secs(10);

/// A body that is too large is read up to this much more, so that its sender gets to read the refusal: above any real
/// join block.
const DISCARDED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Most parts that are read.
const PARTS_MAX: usize = 8;

/// Why a body was refused. Each is HTTP 400.
#[derive(Debug, thiserror::Error)]
pub enum FormError {
    /// Not `multipart/form-data`.
    #[error("unsupported Content-Type: [{0}]")]
    ContentType(String),
    /// Larger than `ChannelParticipation.MaxRequestBodySize`. The text is the reference's, which names no limit.
    #[error("cannot read form from request body: http: request body too large")]
    TooLarge { bytes_max: usize },
    /// Too slow, or broken.
    #[error("cannot read form from request body: {0}")]
    Unreadable(#[source] Cause),
    /// The part is absent, or no file.
    #[error("form does not contains part key: {0}")]
    NoPart(&'static str),
    /// The form has other parts too.
    #[error("form contains too many parts")]
    TooManyParts,
}

/// Reads the file part `key`, which must be the only part of the form.
pub(super) async fn file_part(
    request: Request<Body>,
    key: &'static str,
    body_bytes_max: usize,
) -> Result<Bytes, FormError> {
    let (head, body) = request.into_parts();
    // Before any check: a client that is answered while it sends may not read the reason.
    let content = read(body, body_bytes_max).await;
    check_content_type(&head.headers)?;
    let whole = Request::from_parts(head, Body::from(content?));
    let form = Multipart::from_request(whole, &()).await.map_err(unreadable)?;
    only_file(form, key).await
}

fn check_content_type(headers: &HeaderMap) -> Result<(), FormError> {
    let given = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    if given
        .trim_start()
        .to_ascii_lowercase()
        .starts_with("multipart/form-data")
    {
        Ok(())
    } else {
        Err(FormError::ContentType(given.to_owned()))
    }
}

/// Reads the whole body, within its limits of size and time.
async fn read(body: Body, body_bytes_max: usize) -> Result<Bytes, FormError> {
    match tokio::time::timeout(BODY_TIME_MAX, collect(body, body_bytes_max)).await {
        Ok(collected) => collected,
        Err(_) => Err(unreadable("i/o timeout")),
    }
}

/// Keeps what is allowed; of the rest, [`DISCARDED_BYTES_MAX`] are read and dropped.
async fn collect(mut body: Body, body_bytes_max: usize) -> Result<Bytes, FormError> {
    let mut kept = BytesMut::new();
    let mut bytes: usize = 0;
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(unreadable)?.into_data() else {
            continue; // trailers
        };
        bytes = bytes.saturating_add(data.len());
        if bytes <= body_bytes_max {
            kept.extend_from_slice(&data);
        } else if bytes - body_bytes_max > DISCARDED_BYTES_MAX {
            break;
        }
    }
    if bytes > body_bytes_max {
        return Err(FormError::TooLarge {
            bytes_max: body_bytes_max,
        });
    }
    Ok(kept.freeze())
}

async fn only_file(mut form: Multipart, key: &'static str) -> Result<Bytes, FormError> {
    let mut wanted = None;
    let mut parts: usize = 0;
    while let Some(part) = form.next_field().await.map_err(unreadable)? {
        parts += 1;
        if parts > PARTS_MAX {
            return Err(FormError::TooManyParts);
        }
        let is_file = part.file_name().is_some_and(|name| !name.is_empty());
        if is_file && part.name() == Some(key) {
            wanted = Some(part.bytes().await.map_err(unreadable)?);
        }
    }
    match wanted {
        None => Err(FormError::NoPart(key)),
        Some(_) if parts > 1 => Err(FormError::TooManyParts),
        Some(content) => Ok(content),
    }
}

fn unreadable(error: impl Into<BoxedError>) -> FormError {
    FormError::Unreadable(cause(error))
}

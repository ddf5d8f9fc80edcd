//! Parses the multipart body of a join or update request, which must contain exactly one file part.

use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequest, Multipart};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, Request};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use protos::status::BODY_TOO_LARGE;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout_at};

use crate::cause::{BoxedError, Cause, cause};

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Only one request with a larger body is served at a time, so that concurrent requests cannot exhaust memory.
const CONCURRENT_BYTES_MAX: usize = 1 << 20;

/// Number of excess bytes to drain from an oversized body so that the client can read the error response. Larger than
/// any real join block.
const DISCARDED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Maximum number of parts to read.
const PARTS_MAX: usize = 8;

/// Reason for rejecting a request body. All variants map to HTTP 400.
#[derive(Debug, thiserror::Error)]
pub enum FormError {
    /// The content type is not `multipart/form-data`.
    #[error("unsupported Content-Type: [{0}]")]
    ContentType(String),
    /// The body exceeds `ChannelParticipation.MaxRequestBodySize`. The message matches Fabric's, which omits the limit.
    #[error("cannot read form from request body: http: {BODY_TOO_LARGE}")]
    TooLarge { bytes_max: usize },
    /// The body timed out or is malformed.
    #[error("cannot read form from request body: {0}")]
    Unreadable(#[source] Cause),
    /// The part is missing or is not a file.
    #[error("form does not contains part key: {0}")]
    NoPart(&'static str),
    /// The form has other parts too.
    #[error("form contains too many parts")]
    TooManyParts,
}

/// Reads the forms of one listener.
pub(super) struct FormReader {
    body_bytes_max: usize,
    large_body_turn: Mutex<()>,
}

/// Set for a large body. Hold it until the request is complete.
type Turn<'a> = Option<MutexGuard<'a, ()>>;

impl FormReader {
    pub(super) fn new(body_bytes_max: usize) -> Self {
        Self {
            body_bytes_max,
            large_body_turn: Mutex::new(()),
        }
    }

    /// Reads the file part `key`, which must be the only part of the form.
    pub(super) async fn file_part(
        &self,
        request: Request<Body>,
        key: &'static str,
    ) -> Result<(Bytes, Turn<'_>), FormError> {
        let (head, body) = request.into_parts();
        // Read the body first: a client that is still sending might miss the error response.
        let read = self.read(body).await;
        check_content_type(&head.headers)?;
        let (content, turn) = read?;
        let whole = Request::from_parts(head, Body::from(content));
        let form = Multipart::from_request(whole, &()).await.map_err(unreadable)?;
        Ok((only_file(form, key).await?, turn))
    }

    /// Buffers the body up to the size limit, then discards up to [`DISCARDED_BYTES_MAX`] more.
    async fn read(&self, mut body: Body) -> Result<(Bytes, Turn<'_>), FormError> {
        let bytes_max = self.body_bytes_max;
        let mut deadline = Instant::now() + BODY_TIMEOUT;
        let mut kept = BytesMut::new();
        let mut bytes: usize = 0;
        let mut turn = None;
        while let Some(frame) = timeout_at(deadline, body.frame())
            .await
            .map_err(|_| unreadable("i/o timeout"))?
        {
            let Ok(data) = frame.map_err(unreadable)?.into_data() else {
                continue; // trailers
            };
            bytes = bytes.saturating_add(data.len());
            if bytes <= bytes_max {
                if bytes > CONCURRENT_BYTES_MAX && turn.is_none() {
                    turn = Some(self.large_body_turn.lock().await);
                    deadline = Instant::now() + BODY_TIMEOUT;
                }
                kept.extend_from_slice(&data);
            } else if bytes - bytes_max > DISCARDED_BYTES_MAX {
                break;
            }
        }
        if bytes > bytes_max {
            return Err(FormError::TooLarge { bytes_max });
        }
        Ok((kept.freeze(), turn))
    }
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

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_body_waits_until_the_previous_one_is_served() {
        let reader = FormReader::new(100 << 20);
        let read = |bytes: usize| reader.read(Body::from(vec![0; bytes]));
        let first = read(CONCURRENT_BYTES_MAX + 1).await.unwrap();
        let mut second = Box::pin(read(CONCURRENT_BYTES_MAX + 1));
        assert!(
            timeout_at(Instant::now() + 2 * BODY_TIMEOUT, &mut second)
                .await
                .is_err()
        );
        assert!(read(CONCURRENT_BYTES_MAX).now_or_never().unwrap().is_ok());
        drop(first);
        assert_eq!(second.await.unwrap().0.len(), CONCURRENT_BYTES_MAX + 1);
    }
}

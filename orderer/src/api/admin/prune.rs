//! The old-blocks resource of a channel: DELETE prunes them, and GET is a dry run. Not available in Fabric.

use std::time::Duration;

use axum::body::Body;
use axum::http::{Method, Response, StatusCode};
use protos::BlockNumber;

use super::reply;
use crate::config::Window;
use crate::multichannel::retention::{PruneError, PruneReport, PruneRequest};

#[derive(Debug, thiserror::Error)]
#[error("invalid parameter '{0}': expected olderThanSeconds=NUMBER, before=NUMBER or lastCopy=true")]
pub(super) struct InvalidParameter(String);

/// Rejects unknown parameters, so that a typo cannot trigger pruning with the configured defaults.
pub(super) fn request(method: &Method, query: Option<&str>) -> Result<PruneRequest, InvalidParameter> {
    let mut request = PruneRequest {
        is_dry_run: method != Method::DELETE,
        ..PruneRequest::default()
    };
    for parameter in query
        .unwrap_or_default()
        .split('&')
        .filter(|text| !text.is_empty())
    {
        let wrong = || InvalidParameter(parameter.to_owned());
        match parameter.split_once('=').ok_or_else(wrong)? {
            ("olderThanSeconds", seconds) => {
                let seconds = seconds.parse().map_err(|_| wrong())?;
                request.window = Some(Window::Time(Duration::from_secs(seconds)));
            }
            ("before", number) => request.before = Some(BlockNumber(number.parse().map_err(|_| wrong())?)),
            ("lastCopy", flag) => request.last_copy = flag.parse().map_err(|_| wrong())?,
            _ => return Err(wrong()),
        }
    }
    Ok(request)
}

pub(super) fn response(result: &Result<PruneReport, PruneError>) -> Response<Body> {
    let report = match result {
        Ok(report) => report,
        Err(error) => return reply::error(status(error), &error.to_string()),
    };
    let body = node_api::participation::PruneReport {
        from: report.from.0,
        first_block: report.first.0,
        bytes: report.bytes,
        copy: report.copy.clone(),
        held_back: report.held_back.clone(),
        warning: report.warning.clone(),
        unfinished: report.is_unfinished,
    };
    reply::uncached(reply::json(StatusCode::OK, &body))
}

pub(super) fn status(error: &PruneError) -> StatusCode {
    match error {
        PruneError::NoWindow | PruneError::SystemChannel => StatusCode::BAD_REQUEST,
        PruneError::Stopped
        | PruneError::NoArchive
        | PruneError::NoSource
        | PruneError::LastCopy(_)
        | PruneError::Audit(_) => StatusCode::CONFLICT,
        PruneError::Busy | PruneError::Archive(_) => StatusCode::SERVICE_UNAVAILABLE,
        PruneError::Ledger(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_delete_prunes_and_unknown_parameters_are_rejected() {
        let parsed = request(
            &Method::DELETE,
            Some("olderThanSeconds=60&lastCopy=true&before=8"),
        )
        .unwrap();
        let expected = PruneRequest {
            window: Some(Window::Time(Duration::from_mins(1))),
            is_dry_run: false,
            last_copy: true,
            before: Some(BlockNumber(8)),
        };
        assert_eq!(parsed, expected);
        assert!(request(&Method::GET, None).unwrap().is_dry_run);
        for query in ["dryRun=true", "olderThanSeconds=-1", "lastCopy", "lastCopy=yes"] {
            assert!(request(&Method::DELETE, Some(query)).is_err(), "{query}");
        }
    }
}

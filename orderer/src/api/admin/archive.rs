//! A channel's archive resource. PUT accepts the archive in its current state, and GET reports which blocks would no
//! longer be required. POST restores those blocks from other nodes instead.

use axum::body::Body;
use axum::http::{Response, StatusCode};
use ledger::archive::BlockRanges;
use serde::Serialize;

use super::{prune, reply};
use crate::multichannel::retention::{Acceptance, PruneError};

/// An inclusive range of block numbers.
#[derive(Serialize)]
pub(super) struct RangeJson {
    /// First block of the range.
    from: u64,
    /// Last block of the range.
    to: u64,
}

#[derive(Serialize)]
struct AcceptanceJson<'a> {
    /// The archive, if one is configured.
    location: Option<&'a str>,
    /// Pruned blocks that the archive lacks.
    missing: Vec<RangeJson>,
}

pub(super) fn ranges_json(blocks: &BlockRanges) -> Vec<RangeJson> {
    let ranges = blocks.ranges().iter();
    ranges
        .map(|range| RangeJson {
            from: range.start,
            to: range.end - 1,
        })
        .collect()
}

pub(super) fn response(result: &Result<Acceptance, PruneError>) -> Response<Body> {
    match result {
        Ok(acceptance) => {
            let body = AcceptanceJson {
                location: acceptance.location.as_deref(),
                missing: ranges_json(&acceptance.missing),
            };
            reply::uncached(reply::json(StatusCode::OK, &body))
        }
        Err(error) => reply::error(prune::status(error), &error.to_string()),
    }
}

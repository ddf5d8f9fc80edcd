//! A channel's archive resource. PUT accepts the archive in its current state, and GET reports which blocks would no
//! longer be required. POST restores those blocks from other nodes instead.

use axum::body::Body;
use axum::http::{Response, StatusCode};
use ledger::archive::BlockRanges;
use node_api::participation::{ArchiveAcceptance, BlockRange};

use super::{prune, reply};
use crate::multichannel::retention::{Acceptance, PruneError};

pub(super) fn ranges_json(blocks: &BlockRanges) -> Vec<BlockRange> {
    let ranges = blocks.ranges().iter();
    ranges
        .map(|range| BlockRange {
            from: range.start,
            to: range.end - 1,
        })
        .collect()
}

pub(super) fn response(result: &Result<Acceptance, PruneError>) -> Response<Body> {
    match result {
        Ok(acceptance) => {
            let body = ArchiveAcceptance {
                location: acceptance.location.clone(),
                missing: ranges_json(&acceptance.missing),
            };
            reply::uncached(reply::json(StatusCode::OK, &body))
        }
        Err(error) => reply::error(prune::status(error), &error.to_string()),
    }
}

//! Formats a resolution as text and as JSON.

use serde_json::{Value, json};

use super::ballot;
use crate::api::v1::Resolution;
use crate::api::v1::resolution::Stage;

pub(super) fn names(organisations: &[String]) -> String {
    match organisations {
        [] => "-".to_owned(),
        some => some.join(", "),
    }
}

pub(super) fn power(resolution: &Resolution) -> String {
    match (resolution.stage(), resolution.needed) {
        (Stage::Open, 0) => "module not enabled on the channel".to_owned(),
        (Stage::Open, needed) => format!("{} of {needed}", resolution.power),
        _ => "-".to_owned(),
    }
}

/// A resolution in the `Over` stage can be voted on again.
pub(super) fn stage(resolution: &Resolution) -> String {
    match resolution.stage() {
        Stage::New => "not yet included in a block".to_owned(),
        Stage::Open => "open".to_owned(),
        Stage::Over if resolution.failure.is_empty() => "expired with too few votes".to_owned(),
        Stage::Over => format!("failed: {}", resolution.failure),
        Stage::Done => format!("executed in block {}", resolution.block),
    }
}

/// Converts a resolution to JSON. `has_body` is true only for single-resolution requests, because lists omit the body.
pub(super) fn to_json(resolution: &Resolution, has_body: bool) -> Value {
    let mut value = json!({
        "id": resolution.id,
        "type": resolution.r#type,
        "stage": resolution.stage().as_str_name().to_ascii_lowercase(),
        "is_wanted": resolution.is_wanted,
        "has_voted": resolution.has_voted,
        "attempt": resolution.attempt,
        "proposer": resolution.proposer,
        "votes": resolution.votes,
        "missing": resolution.missing,
        "power": resolution.power,
        "needed": resolution.needed,
        "left_ms": resolution.left_ms,
        "failure": resolution.failure,
        "block": resolution.block,
    });
    if has_body {
        value["body"] = ballot::to_json(&resolution.r#type, &resolution.body);
    }
    value
}

#[cfg(test)]
pub(super) fn resolution(stage: Stage) -> Resolution {
    Resolution {
        id: "5f1c2a3b00".to_owned(),
        r#type: "delivery".to_owned(),
        stage: stage.into(),
        votes: vec!["north".to_owned(), "south".to_owned()],
        power: 2,
        needed: 3,
        left_ms: 60_000,
        ..Resolution::default()
    }
}

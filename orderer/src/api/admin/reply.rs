//! Fabric-compatible statuses, headers and JSON bodies.

use std::collections::BTreeMap;
use std::fmt::Write;

use axum::body::Body;
use axum::http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, LOCATION};
use axum::http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use bytes::Bytes;
use logging::Excerpt;
use node_api::participation::keys::KeyStatus;
use node_api::participation::{self, ChannelEntry, ChannelList, Consensus, IncompatibleMember, Retention};
use protos::status::INVALID_METHOD;
use protos::{ChannelId, ConsenterId, SealedBlock};
use serde::Serialize;

use super::registrar::{ChannelInfo, ConsensusInfo, FetchError};
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::retention::RetentionInfo;

/// Prefix of all channel paths.
pub const CHANNELS_PATH: &str = "/participation/v1/channels";

#[derive(Serialize)]
struct ErrorJson<'a> {
    /// The cause of the failure.
    error: &'a str,
}

pub(super) fn channel_path(channel: &ChannelId) -> String {
    format!("{CHANNELS_PATH}/{channel}")
}

pub(super) fn list(channels: &[ChannelId], system: Option<&ChannelId>) -> Response<Body> {
    let entry = |channel: &ChannelId| ChannelEntry {
        name: channel.to_string(),
        url: channel_path(channel),
    };
    let others = channels.iter().filter(|name| Some(*name) != system);
    let body = ChannelList {
        system_channel: system.map(entry),
        channels: others.map(entry).collect(),
    };
    uncached(json(StatusCode::OK, &body))
}

pub(super) fn info(channel: &ChannelInfo, saved: Option<participation::SavedEnvelopes>) -> Response<Body> {
    let mut body = info_json(channel);
    body.saved_envelopes = saved;
    uncached(json(StatusCode::OK, &body))
}

/// Builds a 201 response that describes the joined or updated channel.
pub(super) fn created(channel: &ChannelInfo) -> Response<Body> {
    let reply = json(StatusCode::CREATED, &info_json(channel));
    with_text(reply, LOCATION, &channel_path(&channel.name))
}

pub(super) fn block(block: &SealedBlock) -> Response<Body> {
    let mut reply = Response::new(Body::from(block.bytes().clone()));
    let binary = HeaderValue::from_static("application/octet-stream");
    reply.headers_mut().insert(CONTENT_TYPE, binary);
    uncached(reply)
}

pub(super) fn join_error(error: &JoinError) -> Response<Body> {
    let status = match error {
        JoinError::InvalidBlock(_) | JoinError::Refused(_) => StatusCode::BAD_REQUEST,
        JoinError::AlreadyExists | JoinError::SystemChannelExists => StatusCode::METHOD_NOT_ALLOWED,
        JoinError::PendingRemoval => StatusCode::CONFLICT,
        JoinError::RemovalFailed | JoinError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let reply = self::error(status, &error.to_string());
    match error {
        JoinError::AlreadyExists => with_text(reply, ALLOW, "GET, DELETE"),
        JoinError::SystemChannelExists => with_text(reply, ALLOW, "GET"),
        _ => reply,
    }
}

/// An unsatisfied writers policy returns 400 here, as in Fabric.
pub(super) fn update_error(error: &UpdateError) -> Response<Body> {
    let status = match error {
        UpdateError::Unreadable(_) | UpdateError::InvalidEnvelope(_) | UpdateError::Refused { .. } => {
            StatusCode::BAD_REQUEST
        }
        UpdateError::NoChannel => StatusCode::METHOD_NOT_ALLOWED,
        UpdateError::Follower => StatusCode::FORBIDDEN,
        UpdateError::PendingRemoval => StatusCode::CONFLICT,
        UpdateError::RemovalFailed | UpdateError::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    self::error(status, &error.to_string())
}

pub(super) fn keys(status: &KeyStatus) -> Response<Body> {
    uncached(json(StatusCode::OK, status))
}

pub(super) fn no_content() -> Response<Body> {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = StatusCode::NO_CONTENT;
    reply
}

pub(super) fn remove_error(error: &RemoveError) -> Response<Body> {
    let status = match error {
        RemoveError::NoChannel => StatusCode::NOT_FOUND,
        RemoveError::SoloSystemChannel => StatusCode::BAD_REQUEST,
        RemoveError::SystemChannelExists => {
            return with_text(
                self::error(StatusCode::METHOD_NOT_ALLOWED, &error.to_string()),
                ALLOW,
                "GET",
            );
        }
        RemoveError::Pending => StatusCode::CONFLICT,
        RemoveError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    self::error(status, &error.to_string())
}

pub(super) fn fetch_error(error: &FetchError) -> Response<Body> {
    self::error(StatusCode::NOT_FOUND, &error.to_string())
}

/// Builds a 405 response with an `Allow` header.
pub(super) fn wrong_method(method: &Method, allow: &'static str) -> Response<Body> {
    let text = format!("{INVALID_METHOD}: {method}");
    with_text(error(StatusCode::METHOD_NOT_ALLOWED, &text), ALLOW, allow)
}

pub(super) fn redirect(status: StatusCode, path: &str) -> Response<Body> {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = status;
    with_text(reply, LOCATION, path)
}

/// Builds a response with the body `{"error": text}`.
pub(super) fn error(status: StatusCode, text: &str) -> Response<Body> {
    let error = &Excerpt::message(text).to_string();
    json(status, &ErrorJson { error })
}

pub(crate) fn info_json(channel: &ChannelInfo) -> participation::ChannelInfo {
    participation::ChannelInfo {
        name: channel.name.to_string(),
        url: channel_path(&channel.name),
        consensus_relation: channel.relation.clone(),
        status: channel.status.clone(),
        height: channel.height.0,
        consensus: channel.consensus.as_ref().map(consensus_json),
        reason: channel.reason.clone(),
        retention: channel.retention.as_ref().map(retention_json),
        saved_envelopes: None,
        reached_by: channel
            .consensus
            .as_ref()
            .map(|consensus| numbers(&consensus.reached_by)),
        unknown: BTreeMap::new(),
    }
}

fn retention_json(retention: &RetentionInfo) -> Retention {
    let archived = retention.archived.as_ref();
    Retention {
        first_block: retention.first.0,
        retain: retention.window.as_ref().map(ToString::to_string),
        archived_from: archived.map(|blocks| blocks.start.0),
        archived_height: archived.map(|blocks| blocks.end.0),
        missing: super::archive::ranges_json(&retention.missing),
        held_back: retention.held_back.clone(),
        trouble: retention.last_error.clone(),
    }
}

fn numbers(ids: &[ConsenterId]) -> Vec<u64> {
    ids.iter().map(|id| id.0).collect()
}

pub(crate) fn consensus_json(consensus: &ConsensusInfo) -> Consensus {
    let ConsensusInfo {
        kind,
        cluster,
        addresses,
        ..
    } = consensus;
    let incompatible = cluster.incompatible.iter();
    Consensus {
        kind: kind.clone(),
        id: cluster.id.0,
        leader: cluster.leader.map_or(0, |leader| leader.0),
        is_led_by_fabric: cluster.is_led_by_fabric,
        lacks_holder: cluster.lacks_holder,
        incompatible: incompatible
            .map(|&(id, version)| IncompatibleMember { id: id.0, version })
            .collect(),
        term: cluster.term,
        members: numbers(&cluster.members),
        active: numbers(&cluster.active),
        addresses: addresses.clone(),
        trouble: cluster.trouble.clone(),
    }
}

pub(super) fn json(status: StatusCode, body: &impl Serialize) -> Response<Body> {
    // Serialization cannot fail: these types have only string keys.
    let text = serde_json::to_string(body).unwrap_or_default();
    let mut reply = Response::new(Body::from(Bytes::from(escaped(&text))));
    *reply.status_mut() = status;
    let kind = HeaderValue::from_static("application/json");
    reply.headers_mut().insert(CONTENT_TYPE, kind);
    reply
}

/// Escapes JSON as Go's encoder does, so that it is safe to embed in HTML, and appends a newline. The escaped
/// characters occur only inside JSON strings.
fn escaped(json: &str) -> String {
    let mut text = String::with_capacity(json.len() + 1);
    for character in json.chars() {
        match character {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                let _ = write!(text, "\\u{:04x}", u32::from(character)); // writing to a String cannot fail
            }
            other => text.push(other),
        }
    }
    text.push('\n');
    text
}

pub(super) fn uncached(mut reply: Response<Body>) -> Response<Body> {
    let headers = reply.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply
}

/// Adds a header, unless `text` is not a valid header value.
fn with_text(mut reply: Response<Body>, name: HeaderName, text: &str) -> Response<Body> {
    if let Ok(value) = HeaderValue::from_str(text) {
        reply.headers_mut().insert(name, value);
    }
    reply
}

//! The short and verbose responses of `/readyz`.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use http_server::operations::reply::{json, now};
use node_api::readiness::{ChannelReadiness, NodeState, Readiness, ReasonCode};
use serde::Serialize;

use super::readiness::{Certificate, ChannelReport, Report};
use super::version::VERSION;
use crate::api::admin::reply::info_json;

/// The short response. It contains no names or file paths, because any client may read it.
#[derive(Serialize)]
struct ShortJson {
    status: NodeState,
    time: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reasons: Vec<CountJson>,
}

#[derive(Serialize)]
struct CountJson {
    code: ReasonCode,
    blocking: bool,
    /// Number of channels, certificates or folders with this fault.
    count: usize,
}

/// Builds the response; `verbose` includes all facts.
pub(super) fn readiness(report: &Report, verdict: Verdict, verbose: bool) -> Response {
    let (code, status) = (verdict.status(), verdict.state(report));
    if !verbose {
        let body = ShortJson {
            status,
            time: now(),
            reasons: counted(report),
        };
        return json(code, &body, "\n");
    }
    let body = Readiness {
        status,
        time: now(),
        version: VERSION.to_owned(),
        reasons: report.reasons.clone(),
        disks: report.disks.clone(),
        certificates: report.certificates.iter().map(Certificate::report).collect(),
        channels: report.channels.iter().map(channel).collect(),
    };
    json(code, &body, "\n")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Ready,
    NotReady,
    /// A requested channel does not exist on this node.
    NoSuchChannel,
}

impl Verdict {
    fn status(self) -> StatusCode {
        match self {
            Self::Ready => StatusCode::OK,
            Self::NotReady => StatusCode::SERVICE_UNAVAILABLE,
            Self::NoSuchChannel => StatusCode::NOT_FOUND,
        }
    }

    fn state(self, report: &Report) -> NodeState {
        let is_about = |code| report.reasons.iter().any(|reason| reason.code == code);
        match self {
            Self::Ready => NodeState::Ready,
            _ if is_about(ReasonCode::Starting) => NodeState::Starting,
            _ if is_about(ReasonCode::Stopping) => NodeState::Stopping,
            _ => NodeState::NotReady,
        }
    }
}

fn channel(report: &ChannelReport) -> ChannelReadiness {
    ChannelReadiness {
        ready: report.is_ready(),
        behind: report.behind,
        seconds_since_block: Some(report.since_block.as_secs()),
        newest_hash: report.newest_hash.map(hex::encode),
        maintenance: report.maintenance,
        info: info_json(&report.info),
        reasons: report.reasons.clone(),
    }
}

fn counted(report: &Report) -> Vec<CountJson> {
    let channel_reasons = report.channels.iter().flat_map(|channel| &channel.reasons);
    let mut counts = BTreeMap::new();
    for reason in report.reasons.iter().chain(channel_reasons) {
        *counts.entry((reason.code.clone(), reason.blocking)).or_insert(0) += 1;
    }
    let count = |((code, blocking), count)| CountJson {
        code,
        blocking,
        count,
    };
    counts.into_iter().map(count).collect()
}

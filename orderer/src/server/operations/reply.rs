//! The short and verbose responses of `/readyz`.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::Response;
use http_server::operations::reply::{json, now};
use serde::Serialize;

use super::readiness::{Certificate, ChannelReport, Code, Disk, Reason, Report};
use super::version::VERSION;
use crate::api::admin::reply::{InfoJson, info_json};

/// The short response. It contains no names or file paths, because any client may read it.
#[derive(Serialize)]
struct ShortJson {
    status: &'static str,
    time: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reasons: Vec<CountJson>,
}

#[derive(Serialize)]
struct CountJson {
    code: Code,
    blocking: bool,
    /// Number of channels, certificates or folders with this fault.
    count: usize,
}

#[derive(Serialize)]
struct VerboseJson<'a> {
    status: &'static str,
    time: String,
    version: &'static str,
    reasons: &'a [Reason],
    disks: &'a [Disk],
    certificates: &'a [Certificate],
    channels: Vec<ChannelJson<'a>>,
}

#[derive(Serialize)]
struct ChannelJson<'a> {
    ready: bool,
    behind: u64,
    /// Seconds since the last block arrived or the channel was opened.
    seconds_since_block: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    newest_hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<bool>,
    #[serde(flatten)]
    info: InfoJson<'a>,
    reasons: &'a [Reason],
}

/// Builds the response; `verbose` includes all facts.
pub(super) fn readiness(report: &Report, verdict: Verdict, verbose: bool) -> Response {
    let (code, status) = (verdict.status(), verdict.label(report));
    if !verbose {
        let body = ShortJson {
            status,
            time: now(),
            reasons: counted(report),
        };
        return json(code, &body, "\n");
    }
    let body = VerboseJson {
        status,
        time: now(),
        version: VERSION,
        reasons: &report.reasons,
        disks: &report.disks,
        certificates: &report.certificates,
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

    fn label(self, report: &Report) -> &'static str {
        let is_about = |code| report.reasons.iter().any(|reason| reason.code == code);
        match self {
            Self::Ready => "ready",
            _ if is_about(Code::Starting) => "starting",
            _ if is_about(Code::Stopping) => "stopping",
            _ => "not_ready",
        }
    }
}

fn channel(report: &ChannelReport) -> ChannelJson<'_> {
    ChannelJson {
        ready: report.is_ready(),
        behind: report.behind,
        seconds_since_block: report.since_block.as_secs(),
        newest_hash: report.newest_hash.map(hex::encode),
        maintenance: report.maintenance,
        info: info_json(&report.info),
        reasons: &report.reasons,
    }
}

fn counted(report: &Report) -> Vec<CountJson> {
    let channel_reasons = report.channels.iter().flat_map(|channel| &channel.reasons);
    let mut counts = BTreeMap::new();
    for reason in report.reasons.iter().chain(channel_reasons) {
        *counts.entry((reason.code, reason.blocking)).or_insert(0) += 1;
    }
    let count = |((code, blocking), count)| CountJson {
        code,
        blocking,
        count,
    };
    counts.into_iter().map(count).collect()
}

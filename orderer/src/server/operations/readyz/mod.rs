//! The query and response of `/readyz`.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::response::Response;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_server::operations::reply::{bad_request, empty};
use http_server::operations::{Program, Version};
use node_api::readiness::{Reason, ReasonCode};
use parking_lot::RwLock;

use super::facts::{FactsSource, NodeState};
use super::readiness::{Report, evaluate};
use super::reply::{self, Verdict};
use super::version::{COMMIT, VERSION};

/// How long file systems may take to report their free space.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);

/// The node state that the operations listener reports.
#[derive(Debug)]
pub(super) struct NodeProgram {
    pub(super) state: RwLock<NodeState>,
    pub(super) source: FactsSource,
}

impl Program for NodeProgram {
    fn version(&self) -> Version {
        Version {
            version: VERSION,
            commit: COMMIT,
        }
    }

    fn has_balances(&self) -> bool {
        false
    }

    fn ready(self: Arc<Self>, query: String, is_known: bool) -> BoxFuture<'static, Response> {
        async move {
            let query = match ReadyzQuery::parse(&query) {
                Ok(query) => query,
                Err(error) => return bad_request(&error.to_string()),
            };
            if query.verbose && !is_known {
                return empty(StatusCode::UNAUTHORIZED);
            }
            let mut report = check_readiness(self).await;
            let verdict = query.apply(&mut report);
            reply::readiness(&report, verdict, query.verbose)
        }
        .boxed()
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct ReadyzQuery {
    /// The channels to check. An empty list selects all channels.
    channels: Vec<String>,
    /// One ready channel is enough.
    any: bool,
    verbose: bool,
}

/// Reads files and file systems, which may hang.
async fn check_readiness(node: Arc<NodeProgram>) -> Report {
    let check = tokio::task::spawn_blocking(move || {
        // The lock is not held while the disk is read.
        let state = node.state.read().clone();
        evaluate(node.source.facts(&state))
    });
    match tokio::time::timeout(DISK_TIMEOUT, check).await {
        Ok(Ok(report)) => report,
        Ok(Err(error)) => blocked(format!("the readiness check failed: {error}")),
        Err(_) => blocked(format!("the disk did not respond within {DISK_TIMEOUT:?}")),
    }
}

fn blocked(reason: String) -> Report {
    Report {
        reasons: vec![Reason::blocking(ReasonCode::DiskHangs, reason)],
        disks: Vec::new(),
        certificates: Vec::new(),
        channels: Vec::new(),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("unknown parameter '{0}'; expected channel=NAME, require=all, require=any or verbose")]
struct UnknownParameter(String);

impl ReadyzQuery {
    /// Channel names need no unescaping.
    fn parse(text: &str) -> Result<Self, UnknownParameter> {
        let mut query = Self::default();
        for parameter in text.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            match (name, value) {
                ("channel", name) => query.channels.push(name.to_owned()),
                ("require", "any") => query.any = true,
                ("require", "all") => query.any = false,
                ("verbose", "" | "1" | "true") => query.verbose = true,
                ("verbose", "0" | "false") => query.verbose = false,
                _ => return Err(UnknownParameter(parameter.to_owned())),
            }
        }
        Ok(query)
    }

    /// Filters `report` by the query, and returns the verdict.
    fn apply(&self, report: &mut Report) -> Verdict {
        let is_joined = |name: &String| {
            let mut channels = report.channels.iter();
            channels.any(|channel| channel.info.name.as_str() == name)
        };
        let missing: Vec<_> = self.channels.iter().filter(|name| !is_joined(name)).collect();
        let missing = missing
            .first()
            .map(|name| format!("channel {name} does not exist on this node"));
        if !self.channels.is_empty() {
            let channels = &mut report.channels;
            channels.retain(|channel| {
                self.channels
                    .iter()
                    .any(|name| name == channel.info.name.as_str())
            });
        }
        let node_is_ready = report.node_is_ready();
        if let Some(missing) = missing.filter(|_| node_is_ready) {
            let reason = Reason::blocking(ReasonCode::NoSuchChannel, missing);
            report.reasons.push(reason);
            return Verdict::NoSuchChannel;
        }
        let ready = report
            .channels
            .iter()
            .filter(|channel| channel.is_ready())
            .count();
        let enough = if self.any {
            ready > 0 || report.channels.is_empty()
        } else {
            ready == report.channels.len()
        };
        if node_is_ready && enough {
            Verdict::Ready
        } else {
            Verdict::NotReady
        }
    }
}

#[cfg(test)]
mod tests;

//! Serves `/readyz` and the version on the operations listener. The `http-server` crate provides the other routes.

use std::sync::{Arc, OnceLock};

use axum::http::StatusCode;
use axum::response::Response;
use client::doctor::{Finding, Severity};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_server::operations::{Program, Version, reply};
use serde_json::json;

use super::channels::Channels;
use super::findings::{Snapshot, did_not_start};

#[derive(Default)]
pub(super) struct AgentProbe {
    /// Unset until the channels have started.
    channels: OnceLock<Arc<Channels>>,
}

impl AgentProbe {
    /// Stores the started channels, so that readiness probes evaluate them from now on.
    pub(super) fn serving(&self, channels: Arc<Channels>) {
        // This method is called only once, so `set` cannot fail.
        let _ = self.channels.set(channels);
    }

    /// Builds the readiness response. The findings are included only for known clients.
    fn response(&self, is_known: bool) -> Response {
        let Some(channels) = self.channels.get() else {
            let body = json!({"status": "starting"});
            return reply::json(StatusCode::SERVICE_UNAVAILABLE, &body, "\n");
        };
        let findings = findings(channels);
        let problems = findings
            .iter()
            .filter(|finding| finding.severity == Severity::Problem);
        let (status, word) = match problems.count() {
            0 => (StatusCode::OK, "ready"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "not ready"),
        };
        let body = if is_known {
            json!({"status": word, "time": reply::now(), "findings": findings})
        } else {
            json!({"status": word, "time": reply::now()})
        };
        reply::json(status, &body, "\n")
    }
}

fn findings(channels: &Channels) -> Vec<Finding> {
    let running = channels
        .running()
        .flat_map(|(name, channel)| match Snapshot::from_channel(channel) {
            Ok(snapshot) => snapshot.findings(name),
            Err(error) => vec![Finding::problem(
                format!("channel {name}"),
                error.to_string(),
                "check the disk and the agent's data folder",
            )],
        });
    let broken = channels
        .broken()
        .map(|(name, reason)| did_not_start(name, reason));
    running.chain(broken).collect()
}

impl Program for AgentProbe {
    fn version(&self) -> Version {
        Version {
            version: env!("CARGO_PKG_VERSION"),
            commit: option_env!("ORDAIN_COMMIT").unwrap_or("development build"),
        }
    }

    fn ready(self: Arc<Self>, _query: String, is_known: bool) -> BoxFuture<'static, Response> {
        async move { self.response(is_known) }.boxed()
    }
}

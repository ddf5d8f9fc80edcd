//! Serves `/readyz` and the version on the operations listener. The `http-server` crate provides the other routes.

use std::sync::{Arc, OnceLock};

use axum::http::StatusCode;
use axum::response::Response;
use client::diagnostics::Severity;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_server::operations::{Program, Version, reply};
use serde_json::json;

use super::channels::Channels;
use super::status;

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
        let findings = status::findings(channels);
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

impl Program for AgentProbe {
    fn version(&self) -> Version {
        Version {
            version: env!("CARGO_PKG_VERSION"),
            commit: option_env!("ORDAIN_COMMIT").unwrap_or("development build"),
        }
    }

    fn has_balances(&self) -> bool {
        true
    }

    fn ready(self: Arc<Self>, _query: String, is_known: bool) -> BoxFuture<'static, Response> {
        async move { self.response(is_known) }.boxed()
    }
}

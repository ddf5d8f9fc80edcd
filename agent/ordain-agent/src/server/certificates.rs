//! The certificates that the running agent uses. Its log, metrics and findings all report from this list.

use std::sync::Weak;
use std::time::{Duration, SystemTime};

use client::diagnostics::{Finding, Severity, certificates};
use http_server::tls::Acceptor;
use sdk::tls::expiry::{ExpiringCertificate, ExpiryWarnings, WARNING_TIME, in_configs};

use super::channels::{Channel, Channels};
use crate::finding::{self, Code};

/// How often the listeners' TLS files are reloaded, and expiry is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Lists the certificates of a channel's client, relays and config, and of all listeners.
pub(super) fn list(channel: &Channel) -> Vec<ExpiringCertificate> {
    let mut all = channel.member.submitter().client().certificates();
    for (name, acceptor) in Acceptor::registered() {
        all.extend(acceptor.certificates(name));
    }
    // These files are read for each connection.
    if let Some(tls) = &channel.outgoing_tls
        && let Ok(loaded) = tls.load()
    {
        all.extend(loaded.certificates(&tls.ca, tls.certificate.as_ref().unwrap_or(&tls.ca)));
    }
    all.extend_from_slice(&channel.relay.cas);
    let config = channel.member.replica().position().borrow().config.clone();
    all.extend(in_configs([config.named_msps()]));
    all
}

pub(super) fn findings(name: &str, channel: &Channel) -> Vec<Finding> {
    let (location, mut findings) = (format!("channel {name}"), Vec::new());
    for found in certificates::findings(&list(channel), &[], SystemTime::now()) {
        let next = found.next.unwrap_or_default();
        findings.push(if found.severity == Severity::Problem {
            finding::problem(Code::AgentCertificateExpired, &location, found.what, next)
        } else {
            finding::warning(Code::AgentCertificateExpires, &location, found.what, next)
        });
    }
    let restart =
        |what: &str| finding::warning(Code::AgentRestartRequired, &location, what, "restart the agent");
    if channel.member.submitter().client().is_signer_outdated() {
        findings.push(restart(
            "the signing certificate was replaced on disk, but the agent still signs with the old one",
        ));
    }
    if channel.relay.has_outdated_cas() {
        findings.push(restart(
            "the CAs for metered services were replaced on disk, but the agent still uses the old ones",
        ));
    }
    findings
}

/// Reloads the TLS files of all listeners. Returns the errors, and logs those that are not in `known`.
pub(super) fn reload(known: &[String]) -> Vec<String> {
    let results = Acceptor::registered()
        .into_iter()
        .map(|(_, acceptor)| acceptor.reload());
    let errors: Vec<_> = results
        .filter_map(|result| Some(result.err()?.to_string()))
        .collect();
    for error in errors.iter().filter(|error| !known.contains(error)) {
        tracing::error!("cannot reload the TLS files, so the previous ones remain in use: {error}");
    }
    errors
}

/// Reloads files and logs expiry warnings until the runtime stops.
pub(super) async fn monitor(channels: Weak<Channels>) {
    let (mut warnings, mut errors) = (ExpiryWarnings::new(WARNING_TIME), Vec::new());
    loop {
        if let Some(channels) = channels.upgrade() {
            let all: Vec<_> = channels
                .running()
                .flat_map(|(_, channel)| list(channel))
                .collect();
            for warning in warnings.due(&all, SystemTime::now()) {
                tracing::warn!("{warning}");
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        errors = tokio::task::spawn_blocking(move || reload(&errors))
            .await
            .unwrap_or_default();
    }
}

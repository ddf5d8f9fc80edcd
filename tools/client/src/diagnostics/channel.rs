//! Compares the consenters in a channel's config with the certificates that they present.

use std::time::SystemTime;

use configtx::consensus_metadata::{Consenters, consenters_of};
use configtx::validator::consenters::{address, entries, has_same_key, identity_faults};
use configtx::{Bundle, bft};
use futures::future::join_all;
use identity::Certificate;
use jiff::Timestamp;
use node_api::readiness::Certificate as NodeCertificate;
use protos::ChannelId;
use protos::address::host_port;
use protos::wire::common::Consenter as BftConsenter;
use protos::wire::etcdraft::Consenter;
use sdk::connection::Address;
use sdk::tls::ClientTls;
use sdk::tls::expiry::{ExpiringCertificate, Role, WARNING_TIME};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::dial::{DialError, Shown, inspect};
use super::{Code, Finding, Severity};
use crate::config_change::certificate;
use crate::consenters::{RunningNodes, oversized_new_view};

/// Connects to all consenters of `config` with the certificate of `tls`, and compares the enrolment certificates in a BFT config with
/// the keys of `nodes`. Omits expiry warnings for the certificates in `reported`, which the nodes [report](super::nodes::expiring) themselves.
pub async fn findings(
    config: &Bundle,
    tls: &ClientTls,
    now: SystemTime,
    reported: &[&NodeCertificate],
    nodes: &RunningNodes,
) -> Vec<Finding> {
    let channel = config.channel_id();
    let location = format!("channel {channel}");
    let (consenters, quorum, identified_by) = match consenters_of(config.orderer()) {
        Ok(Consenters::Raft(consenters)) => {
            let majority = configtx::raft::quorum(consenters.len());
            (consenters, majority, IdentifiedBy::TlsKey)
        }
        Ok(Consenters::Bft(members)) => {
            let quorum = bft::quorum(members.len());
            (
                members.into_iter().map(with_tls).collect(),
                quorum,
                IdentifiedBy::Enrolment,
            )
        }
        Ok(Consenters::Solo) => return vec![Finding::ok(location, "ordered by a single node (solo)")],
        Err(error) => {
            return vec![Finding::problem(
                Code::InvalidConfig,
                location,
                format!("invalid channel config: {error}"),
            )];
        }
    };
    let cas = authorities(config);
    let dialled = consenters
        .iter()
        .map(|consenter| check_consenter(channel, consenter, identified_by, tls, &cas, reported, now));
    let mut dialled = join_all(dialled).await;
    for (address, what) in wrong_identities(config, nodes) {
        for report in dialled.iter_mut().filter(|report| report.address == address) {
            report.add_wrong_identity(&what);
        }
    }
    for (report, entry) in std::iter::zip(&mut dialled, entries(config)) {
        let on_disk = nodes.of(&entry).and_then(|node| node.keys()?.tls.as_ref());
        report.awaits_key |=
            on_disk.is_some_and(|tls| has_same_key(tls.server.as_bytes(), &entry.server_tls_cert));
    }
    let failed = dialled.iter().filter(|entry| !entry.is_good);
    let failed: Vec<_> = failed.map(|entry| entry.address.clone()).collect();
    let good = dialled.len() - failed.len();
    let can_order = good >= quorum;
    let mut findings: Vec<Finding> = dialled
        .into_iter()
        .flat_map(|entry| entry.findings(can_order))
        .collect();
    findings.extend(
        oversized_new_view(config)
            .map(|what| Finding::new(Severity::Ok, Code::NewViewTooLarge, &location, what)),
    );
    findings.extend(
        entries(config)
            .iter()
            .filter_map(|entry| enrolment_note(entry, channel, now)),
    );
    findings.push(check_quorum(location, good, quorum, consenters.len()).due_to(&failed));
    findings
}

/// Only a note, because a BFT member can renew its enrolment certificate without showing it to the others.
fn enrolment_note(entry: &BftConsenter, channel: &ChannelId, now: SystemTime) -> Option<Finding> {
    let certificate = Certificate::from_pem(&entry.identity).ok()?;
    let listed = ExpiringCertificate::from_der(Role::Consenter, String::new(), certificate.der())?;
    listed.remaining(now + WARNING_TIME).is_none().then(|| {
        let what = format!(
            "its enrolment certificate in the config is valid until {}; only the node's operator can see whether it \
             was renewed",
            listed.end()
        );
        Finding::ok(format!("consenter {} of {channel}", address(entry)), what)
    })
}

/// Returns the address of each BFT consenter whose enrolment certificate is invalid or does not belong to its node,
/// together with the cause.
fn wrong_identities(config: &Bundle, nodes: &RunningNodes) -> Vec<(String, String)> {
    if !config.orderer().is_bft() {
        return Vec::new();
    }
    let invalid = identity_faults(config).into_iter();
    let invalid = invalid.map(|fault| (address(&fault.entry), fault.problem.to_string()));
    let mismatches = nodes.mismatches(config).into_iter();
    let mismatches = mismatches.map(|mismatch| (address(&mismatch.entry), mismatch.to_string()));
    invalid.chain(mismatches).collect()
}

/// How orderers recognise a consenter.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IdentifiedBy {
    /// Raft identifies a consenter by the key of its TLS certificate in the config.
    TlsKey,
    /// BFT identifies a consenter by its enrolment certificate. Any TLS certificate from a CA that the channel trusts
    /// is accepted.
    Enrolment,
}

fn with_tls(member: BftConsenter) -> Consenter {
    Consenter {
        host: member.host,
        port: member.port,
        client_tls_cert: member.client_tls_cert,
        server_tls_cert: member.server_tls_cert,
    }
}

fn check_quorum(location: String, good: usize, quorum: usize, members: usize) -> Finding {
    let what = format!(
        "{good} of {members} consenters are reachable with the correct certificate; a quorum requires {quorum}"
    );
    if good < quorum {
        return Finding::problem(Code::QuorumLost, location, what);
    }
    if good == quorum && members > 1 && good < members {
        return Finding::warning(Code::QuorumAtRisk, location, what);
    }
    Finding::ok(location, what)
}

struct ConsenterReport {
    location: String,
    address: String,
    is_good: bool,
    /// The public key differs from the one in the config.
    other_key: Option<String>,
    /// The config's certificate is in the node's files, or is newer than the one that the node presents.
    awaits_key: bool,
    findings: Vec<Finding>,
}

impl ConsenterReport {
    fn add_wrong_identity(&mut self, what: &str) {
        self.is_good = false;
        self.findings.retain(|finding| finding.severity != Severity::Ok);
        let next = "correct the consenter's entry (ordain config replace-consenter --identity) or its organisation's \
             MSP. If the channel has stopped ordering, see docs/operating/bft.md#wrong-identities";
        self.findings
            .push(Finding::problem(Code::ConsenterIdentityMismatch, &self.location, what).with_next(next));
    }

    /// The advice for a different key depends on which side has changed, and on whether the channel can order a config update.
    fn findings(self, can_order: bool) -> Vec<Finding> {
        let mut findings = self.findings;
        if let Some(what) = self.other_key {
            let next = if self.awaits_key {
                new_key_advice(&self.address)
            } else {
                key_mismatch_advice(&self.address, can_order)
            };
            findings.push(Finding::problem(Code::ConsenterKeyMismatch, self.location, what).with_next(next));
        }
        findings
    }
}

/// Returns the advice for a node that still uses its old key, although the config lists the new one.
fn new_key_advice(address: &str) -> String {
    format!(
        "activate the key that the config lists: with its files installed on the node, run ordain config rotate \
         {address}, or restart the node"
    )
}

fn key_mismatch_advice(address: &str, can_order: bool) -> String {
    if can_order {
        return format!(
            "restore the node's old certificate and key and restart it, or add the new certificate to the \
             channel configs: run ordain config rotate or, for this channel only, ordain config \
             rotate-consenter-cert {address} --tls-cert SHOWN.crt"
        );
    }
    String::from(
        "first restore the old certificates and keys on a majority of the nodes and restart them; until \
         then, no config update can be ordered. Then install the new files while the nodes are running, and \
         run ordain config rotate",
    )
}

async fn check_consenter(
    channel: &ChannelId,
    consenter: &Consenter,
    identified_by: IdentifiedBy,
    tls: &ClientTls,
    cas: &[Vec<u8>],
    reported: &[&NodeCertificate],
    now: SystemTime,
) -> ConsenterReport {
    let text = host_port(&consenter.host, consenter.port);
    let location = format!("consenter {text} of {channel}");
    let has_pinned_key = identified_by == IdentifiedBy::TlsKey;
    let mut consenter_report = ConsenterReport {
        findings: if has_pinned_key {
            in_config(&location, &text, consenter, reported, now)
        } else {
            Vec::new()
        },
        location: location.clone(),
        address: text.clone(),
        is_good: false,
        other_key: None,
        awaits_key: false,
    };
    let address: Address = match text.parse() {
        Ok(address) => address,
        Err(error) => {
            let next = format!("ordain config replace-consenter {text}");
            let problem =
                Finding::problem(Code::InvalidConsenter, location, format!("{error}")).with_next(next);
            consenter_report.findings.push(problem);
            return consenter_report;
        }
    };
    let problems = match inspect(&address, tls, cas).await {
        Ok((shown, fault)) => {
            if has_pinned_key && is_renewed(consenter, &shown, now) {
                consenter_report.findings.clear();
            }
            if consenter_report.findings.is_empty() && fault.is_none() {
                let presented =
                    ExpiringCertificate::from_der(Role::Consenter, format!("of {text}"), &shown.certificate);
                consenter_report.findings =
                    super::certificates::findings(presented.as_slice(), reported, now);
            }
            consenter_report.other_key = has_pinned_key.then(|| other_key(consenter, &shown)).flatten();
            let certificates = (
                Certificate::from_pem(&consenter.server_tls_cert),
                Certificate::from_der(&shown.certificate),
            );
            consenter_report.awaits_key =
                matches!(certificates, (Ok(listed), Ok(shown)) if listed.valid_from() > shown.valid_from());
            check_certificate(&location, &shown, fault)
        }
        Err(error) => vec![unreached(&location, &error).due_to(&[text])],
    };
    consenter_report.is_good = problems.is_empty() && consenter_report.other_key.is_none();
    consenter_report.findings.extend(problems);
    if consenter_report.is_good && consenter_report.findings.is_empty() {
        let what = if has_pinned_key {
            "reachable, with the certificate listed in the config"
        } else {
            "reachable, with a certificate that other orderers accept"
        };
        consenter_report.findings.push(Finding::ok(location, what));
    }
    consenter_report
}

/// Whether the node presents a newer certificate for the key in the config. Orderers compare only the key.
fn is_renewed(consenter: &Consenter, shown: &Shown, now: SystemTime) -> bool {
    let newer = Certificate::from_der(&shown.certificate);
    consenter.client_tls_cert == consenter.server_tls_cert
        && newer.is_ok_and(|newer| newer.expires_at() > now + WARNING_TIME)
        && other_key(consenter, shown).is_none()
}

/// Whether a node has already warned about this certificate.
fn has_warning(certificate: &Certificate, reported: &[&NodeCertificate]) -> bool {
    let end = Timestamp::try_from(certificate.expires_at()).map(|end| end.to_string());
    let mut reported = reported.iter();
    reported.any(|reported| {
        reported.subject == certificate.subject() && end.as_ref().is_ok_and(|end| *end == reported.not_after)
    })
}

/// Checks the certificates that the config has for a consenter.
fn in_config(
    location: &str,
    address: &str,
    consenter: &Consenter,
    reported: &[&NodeCertificate],
    now: SystemTime,
) -> Vec<Finding> {
    let mut pems = vec![("server", &consenter.server_tls_cert)];
    if consenter.client_tls_cert != consenter.server_tls_cert {
        pems.push(("client", &consenter.client_tls_cert));
    }
    let rotate = format!("rotate it: ordain config rotate-consenter-cert {address} --tls-cert NEW.crt");
    let mut findings = Vec::new();
    for (which, pem) in pems {
        let Ok(parsed) = Certificate::from_pem(pem) else {
            let what = format!("its {which} TLS certificate in the config is not valid");
            findings.push(Finding::problem(Code::InvalidConsenter, location, what).with_next(&rotate));
            continue;
        };
        if has_warning(&parsed, reported) {
            continue;
        }
        let (end, line) = (parsed.expires_at(), certificate::line(pem));
        if end <= now {
            // Consenters compare only keys, so a newer certificate for the same key works.
            let what = format!("its {which} TLS certificate in the config has expired: {line}");
            let next = format!(
                "check that the node presents a newer certificate for the same key; otherwise {rotate}"
            );
            findings.push(Finding::warning(Code::ConsenterCertificateExpiry, location, what).with_next(next));
        } else if end <= now + WARNING_TIME {
            let what = format!("its {which} TLS certificate in the config expires soon: {line}");
            let next =
                format!("install a renewed certificate for the same key (ordain crypto renew), or {rotate}");
            findings.push(Finding::warning(Code::ConsenterCertificateExpiry, location, what).with_next(next));
        }
    }
    findings
}

fn unreached(location: &str, error: &DialError) -> Finding {
    match error {
        DialError::Tcp(reason) => Finding::problem(
            Code::ConsenterUnreachable,
            location,
            format!("unreachable from this host: {reason}"),
        ),
        DialError::Tls(_) => Finding::problem(Code::ConsenterWithoutTls, location, error.to_string()),
    }
}

fn other_key(consenter: &Consenter, shown: &Shown) -> Option<String> {
    let expected = Certificate::from_pem(&consenter.server_tls_cert);
    let expected = expected.ok().and_then(|certificate| key(certificate.der()));
    if expected == key(&shown.certificate) {
        return None;
    }
    let pem = pem::encode(&pem::Pem::new("CERTIFICATE", shown.certificate.clone()));
    Some(format!(
        "the node presents a different key than the one in the config\nshown:     {}\nin config: {}",
        certificate::line(pem.as_bytes()),
        certificate::line(&consenter.server_tls_cert)
    ))
}

fn check_certificate(location: &str, shown: &Shown, fault: Option<Code>) -> Vec<Finding> {
    let mut problems = Vec::new();
    if let (Err(reason), Some(code)) = (&shown.verdict, fault) {
        let what = format!("other orderers reject the node's TLS certificate: {reason}");
        problems.push(Finding::problem(code, location, what));
    }
    if let Err(reason) = &shown.accepted {
        let what = format!("the node rejected the client certificate: {reason}");
        problems.push(Finding::problem(Code::ClientCertificateRejected, location, what));
    }
    problems
}

/// Returns a digest of the algorithm and public key, which orderers use to identify each other.
pub fn key(certificate: &[u8]) -> Option<[u8; 32]> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(Sha256::digest(parsed.public_key().raw).into())
}

/// Returns the TLS CA certificates of all organisations, in DER.
pub fn authorities(config: &Bundle) -> Vec<Vec<u8>> {
    config.msps().tls_authorities().map(|der| der.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::crypto::{KeyType, OrgKind, OrgSpec, make};

    #[test]
    fn one_failure_before_the_quorum_is_lost_is_a_warning() {
        for (good, severity) in [(4, Severity::Ok), (3, Severity::Warning), (2, Severity::Problem)] {
            let finding = check_quorum("channel x".to_owned(), good, bft::quorum(4), 4);
            assert_eq!(finding.severity, severity, "{finding:?}");
            assert!(finding.what.ends_with("a quorum requires 3"), "{finding:?}");
        }
    }
    #[test]
    fn expiry_reported_by_node_is_not_repeated() {
        let (root, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o1", &[]);
        let made = make(root.path(), &[org], now - Duration::from_hours(3640 * 24)).unwrap();
        let pem = std::fs::read(made[0].node_tls("o1.a.test").join("server.crt")).unwrap();
        let parsed = Certificate::from_pem(&pem).unwrap();
        let consenter = Consenter {
            host: "o1".to_owned(),
            port: 7050,
            client_tls_cert: pem.clone().into(),
            server_tls_cert: pem.into(),
        };
        let reported = NodeCertificate {
            purpose: "General.TLS.Certificate".to_owned(),
            file: "tls/server.crt".to_owned(),
            subject: parsed.subject().to_owned(),
            not_after: Timestamp::try_from(parsed.expires_at()).unwrap().to_string(),
            days_left: 9,
        };
        assert_eq!(in_config("o1", "o1:7050", &consenter, &[], now).len(), 1);
        assert!(in_config("o1", "o1:7050", &consenter, &[&reported], now).is_empty());
    }
}

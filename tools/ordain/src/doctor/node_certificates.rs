//! Warns of the nodes' certificates that no channel config lists. A node itself warns later than `doctor` promises.

use client::diagnostics::{Code, Finding};
use client::status::NodeStatus;
use node_api::readiness::Certificate;
use sdk::tls::expiry::{Role, WARNING_TIME};

const DAY_SECONDS: u64 = 86_400;

/// Returns one finding for each certificate that expires soon, unless a node has `reported` it.
pub(super) fn findings(nodes: &[NodeStatus], reported: &[&Certificate]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for node in nodes {
        // The checks of the channels cover the certificates for other orderers.
        let for_orderers = node
            .certificates
            .iter()
            .filter(|one| one.purpose.starts_with("General.Cluster."));
        let mut covered: Vec<_> = for_orderers.chain(reported.iter().copied()).collect();
        for certificate in node.certificates.iter().filter(|one| expires_soon(one)) {
            let Some(role) = role(certificate) else { continue };
            // cryptogen gives a node's enrolment and TLS certificates the same expiry.
            let is_same = |other: &&Certificate| {
                (&other.file, &other.not_after) == (&certificate.file, &certificate.not_after)
            };
            if !covered.iter().any(is_same) {
                covered.push(certificate);
                findings.push(finding(node, certificate, role));
            }
        }
    }
    findings
}

fn expires_soon(certificate: &Certificate) -> bool {
    u64::try_from(certificate.days_left).is_ok_and(|days| days < WARNING_TIME.as_secs() / DAY_SECONDS)
}

fn role(certificate: &Certificate) -> Option<Role> {
    match certificate.purpose.as_str() {
        "General.LocalMSPDir" => Some(Role::Enrollment),
        "General.TLS.Certificate" => Some(Role::Server("general")),
        "Admin.TLS.Certificate" => Some(Role::Server("admin")),
        "Operations.TLS.Certificate" => Some(Role::Server("operations")),
        _ => None,
    }
}

fn finding(node: &NodeStatus, certificate: &Certificate, role: Role) -> Finding {
    let what = format!(
        "the {role} {} expires on {}, in {} days",
        certificate.file, certificate.not_after, certificate.days_left
    );
    Finding::warning(Code::CertificateValidity, format!("node {}", node.node), what).with_next(role.advice())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(purpose: &str, file: &str, days_left: i64) -> Certificate {
        Certificate {
            purpose: purpose.to_owned(),
            file: file.to_owned(),
            subject: "CN=o1".to_owned(),
            not_after: format!("day {days_left}"),
            days_left,
        }
    }

    #[test]
    fn certificate_outside_the_configs_is_reported_once_within_30_days() {
        let enrolment = |days| certificate("General.LocalMSPDir", "cert.pem", days);
        let tls = |purpose| certificate(purpose, "server.crt", 12);
        let listeners = ["General.TLS.Certificate", "Admin.TLS.Certificate"].map(tls);
        let consenter = [
            tls("General.TLS.Certificate"),
            tls("General.Cluster.ClientCertificate"),
        ];
        for (certificates, count) in [
            (vec![enrolment(30)], 0),
            (vec![enrolment(29)], 1),
            (vec![enrolment(3)], 0),
            (vec![certificate("ca", "ca.pem", 12)], 0),
            (listeners.to_vec(), 1),
            (consenter.to_vec(), 0),
            ([&consenter[..], &[enrolment(12)]].concat(), 1),
        ] {
            let node = NodeStatus {
                certificates,
                ..NodeStatus::default()
            };
            let found = findings(std::slice::from_ref(&node), &[&enrolment(3)]);
            assert_eq!(found.len(), count, "{node:?}");
        }
    }
}

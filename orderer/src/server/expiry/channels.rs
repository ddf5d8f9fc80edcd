//! Certificates of the consenters in the channels' configs.

use consensus::Member;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate::{ExpiringCertificate, Role};
use crate::multichannel::{ChainSupport, Manager};

/// Returns the consenter certificates of all channels with a readable config, without duplicates.
pub fn consenters(manager: &Manager) -> Vec<ExpiringCertificate> {
    let mut all = Vec::new();
    for channel in manager.channels().values() {
        let members = channel.members().unwrap_or_default();
        all.extend(members.iter().flat_map(|member| certificates_of(member, channel)));
    }
    all.sort();
    all.dedup();
    all
}

fn certificates_of(member: &Member, channel: &ChainSupport) -> impl Iterator<Item = ExpiringCertificate> {
    let location = format!("of {} on channel {}", member.address(), channel.id());
    let certificates = [&member.server_tls_cert, &member.client_tls_cert];
    certificates.into_iter().filter_map(move |pem| {
        let der = CertificateDer::from_pem_slice(pem).ok()?;
        ExpiringCertificate::from_der(Role::Consenter, location.clone(), &der)
    })
}

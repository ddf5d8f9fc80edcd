//! Checks the users of the operator's directory, including those whose directories were handed over.

use std::time::SystemTime;

use client::diagnostics::{Code, Finding};
use configtx::Bundle;
use sdk::ConnectionFile;
use sdk::tls::expiry::{ExpiringCertificate, ExpiryWarnings, Role, WARNING_TIME};

use crate::organisation::slots::{CaKind, Slot};
use crate::{ca_chain, organisation};

/// Reports the certificates that expire soon, apart from those in `checked`.
pub(super) fn expiry(
    file: &ConnectionFile,
    checked: &[ExpiringCertificate],
    now: SystemTime,
) -> Vec<Finding> {
    let root = file.genesis.as_ref().and_then(|genesis| genesis.parent());
    let mut findings = Vec::new();
    for directory in root.map_or_default(organisation::all_in) {
        let csr = if directory.require_generated_cas().is_ok() {
            ""
        } else {
            " --csr"
        };
        match directory.valid_user_slots() {
            Ok(slots) => findings.extend(slots.iter().filter_map(|slot| check(slot, csr, checked, now))),
            Err(cause) => findings.push(Finding::warning(Code::FileUnreadable, "users", cause.to_string())),
        }
    }
    findings
}

fn check(slot: &Slot, csr: &str, checked: &[ExpiringCertificate], now: SystemTime) -> Option<Finding> {
    let role = match slot.ca {
        CaKind::Signing => Role::Enrollment,
        CaKind::Tls => Role::Caller,
    };
    let own = ExpiringCertificate::from_der(
        role,
        slot.certificate.display().to_string(),
        slot.latest().ok()??.der(),
    );
    let own = own.filter(|own| !checked.iter().any(|other| other.is_same(own)))?;
    let what = ExpiryWarnings::new(WARNING_TIME).warning(&own, now)?;
    let next = format!(
        "run ordain crypto renew{csr} {}, or revoke the user",
        slot.holder.display()
    );
    Some(
        Finding::warning(
            Code::CertificateValidity,
            format!("user {}", slot.profile.name),
            what,
        )
        .with_next(next),
    )
}

pub(super) fn revoked_identity(file: &ConnectionFile, config: &Bundle) -> Option<Finding> {
    let own = file.signing_identity().ok()?;
    ca_chain::is_revoked(config, own.msp_id(), own.certificate()).then(|| {
        let what = format!(
            "the connection file's identity in {} is revoked",
            file.identity.msp.display()
        );
        Finding::warning(
            Code::IdentityRevoked,
            format!("channel {}", config.channel_id()),
            what,
        )
    })
}

//! The entries of a program's certificate list, from which its log, metrics and diagnostics report expiry.

mod certificate;
mod warnings;

use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, SystemTime};

use identity::{Certificate, MspManager};

pub use certificate::{ExpiringCertificate, Role};
pub use warnings::ExpiryWarnings;

/// Remaining validity at which tools and agents begin to warn. Several organisations may have to sign a replacement.
pub const WARNING_TIME: Duration = Duration::from_hours(30 * 24);

/// Lists the CAs and administrators of all organisations. A certificate that several channels share is listed once.
pub fn in_configs<'a>(
    channels: impl IntoIterator<Item = (&'a str, &'a MspManager)>,
) -> Vec<ExpiringCertificate> {
    let (mut seen, mut listed) = (HashSet::new(), Vec::new());
    for (channel, msps) in channels {
        for msp in msps.msps() {
            let location = format!("of {} on channel {channel}", msp.name());
            let all: Vec<&Certificate> = msp.all_cas().map(|ca| &**ca).collect();
            let cas = all.iter().filter(|ca| !all.iter().any(|other| renews(other, ca)));
            let cas = cas.map(|ca| (Role::ChannelAuthority, ca.der()));
            for (role, der) in cas.chain(msp.admins().iter().map(|der| (Role::ChannelAdmin, der))) {
                if seen.insert(der.clone()) {
                    listed.extend(ExpiringCertificate::from_der(role, location.clone(), der));
                }
            }
        }
    }
    listed
}

/// Lists trusted DER certificates, except those that another of them renews.
pub fn authorities(location: &str, trusted: &[impl AsRef<[u8]>]) -> Vec<ExpiringCertificate> {
    let parsed = trusted
        .iter()
        .filter_map(|der| Certificate::from_der(der.as_ref()).ok());
    let all: Vec<_> = parsed.collect();
    all.iter()
        .filter(|ca| !all.iter().any(|other| renews(other, ca)))
        .filter_map(|ca| ExpiringCertificate::from_der(Role::Authority, location.to_owned(), ca.der()))
        .collect()
}

fn renews(newer: &Certificate, older: &Certificate) -> bool {
    newer.expires_at() > older.expires_at()
        && newer.subject() == older.subject()
        && newer.public_key() == older.public_key()
}

/// The labels of the roles that a running program can lose, whose gauges must then be removed.
pub fn absent_roles(all: &[ExpiringCertificate]) -> impl Iterator<Item = &'static str> {
    let roles = [
        Role::Authority,
        Role::Admin,
        Role::Consenter,
        Role::ChannelAuthority,
        Role::ChannelAdmin,
    ];
    roles
        .into_iter()
        .filter(move |role| all.iter().all(|one| one.role != *role))
        .map(Role::label)
}

/// Returns the days until the first expiry for each [label](Role::label); negative after expiry.
pub fn days_by_role(all: &[ExpiringCertificate], now: SystemTime) -> BTreeMap<&'static str, f64> {
    let mut first = BTreeMap::new();
    for certificate in all {
        let days = jiff::SignedDuration::from_secs(certificate.seconds_left(now)).as_secs_f64() / 86_400.0;
        let least = first.entry(certificate.role.label()).or_insert(days);
        *least = days.min(*least);
    }
    first
}

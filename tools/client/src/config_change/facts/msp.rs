//! An organisation's MSP.
//!
//! Each certificate is a separate entry, so that adding a CA adds one line.

use bytes::Bytes;
use identity::IDEMIX_MSP;
use protos::decode::decode;
use protos::wire::msp::{
    FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, IdemixMspConfig, MspConfig, SigningIdentityInfo,
};

use super::super::{Detail, certificate};
use super::{Fact, describe, fingerprint, plain};
use crate::crypto::revocation::Entries;

/// The beginning of a revocation list's label.
pub(in super::super) const LIST: &str = "revocation list";

pub(super) fn msp(value: &MspConfig) -> Vec<Fact> {
    let opaque = vec![
        Fact::new("type", value.r#type),
        Fact::new("settings", fingerprint(&value.config)),
    ];
    match value.r#type {
        0 => describe(&value.config, |settings| x509(&settings)).unwrap_or(opaque),
        IDEMIX_MSP => [opaque, describe(&value.config, idemix).unwrap_or_default()].concat(),
        _ => opaque,
    }
}

fn idemix(
    IdemixMspConfig {
        name,
        ipk,
        signer,
        revocation_pk,
        epoch,
    }: IdemixMspConfig,
) -> Vec<Fact> {
    let mut facts = vec![
        Fact::new("MSP id", name),
        Fact::new("issuer public key", fingerprint(&ipk)),
        Fact::new("revocation public key", fingerprint(&revocation_pk)),
        Fact::new("epoch", epoch),
    ];
    facts.extend(signer.map(|_| Fact::new("signer", "a user's credential and secret key (not shown)")));
    facts
}

fn signing_identity(identity: &SigningIdentityInfo) -> Fact {
    let key = match identity.private_signer {
        Some(_) => "with a private key (not shown)",
        None => "without a private key",
    };
    Fact::new(
        "signing_identity",
        format!("{}, {key}", certificate::entry(&identity.public_signer)),
    )
}

fn x509(settings: &FabricMspConfig) -> Vec<Fact> {
    let mut facts = vec![Fact::new("MSP id", &settings.name)];
    for (label, certificates) in [
        ("root CA", &settings.root_certs),
        ("intermediate CA", &settings.intermediate_certs),
        ("admin", &settings.admins),
        ("TLS root CA", &settings.tls_root_certs),
        ("TLS intermediate CA", &settings.tls_intermediate_certs),
    ] {
        facts.extend(listed(label, certificates, certificate::entry));
    }
    let lists = settings.revocation_list.iter();
    facts.extend(lists.map(|list| Fact::present(list_label(list, &certificate::revocation_list(list)))));
    facts.extend(
        settings
            .organizational_unit_identifiers
            .iter()
            .map(|unit| Fact::present(format!("required {}", unit_text(unit)))),
    );
    facts.extend(roles(settings.fabric_node_ous.as_ref()));
    if let Some(crypto) = &settings.crypto_config {
        let text = format!(
            "{}, {}",
            crypto.signature_hash_family, crypto.identity_identifier_hash_function
        );
        facts.push(Fact::new("hash functions", text));
    }
    facts.extend(settings.signing_identity.as_ref().map(signing_identity));
    facts
}

fn list_label(list: &[u8], description: &str) -> String {
    plain(&format!(
        "{LIST} {description} {}",
        certificate::file_summary(list)
    ))
}

/// Omits the serial numbers that both the removed and the added lists have. A CA's next list repeats thousands.
pub(in super::super) fn shorten_replaced_lists(old: &Bytes, new: &Bytes, details: &mut [Detail]) {
    let [old, new] = [old, new].map(|value| revocation_lists(value).unwrap_or_default());
    let [removed, added] = [(&old, &new), (&new, &old)].map(|(own, other)| {
        own.iter()
            .filter(|list| !other.contains(list))
            .cloned()
            .collect::<Vec<_>>()
    });
    for (lists, others, side) in [(&removed, &added, "an added"), (&added, &removed, "a removed")] {
        let others = Entries::read_all(others);
        for (list, entries) in lists.iter().filter_map(|list| Some((list, Entries::read(list)?))) {
            let own = entries.missing_in(&entries.serials, &others);
            let shared = entries.serials.len() - own.len();
            let label = list_label(list, &certificate::revocation_list(list));
            if let Some(detail) = details
                .iter_mut()
                .find(|detail| shared > 0 && detail.name == label)
            {
                let parts = own
                    .iter()
                    .map(hex::encode)
                    .chain([format!("{shared} as in {side} list")]);
                let (issuer, count) = (&entries.issuer, entries.serials.len());
                let parts = parts.collect::<Vec<_>>().join(", ");
                detail.name = list_label(list, &format!("by {issuer}, revokes {count}: {parts}"));
            }
        }
    }
}

fn revocation_lists(value: &Bytes) -> Option<Vec<Bytes>> {
    let msp = decode::<MspConfig>(value.clone()).ok()?;
    Some(decode::<FabricMspConfig>(msp.config).ok()?.revocation_list)
}

fn listed(label: &str, entries: &[Bytes], describe: impl Fn(&[u8]) -> String) -> Vec<Fact> {
    let fact = |entry: &Bytes| Fact::present(format!("{label} {}", describe(entry)));
    entries.iter().map(fact).collect()
}

/// Returns the organizational units that certificates use for roles.
fn roles(units: Option<&FabricNodeOUs>) -> Vec<Fact> {
    let disabled = Fact::new("roles", "not defined by certificates");
    let Some(units) = units else {
        return vec![disabled];
    };
    let state = if units.enable { "role" } else { "disabled role" };
    let roles = [
        ("client", &units.client_ou_identifier),
        ("peer", &units.peer_ou_identifier),
        ("admin", &units.admin_ou_identifier),
        ("orderer", &units.orderer_ou_identifier),
    ];
    let known = roles
        .iter()
        .filter_map(|(role, unit)| Some((role, unit.as_ref()?)));
    known
        .map(|(role, unit)| Fact::new(format!("{state} {role}"), unit_text(unit)))
        .chain((!units.enable).then_some(disabled))
        .collect()
}

fn unit_text(unit: &FabricOuIdentifier) -> String {
    let name = &unit.organizational_unit_identifier;
    if unit.certificate.is_empty() {
        return format!("unit {name}");
    }
    let ca = &unit.certificate;
    format!(
        "unit {name}, issued by {} {}",
        certificate::name(ca),
        certificate::file_summary(ca)
    )
}

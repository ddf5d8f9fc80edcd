//! Changes to an MSP that affect all identities of a CA, including those that the caller does not know.

use configtx::tree::Key;
use configtx::{Bundle, keys};
use identity::{Certificate, IDEMIX_MSP, MspLevel};
use jiff::Timestamp;
use protos::decode::decode;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::msp::IdemixMspConfig;

use super::definition::{is_same_ca, msp_config};
use super::{Definition, Impact, Known, revocations};

pub(super) fn check(current: &Bundle, new: &Bundle, known: &Known, impact: &mut Impact) {
    for (before, after) in Definition::changed(current, new) {
        revocations::check(new, before.as_ref(), &after, impact);
        check_new_defects(before.as_ref(), &after, impact);
        let Some(before) = before else {
            continue;
        };
        let has_admin = known.has_admin(new, after.msp.name());
        for ca in before.cas.iter().filter(|ca| !before.has_subordinate(ca)) {
            let name = before.name(ca);
            if let Some(successor) = successor(&before, &after, ca) {
                if let Some(loss) = loss((&before, ca), (&after, successor)) {
                    impact.lock_out(&format!("{name}: {loss}"));
                }
            } else {
                // Removing the old CA is the last step of a replacement, which an administrator of the new CA signs.
                impact.add(
                    !has_admin,
                    &format!("{name} is removed, so its identities become invalid"),
                );
            }
        }
        check_settings(&before, &after, impact);
    }
    for key in new.tree().keys().filter(|key| key.path.ends_with(keys::MSP)) {
        if let (Some(before), Some(after)) = (idemix_settings(current, key), idemix_settings(new, key))
            && let Some(field) = excluding_change(&before, &after)
        {
            impact.lock_out(&format!(
                "the Idemix {field} in {key} changes, so all existing identities become invalid"
            ));
        }
    }
}

/// Names the setting whose change excludes the existing members of an Idemix MSP. Epoch 0 allows every epoch.
fn excluding_change(before: &IdemixMspConfig, after: &IdemixMspConfig) -> Option<&'static str> {
    let changes = [
        ("issuer", before.ipk != after.ipk),
        ("revocation key", before.revocation_pk != after.revocation_pk),
        ("epoch", before.epoch != after.epoch && after.epoch > 0),
    ];
    changes
        .into_iter()
        .find_map(|(field, excludes)| excludes.then_some(field))
}

/// The settings are empty for an X.509 MSP.
fn idemix_settings(config: &Bundle, key: &Key) -> Option<IdemixMspConfig> {
    let msp = msp_config(&config.tree().get(key)?.content)?;
    match msp.r#type {
        IDEMIX_MSP => decode(msp.config).ok(),
        _ => Some(IdemixMspConfig::default()),
    }
}

fn check_new_defects(before: Option<&Definition>, after: &Definition, impact: &mut Impact) {
    let was_fatal = before.and_then(Definition::fatal_revocation_list).is_some();
    if let Some(text) = after.fatal_revocation_list().filter(|_| !was_fatal) {
        impact.lock_out(&text);
    }
    let existing = before.map_or_default(Definition::unusable_cas);
    for text in after
        .unusable_cas()
        .iter()
        .filter(|text| !existing.contains(text))
    {
        impact.warn(text);
    }
}

/// Returns `ca` itself if it remains, or else the renewed certificate that the update adds for it.
fn successor<'a>(before: &Definition, after: &'a Definition, ca: &Certificate) -> Option<&'a Certificate> {
    let is_added = |new: &Certificate| before.cas.iter().all(|old| old.der() != new.der());
    let renewed = || after.cas.iter().find(|new| is_same_ca(ca, new) && is_added(new));
    after
        .cas
        .iter()
        .find(|new| new.der() == ca.der())
        .or_else(renewed)
}

/// Describes the identities that a CA loses although it remains in the MSP.
fn loss(
    (before, old): (&Definition, &Certificate),
    (after, new): (&Definition, &Certificate),
) -> Option<String> {
    if new.valid_from() > old.valid_from() {
        let [old, new] = [old, new].map(|ca| Timestamp::try_from(ca.valid_from()).unwrap_or(Timestamp::MAX));
        return Some(format!(
            "its new certificate is valid from {new}, so identities issued earlier become invalid. Renew the CA with \
             its original start date, {old}, or move to a CA with a new key with ordain config replace-ca"
        ));
    }
    if after.has_subordinate(new) {
        return Some(
            "it gets an intermediate CA, so the identities that it issued directly become invalid".to_owned(),
        );
    }
    if new.uses_ed25519() && before.msp.level() >= MspLevel::V3_0 && after.msp.level() < MspLevel::V3_0 {
        return Some("identities with Ed25519 keys need channel capability V3_0".to_owned());
    }
    let kept = after.units_of(new);
    let requires_unit = !after.settings.organizational_unit_identifiers.is_empty();
    let mut lost = before.units_of(old);
    lost.retain(|unit| !kept.contains(unit) && (unit.0 != Role::Member || requires_unit));
    let lost: Vec<_> = lost.into_iter().map(|(_, unit)| unit).collect();
    (!lost.is_empty()).then(|| {
        format!(
            "its identities with the OU {} lose their role. Check the MSP's config.yaml and the channel capability",
            lost.join(" or ")
        )
    })
}

fn check_settings(before: &Definition, after: &Definition, impact: &mut Impact) {
    let id = after.msp.name();
    if before.msp.hash_family() != after.msp.hash_family() {
        impact.lock_out(&format!(
            "signature_hash_family of {id} changes, so the ECDSA signatures of its members no longer verify"
        ));
    }
    let requires_unit = |msp: &Definition| !msp.settings.organizational_unit_identifiers.is_empty();
    if (before.roles().is_empty() && !after.roles().is_empty())
        || (!requires_unit(before) && requires_unit(after))
    {
        impact.warn(&format!(
            "identities of {id} without one of the new OUs become invalid"
        ));
    }
    let [old, new] = [before, after].map(|one| [one.msp.tls_roots(), one.msp.tls_intermediates()].concat());
    let is_kept = |ca: &Certificate| new.iter().any(|kept| is_same_ca(ca, kept));
    // The last step of a CA replacement may also replace the TLS CAs.
    let keeps_cas = before.cas.iter().all(|ca| successor(before, after, ca).is_some());
    let is_lockout = new.is_empty() || (keeps_cas && !old.iter().any(|ca| is_kept(ca.as_ref())));
    for ca in old.iter().filter(|ca| !is_kept(ca)) {
        let text = format!(
            "TLS {} is removed, so the channel no longer trusts its certificates",
            before.name(ca)
        );
        impact.add(is_lockout, &text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_idemix_epoch_or_revocation_key_excludes_members() {
        let msp = |epoch, key: &'static str| IdemixMspConfig {
            epoch,
            revocation_pk: key.into(),
            ..IdemixMspConfig::default()
        };
        let change = |after| excluding_change(&msp(1, "a"), &after);
        assert_eq!(change(msp(2, "a")), Some("epoch"));
        assert_eq!(change(msp(1, "b")), Some("revocation key"));
        assert_eq!([change(msp(1, "a")), change(msp(0, "a"))], [None; 2]);
    }
}

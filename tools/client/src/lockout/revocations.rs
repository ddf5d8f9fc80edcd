//! Checks that the revocation lists in a new config take effect.

use bytes::Bytes;
use configtx::Bundle;
use identity::ListFault;

use super::{Definition, Impact};
use crate::config_change::facts::plain;
use crate::crypto::revocation::{Entries, Serials, quote};

/// Describes a revocation in `new` that nodes would ignore, and the remedy. Faults that `current` already has do not count.
pub fn ineffective_revocation(current: &Bundle, new: &Bundle) -> Option<String> {
    Definition::changed(current, new).find_map(|(before, after)| {
        let before = before.as_ref();
        // An MSP directory keeps the lists of replaced CAs, so an organisation that joins may bring them.
        let is_refused = |fault| is_defective(fault) && (fault != ListFault::Foreign || before.is_some());
        let mut faults = list_faults(before, &after).into_iter();
        faults
            .find_map(|(fault, text)| is_refused(fault).then_some(text))
            .or_else(|| {
                added_lists(Some(before?), &after).find_map(|(_, list)| Entries::read(list)?.inversion())
            })
            .or_else(|| revoked_admin(before, &after))
            .or_else(|| detached_list(before?, &after))
            .map(|text| plain(&text))
    })
}

/// Describes the lists of a founding organisation that nodes would ignore.
pub(crate) fn defective_lists(msp: &Definition) -> impl Iterator<Item = String> {
    let faults = list_faults(None, msp).into_iter();
    faults.filter_map(|(fault, text)| is_defective(fault).then(|| plain(&text)))
}

/// Only warns about other organisations' CAs and policies, so that none can prevent a revocation.
pub(super) fn check(new: &Bundle, before: Option<&Definition>, after: &Definition, impact: &mut Impact) {
    for (fault, text) in list_faults(before, after) {
        // A list without a key ID is reported as a lockout.
        if fault != ListFault::NoKeyId {
            impact.warn(&text);
        }
    }
    if let Some(text) = new_holds(before, after) {
        impact.warn(&text);
    }
    for other in new.msps().msps().filter(|other| other.name() != after.msp.name()) {
        for (accepting, revoking) in [(other, &after.msp), (&after.msp, other)] {
            if accepting.lacks_revocations_of(revoking) {
                let id = accepting.name();
                impact.warn(&format!(
                    "{id} shares a CA with {}, and still accepts the certificates that it has revoked; an \
                     administrator of {id} must run ordain config revoke {id} --crl with the same lists",
                    revoking.name()
                ));
            }
        }
    }
}

/// The other faults occur in the correct lists of real CAs, or are lockouts.
fn is_defective(fault: ListFault) -> bool {
    matches!(
        fault,
        ListFault::Several | ListFault::Foreign | ListFault::Signature | ListFault::KeyId
    )
}

/// Returns the faults of the added lists, with their descriptions.
fn list_faults(before: Option<&Definition>, after: &Definition) -> Vec<(ListFault, String)> {
    let id = after.msp.name();
    added_lists(before, after)
        .filter_map(|(index, list)| {
            let fault = after.msp.check_revocation_list(list).err()?;
            Some((
                fault,
                format!("revocation_list[{index}] of {id} would not take effect: {fault}"),
            ))
        })
        .collect()
}

fn added_lists<'a>(
    before: Option<&'a Definition>,
    after: &'a Definition,
) -> impl Iterator<Item = (usize, &'a Bytes)> {
    let lists = after.settings.revocation_list.iter().enumerate();
    lists.filter(move |(_, list)| before.is_none_or(|before| !before.settings.revocation_list.contains(list)))
}

/// A list that omits a held certificate does not show whether it was released or has expired, so a hold cannot end.
fn new_holds(before: Option<&Definition>, after: &Definition) -> Option<String> {
    let existing = before.map_or_else(Vec::new, |before| {
        Entries::read_all(&before.settings.revocation_list)
    });
    let added = added_lists(before, after).filter_map(|(_, list)| Entries::read(list));
    let held: Serials = added
        .flat_map(|list| list.missing_in(&list.held, &existing))
        .collect();
    (!held.is_empty()).then(|| {
        format!(
            "{} puts {} on hold (certificateHold), but a channel cannot release a certificate, so the hold is permanent",
            after.msp.name(),
            quote(&held)
        )
    })
}

fn revoked_admin(before: Option<&Definition>, after: &Definition) -> Option<String> {
    let revoked = |one: &Definition| one.msp.revoked_admins(&one.msp);
    let existing = before.map_or_default(revoked);
    let admin = revoked(after)
        .into_iter()
        .find(|admin| !existing.contains(admin))?;
    Some(format!(
        "{} is revoked, but could still sign for {} as a listed administrator. Remove it from the MSP's admins",
        admin.subject(),
        after.msp.name()
    ))
}

/// Deleting a list undoes its revocations deliberately, whereas renewing a CA does not.
fn detached_list(before: &Definition, after: &Definition) -> Option<String> {
    let [old, new] = [before, after].map(|msp| Entries::read_all(&msp.settings.revocation_list));
    let keeps_lists = old
        .iter()
        .all(|list| list.missing_in(&list.serials, &new).is_empty());
    (keeps_lists && after.msp.lacks_revocations_of(&before.msp)).then(|| {
        format!(
            "revoked certificates of {} would become valid again, because a CA gets another subject key identifier. \
             Keep the identifier, or add a list from the renewed CA",
            after.msp.name()
        )
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use bytes::Bytes;

    use crate::genesis::Member;
    use crate::msp_folder::MspFolder;

    #[test]
    fn member_file_with_two_lists_in_one_entry_is_invalid() {
        let folder =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/crypto/extra/org1-msp-crl");
        let msp = MspFolder::read(&folder, "Org1MSP").unwrap().settings;
        let text = |entries: &[Bytes]| String::from_utf8(entries[0].to_vec()).unwrap();
        let mut member = Member::new(
            msp.name,
            vec![text(&msp.root_certs)],
            vec![text(&msp.tls_root_certs)],
            Vec::new(),
        );
        member.revocation_lists = vec![text(&msp.revocation_list)];
        member.validate().unwrap();
        member.revocation_lists = vec![text(&msp.revocation_list).repeat(2)];
        let error = member.validate().unwrap_err().to_string();
        assert!(error.contains("only the first counts"), "{error}");
    }
}

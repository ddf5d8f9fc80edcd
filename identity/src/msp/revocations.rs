//! The effect of an MSP's revocation lists, for the commands that install them. No verdict of a node depends on it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Msp, NodeOus};
use crate::revocation::{self, RevocationList, Verdict};
use crate::{Certificate, Dialect, pem};

/// Why a revocation list does not revoke all the identities that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ListFault {
    #[error("it has several lists, and only the first counts. Make each list its own entry")]
    Several,
    #[error("no CA of the organisation has validly signed it. Use a list from one of its CAs")]
    Foreign,
    /// The list names one of the MSP's CAs.
    #[error("no CA of the organisation has validly signed it. Have the CA reissue the list")]
    Signature,
    #[error("it has no authority key identifier. Have the CA reissue the list")]
    NoKeyId,
    #[error(
        "its authority key identifier is not the subject key identifier of its CA. Have the CA reissue the list"
    )]
    KeyId,
    #[error("it is from a TLS CA, and lists do not apply to TLS certificates. Use the signing CA's list")]
    TlsCa,
    #[error("its CA issues only other CAs. To revoke an identity, use the issuing CA's list")]
    ParentCa,
    #[error("it has a negative serial number, which matches no certificate. Check the CA's encoding")]
    NegativeSerial,
}

impl Msp {
    /// Checks that `entry`, a list in PEM or DER, takes effect in this MSP.
    pub fn check_revocation_list(&self, entry: &[u8]) -> Result<(), ListFault> {
        if pem::plain_blocks(entry, "X509 CRL").is_some_and(|blocks| blocks.len() > 1) {
            return Err(ListFault::Several);
        }
        let list = RevocationList::read(entry).ok_or(ListFault::Foreign)?;
        let Some(ca) = self.all_cas().find(|ca| list.applies_to(ca, Dialect::Fabric)) else {
            let names_ca = self.all_cas().any(|ca| list.names(ca, Dialect::Fabric));
            return Err(match self.has_signed_revocation_list(entry) {
                true if list.is_unnamed(Dialect::Fabric) => ListFault::NoKeyId,
                true => ListFault::KeyId,
                false if names_ca => ListFault::Signature,
                false => ListFault::Foreign,
            });
        };
        if !self.signing_cas().any(|own| own == ca) {
            Err(ListFault::TlsCa)
        } else if self.0.not_issuing.contains(ca.der()) && !list.serials(Dialect::Fabric).is_empty() {
            Err(ListFault::ParentCa)
        } else if list.serials(Dialect::Fabric) != list.serials(Dialect::Legacy) {
            Err(ListFault::NegativeSerial)
        } else {
            Ok(())
        }
    }

    /// Returns the index of a list without an authority key identifier, which makes all identities invalid.
    pub fn unnamed_revocation_list(&self) -> Option<usize> {
        let mut lists = self.0.revocation_lists.iter();
        lists.position(|list| list.is_unnamed(Dialect::Fabric))
    }

    /// Whether a list revokes `certificate`, which may also be invalid for other reasons.
    pub fn revokes(&self, certificate: &Certificate) -> bool {
        self.signing_cas().any(|ca| {
            revocation::look_up(&self.0.revocation_lists, certificate, ca, Dialect::Fabric)
                == Verdict::Revoked
                && certificate.is_signed_by(ca)
                && !certificate.is_self_signed_ca()
        })
    }

    /// Returns the listed administrators of `msp` that this MSP revokes. They keep their role (`docs/spec/rules.md` §9).
    pub fn revoked_admins(&self, msp: &Self) -> Vec<Certificate> {
        let admins = msp
            .admins()
            .iter()
            .filter_map(|der| Certificate::from_der(der).ok());
        admins.filter(|admin| self.revokes(admin)).collect()
    }

    /// Whether this MSP accepts certificates that `other` has revoked, from a CA that both have.
    pub fn lacks_revocations_of(&self, other: &Self) -> bool {
        // An organisation can list many certificates for one key, which must not multiply the verifications.
        let mut seen = BTreeSet::new();
        let mut distinct = other
            .signing_cas()
            .filter(|ca| seen.insert((ca.public_key().as_bytes(), ca.subject_key_id())));
        let lacks_entries = distinct.any(|ca| {
            let mut versions = self
                .signing_cas()
                .filter(|own| own.public_key() == ca.public_key());
            let Some(own) = versions.find(|own| self.accepts_identities_of(own)) else {
                return false;
            };
            let revoked = other.revoked_serials(ca);
            !revoked.is_empty() && !revoked.is_subset(&self.revoked_serials(own))
        });
        lacks_entries || self.0.cas.intermediates().iter().any(|ca| other.revokes(ca))
    }

    fn accepts_identities_of(&self, ca: &Arc<Certificate>) -> bool {
        let has_role = |ous: &NodeOus| {
            let chain = Dialect::either(|dialect| self.0.cas.unique_chain(ca, dialect));
            chain.is_ok_and(|chain| ous.admits(&self.0.chain_identifier(&chain)))
        };
        !self.0.not_issuing.contains(ca.der()) && self.0.node_ous.as_ref().is_none_or(has_role)
    }

    fn revoked_serials(&self, ca: &Certificate) -> BTreeSet<&[u8]> {
        let lists = self.0.revocation_lists.iter();
        lists
            .filter(|list| list.applies_to(ca, Dialect::Fabric))
            .flat_map(|list| list.serials(Dialect::Fabric))
            .map(|serial| &**serial)
            .collect()
    }

    fn signing_cas(&self) -> impl Iterator<Item = &Arc<Certificate>> {
        self.0.cas.all()
    }
}

//! The revocation lists in an organisation's directory.

use std::path::{Path, PathBuf};
use std::slice;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::crypto::revocation::{RevocationList, merge};
use client::genesis::Member;
use client::msp_folder::MspFolder;
use configtx::validator::consenters::has_same_key;
use identity::Certificate;
use protos::block::data_hash;
use protos::wire::common::Consenter;

use super::slots::{Slot, entries, remove, write};
use super::{Directory, PUBLIC_MODE};
use crate::{Failure, ca_chain, output};

/// Length of the hash that names a list's file.
const NAME_BYTES: usize = 8;
/// Holds the old enrolment certificates from `replace-ca --apply` until `--finish`.
const REPLACED: &str = "new-ca/ca/replaced";

pub(crate) const ASK_OWN_CA: &str = "have your CA revoke the certificate, and pass its list with --crl";

pub(crate) fn read_lists(path: &Path) -> Result<Vec<RevocationList>, Failure> {
    let blocks = ca_chain::der_blocks(path, &["X509 CRL", "CRL"])?;
    let lists: Option<Vec<_>> = blocks.into_iter().map(RevocationList::parse).collect();
    lists.filter(|lists| !lists.is_empty()).ok_or_else(|| {
        Failure::new(format!("{} is not a certificate revocation list", path.display()))
            .hint("specify the CA's list in PEM or DER format")
    })
}

/// Returns the folder of the CA that cryptogen's layout has for the certificate `ORG/users/NAME/msp/signcerts/FILE`, or for
/// a node's certificate.
pub(crate) fn cryptogen_ca(certificate: &Path) -> Option<PathBuf> {
    let file = certificate.canonicalize().ok().filter(|path| path.is_file())?;
    Some(file.ancestors().nth(5)?.join("ca")).filter(|ca| ca.is_dir())
}

impl Directory {
    /// Returns the certificate of `user`: a name, with or without the domain, or a certificate file.
    pub(crate) fn user_certificate(&self, user: &str) -> Result<Certificate, Failure> {
        let full_name = format!("{user}@{}", self.org.domain);
        let mut slots = self.users()?.into_iter().flatten();
        let named = slots.find(|slot| slot.profile.name == user || slot.profile.name == full_name);
        if let Some(own) = named.as_ref().map(Slot::latest).transpose()?.flatten() {
            return Ok(Certificate::from_der(own.der())?);
        }
        let file = Path::new(user);
        if !file.is_file() {
            let users = self.paths.root().join("users");
            return Err(
                Failure::new(format!("{} has no user {user}", self.org.msp_id)).hint(format!(
                    "specify a name in {}, or a certificate file",
                    users.display()
                )),
            );
        }
        Ok(Certificate::from_der(ca_chain::read(file)?[0].der())?)
    }

    pub(crate) fn revoke(&self, certificate: &Certificate) -> Result<RevocationList, Failure> {
        self.require_generated_cas()
            .map_err(|failure| failure.hint(ASK_OWN_CA))?;
        let ca = self.paths.root().join("ca");
        Ok(RevocationList::issue(&ca, certificate, SystemTime::now())?)
    }

    /// Returns a list in which a current CA has already revoked `certificate`: a saved list, or else one of `published`.
    pub(crate) fn earlier_list(
        &self,
        certificate: &Certificate,
        published: impl Iterator<Item = RevocationList>,
    ) -> Option<RevocationList> {
        let cas = self.cas().ok()?;
        // An unreadable file must not prevent a revocation. `record` reports it.
        let saved = self.revocation_lists().unwrap_or_default();
        saved
            .into_iter()
            .chain(published)
            .find(|list| list.contains(certificate) && is_effective(&cas, list))
    }

    /// Returns the files of the current and the earlier enrolment certificates of the node that has the TLS key of
    /// `entry`. A renewal leaves the earlier ones valid, and a retired node keeps its folder.
    pub(crate) fn enrolment_files(&self, entry: &Consenter) -> Result<Vec<PathBuf>, Failure> {
        let mut found = Vec::new();
        for folder in entries(&self.paths.nodes())? {
            let name = folder.file_name().unwrap_or_default().to_string_lossy();
            let [enrolment, tls] = self.node_slots(&name, Vec::new());
            let is_entry =
                |own: Arc<Certificate>| has_same_key(own.to_pem().as_bytes(), &entry.server_tls_cert);
            if tls.latest().ok().flatten().is_some_and(is_entry) {
                let current = [&enrolment.certificate, &enrolment.copy];
                found.extend(current.into_iter().find(|file| file.exists()).cloned());
                found.extend(enrolment.certificate_backups()?);
            }
        }
        Ok(found)
    }

    /// Returns the addresses of the listed nodes that `lists` revoke.
    pub(crate) fn revoked_nodes(&self, lists: &[RevocationList]) -> Vec<String> {
        let mut nodes = self.nodes().unwrap_or_default();
        nodes.retain(|(name, _)| {
            let [enrolment, _] = self.node_slots(name, Vec::new());
            enrolment
                .installed()
                .ok()
                .flatten()
                .is_some_and(|own| is_listed(lists, &own))
        });
        nodes.iter().map(|(_, address)| address.to_string()).collect()
    }

    /// Saves the lists that a plan has published, for the channels that the organisation joins later. Omits a list that
    /// revokes a listed node, because the member file would become invalid.
    pub(crate) fn save_published(&self, mut lists: Vec<RevocationList>) -> Result<(), Failure> {
        let Ok(cas) = self.cas() else {
            return Ok(());
        };
        lists.retain(|list| is_effective(&cas, list) && self.revoked_nodes(slice::from_ref(list)).is_empty());
        self.save_lists(&lists)
    }

    /// Returns the saved lists, including the lists of replaced CAs.
    pub(crate) fn revocation_lists(&self) -> Result<Vec<RevocationList>, Failure> {
        let mut lists = Vec::new();
        for file in list_files(&self.paths.msp().join("crls"))? {
            lists.extend(read_lists(&file)?);
        }
        Ok(lists)
    }

    pub(crate) fn is_revoked(&self, slot: &Slot) -> Result<bool, Failure> {
        let lists = self.revocation_lists()?;
        Ok(slot.latest()?.is_some_and(|own| is_listed(&lists, &own)))
    }

    /// Saves those `lists` that take effect in this organisation, for the channels that it joins later. Deletes the
    /// requests of revoked users, because a certificate issued for them would be valid again. Returns a message for each
    /// certificate of these users that stays valid.
    pub(crate) fn record(&self, lists: &[RevocationList]) -> Result<Vec<String>, Failure> {
        let cas = self.cas()?;
        // Invalid CAs must be reported, and would look like a foreign list.
        cas.validate()?;
        let mut own = lists.to_vec();
        own.retain(|list| is_effective(&cas, list));
        let earlier = self.revocation_lists()?;
        self.save_lists(&own)?;
        // `replace-ca` does not reissue a revoked certificate, which would then make the MSP directory invalid.
        for file in entries(&self.paths.msp().join("admincerts"))? {
            if ca_chain::read(&file).is_ok_and(|admin| is_listed(&own, &admin[0])) {
                remove(&file)?;
            }
        }
        self.refresh()?;
        self.replace_revoked_identities()?;
        self.announce_leavers(&earlier)?;
        let mut gaps = Vec::new();
        for user in self.users()? {
            let Some(own) = user[0].latest()?.filter(|own| is_listed(lists, own)) else {
                output::warn(self.valid_renewal(&user[0], lists)?.as_slice());
                continue;
            };
            user.iter().try_for_each(|slot| remove(&slot.request))?;
            gaps.extend(self.valid_predecessors(&user[0], &own, &cas)?);
            output::warn(self.remaining_admin_access(&user)?.as_slice());
        }
        if self.member_file().exists() {
            self.write_member_file()?;
        }
        Ok(gaps)
    }

    /// Adds `lists` to `msp/crls` as to a channel's config, and then removes the files that have become redundant.
    fn save_lists(&self, lists: &[RevocationList]) -> Result<(), Failure> {
        let folder = self.paths.msp().join("crls");
        let mut settings = MspFolder::read(&self.paths.msp(), &self.org.msp_id)?.settings;
        let saved = encode(&self.revocation_lists()?);
        settings.revocation_list.clone_from(&saved);
        merge(&mut settings, encode(lists));
        let needed = settings.revocation_list;
        for pem in needed.iter().filter(|pem| !saved.contains(pem)) {
            let name = hex::encode(&data_hash([&pem[..]])[..NAME_BYTES]);
            write(
                &folder.join(format!("{name}.crl")),
                &String::from_utf8_lossy(pem),
                PUBLIC_MODE,
            )?;
        }
        for file in list_files(&folder)? {
            if encode(&read_lists(&file)?)
                .iter()
                .all(|pem| !needed.contains(pem))
            {
                remove(&file)?;
            }
        }
        Ok(())
    }

    /// A CA may revoke a superseded certificate on purpose, so this is only a warning.
    pub(super) fn valid_renewal(
        &self,
        slot: &Slot,
        lists: &[RevocationList],
    ) -> Result<Option<String>, Failure> {
        let earlier = ca_chain::read_all(slot.certificate_backups()?)?;
        let is_revoked_in_part = slot.latest()?.is_some_and(|own| {
            earlier
                .iter()
                .any(|old| old.public_key() == own.public_key() && is_listed(lists, old))
        });
        Ok((is_revoked_in_part && !self.is_revoked(slot)?).then(|| {
            format!(
                "{} keeps access with a renewed certificate; to end it, also revoke {}",
                slot.profile.name,
                slot.copy.display()
            )
        }))
    }

    /// The user still has the certificates that `current` has replaced, and they have other serial numbers.
    fn valid_predecessors(
        &self,
        slot: &Slot,
        current: &Certificate,
        cas: &Member,
    ) -> Result<Vec<String>, Failure> {
        let lists = self.revocation_lists()?;
        let ca = Certificate::from_pem(cas.ca[0].as_bytes())?;
        let name = &slot.profile.name;
        let mut found = Vec::new();
        for file in slot.certificate_backups()? {
            let old = &ca_chain::read(&file)?[0];
            if old.is_signed_by(&ca) && !is_listed(&lists, old) {
                found.push(format!(
                    "{name} keeps access with an earlier certificate; also revoke {}",
                    file.display()
                ));
            }
        }
        for file in entries(&self.root.join(REPLACED))? {
            let old = &ca_chain::read(&file)?[0];
            if old.public_key() == current.public_key() && !is_listed(&lists, old) {
                found.push(format!(
                    "{name} keeps access with a certificate of the old CA until you run ordain config replace-ca --finish"
                ));
            }
        }
        Ok(found)
    }
}

/// Skips the temporary file of an interrupted command.
fn list_files(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut files = entries(folder)?;
    files.retain(|file| !ca_chain::has_extension(file, &["part"]));
    Ok(files)
}

/// Returns `lists` as the entries of an MSP.
pub(crate) fn encode(lists: &[RevocationList]) -> Vec<Bytes> {
    lists.iter().map(|list| list.to_pem().into()).collect()
}

pub(crate) fn is_listed(lists: &[RevocationList], certificate: &Certificate) -> bool {
    lists.iter().any(|list| list.contains(certificate))
}

/// Returns the `lists` that a CA of `member` has signed, as PEM. Channels refuse other lists.
pub(crate) fn signed_by(member: &Member, lists: &[RevocationList]) -> Result<Vec<String>, Failure> {
    if lists.is_empty() {
        return Ok(Vec::new());
    }
    let config = member.validate()?;
    let is_own = |pem: &String| {
        let mut msps = config.msps().msps();
        msps.any(|msp| msp.has_signed_revocation_list(pem.as_bytes()))
    };
    Ok(lists.iter().map(RevocationList::to_pem).filter(is_own).collect())
}

/// A member is valid only if its lists take effect.
fn is_effective(cas: &Member, list: &RevocationList) -> bool {
    let mut member = cas.clone();
    member.revocation_lists = vec![list.to_pem()];
    member.validate().is_ok()
}

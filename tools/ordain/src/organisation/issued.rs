//! Validates and installs issued certificates, for the first time or as renewals.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::node_ous_yaml;
use client::genesis::Member;
use configtx::Bundle;
use identity::{Certificate, TlsAuthorities};
use jiff::Timestamp;
use sdk::connection::Address;

use super::revoked::is_listed;
use super::slots::{CaKind, KEY_MODE, Slot, entries, public_key, remove, write};
use super::{Directory, PUBLIC_MODE};
use crate::{Failure, ca_chain, files, output};

const REISSUE: &str = "have one CA sign all requests of a directory, with the requested subjects and extensions; nothing was changed";
const ROOTS: &str = "cacerts";
const INTERMEDIATES: &str = "intermediatecerts";

/// Certificates, with the newest first.
pub(crate) struct Pool(Vec<Arc<Certificate>>);

impl Pool {
    pub(crate) fn read(paths: Vec<PathBuf>) -> Result<Self, Failure> {
        let mut found = ca_chain::read_all(paths)?;
        found.sort_by_key(|one| Reverse((one.valid_from(), one.expires_at())));
        Ok(Self(found))
    }

    /// Reads the CAs of an MSP directory.
    pub(crate) fn read_cas(msp: &Path) -> Result<Self, Failure> {
        let folders = [ca_folders(msp, ""), ca_folders(msp, "tls")].concat();
        Self::read(folders.into_iter().filter(|folder| folder.exists()).collect())
    }

    /// Returns the CAs of `leaf` as PEM, from its issuer to the root.
    pub(crate) fn chain(&self, leaf: &Certificate) -> Result<Vec<String>, Failure> {
        let chain = ca_chain::issuers(&self.0, leaf)?;
        Ok(chain.iter().map(|ca| ca.to_pem()).collect())
    }

    fn find(&self, keys: &[Vec<u8>]) -> Option<Arc<Certificate>> {
        let has_key = |one: &&Arc<Certificate>| keys.iter().any(|key| key == one.public_key().as_bytes());
        self.0.iter().find(has_key).cloned()
    }

    /// Returns the certificate that is to replace the one in `slot`.
    fn successor<'a>(&self, slot: &'a Slot) -> Result<Option<Issued<'a>>, Failure> {
        let next_key = Some(slot.next_key()).filter(|file| file.exists() && !slot.is_handed_over());
        let next_key = next_key.as_deref().map(public_key).transpose()?;
        let chosen = choose_successor(
            slot.installed()?.as_deref(),
            self.find(&slot.current_keys()?),
            self.find(next_key.as_slice()),
            slot.needs_old_key_first()?,
        );
        Ok(chosen.map(|(certificate, has_new_key)| Issued {
            slot,
            certificate,
            has_new_key,
        }))
    }

    /// Replaces the CAs in `chain` that their issuers have renewed for the same key. A cross-certificate is no renewal.
    fn renew_cas(&self, chain: &mut [String], is_tls: bool) -> Result<(), Failure> {
        let cas = chain.iter().map(|pem| Certificate::from_pem(pem.as_bytes()));
        let cas = cas.collect::<Result<Vec<_>, _>>()?;
        for (index, (old, pem)) in cas.iter().zip(chain).enumerate() {
            let issuer = cas.get(index + 1).unwrap_or(old);
            let renewals = self.0.iter().filter(|new| {
                new.public_key() == old.public_key()
                    && new.expires_at() > old.expires_at()
                    && new.is_signed_by(issuer)
            });
            // An MSP validates a chain at the start of the certificate's validity, but TLS at the current time.
            let start_max = if is_tls {
                SystemTime::now()
            } else {
                old.valid_from()
            };
            let is_usable =
                |new: &&Arc<Certificate>| new.valid_from() <= start_max && new.subject() == old.subject();
            if let Some(new) = renewals.clone().find(is_usable) {
                *pem = new.to_pem();
            } else if renewals.count() > 0 {
                return Err(Failure::new(format!(
                    "the renewed CA {} would invalidate earlier certificates",
                    old.subject()
                ))
                .hint(format!(
                    "renew it with its subject and a start date of at most {:.0}, or move to a CA with a new key with \
                     ordain config replace-ca; nothing was changed",
                    Timestamp::try_from(start_max)?
                )));
            }
        }
        Ok(())
    }

    /// Reports certificates of nodes or users that belong to none of `slots`.
    fn warn_about_strays(&self, slots: &[Slot]) -> Result<(), Failure> {
        let mut keys = Vec::new();
        for slot in slots {
            keys.extend(slot.current_keys()?);
            if slot.next_key().exists() {
                keys.push(public_key(&slot.next_key())?);
            }
        }
        for one in self.0.iter().filter(|one| !one.is_ca()) {
            if !keys.iter().any(|key| key == one.public_key().as_bytes()) {
                output::warn(&[format!(
                    "the certificate {} is ignored: no node or valid user has its key",
                    one.subject()
                )]);
            }
        }
        Ok(())
    }
}

/// Returns the certificate that replaces `installed`, and whether it is for the new key.
pub(super) fn choose_successor(
    installed: Option<&Certificate>,
    for_old_key: Option<Arc<Certificate>>,
    for_new_key: Option<Arc<Certificate>>,
    needs_old_key_first: bool,
) -> Option<(Arc<Certificate>, bool)> {
    let is_newer = |new: &Arc<Certificate>| {
        installed.is_none_or(|old| {
            **new != *old && (new.valid_from() >= old.valid_from() || new.expires_at() > old.expires_at())
        })
    };
    let renewed = for_old_key.filter(is_newer).map(|one| (one, false));
    let rekeyed = for_new_key.map(|one| (one, true));
    if needs_old_key_first {
        renewed.or(rekeyed)
    } else {
        rekeyed.or(renewed)
    }
}

/// A certificate that is not installed yet.
pub(crate) struct Issued<'a> {
    pub(crate) slot: &'a Slot,
    pub(crate) certificate: Arc<Certificate>,
    /// Whether it belongs to the slot's next key.
    pub(crate) has_new_key: bool,
}

impl Issued<'_> {
    /// Validates the certificate for its use, under the CAs of `member`.
    pub(crate) fn check(&self, member: &Member) -> Result<(), Failure> {
        let config = member
            .validate()
            .map_err(|error| Failure::new(error).hint(REISSUE))?;
        self.fault(member, &config).map_err(|fault| self.refusal(&fault))
    }

    fn refusal(&self, fault: &Failure) -> Failure {
        let request = if self.slot.request.exists() {
            self.slot.request.display().to_string()
        } else {
            self.slot.profile.name.clone()
        };
        Failure::new(format!("cannot use the certificate for {request}: {fault}"))
            .hint(fault.next().unwrap_or(REISSUE))
    }

    fn fault(&self, member: &Member, config: &Bundle) -> Result<(), Failure> {
        let is_tls = self.slot.ca == CaKind::Tls;
        let now = SystemTime::now();
        let chain = if is_tls { &member.tls_ca } else { &member.ca };
        let ca = Certificate::from_pem(chain[0].as_bytes())?;
        if !self.certificate.is_signed_by(&ca) {
            if let Some(fault) = ca_chain::signature_fault(&self.certificate, &ca) {
                return Err(fault);
            }
            let issuer = self.certificate.issuer();
            return Err(Failure::new(format!("it is from {issuer}, but must be from {}", ca.subject())).hint(
                "have that CA sign the request; after joining a channel, change CAs with ordain config replace-ca",
            ));
        }
        self.slot
            .profile
            .check(&self.certificate, &ca, now)
            .map_err(Failure::new)?;
        if is_tls {
            TlsAuthorities::new(config.msps().msps()).check(self.certificate.to_pem().as_bytes(), now)?;
            return Ok(());
        }
        ca_chain::validate(config, &member.msp_id, &self.certificate)
            .map_err(|error| ca_chain::explain(&error))
    }

    /// A name may be dropped on purpose, so this only warns.
    fn warn_about_lost_hosts(&self) -> Result<(), Failure> {
        let hosts = |one: &Certificate| sdk::tls::names::hosts(&one.der().to_vec().into());
        let kept = hosts(&self.certificate);
        let installed = self.slot.installed()?.filter(|_| self.slot.ca == CaKind::Tls);
        let mut lost = installed.map_or_else(Vec::new, |old| hosts(&old));
        lost.retain(|host| !kept.iter().any(|name| name.eq_ignore_ascii_case(host)));
        if !lost.is_empty() {
            output::warn(&[format!(
                "the new {} is not valid for {}; if clients use that name, have the certificate issued again with it",
                self.slot.certificate.display(),
                lost.join(", ")
            )]);
        }
        Ok(())
    }

    pub(crate) fn install(&self, member: &Member) -> Result<(), Failure> {
        let slot = self.slot;
        self.warn_about_lost_hosts()?;
        if !slot.is_handed_over() && !slot.holder.join("msp/config.yaml").exists() {
            write_trust(&slot.holder, member)?;
        }
        // A node needs its old files until its channels have the new key. A revocation must cover the old certificates.
        let is_replaced = slot.installed()?.is_some_and(|old| old != self.certificate);
        if is_replaced && (self.has_new_key || slot.ca == CaKind::Signing) {
            slot.save_backups(self.has_new_key)?;
        }
        if self.has_new_key {
            write(&slot.key, &files::read_text(&slot.next_key())?, KEY_MODE)?;
        }
        write(&slot.certificate, &self.certificate.to_pem(), PUBLIC_MODE)?;
        if self.has_new_key {
            remove(&slot.old_key_request())?;
            remove(&slot.next_key())?;
        }
        if is_replaced && slot.is_handed_over() {
            output::step(slot.delivery_step())?;
        }
        Ok(())
    }
}

/// Installs all certificates and CAs of an organisation that has not joined a channel.
pub(crate) fn install_all(directory: &Directory, pool: &Pool) -> Result<(), Failure> {
    let slots = directory.slots()?;
    let mut all = Vec::new();
    for slot in &slots {
        let certificate = pool.find(&slot.current_keys()?);
        let unchanged = certificate.map(|certificate| Issued {
            slot,
            certificate,
            has_new_key: false,
        });
        let issued = pool.successor(slot)?.or(unchanged);
        all.push(issued.ok_or_else(|| unmatched(slot))?);
    }
    let chain = |ca| match all.iter().find(|one| one.slot.ca == ca) {
        Some(first) => pool.chain(&first.certificate),
        None => Ok(Vec::new()),
    };
    let cas = Member::new(
        directory.org.msp_id.clone(),
        chain(CaKind::Signing)?,
        chain(CaKind::Tls)?,
        Vec::new(),
    );
    all.iter().try_for_each(|one| one.check(&cas))?;
    let issued = |slot: &Slot| {
        let found = all.iter().find(|one| one.slot.certificate == slot.certificate);
        Ok(found.map(|one| Arc::clone(&one.certificate)))
    };
    let member = directory.with_nodes(cas.clone(), issued)?;
    member
        .validate()
        .map_err(|error| Failure::new(error).hint(REISSUE))?;
    pool.warn_about_strays(&slots)?;
    all.iter().try_for_each(|one| one.install(&cas))?;
    install_cas(directory, &slots, &cas)
}

/// Installs the certificates in `pool` that are new, for an organisation whose CAs are in a channel's config.
pub(crate) fn install_renewed(directory: &Directory, pool: &Pool) -> Result<Renewal, Failure> {
    let slots = directory.slots()?;
    let old = directory.cas()?;
    let mut cas = old.clone();
    pool.renew_cas(&mut cas.ca, false)?;
    pool.renew_cas(&mut cas.tls_ca, true)?;
    if cas != old {
        cas.validate().map_err(|cause| {
            Failure::new(format!("cannot use the renewed CAs: {cause}"))
                .hint("also pass the renewed certificates of the CAs below them; nothing was changed")
        })?;
    }
    let mut all = Vec::new();
    for slot in &slots {
        all.extend(pool.successor(slot)?);
    }
    let lists = directory.revocation_lists()?;
    for one in &all {
        one.check(&cas)?;
        if is_listed(&lists, &one.certificate) {
            return Err(one.refusal(&Failure::new("it is revoked")));
        }
        if one.slot.ca == CaKind::Signing && cas.ca != old.ca {
            ca_chain::validate(&old.validate()?, &old.msp_id, &one.certificate).map_err(|cause| {
                one.refusal(&Failure::new(format!("the channels would reject it: {cause}")).hint(
                    "have it issued with a start date before the expiry of the old CA certificate; nothing was changed",
                ))
            })?;
        }
    }
    pool.warn_about_strays(&slots)?;
    if all.is_empty() && cas == old {
        require_any_match(pool, &slots)?;
    }
    let has_renewed_ca = cas != old;
    let steps = next_steps(&all, has_renewed_ca)?;
    let is_new = |one: &&Issued<'_>| one.has_new_key || !one.slot.certificate.exists();
    let renewal = Renewal {
        new_keys: all
            .iter()
            .filter(is_new)
            .map(|one| one.slot.key.clone())
            .collect(),
        node: first_with_new_keys(directory, &all)?,
        msp: has_renewed_ca.then(|| (cas.msp_id.clone(), directory.paths.msp())),
    };
    for one in &all {
        one.install(&cas)?;
        let end = Timestamp::try_from(one.certificate.expires_at())?;
        output::step(format_args!(
            "{}: valid until {end}",
            one.slot.certificate.display()
        ))?;
    }
    if has_renewed_ca {
        install_cas(directory, &slots, &cas)?;
    }
    warn_about_remaining(&slots)?;
    for step in steps {
        output::step(format_args!("next: {step}"))?;
    }
    Ok(renewal)
}

/// Nodes change their keys one at a time, and each update applies to one version of the config.
fn first_with_new_keys(directory: &Directory, all: &[Issued<'_>]) -> Result<Option<NewKeys>, Failure> {
    for (name, address) in directory.nodes()? {
        let new = |ca| {
            let mut own = all.iter().filter(|one| one.slot.profile.name == name);
            own.find(|one| one.has_new_key && one.slot.ca == ca)
                .map(|one| one.certificate.to_pem())
        };
        let keys = NewKeys {
            address,
            tls: new(CaKind::Tls),
            enrolment: new(CaKind::Signing),
        };
        if keys.tls.is_some() || keys.enrolment.is_some() {
            return Ok(Some(keys));
        }
    }
    Ok(None)
}

fn unmatched(slot: &Slot) -> Failure {
    Failure::new(format!("no certificate matches {}", slot.request.display()))
        .hint("have every request signed, and pass all certificates; nothing was changed")
}

/// Repeating an installation succeeds, but passing the wrong files does not.
fn require_any_match(pool: &Pool, slots: &[Slot]) -> Result<(), Failure> {
    for slot in slots {
        if pool.find(&slot.current_keys()?).is_some() {
            return output::step("nothing to install: the installed certificates are the newest");
        }
    }
    Err(Failure::new("no certificate matches a node or user")
        .hint("pass the certificates that were issued for the files in requests"))
}

fn warn_about_remaining(slots: &[Slot]) -> Result<(), Failure> {
    for slot in slots {
        let state = match slot.installed()? {
            None => "is still missing",
            Some(old) if old.expires_at() < SystemTime::now() => "has expired",
            Some(_) if slot.next_key().exists() => "still has its old key",
            Some(_) => continue,
        };
        output::warn(&[format!("{} {state}", slot.certificate.display())]);
    }
    Ok(())
}

fn next_steps(all: &[Issued<'_>], has_renewed_ca: bool) -> Result<Vec<&'static str>, Failure> {
    let mut has_new_node = false;
    let mut has_renewed_node = false;
    let mut has_postponed_key = false;
    for one in all.iter().filter(|one| one.slot.is_node) {
        has_new_node |= one.slot.installed()?.is_none();
        has_renewed_node |= one.slot.installed()?.is_some();
        has_postponed_key |= !one.has_new_key && one.slot.next_key().exists();
    }
    let has_new_key = all.iter().any(|one| one.slot.is_node && one.has_new_key);
    let steps = [
        (
            !all.is_empty() || has_renewed_ca,
            "copy the changed msp and tls directories to the machines that use them",
        ),
        (
            has_new_node,
            "start the new node, and run ordain config update-member",
        ),
        (
            has_new_key,
            "before a node restarts, put its new keys into the channels; ordain config rotate writes the updates for each further node",
        ),
        (
            has_renewed_node || has_renewed_ca,
            "restart the nodes one at a time",
        ),
        (
            has_postponed_key,
            "when the channels are ordering, run this command again to install the new keys",
        ),
    ];
    let steps = steps.into_iter().filter(|(applies, _)| *applies);
    Ok(steps.map(|(_, step)| step).collect())
}

/// Writes the organisation's own MSP last, so that an interrupted run can be repeated.
fn install_cas(directory: &Directory, slots: &[Slot], member: &Member) -> Result<(), Failure> {
    for slot in slots.iter().filter(|slot| slot.ca == CaKind::Signing) {
        if slot.is_handed_over() {
            output::step(directory.ca_delivery_step(slot))?;
        } else {
            write_trust(&slot.holder, member)?;
        }
    }
    write(&directory.paths.tls_ca(), &member.tls_ca[0], PUBLIC_MODE)?;
    write_cas(&directory.paths.msp(), member)
}

fn write_trust(holder: &Path, member: &Member) -> Result<(), Failure> {
    // An admin listener that trusts this file accepts every certificate below it, so it must not have the root.
    write(&holder.join("tls/ca.crt"), &member.tls_ca[0], PUBLIC_MODE)?;
    write_cas(&holder.join("msp"), member)
}

fn ca_folders(msp: &Path, prefix: &str) -> [PathBuf; 2] {
    [ROOTS, INTERMEDIATES].map(|folder| msp.join(format!("{prefix}{folder}")))
}

fn write_cas(msp: &Path, member: &Member) -> Result<(), Failure> {
    for (prefix, chain) in [("", &member.ca), ("tls", &member.tls_ca)] {
        let mut written = Vec::new();
        for (index, pem) in chain.iter().enumerate() {
            let file = msp.join(format!("{prefix}{}", ca_file(chain, index)));
            write(&file, pem, PUBLIC_MODE)?;
            written.push(file);
        }
        for folder in ca_folders(msp, prefix) {
            let mut stale = entries(&folder)?
                .into_iter()
                .filter(|file| !written.contains(file));
            stale.try_for_each(|file| remove(&file))?;
        }
    }
    let roles = node_ous_yaml(&ca_file(&member.ca, 0));
    write(&msp.join("config.yaml"), &roles, PUBLIC_MODE)
}

fn ca_file(chain: &[String], index: usize) -> String {
    if index + 1 == chain.len() {
        format!("{ROOTS}/ca.pem")
    } else {
        format!("{INTERMEDIATES}/ca{index}.pem")
    }
}

/// The parts of a renewal that the channels and nodes must learn.
pub(crate) struct Renewal {
    /// The files of the keys that have received their first certificate.
    pub(crate) new_keys: Vec<PathBuf>,
    pub(crate) node: Option<NewKeys>,
    /// The id and directory of an MSP that has a renewed CA.
    pub(crate) msp: Option<(String, PathBuf)>,
}

/// The PEM certificates for a node's new keys, which may not have reached its machine yet.
pub(crate) struct NewKeys {
    pub(crate) address: Address,
    pub(crate) tls: Option<String>,
    pub(crate) enrolment: Option<String>,
}

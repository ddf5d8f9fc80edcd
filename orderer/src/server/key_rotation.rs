//! Key rotation: finds the channel configs that lack this node's new keys, and switches to new TLS keys without a
//! restart.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use configtx::validator::consenters::has_same_key;
use consensus::Member;
use identity::Certificate;
use node_api::participation::keys::{CertificateKind, ChannelKeys, KeyStatus, TlsCertificates};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::{LOGGER, local_msp};
use crate::api::admin::keys::{KeyError, NodeKeys};
use crate::cluster::Cluster;
use crate::cluster::catchup::Puller;
use crate::config::General;
use crate::multichannel::{ChainSupport, Manager};
use crate::tls::{OwnPair, OwnPairs};

pub(super) struct KeyRotation {
    pub(super) general: General,
    pub(super) own: OwnPairs,
    pub(super) cluster: Arc<Cluster>,
    pub(super) puller: Arc<Puller>,
    pub(super) manager: Weak<Manager>,
}

/// A key pair in use, and its pending replacement on disk.
struct PairOnDisk<'a> {
    in_use: &'a OwnPair,
    pending: Option<Arc<CertifiedKey>>,
    /// The pending certificate in PEM format, or the certificate in use if none is pending.
    newest: String,
}

impl<'a> PairOnDisk<'a> {
    fn read(in_use: &'a OwnPair) -> Result<Self, KeyError> {
        let pending = in_use.pending().map_err(unusable)?;
        let newest = pending.as_ref().and_then(|pair| pair.cert.first().cloned());
        Ok(Self {
            newest: pem(&newest.unwrap_or_else(|| in_use.certificate()))?,
            in_use,
            pending,
        })
    }
}

impl KeyRotation {
    /// Returns the server and client key pairs, or `None` if this node cannot communicate with other orderers.
    fn pairs(&self) -> Result<Option<[PairOnDisk<'_>; 2]>, KeyError> {
        let Some((server, client)) = self.own.for_orderers().zip(self.own.client.as_ref()) else {
            return Ok(None);
        };
        Ok(Some([PairOnDisk::read(server)?, PairOnDisk::read(client)?]))
    }

    /// Returns `None` if the channel does not list this node.
    fn for_channel(
        &self,
        channel: &ChainSupport,
        status: &KeyStatus,
        enrolled: &Certificate,
    ) -> Option<ChannelKeys> {
        let (members, tls) = (channel.members()?, status.tls.as_ref()?);
        let enrolment = Certificate::from_pem(status.enrolment.as_bytes()).ok()?;
        let with_keys = |server: &str, enrolment: &Certificate| {
            members.iter().find(|member| match &member.identity {
                Some(identity) => identity.has_key(enrolment.public_key()),
                None => has_same_key(&member.server_tls_cert, server.as_bytes()),
            })
        };
        let by_key =
            with_keys(&tls.server, &enrolment).or(with_keys(status.server_in_use.as_ref()?, enrolled));
        let member = by_key.or_else(|| self.cluster.at_own_address(&members))?;
        Some(ChannelKeys {
            name: channel.id().to_string(),
            address: member.address(),
            is_matched_by_address: by_key.is_none(),
            outdated: outdated(member, tls, &enrolment),
        })
    }

    /// Warns about a new enrolment certificate, because a reload does not activate it.
    pub(super) fn warn_about_new_enrolment_key(&self) {
        let Some(manager) = self.manager.upgrade() else {
            return;
        };
        let in_use = manager.node().identity.certificate();
        if let Some(file) = new_enrolment_key(&self.general, &manager) {
            tracing::warn!(
                target: LOGGER,
                "{} has a certificate with a different key, which takes effect on the next start: BFT \
                 channels identify this node by the old key; next: ordain config rotate",
                file.display()
            );
        } else if local_msp::own_certificate(&self.general).is_ok_and(|found| found.der() != in_use.der()) {
            tracing::warn!(target: LOGGER, "The enrolment certificate was replaced; restart the node to use it");
        }
    }
}

impl NodeKeys for KeyRotation {
    fn status(&self) -> Result<KeyStatus, KeyError> {
        let manager = self.manager.upgrade().ok_or(KeyError::Stopping)?;
        // A rotation that omits a channel would exclude this node from it.
        if let Some(channel) = manager.channels().values().find(|channel| channel.is_opening()) {
            return Err(KeyError::Starting(channel.id().to_string()));
        }
        let enrolled = manager.node().identity.certificate();
        let has_new_enrolment_key = new_enrolment_key(&self.general, &manager).is_some();
        let mut status = KeyStatus {
            msp_id: self.general.local_msp_id.clone(),
            enrolment: if has_new_enrolment_key {
                // Load the key too: a config must not receive a certificate that the node could not start with.
                local_msp::load(&self.general)
                    .map_err(unusable)?
                    .certificate()
                    .to_pem()
            } else {
                enrolled.to_pem()
            },
            has_new_enrolment_key,
            ..KeyStatus::default()
        };
        if let Some([server, client]) = self.pairs()? {
            status.has_new_tls_key = server.pending.is_some() || client.pending.is_some();
            status.server_in_use = Some(pem(&server.in_use.certificate())?);
            status.tls = Some(TlsCertificates {
                server: server.newest,
                client: client.newest,
            });
        }
        let channels = manager.channels();
        let listing = channels
            .values()
            .filter_map(|channel| self.for_channel(channel, &status, enrolled));
        let mut channels: Vec<_> = listing.collect();
        channels.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(KeyStatus { channels, ..status })
    }

    fn switch_tls(&self, expected: &TlsCertificates) -> Result<(), KeyError> {
        let manager = self.manager.upgrade().ok_or(KeyError::Stopping)?;
        let [server, client] = self.pairs()?.ok_or(KeyError::OtherKeys)?;
        let is_expected =
            |pair: &PairOnDisk<'_>, expected: &str| has_same_key(pair.newest.as_bytes(), expected.as_bytes());
        if !is_expected(&server, &expected.server) || !is_expected(&client, &expected.client) {
            return Err(KeyError::OtherKeys);
        }
        if server.pending.is_none() && client.pending.is_none() {
            return Ok(());
        }
        for pair in [server, client] {
            if let Some(pending) = pair.pending {
                pair.in_use.switch_to(pending);
            }
        }
        self.cluster.use_new_keys();
        self.puller.reconnect();
        manager.node().tls_key_changes.send_replace(());
        tracing::info!(target: LOGGER, "The new TLS keys are in use for connections to other orderers");
        Ok(())
    }
}

/// Returns certificate files whose key is not in use yet. Mismatched files are logged on reload.
pub(super) fn new_key_files(general: &General, own: Option<&OwnPairs>, manager: &Manager) -> Vec<PathBuf> {
    let pairs = own.into_iter();
    let pairs = pairs.flat_map(|own| own.for_orderers().into_iter().chain(&own.client));
    let pending = pairs.filter(|pair| pair.pending().is_ok_and(|pending| pending.is_some()));
    let mut files: Vec<_> = pending.map(|pair| pair.files().certificate.clone()).collect();
    files.dedup();
    files.extend(new_enrolment_key(general, manager));
    files
}

/// Returns the enrolment certificate's file if it has a new key and a channel identifies this node by the key in use.
fn new_enrolment_key(general: &General, manager: &Manager) -> Option<PathBuf> {
    let in_use = manager.node().identity.certificate().public_key();
    let (file, text) = local_msp::certificate(&general.local_msp_dir.join("signcerts")).ok()?;
    let found = Certificate::from_pem(text.as_bytes()).ok()?;
    if found.public_key() == in_use {
        return None;
    }
    let channels = manager.channels();
    let members = channels
        .values()
        .filter_map(|channel| channel.members())
        .flatten();
    let mut identities = members.filter_map(|member| member.identity);
    let is_listed = identities.any(|one| one.has_key(in_use) || one.has_key(found.public_key()));
    is_listed.then_some(file)
}

fn outdated(member: &Member, tls: &TlsCertificates, enrolment: &Certificate) -> Vec<CertificateKind> {
    let identity = member.identity.as_ref();
    let is_current = [
        (
            CertificateKind::Server,
            has_same_key(&member.server_tls_cert, tls.server.as_bytes()),
        ),
        (
            CertificateKind::Client,
            has_same_key(&member.client_tls_cert, tls.client.as_bytes()),
        ),
        (
            CertificateKind::Enrolment,
            identity.is_none_or(|one| one.has_key(enrolment.public_key())),
        ),
    ];
    let outdated = is_current.into_iter().filter(|(_, is_current)| !is_current);
    outdated.map(|(kind, _)| kind).collect()
}

/// Whether two PEM certificates have the same public key.
fn pem(certificate: &CertificateDer<'_>) -> Result<String, KeyError> {
    Ok(Certificate::from_der(certificate).map_err(unusable)?.to_pem())
}

fn unusable(error: impl std::error::Error + Send + Sync + 'static) -> KeyError {
    KeyError::Files(Arc::new(error))
}

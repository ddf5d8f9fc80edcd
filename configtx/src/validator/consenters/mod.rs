//! Verifies the consenter entries of a config against its MSPs (`docs/spec/rules.md` §8.6).
//!
//! Nodes run these checks at intake, and commands run them before writing or submitting a config. The checks must never
//! decide whether a block or a proposal is valid, because other members accept blocks and proposals without running
//! them.

use std::time::SystemTime;

use bytes::Bytes;
use identity::{BrokenRule, Certificate, IdentityError, PublicKey, TlsAuthorities, TlsCertificateError};
use prost::Message as _;
use protos::address::host_port;
use protos::wire::common::Consenter;
use protos::wire::msp::SerializedIdentity;

use crate::address::Address;
use crate::consensus_metadata::{Consenters, ETCDRAFT, consenters_of};
use crate::keys::ORDERER_WRITERS_PATH;
use crate::policy::PolicyError;
use crate::{Bundle, bft, raft};

#[cfg(test)]
mod tests;

/// An invalid consenter entry.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("consenter {}: {problem}", address(entry))]
pub struct Fault {
    pub entry: Consenter,
    pub problem: Problem,
}

/// Why a consenter entry is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    #[error("its MSP ID {msp_id:?} does not match any orderer organisation (the channel has {})", known.join(", "))]
    UnknownMsp { msp_id: String, known: Vec<String> },
    #[error("its enrolment certificate is not valid: {0}")]
    Identity(IdentityError),
    /// Other members would reject the consenter's signatures.
    #[error("its enrolment certificate is not authorised to sign blocks: {0}")]
    NotWriter(PolicyError),
    /// Two entries share a key, which would have two votes but count only once in a block's signatures.
    #[error("it has the same enrolment key as consenter {other}")]
    SharedKey { other: String },
    #[error("its TLS server certificate is not valid in this channel: {0}")]
    ServerTls(TlsCertificateError),
    #[error("its TLS client certificate is not valid in this channel: {0}")]
    ClientTls(TlsCertificateError),
}

/// Why an update is refused.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ConsenterError {
    /// A new or changed entry is invalid.
    #[error(transparent)]
    Invalid(Box<Fault>),
    /// Too few entries would remain valid.
    #[error("only {valid} consenters would be valid, but a quorum requires {quorum}; {first}")]
    NoQuorum {
        valid: usize,
        quorum: usize,
        first: Box<Fault>,
    },
}

/// An update that gives a Raft consenter's ID to another node, which lacks the log that the members rely on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the update changes both the address and the TLS client key of consenter {old}, so the node at {new} would get its \
     Raft ID, which can fork the channel; for another node, remove and add the consenters in separate updates (ordain \
     config replace-consenter); for the same node, change the key and the address in separate updates"
)]
pub struct SharedRaftId {
    old: String,
    new: String,
}

impl Problem {
    /// Whether the problem concerns the enrolment certificate. An invalid TLS certificate in the config may be
    /// harmless, since a node can use a renewed one.
    pub fn is_about_identity(&self) -> bool {
        !matches!(self, Self::ServerTls(_) | Self::ClientTls(_))
    }

    /// Whether the certificate is on a revocation list of its CA.
    pub fn is_revocation(&self) -> bool {
        matches!(
            self,
            Self::Identity(IdentityError::Invalid {
                rule: BrokenRule::Revoked,
                ..
            })
        )
    }
}

impl Fault {
    /// Returns true if both faults concern the same certificate in the same role.
    fn is_same(&self, other: &Self) -> bool {
        let (one, two) = (&self.entry, &other.entry);
        match (&self.problem, &other.problem) {
            (Problem::ServerTls(_), Problem::ServerTls(_)) => one.server_tls_cert == two.server_tls_cert,
            (Problem::ClientTls(_), Problem::ClientTls(_)) => one.client_tls_cert == two.client_tls_cert,
            (first, second) => {
                std::mem::discriminant(first) == std::mem::discriminant(second)
                    && (one.id, &one.msp_id, &one.identity) == (two.id, &two.msp_id, &two.identity)
            }
        }
    }
}

/// Returns the consenters of a Raft or BFT config, or an empty list for other consensus types. Raft entries have no ID,
/// MSP ID or identity.
pub fn entries(config: &Bundle) -> Vec<Consenter> {
    match consenters_of(config.orderer()) {
        Ok(Consenters::Bft(consenters)) => consenters,
        Ok(Consenters::Raft(consenters)) => consenters
            .into_iter()
            .map(|raft| Consenter {
                host: raft.host,
                port: raft.port,
                client_tls_cert: raft.client_tls_cert,
                server_tls_cert: raft.server_tls_cert,
                ..Consenter::default()
            })
            .collect(),
        Ok(Consenters::Solo) | Err(_) => Vec::new(),
    }
}

/// Returns the entry's address as `host:port`.
pub fn address(entry: &Consenter) -> String {
    host_port(&entry.host, entry.port)
}

/// Whether two PEM certificates have the same public key. An unparsable certificate matches only itself.
pub fn has_same_key(one: &[u8], other: &[u8]) -> bool {
    let key = |pem| Some(Certificate::from_pem(pem).ok()?.public_key().clone());
    one == other || key(one).is_some_and(|own| key(other) == Some(own))
}

/// How many consenters a Raft or BFT channel needs in order to make progress.
pub fn quorum(config: &Bundle) -> usize {
    let members = entries(config).len();
    if config.orderer().is_bft() {
        bft::quorum(members)
    } else {
        raft::quorum(members)
    }
}

/// Returns all faults found in the consenter entries of `config`.
pub fn faults(config: &Bundle, now: SystemTime) -> Vec<Fault> {
    let mut faults = identity_faults(config);
    faults.extend(tls_faults(config, now));
    faults
}

/// Returns the faults found in the enrolment certificates of a BFT config.
pub fn identity_faults(config: &Bundle) -> Vec<Fault> {
    let invalid = bft_entries(config).iter().filter_map(|entry| {
        let problem = check_identity(config, &entry.msp_id, &entry.identity).err()?;
        let entry = entry.clone();
        Some(Fault { entry, problem })
    });
    invalid.chain(shared_keys(bft_entries(config))).collect()
}

/// Checks that a node with this enrolment certificate (PEM) may sign the blocks of the channel.
pub fn check_identity(config: &Bundle, msp_id: &str, certificate: &Bytes) -> Result<(), Problem> {
    if orderer_msp_ids(config).all(|known| known != msp_id) {
        return Err(Problem::UnknownMsp {
            msp_id: msp_id.to_owned(),
            known: orderer_msp_ids(config).map(str::to_owned).collect(),
        });
    }
    let serialized = SerializedIdentity {
        mspid: msp_id.to_owned(),
        id_bytes: certificate.clone(),
    };
    let identity = config.identify(&serialized.encode_to_vec());
    let identity = identity.map_err(Problem::Identity)?;
    identity.validate().map_err(Problem::Identity)?;
    let verdict = match config.policy(ORDERER_WRITERS_PATH) {
        Some(writers) => writers.evaluate_identities(&[identity]),
        None => Err(PolicyError::Unknown {
            policy: ORDERER_WRITERS_PATH.to_owned(),
        }),
    };
    verdict.map_err(Problem::NotWriter)
}

/// Checks the entries of `new`, the successor of `old`. Faults already present in `old` are ignored, because they would
/// otherwise block every other update.
///
/// Returns the faults that `new` causes in unchanged entries, for example by a revocation. These faults are allowed
/// while a quorum has valid identities. TLS faults do not count, since a BFT member can use a renewed certificate that
/// is not in its entry.
pub fn check_update(old: &Bundle, new: &Bundle, now: SystemTime) -> Result<Vec<Fault>, ConsenterError> {
    let (before, after) = (faults(old, now), faults(new, now));
    let caused = only_new(&after, &before);
    let unchanged = entries(old);
    if let Some(fault) = caused.iter().find(|fault| !unchanged.contains(&fault.entry)) {
        return Err(ConsenterError::Invalid(Box::new(fault.clone())));
    }
    let harmful = about_identities(after);
    let (valid, needed) = (count_valid(new, &harmful), quorum(new));
    let had_quorum = count_valid(old, &about_identities(before)) >= quorum(old);
    match harmful.into_iter().next() {
        Some(first) if had_quorum && valid < needed => Err(ConsenterError::NoQuorum {
            valid,
            quorum: needed,
            first: Box::new(first),
        }),
        _ => Ok(caused),
    }
}

/// Fails if the update replaces a Raft consenter with another node: one with a different address and client key. All
/// members treat such an update as a certificate rotation, which keeps the Raft ID.
pub fn check_raft_ids(old: &Bundle, new: &Bundle) -> Result<(), SharedRaftId> {
    let is_raft = |config: &Bundle| config.orderer().consensus_type.kind == ETCDRAFT;
    if !is_raft(old) || !is_raft(new) {
        return Ok(());
    }
    let only_in = |config: &Bundle, other: &Bundle| {
        let others = entries(other);
        let mut own = entries(config);
        own.retain(|entry| {
            others
                .iter()
                .all(|other| other.client_tls_cert != entry.client_tls_cert)
        });
        own
    };
    match (&only_in(old, new)[..], &only_in(new, old)[..]) {
        ([removed], [added]) if !is_same_raft_node(removed, added) => Err(SharedRaftId {
            old: address(removed),
            new: address(added),
        }),
        _ => Ok(()),
    }
}

fn is_same_raft_node(one: &Consenter, other: &Consenter) -> bool {
    let parse = |entry: &Consenter| address(entry).parse::<Address>().ok();
    let addresses = parse(one).zip(parse(other));
    addresses.is_some_and(|(one, other)| one.is_same(&other))
        || public_key(&one.client_tls_cert) == public_key(&other.client_tls_cert)
}

/// Returns an entry that shares its enrolment key with another entry in `new` but not in `old`.
pub fn new_shared_key(old: &Bundle, new: &Bundle) -> Option<Fault> {
    let [before, after] = [old, new].map(|config| shared_keys(bft_entries(config)));
    only_new(&after, &before).into_iter().next()
}

/// Counts the entries in `config` that have none of `faults`. Entries whose only fault is a shared key count as one.
pub fn count_valid(config: &Bundle, faults: &[Fault]) -> usize {
    let is_invalid = |entry: &Consenter| {
        let mut own = faults.iter().filter(|fault| fault.entry == *entry);
        own.any(|fault| !matches!(fault.problem, Problem::SharedKey { .. }))
    };
    let valid = entries(config).into_iter().filter(|entry| !is_invalid(entry));
    let keys: Vec<_> = valid.map(|entry| enrolment_key(&entry)).collect();
    let is_first = |index: &usize| keys[*index].is_none() || !keys[..*index].contains(&keys[*index]);
    (0..keys.len()).filter(is_first).count()
}

fn enrolment_key(entry: &Consenter) -> Option<PublicKey> {
    public_key(&entry.identity)
}

fn public_key(pem: &[u8]) -> Option<PublicKey> {
    Some(Certificate::from_pem(pem).ok()?.public_key().clone())
}

fn only_new(after: &[Fault], before: &[Fault]) -> Vec<Fault> {
    let is_new = |fault: &&Fault| !before.iter().any(|known| known.is_same(fault));
    after.iter().filter(is_new).cloned().collect()
}

fn about_identities(mut faults: Vec<Fault>) -> Vec<Fault> {
    faults.retain(|fault| fault.problem.is_about_identity());
    faults
}

fn bft_entries(config: &Bundle) -> &[Consenter] {
    let orderer = config.orderer();
    if orderer.is_bft() {
        &orderer.consenters
    } else {
        &[]
    }
}

fn orderer_msp_ids(config: &Bundle) -> impl Iterator<Item = &str> {
    let organisations = config.orderer().organizations.values();
    organisations.map(|org| org.msp_id.as_str())
}

/// Returns a fault for each BFT entry whose enrolment key another entry also has.
pub fn shared_keys(entries: &[Consenter]) -> Vec<Fault> {
    let keys: Vec<_> = entries.iter().map(enrolment_key).collect();
    let shared = keys.iter().enumerate().filter_map(|(index, key)| {
        let other = (0..keys.len()).find(|other| *other != index && key.is_some() && keys[*other] == *key)?;
        let other = address(&entries[other]);
        Some(Fault {
            entry: entries[index].clone(),
            problem: Problem::SharedKey { other },
        })
    });
    shared.collect()
}

fn tls_faults(config: &Bundle, now: SystemTime) -> Vec<Fault> {
    let all_cas = TlsAuthorities::new(orderer_msp_ids(config).filter_map(|id| config.msps().msp(id)));
    let mut faults = Vec::new();
    for entry in entries(config) {
        // A BFT member's server certificate is verified only against its own organisation's CAs.
        let own = config.msps().msp(&entry.msp_id);
        let own = own.map(|msp| TlsAuthorities::new([msp]));
        let server = own
            .as_ref()
            .unwrap_or(&all_cas)
            .check(&entry.server_tls_cert, now);
        let mut problems: Vec<_> = server.err().map(Problem::ServerTls).into_iter().collect();
        if entry.client_tls_cert != entry.server_tls_cert {
            let client = all_cas.check(&entry.client_tls_cert, now);
            problems.extend(client.err().map(Problem::ClientTls));
        }
        faults.extend(problems.into_iter().map(|problem| Fault {
            entry: entry.clone(),
            problem,
        }));
    }
    faults
}

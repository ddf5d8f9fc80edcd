//! The forms of certificates, revocation lists, MSP settings, policies and encodings that a config update may introduce.
//!
//! A config block cannot be undone, and a peer or orderer that cannot process it halts permanently. Intake therefore
//! accepts only forms that all supported releases and the legacy rules read alike (`docs/spec/rules.md` §8.6). These
//! checks must never decide whether a block or a proposal is valid.
//!
//! | module | checks |
//! |---|---|
//! | `x509` | one certificate or revocation list |
//! | `organization` | the entries of an MSP, also against each other |
//! | `idemix` | an Idemix MSP or signer |
//! | `policies` | the rules of policies, and the names that refer to policies |
//! | `encoding` | the protobuf encoding of values and policies |

mod encoding;
mod idemix;
mod organization;
mod policies;
mod x509;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use identity::principal::{PORTABLE_LEVELS_MAX, PORTABLE_MEMBERS_MAX};
use identity::{
    AnyIdentity, Certificate, CertificateError, Dialect, MspLevel, ReleaseFault, TlsAuthorities, msp,
};
use protos::wire::msp::SerializedIdentity;

use crate::orderer_config::ConsensusState;
use crate::tree::{Content, ROOT};
use crate::validator::consenters;
use crate::{Bundle, keys};

pub use x509::{check_certificate, check_revocation_list, check_root};

/// Fabric v3.1.6 cannot load a config with more groups, values and policies.
const ENTRIES_MAX: usize = 100_000;

/// An entry of a config, or a signer, that is not known to be good.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} of {owner}: {rule}")]
#[non_exhaustive]
pub struct Fault {
    /// The path of a group or of another element, or `consenter HOST:PORT`.
    pub owner: String,
    /// The field, with the index and subject of the entry if it has them: `root_certs[0] (CN=ca)`.
    pub field: String,
    /// The entry as it is stored in the config.
    pub content: Bytes,
    pub rule: Rule,
}

/// The rule that an entry violates.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Rule {
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(
        "it must consist of PEM blocks with the label {0}, without headers, and with lines that end in LF or CRLF; export the file again"
    )]
    Pem(&'static str),
    #[error(
        "its {0} must be strict DER as in RFC 5280, with times in UTC and object identifier arcs below 2^31; have the CA issue it again"
    )]
    Der(&'static str),
    #[error(
        "each URI in its subjectAltName must have a scheme, such as https://www.example.org, and only plain characters in its host; have the CA issue it again with such a URI or a DNS name"
    )]
    Uri,
    #[error(
        "its nameConstraints must have no IP range with host bits (write 192.168.1.0/24, not 192.168.1.1/24) and no quoted mailbox; have the CA issue it again"
    )]
    NameConstraint,
    #[error("its key must be ECDSA, Ed25519, or plain RSA of 1024 to 8192 bits; create another key")]
    Key,
    #[error(
        "it must be signed with ECDSA or RSA over SHA-256, SHA-384 or SHA-512, or with Ed25519, using the standard parameters; have the CA sign it again"
    )]
    SignatureAlgorithm,
    #[error(
        "it has an ML-DSA signature, which Fabric cannot verify before v2.5.17 and v3.1.6; use a CA with an ECDSA key"
    )]
    MlDsaSignature,
    #[error("it has a negative threshold, which Fabric rejects since v3.1.6; use 0 or more")]
    NegativeThreshold,
    #[error(
        "it has a combined principal with more than {PORTABLE_LEVELS_MAX} levels or {PORTABLE_MEMBERS_MAX} members, which no signer satisfies since Fabric v3.1.6; simplify the principal"
    )]
    OversizedPrincipal,
    #[error("its sub-policy is a path; use a plain name, such as Admins")]
    SubPolicy,
    #[error("its sub-policy is the path of a group, which crashes Fabric; use a plain name, such as Admins")]
    SubPolicyIsGroup,
    #[error(
        "an absolute policy path must begin with /Channel/, including the second slash; correct the path"
    )]
    PolicyPath,
    #[error(
        "Fabric rejects a config with more than {ENTRIES_MAX} groups, values and policies since v3.1.6; remove some"
    )]
    TooManyEntries,
    #[error(
        "its policyMappings, policyConstraints and inhibitAnyPolicy must not be critical, because programs built with Go before 1.24 reject them; have the CA issue it without these extensions, or use another CA"
    )]
    CriticalPolicy,
    #[error(
        "a root CA with an ECDSA signature must be self-signed, without SHA-1, and be allowed to sign certificates; put an intermediate CA into intermediatecerts, and its root into cacerts"
    )]
    NotSelfSigned,
    #[error(
        "{0} requires the channel capability V3_0, because Fabric v2.5 cannot read it; upgrade all nodes and enable the capability first"
    )]
    NeedsV3(&'static str),
    #[error(
        "only a node's local MSP may have this field, because every peer would need its private key; remove it"
    )]
    SigningIdentity,
    #[error("the signature hash family must be SHA2 or SHA3, or else no signature verifies")]
    HashFamily,
    #[error(
        "it must be identical to the definition of the same MSP ID in {other}; change both in one update"
    )]
    SecondDefinition { other: String },
    #[error(
        "it has a protobuf field that is malformed, has the wrong wire type or is nested too deeply; encode it again"
    )]
    Encoding,
    #[error("it has the unknown protobuf field {0}; remove the field")]
    UnknownField(u32),
    #[error("Fabric v3.1.6 rejects it ({0}); replace it")]
    Idemix(identity::IdemixError),
    #[error(
        "Fabric v3.1.5 rejects an Idemix organisation on a channel with the capability V3_0; remove the organisation, or use V2_0"
    )]
    IdemixWithV3,
    /// The entry is well formed, but is invalid for some nodes in combination with the other entries.
    #[error("{nodes} reject it ({reason}); replace or remove it")]
    Rejected { nodes: &'static str, reason: String },
}

impl Rule {
    /// Whether the newest Fabric releases are known to reject a config with this fault, or the updates that rely on it.
    pub fn stops_new_releases(&self) -> bool {
        use ReleaseFault::{DistrustedKey, MappedAddress};
        matches!(
            self,
            Self::Certificate(CertificateError::Release(MappedAddress | DistrustedKey))
                | Self::NotSelfSigned
                | Self::SigningIdentity
                | Self::NegativeThreshold
                | Self::OversizedPrincipal
                | Self::SubPolicyIsGroup
                | Self::TooManyEntries
                | Self::Idemix(_)
        )
    }

    fn rejected((dialect, reason): (Dialect, impl Display)) -> Self {
        Self::Rejected {
            nodes: dialect.nodes(),
            reason: reason.to_string(),
        }
    }
}

fn require(condition: bool, rule: Rule) -> Result<(), Rule> {
    if condition { Ok(()) } else { Err(rule) }
}

impl Fault {
    fn new(owner: &str, field: &str, content: &Bytes, rule: Rule) -> Self {
        let subject = Certificate::from_pem(content).map(|found| format!(" ({})", found.subject()));
        Self {
            owner: owner.to_owned(),
            field: format!("{field}{}", subject.unwrap_or_default()),
            content: content.clone(),
            rule,
        }
    }

    /// Identifies the fault across configs, in which its entry may have another index or owner.
    fn key(&self) -> (String, Bytes, String) {
        let list = self.field.split('[').next().unwrap_or_default();
        (list.to_owned(), self.content.clone(), self.rule.to_string())
    }
}

/// Returns the faults in all entries of `config`.
pub fn faults(config: &Bundle) -> Vec<Fault> {
    faults_in_difference(config, None)
}

/// Returns the faults that `new` has and `current` does not have.
pub fn new_faults(current: &Bundle, new: &Bundle) -> Vec<Fault> {
    let mut found = faults_in_difference(new, Some(current));
    if !found.is_empty() {
        let existing: BTreeSet<_> = faults(current).iter().map(Fault::key).collect();
        found.retain(|fault| !existing.contains(&fault.key()));
    }
    found
}

/// Checks the signer of a config update, given as a serialized identity. Does not check its authorisation. A signer
/// that `current` cannot deserialize passes, because its signature does not count.
pub fn check_signer(current: &Bundle, creator: &[u8]) -> Result<(), Fault> {
    let (Ok(signer), Ok(named)) = (current.msps().any_identity(creator), msp::decode(creator)) else {
        return Ok(());
    };
    let check = || {
        encoding::check_types::<SerializedIdentity>(creator)?;
        let AnyIdentity::X509(signer) = &signer else {
            return idemix::check_signer(&named.id_bytes);
        };
        // A listed administrator is an existing entry.
        if !signer.is_listed_admin() {
            match check_certificate(&named.id_bytes) {
                // So is an ML-DSA CA, and every release that loads it verifies its signatures.
                Err(Rule::MlDsaSignature) if signer.validate().is_ok() => {}
                result => result?,
            }
        }
        signer.dissent().map(Rule::rejected).map_or(Ok(()), Err)
    };
    check().map_err(|rule| Fault::new(&format!("MSP {}", named.mspid), "signer", &named.id_bytes, rule))
}

/// Skips the values and policies that have the same content and meaning in `before`.
fn faults_in_difference(config: &Bundle, before: Option<&Bundle>) -> Vec<Fault> {
    let level = config.capabilities().msp_level();
    let before = before.filter(|before| before.capabilities().msp_level() == level);
    let mut faults = Vec::new();
    for (key, element) in config.tree().iter() {
        let (owner, name) = key.path.rsplit_once('/').unwrap_or_default();
        let mut report = Report {
            owner,
            faults: &mut faults,
        };
        policies::check(config, key, element, &mut report);
        let old = before.and_then(|before| before.tree().get(key));
        if old.is_some_and(|old| old.content == element.content) {
            continue;
        }
        match &element.content {
            Content::Value(value) if name == keys::MSP => organization::check(config, value, &mut report),
            Content::Value(value) => {
                encoding::check_value(name, value, &mut report);
                // A migration to BFT is allowed without the capability, with a warning. The maintenance checks refuse
                // this change in an update that ends maintenance, with a text that tools expect.
                let in_maintenance =
                    |one: &Bundle| one.orderer().consensus_type.state == ConsensusState::Maintenance;
                let is_for_bft =
                    config.orderer().is_bft() || in_maintenance(config) || before.is_some_and(in_maintenance);
                if name == keys::ORDERERS && level < MspLevel::V3_0 && !is_for_bft {
                    report.add(name, &Bytes::new(), Err(Rule::NeedsV3("this value")));
                }
            }
            Content::Policy(Some(policy)) => encoding::check_policy(name, policy, &mut report),
            Content::Policy(None) | Content::Group(_) => {}
        }
    }
    if config.tree().iter().count() > ENTRIES_MAX {
        faults.push(Fault::new(
            &format!("/{ROOT}"),
            "the size",
            &Bytes::new(),
            Rule::TooManyEntries,
        ));
    }
    faults.extend(organization::second_definitions(config));
    check_consenters(config, &mut faults);
    faults
}

/// The consenter's own checks report certificates that do not parse, or are invalid in both dialects.
fn check_consenters(config: &Bundle, faults: &mut Vec<Fault>) {
    let organizations = config.orderer().organizations.values();
    let cas = TlsAuthorities::new(organizations.filter_map(|org| config.msps().msp(&org.msp_id)));
    for entry in consenters::entries(config) {
        let owner = &format!("consenter {}", consenters::address(&entry));
        let mut report = Report { owner, faults };
        for (field, pem) in [
            ("client_tls_cert", &entry.client_tls_cert),
            ("server_tls_cert", &entry.server_tls_cert),
        ] {
            if let Ok(certificate) = Certificate::from_pem(pem) {
                report.add_certificate(field, pem, cas.dissent(&Arc::new(certificate)));
            }
        }
        if let Some(Ok(identity)) = config
            .msps()
            .msp(&entry.msp_id)
            .map(|msp| msp.identity(&entry.identity))
        {
            report.add_certificate("identity", &entry.identity, identity.dissent());
        }
    }
}

/// Collects the faults of one owner.
struct Report<'a> {
    owner: &'a str,
    faults: &'a mut Vec<Fault>,
}

impl Report<'_> {
    fn add(&mut self, field: &str, content: &Bytes, result: Result<(), Rule>) {
        self.faults.extend(
            result
                .err()
                .map(|rule| Fault::new(self.owner, field, content, rule)),
        );
    }

    /// Reports form and validity separately, so that an existing fault of form does not hide a new invalidity.
    fn add_certificate(&mut self, field: &str, pem: &Bytes, dissent: Option<(Dialect, impl Display)>) {
        self.add(field, pem, check_certificate(pem));
        self.add(field, pem, dissent.map(Rule::rejected).map_or(Ok(()), Err));
    }
}

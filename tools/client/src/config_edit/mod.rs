//! Edits to a channel's configuration. Each edit is a function that takes a config and returns the new config.
//!
//! ```text
//! Config ──> batch | organisation | msp | consenter | policy | capability ──> Config
//!                                                     (versions untouched; compute_update sets them)
//! ```
//!
//! | module | changes |
//! |---|---|
//! | [`batch`] | batch size and batch timeout |
//! | [`organisation`] | organisations, their endpoints and anchor peers |
//! | [`msp`] | an organisation's CAs and revocation lists |
//! | [`consenter`], [`bft_consenter`] | the consenters of a raft channel, and of a BFT channel |
//! | [`options`] | options of raft and BFT |
//! | [`policy`] | policies and access lists |
//! | [`settings`] | capabilities, maintenance mode |
//!
//! The functions read no files. They validate only what they change: [`configtx::intake`] checks the update
//! and the resulting config (`docs/spec/rules.md` §8). Groups and values keep their
//! `mod_policy`; new ones get `Admins`, as in genesis blocks (§5).

pub mod batch;
pub mod bft_consenter;
pub mod consenter;
mod consenter_list;
mod group;
pub mod msp;
pub mod options;
pub mod organisation;
pub mod policy;
pub mod settings;
#[cfg(test)]
mod tests;

use configtx::tree::KeyError;

/// Error editing a config. The config is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// The config lacks this group.
    #[error("{path}: this group does not exist")]
    NoGroup {
        /// Path of the group.
        path: String,
    },
    /// The config lacks this value.
    #[error("{path}: this value does not exist")]
    NoValue {
        /// Path of the value.
        path: String,
    },
    /// A value cannot be decoded.
    #[error("cannot decode {path}: {source}")]
    Decode {
        /// Path of the value.
        path: String,
        /// The decoding error.
        source: prost::DecodeError,
    },
    /// The element to add already exists.
    #[error("{path} already exists")]
    Exists {
        /// Path of the element.
        path: String,
    },
    /// An invalid name.
    #[error("{path}: invalid name {name:?}: {reason}")]
    Name {
        /// Path of the group.
        path: String,
        /// The name.
        name: String,
        /// The reason that the name is invalid.
        reason: KeyError,
    },
    /// A path that does not lead to this kind of element.
    #[error("{path:?} is not a valid {what} path; expected a path such as {example}")]
    Path {
        /// The path.
        path: String,
        /// The expected kind of element.
        what: &'static str,
        /// A valid example.
        example: &'static str,
    },
    /// There is no application or orderer organisation with this name.
    #[error("unknown organisation {name}; available organisations: {}", list(known))]
    NoOrganisation {
        /// The requested name.
        name: String,
        /// Paths of the existing organisations.
        known: Vec<String>,
    },
    /// The last organisation of a group cannot be removed, because the group could then never be changed.
    #[error(
        "cannot remove {path}: it is the last organisation in its group, and an empty group can never be modified"
    )]
    LastOrganisation {
        /// Path of the organisation's group.
        path: String,
    },
    /// An organisation with BFT consenters cannot be removed.
    #[error("{path} still has consenters: {}", list(consenters))]
    HasConsenters {
        /// Path of the organisation's group.
        path: String,
        /// The `host:port` address of each consenter.
        consenters: Vec<String>,
    },
    /// The MSP id of an organisation cannot change.
    #[error("{path}: cannot change the MSP id from {is:?} to {given:?}")]
    MspId {
        /// Path of the config value that holds the MSP.
        path: String,
        /// The current id.
        is: String,
        /// The new id.
        given: String,
    },
    /// The MSP does not use X.509 certificates.
    #[error("{path} has MSP type {kind}; only 0 (X.509) can be changed")]
    MspType {
        /// Path of the config value that holds the MSP.
        path: String,
        /// The configured type.
        kind: i32,
    },
    /// The revocation list cannot be read.
    #[error("{path}: the revocation list is neither PEM (X509 CRL) nor DER")]
    RevocationList {
        /// Path of the config value that holds the MSP.
        path: String,
    },
    /// The revocation list was issued by another CA.
    #[error(
        "{path}: the revocation list is issued by {issuer:?}, but the organisation's CAs are {}",
        list(authorities)
    )]
    ForeignRevocationList {
        /// Path of the config value that holds the MSP.
        path: String,
        /// Issuer of the revocation list.
        issuer: String,
        /// Subjects of the organisation's CAs.
        authorities: Vec<String>,
    },
    /// Only raft and BFT channels have consenters.
    #[error("{path} is {kind:?}; consenters can be edited on etcdraft and BFT channels only")]
    NotRaft {
        /// Path of the config value that holds the consensus type.
        path: String,
        /// The configured type.
        kind: String,
    },
    /// Only consenters of BFT channels have an enrolment certificate in the config.
    #[error("{path} is {kind:?}; consenter identities apply only to BFT channels")]
    NotBft {
        /// Path of the config value that holds the consensus type.
        path: String,
        /// The configured type.
        kind: String,
    },
    /// The enrolment certificate of a BFT consenter is missing or unacceptable.
    #[error("{path}: invalid enrolment certificate for {address}: {reason}")]
    Enrolment {
        /// Path of the config value that holds the consenters.
        path: String,
        /// Address of the consenter.
        address: String,
        /// The reason for the rejection.
        reason: String,
    },
    /// Only solo channels can be converted to raft.
    #[error("{path} is {kind:?}; only solo channels can be migrated to etcdraft")]
    NotSolo {
        /// Path of the config value that holds the consensus type.
        path: String,
        /// The configured type.
        kind: String,
    },
    /// No consenter has this address.
    #[error("{path}: {address} is not a consenter; current consenters: {}", list(known))]
    NoConsenter {
        /// Path of the config value that holds the consenters.
        path: String,
        /// The requested address.
        address: String,
        /// Addresses of the existing consenters.
        known: Vec<String>,
    },
    /// A consenter with this address already exists.
    #[error("{path}: {address} is already a consenter")]
    IsConsenter {
        /// Path of the config value that holds the consenters.
        path: String,
        /// The address.
        address: String,
    },
    /// No two consenters may share a TLS certificate.
    #[error("{path}: consenter {address} already has this TLS certificate")]
    CertificateTaken {
        /// Path of the config value that holds the consenters.
        path: String,
        /// Address of the consenter that already uses the certificate.
        address: String,
    },
    /// A consenter's TLS certificate is invalid.
    #[error("{path}: invalid TLS certificate for {address}: {source}")]
    Certificate {
        /// Path of the config value that holds the consenters.
        path: String,
        /// Address of the consenter.
        address: String,
        /// The certificate error.
        source: identity::CertificateError,
    },
    /// The last consenter cannot be removed.
    #[error("{path}: cannot remove the last consenter, {address}")]
    LastConsenter {
        /// Path of the config value that holds the consenters.
        path: String,
        /// Address of the consenter.
        address: String,
    },
    /// An unknown capability: nodes of this version would refuse the config.
    #[error("{path}: unknown capability {name}")]
    Capability {
        /// Path of the config value that holds the capabilities.
        path: String,
        /// The capability.
        name: String,
    },
    /// An option of the consensus type does not exist, or cannot have this value.
    #[error("{path}: {reason}")]
    Options {
        /// Path of the config value that holds the options.
        path: String,
        /// The violated rule.
        reason: String,
    },
    /// The batch timeout is not a positive duration.
    #[error("{path}: the batch timeout must be greater than 0")]
    Timeout {
        /// Path of the config value that holds the timeout.
        path: String,
    },
}

fn list(names: &[String]) -> String {
    if names.is_empty() {
        return "none".to_owned();
    }
    names.join(", ")
}

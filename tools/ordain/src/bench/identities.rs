//! Selects the signers: the default identity, all identities, or the identities with the requested key types.

use std::sync::Arc;

use clap::ValueEnum;
use identity::{KeyAlgorithm, SigningIdentity};
use protos::ChannelId;
use sdk::connection_file::{ConnectionFile, ConnectionFileError, IdentityFiles};
use sdk::envelope::EnvelopeSigner;

use super::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum KeyArg {
    /// Ed25519.
    Ed25519,
    /// ECDSA on P-256.
    P256,
}

impl KeyArg {
    fn algorithm(self) -> KeyAlgorithm {
        match self {
            Self::Ed25519 => KeyAlgorithm::Ed25519,
            Self::P256 => KeyAlgorithm::EcdsaP256,
        }
    }
}

/// An identity, with its file paths for error messages.
struct ListedIdentity<'a> {
    files: &'a IdentityFiles,
    identity: Arc<SigningIdentity>,
}

impl ListedIdentity<'_> {
    fn algorithm(&self) -> KeyAlgorithm {
        self.identity.certificate().public_key().algorithm()
    }
}

/// Returns a signer for each channel and identity, in round-robin order.
pub(super) fn signers(
    identities: &[Arc<SigningIdentity>],
    channels: &[String],
) -> Result<Vec<EnvelopeSigner>, Failure> {
    let mut signers = Vec::new();
    for identity in identities {
        for channel in channels {
            signers.push(EnvelopeSigner::new(identity.clone(), parse(channel)?));
        }
    }
    Ok(signers)
}

fn parse(channel: &str) -> Result<ChannelId, Failure> {
    ChannelId::parse(channel).map_err(|error| Failure::usage(format!("channel {channel:?}: {error}")))
}

/// Returns the identities with the requested key types, or the connection file's default identity if `keys` is empty.
pub(super) fn chosen(
    connection: &ConnectionFile,
    keys: &[KeyArg],
) -> Result<Vec<Arc<SigningIdentity>>, Failure> {
    if keys.is_empty() {
        return Ok(vec![Arc::new(connection.signing_identity()?)]);
    }
    let listed = load(connection)?;
    let with_key = |key: &KeyArg| {
        let fits = listed.iter().find(|listed| listed.algorithm() == key.algorithm());
        fits.map(|listed| listed.identity.clone())
            .ok_or_else(|| no_such_key(*key, &listed))
    };
    keys.iter().map(with_key).collect()
}

pub(super) fn all(connection: &ConnectionFile) -> Result<Vec<Arc<SigningIdentity>>, Failure> {
    let listed = load(connection)?;
    Ok(listed.into_iter().map(|listed| listed.identity).collect())
}

fn load(connection: &ConnectionFile) -> Result<Vec<ListedIdentity<'_>>, ConnectionFileError> {
    let files = std::iter::once(&connection.identity).chain(&connection.identities);
    let listed = files.map(|files| {
        let identity = Arc::new(files.load()?);
        Ok(ListedIdentity { files, identity })
    });
    listed.collect()
}

fn no_such_key(key: KeyArg, listed: &[ListedIdentity<'_>]) -> Failure {
    let available = listed.iter().map(|listed| {
        let IdentityFiles { msp_id, msp } = listed.files;
        format!("{:?} of {msp_id} in {}", listed.algorithm(), msp.display())
    });
    let available = available.collect::<Vec<_>>().join(", ");
    Failure::usage(format!(
        "no identity has a key of type {:?}; available: {available}",
        key.algorithm()
    ))
    .hint(
        "specify an identity of that type with --msp and --msp-id, or list it under \"identities\" in the \
         connection file (orderer quickstart creates both types in a new directory)",
    )
}

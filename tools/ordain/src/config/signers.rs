//! `--sign-as`: the identities that sign an update.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use client::{administrators, msp_folder};
use configtx::Bundle;
use identity::SigningIdentity;
use sdk::connection_file::ConnectionFile;

use crate::Failure;
use crate::lookup::administrators::associated;
use crate::lookup::session::Session;

/// An identity on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SignAs {
    /// `MSPID=DIR`
    Named { msp_id: String, folder: PathBuf },
    /// A connection file, or an MSP folder whose MSP id is looked up in the channel.
    Path(PathBuf),
}

impl FromStr for SignAs {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        // A path with = in it can be written as MSPID=PATH.
        Ok(match text.split_once('=') {
            Some((msp_id, folder)) if !msp_id.contains('/') => Self::Named {
                msp_id: msp_id.to_owned(),
                folder: folder.into(),
            },
            _ => Self::Path(text.into()),
        })
    }
}

impl SignAs {
    /// Whether the MSP id must be looked up in a config.
    pub(super) fn needs_config(&self) -> bool {
        matches!(self, Self::Path(path) if path.is_dir())
    }

    pub(super) fn load(&self, channel: Option<&Bundle>) -> Result<SigningIdentity, Failure> {
        match self {
            Self::Named { msp_id, folder } => Ok(msp_folder::signing_identity(folder, msp_id)?),
            Self::Path(path) if path.is_file() => Ok(ConnectionFile::read(path)?.signing_identity()?),
            Self::Path(path) => find_owner(path, channel),
        }
    }
}

/// Finds the organisation whose CA issued the certificate.
fn find_owner(folder: &Path, channel: Option<&Bundle>) -> Result<SigningIdentity, Failure> {
    let Some(bundle) = channel else {
        return Err(
            Failure::usage(format!("the MSP id of {} is not known", folder.display()))
                .hint("specify the identity as MSPID=DIR, or pass a connection file for the channel with -c"),
        );
    };
    let expected = administrators::manifest_entry(folder).map(|entry| entry.msp_id);
    let mut owners = BTreeMap::new();
    for msp in bundle.msps().msps() {
        let identity = msp_folder::signing_identity(folder, msp.name())?;
        let read = bundle.identify(identity.serialized());
        if read.is_ok_and(|read| read.validate().is_ok()) {
            owners.insert(msp.name(), identity);
        }
    }
    if let Some(identity) = expected.and_then(|msp_id| owners.remove(msp_id.as_str())) {
        return Ok(identity);
    }
    // Any organisation can list another's CA as its own.
    if owners.len() > 1 {
        let names: Vec<_> = owners.into_keys().collect();
        let text = format!(
            "the certificate in {} is valid for {}",
            folder.display(),
            names.join(" and ")
        );
        return Err(Failure::new(text).hint("specify its MSP id: --sign-as MSPID=DIR"));
    }
    owners.into_values().next().ok_or_else(|| {
        Failure::new(format!(
            "the certificate in {0} was not issued by any organisation of channel {1}",
            folder.display(),
            bundle.channel_id()
        ))
        .hint("to sign for an organisation anyway, specify its MSP id: --sign-as MSPID=DIR")
    })
}

/// Signs with the `--sign-as` identities. If there are none, signs with the session's identity and with each of the
/// connection file's administrators whose signature is still needed.
pub(super) fn sign_as(
    update: &mut UpdateEnvelope,
    named: &[SignAs],
    session: &Session,
    current: &Bundle,
) -> Result<(), Failure> {
    if !named.is_empty() {
        let identities = named.iter().map(|one| one.load(Some(current)).map(Arc::new));
        return sign(update, &identities.collect::<Result<Vec<_>, _>>()?);
    }
    sign(update, std::slice::from_ref(&session.identity))?;
    match &session.origin {
        Some(file) => add_administrators(update, file, current),
        None => Ok(()),
    }
}

/// Loads the administrators associated with `file` on demand. An administrator's directory may lack the key.
pub(super) fn load_administrators(
    file: &ConnectionFile,
    current: Option<&Bundle>,
) -> impl Iterator<Item = SigningIdentity> + use<> {
    associated(file, current)
        .into_iter()
        .filter_map(|files| files.load().ok())
}

/// Signs with each administrator associated with `file` whose signature the update needs.
pub(super) fn add_administrators(
    update: &mut UpdateEnvelope,
    file: &ConnectionFile,
    current: &Bundle,
) -> Result<(), Failure> {
    // `None` if the update is complete or does not apply to the config; the caller reports the latter.
    let missing = |update: &UpdateEnvelope| {
        let explained = ExplainedUpdate::new(current, update).ok()?;
        (!explained.explanation.is_allowed()).then(|| explained.missing())
    };
    if missing(update).is_none() {
        return Ok(());
    }
    for identity in load_administrators(file, Some(current)) {
        let mut signed = update.clone();
        signed.try_sign(&identity, rand::random())?;
        if missing(&signed) != missing(update) {
            *update = signed;
        }
    }
    Ok(())
}

/// Adds the signature of each identity that has not signed yet.
pub(super) fn sign(update: &mut UpdateEnvelope, identities: &[Arc<SigningIdentity>]) -> Result<(), Failure> {
    for identity in identities {
        if update.is_signed_by(identity) {
            cli::note!(
                "{} ({}) has already signed",
                identity.msp_id(),
                identity.certificate().common_name()
            );
        } else {
            update.try_sign(identity, rand::random())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn msp_id_is_parsed_before_equals_sign() {
        let named = SignAs::Named {
            msp_id: "Org1MSP".into(),
            folder: "a=b/msp".into(),
        };
        assert_eq!("Org1MSP=a=b/msp".parse(), Ok(named));
        assert_eq!("./a=b/msp".parse(), Ok(SignAs::Path("./a=b/msp".into())));
        assert_eq!(
            "connection.json".parse(),
            Ok(SignAs::Path("connection.json".into()))
        );
    }
}

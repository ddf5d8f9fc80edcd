//! Reads MSP folders (`docs/spec/tools.md` §2.5), for verification or for signing.

mod config_yaml;
mod revocations;

use std::path::Path;

use bytes::Bytes;
use identity::IDEMIX_MSP;
use prost::Message as _;
use protos::wire::msp::{FabricCryptoConfig, FabricMspConfig, IdemixMspConfig, MspConfig};

use crate::config_change::certificate;
use crate::crypto::revocation::RevocationList;
pub(crate) use revocations::{remove_revoked_admins, split_lists, without_admins};
pub use sdk::msp_folder::signing_identity;
use sdk::msp_folder::{MspFolderError, files};

/// The content of an MSP folder for verification.
#[derive(Clone, Debug)]
pub struct MspFolder {
    /// The settings.
    pub settings: FabricMspConfig,
    /// Warnings about skipped files.
    pub warnings: Vec<String>,
}

impl MspFolder {
    /// Reads `folder` as the MSP `msp_id`, ignoring private keys and revoked administrators.
    pub fn read(folder: &Path, msp_id: &str) -> Result<Self, MspFolderError> {
        let mut warnings = Vec::new();
        let mut take = |name: &str| pem_files(&folder.join(name), &mut warnings);
        let mut settings = FabricMspConfig {
            name: msp_id.to_owned(),
            root_certs: take("cacerts")?,
            intermediate_certs: take("intermediatecerts")?,
            admins: take("admincerts")?,
            revocation_list: take("crls")?.iter().flat_map(split_lists).collect(),
            tls_root_certs: take("tlscacerts")?,
            crypto_config: Some(crypto_config()),
            ..FabricMspConfig::default()
        };
        if settings.root_certs.is_empty() {
            return Err(MspFolderError::NoAuthority {
                path: folder.join("cacerts"),
            });
        }
        if !settings.tls_root_certs.is_empty() {
            settings.tls_intermediate_certs = take("tlsintermediatecerts")?;
        }
        config_yaml::apply(folder, &mut settings, &mut warnings)?;
        for admin in remove_revoked_admins(&mut settings) {
            let name = certificate::name(&admin);
            warnings.push(format!("skipping {name} in admincerts: it is revoked"));
        }
        Ok(Self { settings, warnings })
    }

    /// Returns the MSP as it appears in a channel's config.
    pub fn to_wire(&self) -> MspConfig {
        MspConfig {
            r#type: 0,
            config: self.settings.encode_to_vec().into(),
        }
    }

    /// Whether certificates encode roles, which lets policies distinguish clients from peers.
    pub fn has_node_ous(&self) -> bool {
        self.settings.fabric_node_ous.is_some()
    }
}

pub(crate) fn crypto_config() -> FabricCryptoConfig {
    FabricCryptoConfig {
        signature_hash_family: "SHA2".to_owned(),
        identity_identifier_hash_function: "SHA256".to_owned(),
    }
}

/// Reads the public keys of the Idemix MSP `msp_id` from a folder in the layout of idemixgen. A user's secret in the same folder
/// is ignored, since every member of the channel can read its config.
pub(crate) fn read_idemix(folder: &Path, msp_id: &str) -> Result<MspConfig, MspFolderError> {
    let settings = IdemixMspConfig {
        name: msp_id.to_owned(),
        ipk: read(&folder.join("msp/IssuerPublicKey"))?,
        revocation_pk: read(&folder.join("msp/RevocationPublicKey"))?,
        ..IdemixMspConfig::default()
    };
    Ok(MspConfig {
        r#type: IDEMIX_MSP,
        config: settings.encode_to_vec().into(),
    })
}

/// Returns the content of each file that contains a PEM block. Converts revocation lists in DER to PEM.
fn pem_files(folder: &Path, warnings: &mut Vec<String>) -> Result<Vec<Bytes>, MspFolderError> {
    let mut found = Vec::new();
    for path in files(folder)? {
        let content = read(&path)?;
        if pem::parse(&content).is_ok() {
            found.push(content);
        } else if folder.ends_with("crls")
            && let Some(list) = RevocationList::parse(content.into())
        {
            found.push(list.to_pem().into());
        } else {
            warnings.push(format!("skipping {}: no PEM block found", path.display()));
        }
    }
    Ok(found)
}

fn read(path: &Path) -> Result<Bytes, MspFolderError> {
    input::file::read_text_or_binary(path)
        .map(Bytes::from)
        .map_err(|source| MspFolderError::Read {
            path: path.to_owned(),
            source,
        })
}

//! The connection file, which contains all settings that a command needs to reach a channel.
//!
//! ```json
//! {
//!   "channel": "quickstart",
//!   "genesis": "genesis.block",
//!   "identity": { "msp_id": "Org1MSP", "msp": "crypto/.../User1@org1.example.com/msp" },
//!   "tls": { "ca": "crypto/.../tlsca.pem", "certificate": "client.crt", "key": "client.key" },
//!   "admin_tls": { "ca": "crypto/.../tlsca.pem", "certificate": "client.crt", "key": "client.key" },
//!   "operations_tls": { "ca": "crypto/.../tlsca.pem", "certificate": "client.crt", "key": "client.key" },
//!   "orderers": [ { "address": "localhost:7050", "admin": "localhost:7053", "operations": "localhost:8443" } ]
//! }
//! ```
//!
//! Paths are relative to the file's directory. `genesis`, `tls`, `admin_tls`, `operations_tls`, `admin` and
//! `operations` are optional, as are `certificate` with `key`, and `server_name`, within a TLS section. Additional
//! `identities` may be listed, for example with another key type; the commands that use them document this.
//!
//! [`ConnectionFile::read`] also accepts Fabric's [connection profiles](crate::connection_profile).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use identity::{Certificate, SigningIdentity};
use protos::{BlockNumber, ChannelId, SealedBlock};
use serde::{Deserialize, Serialize};

use crate::connection::{AddressError, Target};
use crate::connection_profile::{ConnectionProfile, ProfileError};
use crate::envelope::EnvelopeSigner;
use crate::msp_folder::{self, MspFolderError};
#[cfg(feature = "admin")]
use crate::participation::{AdminClient, AdminError};
use crate::tls::expiry::{ExpiringCertificate, Role};
use crate::tls::{ClientCertificate, ClientTls, TlsError};

/// Addresses, identities and TLS files for a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConnectionFile {
    /// Name of the channel.
    pub channel: String,
    /// Path of the genesis block, which is the starting point for block verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub genesis: Option<PathBuf>,
    /// The signing identity.
    pub identity: IdentityFiles,
    /// Additional identities, for commands that support them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub identities: Vec<IdentityFiles>,
    /// TLS files for broadcast and deliver, or `None` for plaintext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsFiles>,
    /// TLS files for the admin listener, or `None` for plaintext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_tls: Option<TlsFiles>,
    /// TLS files for the operations listener, or `None` for plaintext.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operations_tls: Option<TlsFiles>,
    /// The orderers, in order of preference.
    pub orderers: Vec<OrdererAddresses>,
}

/// The location of an identity's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IdentityFiles {
    /// MSP id of the organisation.
    pub msp_id: String,
    /// MSP folder with `signcerts` and `keystore`, or a connection profile with a user.
    pub msp: PathBuf,
}

/// PEM files for TLS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsFiles {
    /// The trusted CAs, or a connection profile that has them.
    pub ca: PathBuf,
    /// The client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// The key of the client certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// The name expected in the server's certificate, instead of the host in the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_name: Option<String>,
}

/// Addresses of an orderer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrdererAddresses {
    /// The address for broadcast and deliver.
    pub address: String,
    /// The address of the channel participation API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<String>,
    /// The address of the health, readiness and version endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operations: Option<String>,
}

/// An error in a connection file, or in a file that it references.
#[derive(Debug, thiserror::Error)]
pub enum ConnectionFileError {
    /// A file cannot be read or written, or a connection profile is unusable: see [`ProfileError::find`].
    #[error("cannot {} {}: {source}", operation(source), path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The file is not valid JSON, or has unexpected fields.
    #[error("{} cannot be parsed: {source}", path.display())]
    Parse {
        /// The file.
        path: PathBuf,
        /// The parser's error.
        source: serde_json::Error,
    },
    /// The channel's name is invalid.
    #[error("channel {name:?}: {source}")]
    Channel {
        /// The name.
        name: String,
        /// The cause of the error.
        source: protos::id::ChannelIdError,
    },
    /// No orderer is specified, or no orderer has an admin address.
    #[error("no {0} is specified")]
    NoAddress(&'static str),
    /// A certificate was specified without its key, or a key without its certificate.
    #[error("a TLS client certificate and its key must be specified together")]
    HalfPair,
    /// An address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// TLS files are invalid.
    #[error("{}: {source}", path.display())]
    Tls {
        /// The client certificate file if the error concerns that certificate or its key, otherwise the CA file.
        path: PathBuf,
        /// The cause of the error.
        source: TlsError,
    },
    /// The identity is invalid.
    #[error(transparent)]
    Identity(#[from] MspFolderError),
    /// The admin client cannot be created.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Admin(#[from] AdminError),
}

fn operation(error: &io::Error) -> &'static str {
    match ProfileError::find(error) {
        Some(_) => "use the connection profile",
        None => "access",
    }
}

pub(crate) fn io_error(path: &Path) -> impl FnOnce(io::Error) -> ConnectionFileError {
    let path = path.to_owned();
    move |source| ConnectionFileError::Io { path, source }
}

/// Reads a connection file or a profile. The limit allows for the inline certificates of thousands of nodes.
pub(crate) fn read_limited(path: &Path) -> io::Result<String> {
    const BYTES_MAX: u64 = 4 << 20;
    input::text::decode(&input::file::read_at_most(path, BYTES_MAX)?)
}

impl ConnectionFile {
    /// Reads `path`, and makes relative paths in it relative to the working directory.
    pub fn read(path: &Path) -> Result<Self, ConnectionFileError> {
        let text = read_limited(path).map_err(io_error(path))?;
        if let Some(profile) = ConnectionProfile::parse(path, &text)? {
            return profile.connection_file(None);
        }
        let mut file: Self = input::json::parse(&text).map_err(|source| ConnectionFileError::Parse {
            path: path.to_owned(),
            source,
        })?;
        let folder = path.parent().unwrap_or(Path::new(""));
        file.paths().for_each(|path| *path = folder.join(&*path));
        Ok(file)
    }

    /// Writes the file. Paths inside its folder become relative, so that the folder can be moved.
    pub fn write(&self, path: &Path) -> Result<(), ConnectionFileError> {
        fs::write(path, self.to_json(path)?).map_err(io_error(path))
    }

    /// Returns the text that [`write`](Self::write) puts into `path`. Not part of the API.
    #[doc(hidden)]
    pub fn to_json(&self, path: &Path) -> Result<String, ConnectionFileError> {
        let folder = path.parent().unwrap_or(Path::new(""));
        let mut file = self.clone();
        file.paths().for_each(|inner| {
            if let Ok(relative) = inner.strip_prefix(folder) {
                *inner = relative.to_owned();
            }
        });
        let text = serde_json::to_string_pretty(&file).map_err(|source| ConnectionFileError::Parse {
            path: path.to_owned(),
            source,
        })?;
        Ok(text + "\n")
    }

    fn paths(&mut self) -> impl Iterator<Item = &mut PathBuf> {
        let tls = [&mut self.tls, &mut self.admin_tls, &mut self.operations_tls];
        let tls = tls.into_iter().flatten();
        let tls_paths = tls.flat_map(|files| {
            std::iter::once(&mut files.ca)
                .chain(files.certificate.as_mut())
                .chain(files.key.as_mut())
        });
        std::iter::once(&mut self.identity)
            .chain(&mut self.identities)
            .map(|identity| &mut identity.msp)
            .chain(self.genesis.as_mut())
            .chain(tls_paths)
    }

    /// Returns these settings for any channel of the same orderers. Another channel's genesis block is `CHANNEL.block`
    /// in the directory of [`genesis`](Self::genesis), if that file has block 0 of the channel.
    #[must_use]
    pub fn for_channel(&self, channel: &str) -> Self {
        if channel == self.channel {
            return self.clone();
        }
        let saved = self
            .genesis
            .as_ref()
            .map(|path| path.with_file_name(format!("{channel}.block")));
        Self {
            channel: channel.to_owned(),
            genesis: saved.filter(|path| channel_of_genesis(path).is_some_and(|name| name == channel)),
            ..self.clone()
        }
    }

    /// Returns the validated channel name.
    pub fn channel_id(&self) -> Result<ChannelId, ConnectionFileError> {
        ChannelId::parse(&self.channel).map_err(|source| ConnectionFileError::Channel {
            name: self.channel.clone(),
            source,
        })
    }

    /// Loads the identity.
    pub fn signing_identity(&self) -> Result<SigningIdentity, ConnectionFileError> {
        self.identity.load()
    }

    /// Loads the identity and returns a signer for the channel.
    pub fn signer(&self) -> Result<EnvelopeSigner, ConnectionFileError> {
        let identity = Arc::new(self.signing_identity()?);
        Ok(EnvelopeSigner::new(identity, self.channel_id()?))
    }

    /// Returns all orderers in order. Fails if there are none.
    pub fn targets(&self) -> Result<Vec<Target>, ConnectionFileError> {
        let tls = load_tls(self.tls.as_ref())?;
        if self.orderers.is_empty() {
            return Err(ConnectionFileError::NoAddress("orderer address"));
        }
        let files = self.tls.as_ref();
        let server_name = files.and_then(|files| files.server_name.as_deref());
        let profile = files.and_then(|files| ConnectionProfile::read(&files.ca));
        let target = |orderer: &OrdererAddresses| {
            let address = orderer.address.parse()?;
            let tls = match (&profile, tls.clone()) {
                (Some(profile), Some(shared)) => profile.node_tls(&address, shared, server_name)?,
                (_, tls) => tls,
            };
            Ok(Target { address, tls })
        };
        self.orderers.iter().map(target).collect()
    }

    /// Lists the readable certificates that the file refers to. Not part of the API.
    #[doc(hidden)]
    pub fn certificates(&self) -> Vec<ExpiringCertificate> {
        let identities = std::iter::once(&self.identity).chain(&self.identities);
        let identities = identities.filter_map(|files| files.describe(&files.certificate()?));
        let tls = [&self.tls, &self.admin_tls, &self.operations_tls]
            .into_iter()
            .flatten();
        let tls = tls.filter_map(|files| Some(files.describe(&files.load().ok()?)));
        identities.chain(tls.flatten()).collect()
    }

    /// Returns a client for each orderer with an admin address. Fails if there are none.
    #[cfg(feature = "admin")]
    pub fn admins(&self) -> Result<Vec<AdminClient>, ConnectionFileError> {
        let tls = load_tls(self.admin_tls.as_ref())?;
        let addresses = self.orderers.iter().filter_map(|orderer| orderer.admin.as_ref());
        let clients = addresses
            .map(|address| Ok(AdminClient::new(&address.parse()?, tls.as_ref())?))
            .collect::<Result<Vec<_>, ConnectionFileError>>()?;
        if clients.is_empty() {
            return Err(ConnectionFileError::NoAddress("admin address"));
        }
        Ok(clients)
    }
}

fn channel_of_genesis(path: &Path) -> Option<String> {
    let block = SealedBlock::from_bytes(input::file::read(path).ok()?.into()).ok()?;
    crate::history::channel_of(&block).filter(|_| block.number() == BlockNumber::GENESIS)
}

fn load_tls(files: Option<&TlsFiles>) -> Result<Option<ClientTls>, ConnectionFileError> {
    files.map(TlsFiles::load).transpose()
}

impl IdentityFiles {
    /// Reads only the certificate, which needs no HSM.
    pub(crate) fn certificate(&self) -> Option<Certificate> {
        let pem = msp_folder::first_certificate(&self.msp.join("signcerts")).ok()?;
        Certificate::from_pem(pem.as_bytes()).ok()
    }

    pub(crate) fn describe(&self, loaded: &Certificate) -> Option<ExpiringCertificate> {
        ExpiringCertificate::from_der(
            Role::Enrollment,
            format!("in {}", self.msp.display()),
            loaded.der(),
        )
    }

    /// Reads the identity.
    pub fn load(&self) -> Result<SigningIdentity, ConnectionFileError> {
        match ConnectionProfile::read(&self.msp) {
            Some(profile) => profile.signing_identity(&self.msp_id),
            None => Ok(msp_folder::signing_identity(&self.msp, &self.msp_id)?),
        }
    }
}

impl TlsFiles {
    pub(crate) fn describe(&self, loaded: &ClientTls) -> Vec<ExpiringCertificate> {
        loaded.certificates(&self.ca, self.certificate.as_ref().unwrap_or(&self.ca))
    }

    /// Reads the certificates and keys.
    pub fn load(&self) -> Result<ClientTls, ConnectionFileError> {
        let read = |path: &Path| input::file::read_text_or_binary(path).map_err(io_error(path));
        let profile = ConnectionProfile::read(&self.ca);
        let pair = match (&self.certificate, &self.key, &profile) {
            (Some(certificate), Some(key), _) => Some((read(certificate)?, read(key)?)),
            (None, None, Some(profile)) => profile.tls_client()?,
            (None, None, None) => None,
            _ => return Err(ConnectionFileError::HalfPair),
        };
        let client = pair
            .as_ref()
            .map(|(certificate, key)| ClientCertificate { certificate, key });
        let failed = |source| {
            let is_client = matches!(
                source,
                TlsError::Certificate(_) | TlsError::Key(_) | TlsError::Pair(_)
            );
            let path = self.certificate.as_ref().filter(|_| is_client);
            ConnectionFileError::Tls {
                path: path.unwrap_or(&self.ca).clone(),
                source,
            }
        };
        let cas = profile.map_or_else(|| read(&self.ca), |profile| profile.tls_cas())?;
        let tls = ClientTls::new(&cas, client).map_err(failed)?;
        match &self.server_name {
            Some(name) => tls.with_server_name(name).map_err(failed),
            None => Ok(tls),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(folder: &Path) -> ConnectionFile {
        ConnectionFile {
            channel: "quickstart".into(),
            genesis: Some(folder.join("genesis.block")),
            identity: IdentityFiles {
                msp_id: "Org1MSP".into(),
                msp: "/elsewhere/msp".into(),
            },
            identities: vec![IdentityFiles {
                msp_id: "Org1MSP".into(),
                msp: folder.join("second"),
            }],
            tls: Some(TlsFiles {
                ca: folder.join("ca.pem"),
                certificate: None,
                key: None,
                server_name: None,
            }),
            admin_tls: None,
            operations_tls: None,
            orderers: vec![OrdererAddresses {
                address: "localhost:7050".into(),
                ..OrdererAddresses::default()
            }],
        }
    }

    #[test]
    fn written_file_round_trips_and_is_relocatable() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("connection.json");
        sample(folder.path()).write(&path).unwrap();
        assert_eq!(ConnectionFile::read(&path).unwrap(), sample(folder.path()));
        let text = fs::read_to_string(&path).unwrap();
        assert!(
            text.contains(r#""ca": "ca.pem""#)
                && text.contains(r#""msp": "second""#)
                && text.contains("/elsewhere/msp"),
            "{text}"
        );
    }

    #[test]
    fn file_saved_on_windows_is_read_like_a_clean_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("connection.json");
        sample(folder.path()).write(&path).unwrap();
        let text = format!("\u{feff}{}", fs::read_to_string(&path).unwrap()).replace('\n', "\r\n");
        let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [utf16, text.into_bytes()] {
            fs::write(&path, saved).unwrap();
            assert_eq!(ConnectionFile::read(&path).unwrap(), sample(folder.path()));
        }
    }

    #[test]
    fn misspelt_keys_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("connection.json");
        fs::write(&path, r#"{"chanel":"a"}"#).unwrap();
        let error = ConnectionFile::read(&path).unwrap_err().to_string();
        assert!(
            error.contains("chanel") && error.contains("connection.json"),
            "{error}"
        );
    }

    #[test]
    fn certificate_without_key_is_rejected() {
        let files = TlsFiles {
            ca: "ca.pem".into(),
            certificate: Some("client.crt".into()),
            key: None,
            server_name: None,
        };
        assert!(matches!(files.load(), Err(ConnectionFileError::HalfPair)));
    }
}

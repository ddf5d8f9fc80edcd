//! The certificates and keys of a profile. Each is PEM text or the path of a file, on its own or under `pem` or `path`.

use std::fs;
use std::path::{Path, PathBuf};

use identity::SigningIdentity;
use serde_json::Value;

use super::node::{Node, first_set, part_of_pair};
use super::{ConnectionProfile, ProfileError, get, names, text};
use crate::connection::Address;
use crate::connection_file::{ConnectionFileError, io_error};
use crate::msp_folder::{self, MspFolderError};
use crate::tls::{ClientCertificate, ClientTls};

/// The users that replace `{username}` in `cryptoPath`, in order of preference.
const USERS: [&str; 2] = ["Admin", "User1"];

/// A certificate and its key, in PEM.
type Pair = (Vec<u8>, Vec<u8>);

impl ConnectionProfile {
    /// Returns the TLS CAs of all nodes.
    pub(crate) fn tls_cas(&self) -> Result<Vec<u8>, ConnectionFileError> {
        // Profiles often refer to other organisations' files, which do not exist on this machine.
        let (mut found, mut failure) = (Vec::new(), None);
        for node in self.nodes() {
            match self.node_cas(&node) {
                Ok(pem) => found.extend(pem),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if found.is_empty() {
            return Err(failure.unwrap_or_else(|| ProfileError::NoTlsCa.in_file(&self.path)));
        }
        Ok(found.join(&b'\n'))
    }

    /// The Java SDK accepts a comma-separated list of files.
    fn node_cas(&self, node: &Node<'_>) -> Result<Vec<Vec<u8>>, ConnectionFileError> {
        let entry = node.tls_cas();
        match (self.pem(entry), path(entry).filter(|list| list.contains(','))) {
            (Err(_), Some(list)) => list
                .split(',')
                .filter_map(|file| self.pem(&file.trim().into()).transpose())
                .collect(),
            (pem, _) => Ok(pem?.into_iter().collect()),
        }
    }

    /// Returns the certificate and key for mutual TLS, if the profile has them.
    pub(crate) fn tls_client(&self) -> Result<Option<Pair>, ConnectionFileError> {
        let client = self.get(&["client", "tlsCerts", "client"]);
        self.pair(["cert", "key"].map(|part| part_of_pair(client, part)))
    }

    fn pair(&self, [certificate, key]: [&Value; 2]) -> Result<Option<Pair>, ConnectionFileError> {
        match (self.pem(certificate)?, self.pem(key)?) {
            (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
            (None, None) => Ok(None),
            _ => Err(ConnectionFileError::HalfPair),
        }
    }

    /// Adapts the `shared` TLS settings to the node at `address`. Returns `None` if that node does not use TLS.
    /// `server_name` and a client certificate in `shared` override those of the node.
    pub(crate) fn node_tls(
        &self,
        address: &Address,
        mut shared: ClientTls,
        server_name: Option<&str>,
    ) -> Result<Option<ClientTls>, ConnectionFileError> {
        let Some(node) = self.nodes().find(|node| node.has_address(address)) else {
            return Ok(Some(shared));
        };
        if !node.uses_tls() {
            return Ok(None);
        }
        // Report a missing CA file for this node now, rather than later as a failed handshake.
        self.node_cas(&node)?;
        let invalid = |source| ConnectionFileError::Tls {
            path: self.path.clone(),
            source,
        };
        if shared.certificate_hash().is_none()
            && let Some((certificate, key)) = &self.pair(node.tls_client())?
        {
            shared = ClientTls::new(&self.tls_cas()?, Some(ClientCertificate { certificate, key }))
                .map_err(invalid)?;
        }
        let Some(name) = server_name.map(str::to_owned).or_else(|| node.server_name()) else {
            return Ok(Some(shared));
        };
        shared.with_server_name(&name).map(Some).map_err(invalid)
    }

    /// Loads the first user found for the organisation: the administrator, an entry in `users`, the MSP folder at
    /// `cryptoPath`, or a user in the Go SDK's credential store.
    pub(crate) fn signing_identity(&self, msp_id: &str) -> Result<SigningIdentity, ConnectionFileError> {
        let own = self.organisation();
        let other = self
            .organisation_with(msp_id)
            .filter(|_| get(own, &["mspid"]) != msp_id);
        let organisation = other.unwrap_or(own);
        let administrator = (
            get(organisation, &["signedCert"]),
            get(organisation, &["adminPrivateKey"]),
        );
        let users = get(organisation, &["users"]).as_object().into_iter().flatten();
        let users = users.map(|(_, user)| {
            let key = first_set([get(user, &["key"]), get(user, &["private_key"])]);
            (get(user, &["cert"]), key)
        });
        let folder = self.msp_folder(organisation);
        let stored = self
            .stored_user(msp_id)
            .filter(|_| !folder.as_deref().is_some_and(Path::is_dir));
        let stored = stored
            .as_ref()
            .map(|(certificate, keystore)| (certificate, keystore));
        for (certificate, key) in [administrator].into_iter().chain(users).chain(stored) {
            if let Some(certificate) = self.pem(certificate)?
                && let Some(identity) = self.with_key(msp_id, &String::from_utf8_lossy(&certificate), key)?
            {
                return Ok(identity);
            }
        }
        let folder = folder.ok_or_else(|| ProfileError::NoIdentity.in_file(&self.path))?;
        Ok(msp_folder::signing_identity(&folder, msp_id)?)
    }

    /// Returns `None` if there is no `key`. The key's path may refer to a keystore directory.
    fn with_key(
        &self,
        msp_id: &str,
        certificate: &str,
        key: &Value,
    ) -> Result<Option<SigningIdentity>, ConnectionFileError> {
        if let Some(keystore) = self.file(key).filter(|path| path.is_dir()) {
            return Ok(Some(msp_folder::with_matching_key(
                msp_id,
                certificate,
                &keystore,
            )?));
        }
        let identity = self
            .pem(key)?
            .map(|key| SigningIdentity::new(msp_id, certificate, &String::from_utf8_lossy(&key)));
        let invalid = |source| MspFolderError::Identity {
            path: self.path.clone(),
            source,
        };
        Ok(identity.transpose().map_err(invalid)?)
    }

    /// Returns the paths of the first stored certificate of an organisation, and of the keystore.
    fn stored_user(&self, msp_id: &str) -> Option<(Value, Value)> {
        let (store, suffix) = (
            self.get(&["client", "credentialStore"]),
            format!("@{msp_id}-cert.pem"),
        );
        let files = fs::read_dir(self.file(store)?).ok()?.flatten();
        let files = files.filter_map(|file| file.file_name().into_string().ok());
        let name = files.filter(|name| name.ends_with(&suffix)).min()?;
        let (certificates, keys) = (path(store)?, path(get(store, &["cryptoStore"]))?);
        Some((
            format!("{certificates}/{name}").into(),
            format!("{keys}/keystore").into(),
        ))
    }

    fn msp_folder(&self, organisation: &Value) -> Option<PathBuf> {
        let template = text(get(organisation, &["cryptoPath"]))?;
        let root = text(self.get(&["client", "cryptoconfig", "path"])).unwrap_or_default();
        let folders = USERS.map(|user| {
            let folder = template.replace("{username}", user).replace("{userName}", user);
            self.locate(&Path::new(&root).join(folder))
        });
        folders
            .iter()
            .find(|folder| folder.is_dir())
            .or(folders.first())
            .cloned()
    }

    /// Returns the content of an entry, or `None` if the entry is empty.
    fn pem(&self, entry: &Value) -> Result<Option<Vec<u8>>, ConnectionFileError> {
        let pem = get(entry, &["pem"]);
        let embedded = entry
            .as_str()
            .filter(|text| text.contains("-----BEGIN"))
            .or(pem.as_str());
        let embedded = embedded.map_or_else(|| names(pem).join("\n"), str::to_owned);
        if !embedded.trim().is_empty() {
            return Ok(Some(input::text::decode_unless_binary(embedded.into_bytes())));
        }
        self.file(entry)
            .map(|path| input::file::read_text_or_binary(&path).map_err(io_error(&path)))
            .transpose()
    }

    fn file(&self, entry: &Value) -> Option<PathBuf> {
        path(entry).map(|path| self.locate(path.as_ref()))
    }

    /// Resolves a relative path against the profile's directory, or against the working directory if it exists only
    /// there.
    fn locate(&self, path: &Path) -> PathBuf {
        let resolved = self.path.parent().unwrap_or(Path::new("")).join(path);
        if !resolved.exists() && path.exists() {
            path.to_owned()
        } else {
            resolved
        }
    }
}

fn path(entry: &Value) -> Option<String> {
    text(entry).or_else(|| text(get(entry, &["path"])))
}

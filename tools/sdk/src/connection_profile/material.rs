//! The certificates and keys of a profile. Each is given as `pem`, or as the `path` of a file.

use std::fs;
use std::path::{Path, PathBuf};

use configtx::identity::SigningIdentity;
use serde_json::Value;

use super::{ConnectionProfile, ProfileError, names, text};
use crate::connection::Address;
use crate::connection_file::{ConnectionFileError, io_error};
use crate::msp_folder::{self, MspFolderError};
use crate::tls::ClientTls;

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
            match self.pem(node.get("/tlsCACerts")) {
                Ok(pem) => found.extend(pem),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if found.is_empty() {
            return Err(failure.unwrap_or_else(|| ProfileError::NoTlsCa.in_file(&self.path)));
        }
        Ok(found.join(&b'\n'))
    }

    /// Returns the certificate and key for mutual TLS, if the profile has them.
    pub(crate) fn tls_client(&self) -> Result<Option<Pair>, ConnectionFileError> {
        let client = &self.root["client"]["tlsCerts"]["client"];
        match (self.pem(&client["cert"])?, self.pem(&client["key"])?) {
            (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
            (None, None) => Ok(None),
            _ => Err(ConnectionFileError::HalfPair),
        }
    }

    /// Adapts the `shared` TLS settings to the node at `address`. Returns `None` if that node does not use TLS.
    pub(crate) fn node_tls(
        &self,
        address: &Address,
        shared: ClientTls,
    ) -> Result<Option<ClientTls>, ConnectionFileError> {
        let Some(node) = self.nodes().find(|node| node.has_address(address)) else {
            return Ok(Some(shared));
        };
        if !node.uses_tls() {
            return Ok(None);
        }
        // Report a missing CA file for this node now, rather than later as a failed handshake.
        self.pem(node.get("/tlsCACerts"))?;
        let Some(name) = node.server_name() else {
            return Ok(Some(shared));
        };
        let invalid = |source| ConnectionFileError::Tls {
            path: self.path.clone(),
            source,
        };
        shared.with_server_name(&name).map(Some).map_err(invalid)
    }

    /// Loads the first user found for the client's organisation: the administrator, an entry in `users`, or the MSP
    /// folder at `cryptoPath`.
    pub(crate) fn signing_identity(&self, msp_id: &str) -> Result<SigningIdentity, ConnectionFileError> {
        let organisation = self.organisation();
        let users = names(&organisation["users"])
            .into_iter()
            .map(|name| &organisation["users"][name]);
        let users = users.map(|user| (&user["cert"], &user["key"]));
        for (certificate, key) in [(&organisation["signedCert"], &organisation["adminPrivateKey"])]
            .into_iter()
            .chain(users)
        {
            if let Some(certificate) = self.pem(certificate)?
                && let Some(identity) = self.with_key(msp_id, &String::from_utf8_lossy(&certificate), key)?
            {
                return Ok(identity);
            }
        }
        let folder = self
            .msp_folder()
            .ok_or_else(|| ProfileError::NoIdentity.in_file(&self.path))?;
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

    fn msp_folder(&self) -> Option<PathBuf> {
        let template = text(&self.organisation()["cryptoPath"])?;
        let root = text(&self.root["client"]["cryptoconfig"]["path"]).unwrap_or_default();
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

    /// Returns the content of an entry that has a `pem` or `path` key, or `None` if the entry has neither key.
    fn pem(&self, entry: &Value) -> Result<Option<Vec<u8>>, ConnectionFileError> {
        let embedded = entry["pem"]
            .as_str()
            .map_or_else(|| names(&entry["pem"]).join("\n"), str::to_owned);
        if !embedded.trim().is_empty() {
            return Ok(Some(embedded.into_bytes()));
        }
        self.file(entry)
            .map(|path| fs::read(&path).map_err(io_error(&path)))
            .transpose()
    }

    fn file(&self, entry: &Value) -> Option<PathBuf> {
        text(&entry["path"]).map(|path| self.locate(path.as_ref()))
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

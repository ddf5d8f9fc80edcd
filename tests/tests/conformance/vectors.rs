//! Locates the vector folder and reads its files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use configtx::Bundle;
use identity::SigningIdentity;
use prost::Message;
use protos::wire::common::{Block, Config};
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error};
use serde_json::Value;

const DEFAULT: &str = "tests/vectors";

pub(crate) struct Vectors {
    root: PathBuf,
    is_default: bool,
}

impl Vectors {
    /// Opens the folder in `ORDAIN_VECTORS`, relative to the workspace root, or else the repository's folder.
    pub(crate) fn from_env() -> Result<Self, String> {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let own = workspace.join(DEFAULT);
        let named = std::env::var_os("ORDAIN_VECTORS").filter(|name| !name.is_empty());
        let root = named.map_or_else(|| own.clone(), |name| workspace.join(name));
        let real = root
            .canonicalize()
            .map_err(|error| format!("{}: {error}", root.display()))?;
        let is_default = own.canonicalize().is_ok_and(|own| own == real);
        Ok(Self {
            root: real,
            is_default,
        })
    }

    /// Whether this is the repository's folder, which must be complete.
    pub(crate) fn is_default(&self) -> bool {
        self.is_default
    }

    /// Returns one vector set, such as the cases for one key type.
    pub(crate) fn set(&self, name: &str) -> Folder {
        Folder {
            root: self.root.join(name),
        }
    }
}

/// A directory of cases, with a folder for each kind. Paths in the cases are relative to this directory.
pub(crate) struct Folder {
    root: PathBuf,
}

impl Folder {
    /// Whether there is a folder for `kind`.
    pub(crate) fn has(&self, kind: &str) -> bool {
        self.path(kind).is_dir()
    }

    /// The full path of a file or folder.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// Reads a file.
    pub(crate) fn bytes(&self, path: &str) -> Result<Bytes, String> {
        std::fs::read(self.path(path))
            .map(Bytes::from)
            .map_err(|error| format!("{path}: {error}"))
    }

    /// Reads a serialized block.
    pub(crate) fn block(&self, path: &str) -> Result<Block, String> {
        Block::decode(self.bytes(path)?).map_err(|error| format!("{path}: {error}"))
    }

    /// Reads the config from a serialized config block.
    pub(crate) fn bundle(&self, path: &str) -> Result<Arc<Bundle>, String> {
        Bundle::from_block(&self.block(path)?)
            .map(Arc::new)
            .map_err(|error| format!("{path}: {error}"))
    }

    /// Reads a serialized config.
    pub(crate) fn config(&self, path: &str) -> Result<Config, String> {
        Config::decode(self.bytes(path)?).map_err(|error| format!("{path}: {error}"))
    }

    /// Loads the identity in an MSP folder.
    pub(crate) fn identity(&self, msp_id: &str, path: &str) -> Result<SigningIdentity, String> {
        let only = |folder: &str| -> Result<String, String> {
            let folder = self.path(path).join(folder);
            let fault = |error: std::io::Error| format!("{}: {error}", folder.display());
            let entry = std::fs::read_dir(&folder).map_err(fault)?.next();
            let entry = entry.ok_or_else(|| format!("{}: empty", folder.display()))?;
            std::fs::read_to_string(entry.map_err(fault)?.path()).map_err(fault)
        };
        SigningIdentity::new(msp_id, &only("signcerts")?, &only("keystore")?)
            .map_err(|error| format!("{path}: {error}"))
    }

    pub(crate) fn json<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        serde_json::from_slice(&self.bytes(path)?).map_err(|error| format!("{path}: {error}"))
    }

    /// Returns the named cases of `kind/cases.json`, unparsed, so that a malformed case does not fail the others.
    pub(crate) fn cases(&self, kind: &str) -> Result<Vec<Named>, String> {
        self.json(&format!("{kind}/cases.json")).map(named)
    }

    /// Returns the sorted stems of the files in `folder` that have this extension.
    pub(crate) fn names(&self, folder: &str, extension: &str) -> Result<Vec<String>, String> {
        let listed = |error: std::io::Error| format!("{folder}: {error}");
        let mut names = Vec::new();
        for entry in std::fs::read_dir(self.path(folder)).map_err(listed)? {
            let path = entry.map_err(listed)?.path();
            if path.extension().is_some_and(|found| found == extension)
                && let Some(stem) = path.file_stem()
            {
                names.push(stem.to_string_lossy().into_owned());
            }
        }
        names.sort();
        Ok(names)
    }
}

/// Deserializes one case.
pub(crate) fn parse<T: DeserializeOwned>(case: &Value) -> Result<T, String> {
    T::deserialize(case).map_err(|error| format!("case does not read: {error}"))
}

/// A case with a name that is unique within its kind.
pub(crate) type Named = (String, Value);

/// Names each case by its ID, or else by its file, or else by its index.
pub(crate) fn named(cases: Vec<Value>) -> Vec<Named> {
    let name = |index: usize, case: &Value| {
        let own = case
            .get("id")
            .or_else(|| case.get("file"))
            .and_then(Value::as_str);
        own.map_or_else(|| format!("[{index}]"), str::to_owned)
    };
    let cases = cases.into_iter().enumerate();
    cases.map(|(index, case)| (name(index, &case), case)).collect()
}

/// Bytes written as base64.
#[derive(Clone)]
pub(crate) struct Base64(pub(crate) Bytes);

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD
            .decode(text)
            .map(|bytes| Self(Bytes::from(bytes)))
            .map_err(D::Error::custom)
    }
}

/// Bytes written as lower-case hex.
#[derive(Clone)]
pub(crate) struct Hex(pub(crate) Bytes);

impl<'de> Deserialize<'de> for Hex {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        hex::decode(text)
            .map(|bytes| Self(Bytes::from(bytes)))
            .map_err(D::Error::custom)
    }
}

//! Locates the connection file, which is either specified with `-c` or found in a default location.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, OrdererAddresses};

use crate::Failure;

/// Environment variable that names the default connection file.
const VARIABLE: &str = "ORDAIN_CONNECTION";
/// Name of the default connection file, which is used if it exists in the working folder.
const FILE_NAME: &str = "connection.json";

/// The default file that this process used, for error messages.
static DEFAULT_FILE: OnceLock<DefaultFile> = OnceLock::new();

/// A connection file that was not given with `-c`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DefaultFile {
    pub(super) path: PathBuf,
    by_variable: bool,
}

/// Formats the path and the reason that this file was used.
impl fmt::Display for DefaultFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        if self.by_variable {
            write!(f, "{path} (set by {VARIABLE}; -c FILE overrides it)")
        } else {
            write!(f, "./{path} (found in this directory; -c FILE overrides it)")
        }
    }
}

impl DefaultFile {
    /// Returns the file that `variable` names, or else the one in the working folder.
    fn find(variable: Option<PathBuf>, is_here: bool) -> Option<Self> {
        match variable.filter(|path| !path.as_os_str().is_empty()) {
            Some(path) => Some(Self {
                path,
                by_variable: true,
            }),
            None => is_here.then(|| Self {
                path: FILE_NAME.into(),
                by_variable: false,
            }),
        }
    }
}

/// Reads the connection file `given` with `-c`, or the default file. The default file applies only if it lists all
/// `addresses` from the command line, since its identity and TLS settings are not meant for other networks.
pub(crate) fn connection_file(
    given: Option<&Path>,
    addresses: &[String],
) -> Result<Option<ConnectionFile>, Failure> {
    if let Some(path) = given {
        return Ok(Some(ConnectionFile::read(path)?));
    }
    let variable = std::env::var_os(VARIABLE).map(PathBuf::from);
    let Some(found) = DefaultFile::find(variable, Path::new(FILE_NAME).exists()) else {
        return Ok(None);
    };
    let file = ConnectionFile::read(&found.path);
    let is_listed = |address: &String| file.as_ref().is_ok_and(|file| lists(file, address));
    if !addresses.iter().all(is_listed) {
        return Ok(None);
    }
    DEFAULT_FILE.get_or_init(|| found);
    Ok(Some(file?))
}

/// Whether `address` is a listener of a node in `file`.
pub(crate) fn lists(file: &ConnectionFile, address: &str) -> bool {
    let nodes = file.orderers.iter();
    let listeners =
        nodes.flat_map(|node| [Some(&node.address), node.admin.as_ref(), node.operations.as_ref()]);
    listeners.flatten().any(|listed| is_same_address(listed, address))
}

/// Returns the operator's own nodes, which are those with an admin listener.
pub(crate) fn own_nodes(file: &ConnectionFile) -> impl Iterator<Item = &OrdererAddresses> {
    file.orderers.iter().filter(|node| node.admin.is_some())
}

pub(crate) fn is_own_node(file: &ConnectionFile, address: &str) -> bool {
    own_nodes(file).any(|node| is_same_address(&node.address, address))
}

/// Ignores the scheme and the case of the host, and treats `localhost` as 127.0.0.1.
pub(crate) fn is_same_address(one: &str, other: &str) -> bool {
    matches!((one.parse::<Address>(), other.parse::<Address>()), (Ok(one), Ok(other)) if one.is_same(&other))
}

pub(crate) fn includes(addresses: &[String], wanted: &str) -> bool {
    addresses.iter().any(|one| is_same_address(one, wanted))
}

pub(crate) fn default_file() -> Option<&'static DefaultFile> {
    DEFAULT_FILE.get()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_address_spellings_match() {
        assert!(is_same_address("https://localhost:7053", "127.0.0.1:7053"));
        assert!(is_same_address("Node1.test:7053", "node1.test:7053"));
        assert!(!is_same_address("127.0.0.1:7053", "127.0.0.1:7054"));
        assert!(!is_same_address("junk", "junk"));
    }

    #[test]
    fn variable_takes_precedence_over_working_folder() {
        let find = |variable: Option<&str>, is_here| {
            let found = DefaultFile::find(variable.map(PathBuf::from), is_here);
            found.map_or_default(|found| found.to_string())
        };
        assert!(find(Some("net/c.json"), true).starts_with("net/c.json (set by ORDAIN_CONNECTION"));
        assert!(find(Some(""), true).starts_with("./connection.json (found in this directory"));
        assert_eq!(find(None, false), "");
    }
}

//! Changes ports in a node's `orderer.yaml`. The file belongs to the user, so only ports that are already in use are
//! replaced.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use crate::ports::{Ports, address};

/// The comment at the top of a new file.
pub const HEAD: &str = "\
# A node's settings, created by `orderer quickstart`. The keys match Hyperledger Fabric's orderer.yaml;
# omitted keys have their defaults. Later quickstart runs change only the ports, and only if they are in use.
#
# To run the node without quickstart, in this directory (paths of Admin and Operations start from the working directory):
#   FABRIC_CFG_PATH=. orderer

";

/// Reads the ports from a settings file. If `text` is set, parses `text` instead of the file's content. The `orderer`
/// binary provides this function because it owns the settings parser.
pub type ReadPorts = fn(file: &Path, text: Option<&str>) -> Result<Ports, Box<dyn Error + Send + Sync>>;

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error(transparent)]
    Invalid(Box<dyn Error + Send + Sync>),
    #[error("a port in {} is in use by another program, and the setting's format prevents changing it automatically", file.display())]
    Ports { file: PathBuf },
    #[error("cannot change {}: {source}", file.display())]
    Io { file: PathBuf, source: std::io::Error },
}

fn listen_port(ports: Ports) -> String {
    format!("ListenPort: {}", ports.general)
}

fn loopback(port: u16) -> String {
    format!("ListenAddress: {}", address(port))
}

/// Replaces the `old` ports with the `new` ports in `file`.
pub fn change_ports(file: &Path, old: Ports, new: Ports, read_ports: ReadPorts) -> Result<(), SettingsError> {
    let io = |source| SettingsError::Io {
        file: file.to_owned(),
        source,
    };
    let text = input::file::read_to_string(file).map_err(io)?;
    let changed = text
        .replace(&listen_port(old), &listen_port(new))
        .replace(&loopback(old.admin), &loopback(new.admin))
        .replace(&loopback(old.operations), &loopback(new.operations));
    if read_ports(file, Some(&changed)).map_err(SettingsError::Invalid)? != new {
        return Err(SettingsError::Ports {
            file: file.to_owned(),
        });
    }
    fs::write(file, changed).map_err(io)
}

//! Changes the nodes that an organisation's directory and connection files list.

use std::collections::BTreeSet;
use std::path::PathBuf;

use configtx::Bundle;
use identity::Certificate;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::connection_file::OrdererAddresses;
use sdk::tls::holds_for;

use super::{Directory, PUBLIC_MODE};
use crate::connect::{includes, own_nodes};
use crate::{Failure, files, output};

impl Directory {
    /// Leaves the nodes at `addresses` out of this description. No file changes.
    pub(crate) fn omit_nodes(&mut self, addresses: &[String]) -> Result<(), Failure> {
        self.require_order()?;
        let is_kept = |node: &str| !includes(addresses, node);
        // After an interruption, the manifest may already lack the nodes.
        if let Ok(mut nodes) = self.nodes() {
            nodes.retain(|(_, address)| is_kept(&address.to_string()));
            self.org.nodes = nodes.into_iter().map(|(name, _)| name.to_owned()).collect();
        }
        self.connection.orderers.retain(|node| is_kept(&node.address));
        Ok(())
    }

    /// Fails if the nodes' files show that the connection file lists them in a different order from the manifest, with which
    /// it is paired by position. A node need not fit its address, which may be a forwarded port, so only a better fit
    /// after a swap counts.
    pub(super) fn require_order(&self) -> Result<(), Failure> {
        let listed = own_nodes(&self.connection).map(|node| node.address.parse());
        let (addresses, names) = (listed.collect::<Result<Vec<Address>, _>>()?, &self.org.nodes);
        if addresses.len() != names.len() {
            return Ok(());
        }
        let fits: Vec<_> = names.iter().map(|name| self.fits(name, &addresses)).collect();
        let Some((one, other)) = better_swap(&fits) else {
            return Ok(());
        };
        Err(Failure::new(format!(
            "connection.json lists your nodes in a changed order: {} and {} do not match the files of {} and {}",
            addresses[one], addresses[other], names[one], names[other]
        ))
        .hint(format!(
            "list the nodes that have an admin address in the order {}; to prefer another node, use a copy of the file",
            names.join(", ")
        )))
    }

    /// Counts for each address how many of its parts, the host and the port, are in the files of the node `name`.
    fn fits(&self, name: &str, addresses: &[Address]) -> Vec<u8> {
        let [_, tls] = self.node_slots(name, Vec::new());
        let certificate = tls.latest().ok().flatten().map(|own| own.der().to_vec().into());
        let fit = |address: &Address| {
            let has_host = certificate
                .as_ref()
                .is_some_and(|der| holds_for(der, address.host()));
            u8::from(has_host) + u8::from(self.listens_on(name, address.port()))
        };
        addresses.iter().map(fit).collect()
    }

    /// Whether the settings of the node `name` have this general port.
    pub(super) fn listens_on(&self, name: &str, port: u16) -> bool {
        let settings = files::read_text(&self.node_folder(name).join("orderer.yaml")).unwrap_or_default();
        let values = settings
            .lines()
            .filter_map(|line| line.strip_prefix("  ListenPort:"));
        let mut numbers = values.flat_map(|value| value.split(|letter: char| !letter.is_ascii_digit()));
        numbers.any(|number| number.parse() == Ok(port))
    }

    /// Only warns about a failure, because the certificates of another node may be missing or expired.
    pub(crate) fn refresh_member_file(&self) {
        if self.member_file().exists()
            && let Err(cause) = self.write_member_file()
        {
            output::warn(&[format!("the member file is not updated: {cause}")]);
        }
    }
}

/// Returns two nodes that fit each other's addresses better than their own. `fits` has a row for each node, and a column
/// for each address.
fn better_swap(fits: &[Vec<u8>]) -> Option<(usize, usize)> {
    let mut pairs = (0..fits.len()).flat_map(|other| (0..other).map(move |one| (one, other)));
    pairs.find(|&(one, other)| fits[one][other] + fits[other][one] > fits[one][one] + fits[other][other])
}

/// Points the connection file of a member without nodes at the nodes of the other members. Saves their CAs at `path`.
pub(crate) fn use_endpoints(
    file: &mut ConnectionFile,
    path: PathBuf,
    config: &Bundle,
) -> Result<(), Failure> {
    let mut cas = BTreeSet::new();
    for endpoint in config.roster().sources() {
        cas.extend(endpoint.tls_authorities(config));
        file.orderers.push(OrdererAddresses {
            address: endpoint.address.to_string(),
            ..OrdererAddresses::default()
        });
    }
    let pems = cas
        .iter()
        .map(|der| Certificate::from_der(der).map(|ca| ca.to_pem()));
    let text = pems.collect::<Result<String, _>>()?;
    files::replace(&path, text.as_bytes(), PUBLIC_MODE)?;
    if let Some(tls) = &mut file.tls {
        tls.ca = path;
    }
    Ok(())
}

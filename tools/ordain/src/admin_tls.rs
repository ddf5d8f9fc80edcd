//! Default TLS settings for admin listeners, when a connection file omits them. Many networks use the same CAs and
//! client certificate for all listeners.

use client::diagnostics::dial::speaks_tls;
use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, TlsFiles};
use sdk::participation::AdminClient;

use super::Failure;

/// Returns the file's `admin_tls`, or else its `tls` if the listener uses TLS. Probes the listener at `address`, or
/// else the first one in the file that responds.
pub(super) async fn resolve(
    file: &ConnectionFile,
    address: Option<&str>,
) -> Result<Option<TlsFiles>, Failure> {
    let Some(general) = file.tls.as_ref().filter(|_| file.admin_tls.is_none()) else {
        return Ok(file.admin_tls.clone());
    };
    let listed = file
        .orderers
        .iter()
        .filter_map(|orderer| orderer.admin.as_deref());
    let addresses: Vec<&str> = address.map_or_else(|| listed.collect(), |address| vec![address]);
    let tls = general.load()?;
    for address in addresses {
        let address: Address = address.parse().map_err(Failure::usage)?;
        if let Some(uses_tls) = speaks_tls(&address, &tls).await {
            return Ok(uses_tls.then(|| general.clone()));
        }
    }
    Ok(None)
}

/// Returns the general address and the admin listener for each node in `file` that has an admin listener.
pub(super) async fn listeners(file: &ConnectionFile) -> Result<Vec<(String, AdminClient)>, Failure> {
    let file = ConnectionFile {
        admin_tls: resolve(file, None).await?,
        ..file.clone()
    };
    let admins = file.admins()?;
    let nodes = file.orderers.into_iter().filter(|node| node.admin.is_some());
    Ok(nodes.map(|node| node.address).zip(admins).collect())
}

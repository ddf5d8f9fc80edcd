//! Finds the administrators that commands sign as if the command line names no identity, and waits until nodes admit a
//! new one.

use std::time::Duration;

use client::administrators::{self, manifest_entry, of_nodes};
use configtx::Bundle;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::connection_file::IdentityFiles;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::LOOKUP_TIMEOUT;
use crate::connect::wait_for;
use crate::organisation::administrators::successor;
use crate::output;

/// Returns the administrator of the file's own organisation, unless that administrator is the file's identity.
pub(crate) fn of_own_organisation(file: &ConnectionFile) -> Option<IdentityFiles> {
    let users = file.identity.msp.parent()?.parent()?;
    let Some(name) = successor(users.parent()?) else {
        return administrators::of_own_organisation(file);
    };
    let msp = users.join(name).join("msp");
    (msp != file.identity.msp).then(|| IdentityFiles {
        msp_id: file.identity.msp_id.clone(),
        msp,
    })
}

/// Returns the administrators of the file's organisation and of its nodes. Their directories may lack the keys.
pub(crate) fn associated(file: &ConnectionFile, config: Option<&Bundle>) -> Vec<IdentityFiles> {
    let found = [of_own_organisation(file), of_nodes(file, config)];
    found.into_iter().flatten().collect()
}

/// Like [`associated`], but includes an administrator of the nodes whose identity is unusable.
pub(crate) fn expected(file: &ConnectionFile) -> Vec<IdentityFiles> {
    let unusable = || {
        let certificate = file.admin_tls.as_ref()?.certificate.as_ref()?;
        let msp = certificate.parent()?.with_file_name("msp");
        let msp_id = manifest_entry(&msp)?.msp_id;
        Some(IdentityFiles { msp_id, msp })
    };
    let found = [of_own_organisation(file), of_nodes(file, None).or_else(unusable)];
    found.into_iter().flatten().collect()
}

/// Waits until the running nodes in `file` accept its `admin_tls`. Only warns about a failure, because the operator may
/// copy the nodes' files later.
pub(crate) async fn await_admission(file: &ConnectionFile, name: &str, wait_max: Duration) {
    let mut running = Vec::new();
    let addresses = file.orderers.iter().filter_map(|node| node.admin.as_ref());
    for (address, admin) in addresses.zip(file.admins().unwrap_or_default()) {
        if let Ok(address) = address.parse::<Address>()
            && let Ok(Ok(_)) = timeout(
                LOOKUP_TIMEOUT,
                TcpStream::connect((address.host(), address.port())),
            )
            .await
        {
            running.push(admin);
        }
    }
    let check = async || {
        for admin in &running {
            admin.all_channels().await.map_err(|cause| cause.to_string())?;
        }
        Ok(())
    };
    let what = format!("the nodes to reload tls/admins.crt and admit {name}");
    if let Err(cause) = Box::pin(wait_for(&what, wait_max, check)).await {
        output::warn(&[cause.to_string()]);
    }
}

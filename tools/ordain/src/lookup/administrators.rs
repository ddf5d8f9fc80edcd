//! Finds the administrators that commands sign as if the command line names no identity.

use client::ConnectionFile;
use client::administrators::{manifest_entry, of_nodes, of_own_organisation};
use client::connection_file::IdentityFiles;
use configtx::Bundle;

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

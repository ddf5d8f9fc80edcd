//! Finds the administrators' identities that belong to a connection file.
//!
//! In the layout of `ordain crypto` and cryptogen, the folders of an organisation's users are siblings:
//!
//! ```text
//! DOMAIN/users/User1@DOMAIN/msp              `identity` of the connection file
//! DOMAIN/users/Admin@DOMAIN/msp              the administrator of its organisation
//! OTHER/users/Admin@OTHER/tls/client.crt     `admin_tls` of the connection file
//! OTHER/users/Admin@OTHER/msp                the administrator of the nodes
//! ```
//!
//! Administrators of organisations that the file does not refer to are never used, even if their keys are in the same tree.

use std::path::Path;

use configtx::Bundle;
use protos::SealedBlock;
use sdk::ConnectionFile;
use sdk::connection_file::IdentityFiles;

use crate::crypto::{Manifest, ManifestOrg, OrgKind};

/// Returns the administrator of the file's own organisation, unless that administrator is already the file's identity.
pub fn of_own_organisation(file: &ConnectionFile) -> Option<IdentityFiles> {
    let users = file.identity.msp.parent()?.parent()?;
    let domain = users.parent()?.file_name()?.to_str()?;
    let msp = users.join(format!("Admin@{domain}")).join("msp");
    (msp.is_dir() && msp != file.identity.msp).then(|| IdentityFiles {
        msp_id: file.identity.msp_id.clone(),
        msp,
    })
}

/// Returns the member of an orderer organisation whose TLS certificate the file presents to admin listeners. The MSP id
/// comes from `config`, or else from the manifest of the identity tree or the file's genesis block.
pub fn of_nodes(file: &ConnectionFile, config: Option<&Bundle>) -> Option<IdentityFiles> {
    let certificate = file.admin_tls.as_ref()?.certificate.as_ref()?;
    let msp = certificate.parent()?.parent()?.join("msp");
    match config {
        Some(config) => member_of(config, &msp, file),
        None => in_manifest(&msp).or_else(|| member_of(&genesis_config(file)?, &msp, file)),
    }
}

fn member_of(config: &Bundle, msp: &Path, file: &ConnectionFile) -> Option<IdentityFiles> {
    // Another organisation may list the same CA.
    let expected = manifest_entry(msp).map_or_else(|| file.identity.msp_id.clone(), |entry| entry.msp_id);
    let mut organisations: Vec<_> = config.orderer().organizations.values().collect();
    organisations.sort_by_key(|organisation| organisation.msp_id != expected);
    let mut candidates = organisations.into_iter().map(|organisation| IdentityFiles {
        msp_id: organisation.msp_id.clone(),
        msp: msp.to_owned(),
    });
    candidates.find(|files| {
        let identity = files.load().ok();
        let identified = identity.and_then(|identity| config.identify(identity.serialized()).ok());
        identified.is_some_and(|identified| identified.validate().is_ok())
    })
}

/// Returns the organisation of a user's MSP folder, if the folder is in a tree of `ordain crypto`.
pub fn manifest_entry(msp: &Path) -> Option<ManifestOrg> {
    // ROOT/ordererOrganizations/DOMAIN/users/NAME/msp
    let (folder, root) = (msp.ancestors().nth(3)?, msp.ancestors().nth(5)?);
    let mut organisations = Manifest::read(root).ok()?.organisations.into_iter();
    organisations.find(|organisation| organisation.paths(root).root() == folder)
}

fn in_manifest(msp: &Path) -> Option<IdentityFiles> {
    let organisation = manifest_entry(msp).filter(|organisation| organisation.kind == OrgKind::Orderer)?;
    let files = IdentityFiles {
        msp_id: organisation.msp_id,
        msp: msp.to_owned(),
    };
    files.load().is_ok().then_some(files)
}

fn genesis_config(file: &ConnectionFile) -> Option<Bundle> {
    let block = SealedBlock::from_bytes(input::file::read(file.genesis.as_ref()?).ok()?.into()).ok()?;
    Bundle::from_block(&block.decode().ok()?).ok()
}

//! Reports the administrators that commands would sign as, but whose signatures a channel would not count.

use std::sync::Arc;

use bytes::Bytes;
use client::config_change::printable;
use client::diagnostics::{Code, Finding};
use configtx::Bundle;
use identity::Identity;
use sdk::ConnectionFile;
use sdk::connection_file::IdentityFiles;

use crate::lookup::administrators::expected;
use crate::lookup::channels::msp_groups;

/// An identity that commands sign as by default.
pub(super) struct Signer {
    files: IdentityFiles,
    /// The serialized identity, or the reason why it cannot be loaded with its key.
    identity: Result<Bytes, String>,
    /// Whether it was created as an administrator. The file of a user or a monitor needs none.
    is_administrator: bool,
}

pub(super) fn signers(file: &ConnectionFile) -> Vec<Signer> {
    let all = expected(file).into_iter().chain([file.identity.clone()]);
    all.map(Signer::load).collect()
}

impl Signer {
    fn load(files: IdentityFiles) -> Self {
        let loaded = files.load().map_err(|error| error.to_string());
        let mut units = loaded
            .iter()
            .flat_map(|identity| identity.certificate().organizational_units());
        let has_role = units.any(|unit| unit == "admin");
        let user = files.msp.parent().and_then(|user| user.file_name()?.to_str());
        Self {
            is_administrator: has_role || user.is_some_and(|name| name.starts_with("Admin@")),
            identity: loaded.map(|identity| identity.serialized().clone()),
            files,
        }
    }

    fn validate(&self, config: &Bundle) -> Result<Arc<Identity>, String> {
        let identity = config.identify(&self.identity.clone()?);
        let valid = identity.and_then(|identity| identity.validate().map(|()| identity));
        valid.map_err(|error| error.to_string())
    }

    /// Succeeds if the signature counts towards its organisation's `Admins` policies, which may need further signatures.
    fn check(&self, config: &Bundle) -> Result<(), String> {
        let signers = [self.validate(config)?];
        let groups = msp_groups(config, &self.files.msp_id);
        let mut policies = groups
            .iter()
            .filter_map(|group| config.policy(&format!("{group}/Admins")));
        if policies.all(|policy| !policy.state(&signers).signed().is_empty()) {
            return Ok(());
        }
        Err("it does not match the organisation's Admins policy".to_owned())
    }
}

/// Returns a finding for each member of the channel for which none of the `signers` can sign.
pub(super) fn findings(signers: &[Signer], config: &Bundle) -> Vec<Finding> {
    let finding = |msp_id: &str| {
        let mut own = signers.iter().filter(|signer| signer.files.msp_id == msp_id);
        // The role of an unusable identity is unknown.
        let administrator = own
            .clone()
            .find(|signer| signer.is_administrator || signer.validate(config).is_err())?;
        let cause = administrator.check(config).err()?;
        if own.any(|signer| signer.check(config).is_ok()) {
            return None;
        }
        let path = administrator.files.msp.display();
        Some(Finding::warning(
            Code::AdministratorUnusable,
            format!("channel {}", config.channel_id()),
            format!(
                "the identity in {path} cannot sign for {msp_id}: {}",
                printable(&cause)
            ),
        ))
    };
    config.msps().msp_ids().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config_block::{config_in_block, read_block};

    #[test]
    fn organisation_without_usable_administrator_is_reported() {
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa");
        let config = config_in_block(&read_block(&vectors.join("blocks/raft-three.block")).unwrap()).unwrap();
        let users = vectors.join("crypto/peerOrganizations/org1.vec.test/users");
        let signer = |msp_id: &str, user: &str| {
            Signer::load(IdentityFiles {
                msp_id: msp_id.to_owned(),
                msp: users.join(user).join("msp"),
            })
        };
        let admin = |msp_id| signer(msp_id, "Admin@org1.vec.test");
        let user = || signer("Org1MSP", "User1@org1.vec.test");
        let lost = || signer("Org1MSP", "Admin@lost");
        let demoted = Signer {
            is_administrator: true,
            ..user()
        };
        for (case, signers, count) in [
            ("valid", vec![admin("Org1MSP"), user()], 0),
            ("only a user", vec![user()], 0),
            ("not a member", vec![admin("OtherMSP")], 0),
            ("successor", vec![lost(), admin("Org1MSP")], 0),
            ("lost key", vec![lost(), lost(), user()], 1),
            ("another CA", vec![admin("OrdererMSP"), admin("Org1MSP")], 1),
            ("lost key of a successor", vec![signer("Org1MSP", "carol")], 1),
            ("lost role", vec![demoted], 1),
        ] {
            assert_eq!(findings(&signers, &config).len(), count, "{case}");
        }
    }
}

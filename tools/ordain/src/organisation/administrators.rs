//! An organisation's administrators: the one that commands sign as, and those that its nodes admit.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::ConnectionFile;
use client::crypto::OrgKind;
use client::crypto::revocation::RevocationList;
use devnet::settings::ADMINISTRATORS;

use super::issued::Pool;
use super::revoked::is_listed;
use super::slots::{Slot, entries, update};
use super::{Directory, PUBLIC_MODE};
use crate::{Failure, ca_chain, files, output};

/// Names the user who has succeeded `Admin@DOMAIN`.
const SUCCESSOR: &str = "administrator";

/// Returns the successor of the first administrator. `organisation` is the directory below `crypto`.
pub(crate) fn successor(organisation: &Path) -> Option<String> {
    let name = files::read_text(&organisation.join(SUCCESSOR)).ok()?;
    Some(name.trim().to_owned())
}

impl Directory {
    /// Returns the name of the administrator that commands sign as.
    pub(crate) fn administrator(&self) -> String {
        successor(self.paths.root()).unwrap_or_else(|| self.paths.admin_name())
    }

    /// Returns the slots of each administrator that `lists` do not revoke.
    pub(crate) fn administrators(&self, lists: &[RevocationList]) -> Result<Vec<Vec<Slot>>, Failure> {
        let cas = Pool::read_cas(&self.paths.msp())?;
        let mut found = Vec::new();
        for user in self.all_users()? {
            let Some(own) = user[0].latest()? else {
                continue;
            };
            let has_role = own.organizational_units().iter().any(|unit| unit == "admin")
                || user[0].profile.name == self.paths.admin_name();
            // `replace-ca` leaves out the users that a channel rejects, and those whose directories are elsewhere.
            let has_current_ca = cas.chain(&own).is_ok();
            if has_role && has_current_ca && !is_listed(lists, &own) {
                found.push(user);
            }
        }
        Ok(found)
    }

    /// Makes `successor` the administrator of commands, and of the connection files in this directory.
    pub(crate) fn appoint(&self, successor: &str) -> Result<(), Failure> {
        let leaver = self.administrator();
        let mut paths = entries(&self.root.join("."))?;
        paths.retain(|path| ca_chain::has_extension(path, &["json"]));
        for path in paths {
            // Member files and plans are also JSON.
            if let Ok(mut file) = ConnectionFile::read(&path)
                && replace_user(&mut file, &leaver, successor)
            {
                files::replace(&path, file.to_json(&path)?.as_bytes(), PUBLIC_MODE)?;
            }
        }
        update(&self.paths.root().join(SUCCESSOR), &format!("{successor}\n")).map(drop)
    }

    /// Gives each node the administrators' TLS certificates, and its own for `orderer doctor`. Returns the files that
    /// the nodes' machines may have with other content.
    pub(super) fn write_administrators(&self) -> Result<Vec<PathBuf>, Failure> {
        let mut text = String::new();
        for user in self.administrators(&self.revocation_lists()?)? {
            let tls = user.get(1).map(Slot::latest).transpose()?.flatten();
            text.extend(
                tls.filter(|own| own.expires_at() > SystemTime::now())
                    .map(|own| own.to_pem()),
            );
        }
        let mut changed = Vec::new();
        for name in self.orderer_names() {
            // The node's directory may have been moved to its machine.
            let folder = self.paths.node_tls(name).canonicalize();
            let is_moved = folder.is_err();
            let file = folder
                .unwrap_or_else(|_| self.paths.node(name))
                .join(ADMINISTRATORS);
            let is_new = !file.exists();
            let [_, tls] = self.node_slots(name, Vec::new());
            let own = tls.installed()?.map(|own| own.to_pem()).unwrap_or_default();
            if text.is_empty() {
                // Without a successor, the node would admit no operator. Without the file, it would not start.
                if !is_new || is_moved || own.is_empty() {
                    continue;
                }
                output::warn(&[format!(
                    "{} lists no administrator, because this directory has the certificates of none; create one with \
                     ordain network add-user --admin",
                    file.display()
                )]);
            }
            if update(&file, &format!("{text}{own}"))? && (is_moved || !is_new) {
                changed.push(file);
            }
        }
        Ok(changed)
    }

    /// Prints the last steps for each administrator that the saved lists revoke, but the `earlier` lists did not.
    pub(super) fn announce_leavers(&self, earlier: &[RevocationList]) -> Result<(), Failure> {
        for user in self.administrators(earlier)? {
            if self.orderer_names().next().is_some() && self.is_revoked(&user[0])? {
                eprintln!(
                    "next: once the nodes have their new tls/{ADMINISTRATORS}, restart them one at a time to end the \
                     connections of {}; also replace any CA or node keys that this administrator has had",
                    user[0].profile.name
                );
            }
        }
        Ok(())
    }

    /// Describes how the revoked `user` can still administer a node.
    pub(super) fn remaining_admin_access(&self, user: &[Slot]) -> Result<Option<String>, Failure> {
        let Some(certificate) = user.get(1).map(Slot::latest).transpose()?.flatten() else {
            return Ok(None);
        };
        let name = &user[0].profile.name;
        for node in self.orderer_names() {
            let tls = self.paths.node_tls(node);
            let settings = files::read_text(&tls.join("../orderer.yaml")).unwrap_or_default();
            if settings.matches(ADMINISTRATORS).count() < 2 {
                return Ok(Some(format!(
                    "{name} can administer each node that trusts the TLS CA. Set ClientRootCAs under Admin and \
                     Operations to [tls/{ADMINISTRATORS}], copy that file to the node, and restart it; see \
                     docs/operating/routine.md#admit-only-administrators"
                )));
            }
            if ca_chain::read(&tls.join(ADMINISTRATORS)).is_ok_and(|listed| listed.contains(&certificate)) {
                return Ok(Some(format!(
                    "{name} can administer the nodes until you create a successor with ordain network add-user --admin"
                )));
            }
        }
        Ok(None)
    }

    fn orderer_names(&self) -> impl Iterator<Item = &String> {
        self.org
            .nodes
            .iter()
            .filter(|_| self.org.kind == OrgKind::Orderer)
    }
}

/// Points the paths below the directory of the user `old` to its sibling `new`. Returns whether there are any.
pub(crate) fn replace_user(file: &mut ConnectionFile, old: &str, new: &str) -> bool {
    let before = file.clone();
    let tls = [&mut file.tls, &mut file.admin_tls, &mut file.operations_tls];
    let tls = tls.into_iter().flatten().flat_map(|files| {
        let pair = files.certificate.iter_mut().chain(&mut files.key);
        pair.chain([&mut files.ca])
    });
    let identities = file.identities.iter_mut().chain([&mut file.identity]);
    for path in identities.map(|files| &mut files.msp).chain(tls) {
        *path = path
            .iter()
            .map(|part| if part == old { new.as_ref() } else { part })
            .collect();
    }
    *file != before
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_paths_of_the_leaver_are_replaced() {
        let file = |identity: &str, admin: &str| {
            let tls =
                json!({"ca": "ca.pem", "certificate": format!("u/{admin}/c"), "key": format!("u/{admin}/k")});
            let identity = json!({"msp_id": "A", "msp": format!("/u/{identity}/msp")});
            let all = json!({"channel": "c", "identity": identity, "admin_tls": tls, "operations_tls": tls, "orderers": []});
            serde_json::from_value::<ConnectionFile>(all).unwrap()
        };
        for (before, after) in [
            (file("User1@a", "Admin@a"), file("User1@a", "carol@a")),
            (file("Admin@a", "Admin@b"), file("carol@a", "Admin@b")),
            (file("User1@a", "Admin@a.b"), file("User1@a", "Admin@a.b")),
        ] {
            let mut changed = before.clone();
            assert_eq!(replace_user(&mut changed, "Admin@a", "carol@a"), before != after);
            assert_eq!(changed, after);
        }
    }
}

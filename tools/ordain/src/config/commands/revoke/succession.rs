//! Passes the role to a successor when a revocation covers the administrator that commands sign as.

use std::time::SystemTime;

use client::crypto::revocation::RevocationList;
use sdk::connection_file::IdentityFiles;

use crate::config::SignAs;
use crate::config::task::ChangeArgs;
use crate::lookup::session::Login;
use crate::organisation::Directory;
use crate::organisation::administrators::replace_user;
use crate::organisation::revoked::is_listed;
use crate::{Failure, output};

/// An administrator that stays valid.
#[derive(Clone, Copy)]
struct Candidate {
    /// Whether the organisation's directory has its keys.
    has_keys: bool,
    /// Whether the command line names it as a signer.
    signs: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Successor(usize),
    /// All candidates have their keys on other machines, and none signs.
    Elsewhere,
    Nobody,
}

fn choose(candidates: &[Candidate]) -> Choice {
    let signer = candidates.iter().position(|one| one.has_keys && one.signs);
    match signer.or_else(|| candidates.iter().position(|one| one.has_keys)) {
        Some(index) => Choice::Successor(index),
        None if candidates.is_empty() || candidates.iter().any(|one| one.signs) => Choice::Nobody,
        None => Choice::Elsewhere,
    }
}

pub(super) struct Succession {
    directory: Directory,
    pub(super) name: String,
    pub(super) identity: IdentityFiles,
}

impl Succession {
    /// If the administrator of `msp_id` is revoked, makes this command connect and sign as a successor. Changes no file.
    pub(super) fn begin(
        msp_id: &str,
        lists: &[RevocationList],
        login: &mut Login,
        how: &mut ChangeArgs,
    ) -> Result<Option<Self>, Failure> {
        // The command also runs outside an organisation's directory, and `record` reports unreadable files.
        let Ok(directory) = Directory::for_organisation(Some(msp_id)) else {
            return Ok(None);
        };
        let Ok(Some((names, choice))) = candidates(&directory, lists, login, how) else {
            return Ok(None);
        };
        let sign_as = |files: &IdentityFiles| SignAs::Named {
            msp_id: files.msp_id.clone(),
            folder: files.msp.clone(),
        };
        match choice {
            Choice::Successor(index) => {
                let name = names[index].clone();
                for file in login.origin.iter_mut().chain([&mut login.file]) {
                    replace_user(file, &directory.administrator(), &name);
                }
                let identity = identity(&directory, &name);
                if how.sign_as.is_empty() {
                    how.sign_as.push(sign_as(&identity));
                }
                return Ok(Some(Self {
                    directory,
                    name,
                    identity,
                }));
            }
            Choice::Elsewhere if !how.sign_as.is_empty() || how.preflight.allow_lockout => {}
            Choice::Elsewhere if how.submits() => return Err(keys_elsewhere(&directory, &names)),
            // The leaver's signature alone would count as a lockout.
            Choice::Elsewhere => how.sign_as.push(sign_as(&login.file.identity)),
            Choice::Nobody => {}
        }
        output::warn(&[format!(
            "without {}, this directory has the keys of no administrator; use a successor's connection file with -c",
            directory.administrator()
        )]);
        Ok(None)
    }

    pub(super) fn save(&self) -> Result<(), Failure> {
        self.directory.appoint(&self.name)?;
        cli::note!(
            "commands and connection files in this directory now use {}",
            self.name
        );
        Ok(())
    }
}

fn identity(directory: &Directory, name: &str) -> IdentityFiles {
    IdentityFiles {
        msp_id: directory.org.msp_id.clone(),
        msp: directory.paths.user_msp(name),
    }
}

/// Returns the names of the remaining administrators and the choice among them, or `None` if the current one stays.
fn candidates(
    directory: &Directory,
    lists: &[RevocationList],
    login: &Login,
    how: &ChangeArgs,
) -> Result<Option<(Vec<String>, Choice)>, Failure> {
    let lists = [lists, &directory.revocation_lists()?].concat();
    // An administrator whose directory is lost without a copy also needs a successor.
    let leaver = directory.user_certificate(&directory.administrator());
    if leaver.is_ok_and(|leaver| !is_listed(&lists, &leaver)) {
        return Ok(None);
    }
    let cas = directory.cas()?.validate()?;
    let given = how.sign_as.iter().filter_map(|one| one.load(Some(&cas)).ok());
    let signers: Vec<_> = given.chain(login.file.signing_identity().ok()).collect();
    let (mut names, mut found) = (Vec::new(), Vec::new());
    for user in directory.administrators(&lists)? {
        let name = &user[0].profile.name;
        if let Some(own) = user[0]
            .latest()?
            .filter(|own| own.expires_at() > SystemTime::now())
        {
            found.push(Candidate {
                has_keys: identity(directory, name).load().is_ok()
                    && user[1..].iter().all(|tls| tls.key.exists()),
                signs: signers
                    .iter()
                    .any(|signer| signer.certificate().public_key() == own.public_key()),
            });
            names.push(name.clone());
        }
    }
    Ok(Some((names, choose(&found))))
}

fn keys_elsewhere(directory: &Directory, names: &[String]) -> Failure {
    Failure::new(format!(
        "cannot revoke {}: a successor must sign, but the keys of {} are on another machine",
        directory.administrator(),
        names.join(" and ")
    ))
    .hint(format!(
        "add --output FILE, which also saves the list in {}, and have the successor pass that list to \
         ordain config revoke --crl",
        directory.paths.msp().join("crls").display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signer_with_local_keys_is_the_preferred_successor() {
        for (candidates, expected) in [
            ("", Choice::Nobody),
            ("keys", Choice::Successor(0)),
            ("remote keys", Choice::Successor(1)),
            ("keys keys+signs", Choice::Successor(1)),
            ("signs keys", Choice::Successor(1)),
            ("remote signs", Choice::Nobody),
            ("remote remote", Choice::Elsewhere),
        ] {
            let parse = |text: &str| Candidate {
                has_keys: text.contains("keys"),
                signs: text.contains("signs"),
            };
            let parsed: Vec<_> = candidates.split_whitespace().map(parse).collect();
            assert_eq!(choose(&parsed), expected, "{candidates}");
        }
    }
}

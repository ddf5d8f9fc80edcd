//! The certificates of an organisation's nodes and users, and the signing requests for them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::profile::{Profile, Request, Usage, new_key};
use configtx::identity::{Certificate, Signer};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Directory, PUBLIC_MODE};
use crate::files::{self, save_backup};
use crate::{Failure, ca_chain, output};

pub(crate) const KEY_MODE: u32 = 0o600;
pub(crate) const REQUESTS: &str = "requests";
/// Holds the [`Grant`] of a user that `add-user` has created.
pub(crate) const GRANT: &str = "grant.json";

/// The role and host names that a user's certificates must have. The user's own request cannot be trusted with them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) role: String,
    /// `None` if the user has no TLS certificate.
    pub(crate) tls_hosts: Option<Vec<String>>,
}

/// The place of one certificate and its key. Either file may be missing.
pub(crate) struct Slot {
    pub(crate) profile: Profile,
    /// The directory of the node or user below `crypto`.
    pub(crate) holder: PathBuf,
    pub(crate) is_node: bool,
    /// `ca` or `tlsca`.
    pub(crate) ca: &'static str,
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) request: PathBuf,
}

impl Directory {
    /// Returns the slots of all nodes, and of the users that are not revoked.
    pub(crate) fn slots(&self) -> Result<Vec<Slot>, Failure> {
        let mut slots = Vec::new();
        for (name, address) in self.nodes()? {
            slots.extend(self.node_slots(name, vec![address.host().to_owned()]));
        }
        for user in self.users()? {
            if !self.is_revoked(&user[0])? {
                slots.extend(user);
            }
        }
        Ok(slots)
    }

    /// Includes revoked users. The profiles of nodes lack their hosts.
    pub(crate) fn all_slots(&self) -> Result<Vec<Slot>, Failure> {
        let names = self.org.nodes.iter();
        let nodes = names.flat_map(|name| self.node_slots(name, Vec::new()));
        Ok(nodes.chain(self.users()?.into_iter().flatten()).collect())
    }

    pub(crate) fn node_slots(&self, name: &str, hosts: Vec<String>) -> [Slot; 2] {
        [Usage::Enrolment("orderer".to_owned()), Usage::Tls(hosts)].map(|usage| self.slot(name, usage, true))
    }

    /// Returns the slots of each user, beginning with the enrolment certificate.
    pub(crate) fn users(&self) -> Result<Vec<Vec<Slot>>, Failure> {
        let mut users = Vec::new();
        for folder in entries(&self.paths.root().join("users"))? {
            let name = folder.file_name().unwrap_or_default().to_string_lossy();
            if folder.join("msp").is_dir() {
                users.push(self.user_slots(&name, self.grant(&name, &folder.join(GRANT))?));
            }
        }
        Ok(users)
    }

    fn grant(&self, name: &str, file: &Path) -> Result<Grant, Failure> {
        if file.exists() {
            return serde_json::from_str(&files::read_text(file)?)
                .map_err(|error| Failure::new(format!("cannot parse {}: {error}", file.display())));
        }
        let role = if name == self.paths.admin_name() {
            "admin"
        } else {
            "client"
        };
        Ok(Grant {
            role: role.to_owned(),
            tls_hosts: Some(Vec::new()),
        })
    }

    pub(crate) fn user_slots(&self, name: &str, grant: Grant) -> Vec<Slot> {
        let usages = std::iter::once(Usage::Enrolment(grant.role)).chain(grant.tls_hosts.map(Usage::Tls));
        usages.map(|usage| self.slot(name, usage, false)).collect()
    }

    fn slot(&self, name: &str, usage: Usage, is_node: bool) -> Slot {
        let (holder, side) = if is_node {
            (self.paths.node(name), "server")
        } else {
            (self.paths.root().join("users").join(name), "client")
        };
        let (ca, certificate, key) = match usage {
            Usage::Enrolment(_) => (
                "ca",
                format!("msp/signcerts/{name}-cert.pem"),
                "msp/keystore/priv_sk".to_owned(),
            ),
            Usage::Tls(_) => ("tlsca", format!("tls/{side}.crt"), format!("tls/{side}.key")),
        };
        Slot {
            profile: Profile {
                domain: self.org.domain.clone(),
                name: name.to_owned(),
                usage,
            },
            certificate: holder.join(certificate),
            key: holder.join(key),
            request: self.root.join(REQUESTS).join(ca).join(format!("{name}.csr")),
            holder,
            is_node,
            ca,
        }
    }
}

impl Slot {
    pub(crate) fn installed(&self) -> Result<Option<Arc<Certificate>>, Failure> {
        if !self.certificate.exists() {
            return Ok(None);
        }
        Ok(ca_chain::read(&self.certificate)?.into_iter().next())
    }

    /// Copies the certificate and, `with_key`, the key to new files beside the next key.
    pub(crate) fn save_backups(&self, with_key: bool) -> Result<(), Failure> {
        let name = self.holder.join(self.ca);
        if with_key && self.key.exists() {
            save_backup(&self.key, &name.with_extension("key"))?;
        }
        save_backup(&self.certificate, &name.with_extension("crt"))
    }

    pub(crate) fn certificate_backups(&self) -> Result<Vec<PathBuf>, Failure> {
        let prefix = format!("{}.crt.old", self.ca);
        let mut files = entries(&self.holder)?;
        files.retain(|file| {
            file.file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .starts_with(&prefix)
        });
        Ok(files)
    }

    /// Holds a new key until its certificate is installed.
    pub(crate) fn next_key(&self) -> PathBuf {
        self.holder.join(format!("next-{}.key", self.ca))
    }

    /// Returns the raw public keys that a certificate may have without replacing the key file.
    pub(crate) fn current_keys(&self) -> Result<Vec<Vec<u8>>, Failure> {
        if self.key.exists() {
            return Ok(vec![public_key(&self.key)?]);
        }
        let mut keys = Vec::from_iter(self.installed()?.map(|one| one.public_key().as_bytes().to_vec()));
        if self.request.exists() {
            keys.push(read_request(&self.request)?.key().to_vec());
        }
        Ok(keys)
    }

    /// A node changes its keys through a config update, which an expired node cannot help to order.
    pub(crate) fn needs_old_key_first(&self) -> Result<bool, Failure> {
        let is_expired = |installed: Arc<Certificate>| installed.expires_at() < SystemTime::now();
        Ok(self.is_node && self.installed()?.is_some_and(is_expired))
    }

    /// The additional request of a slot that [needs its old key first](Self::needs_old_key_first).
    pub(crate) fn old_key_request(&self) -> PathBuf {
        self.request.with_extension("old-key.csr")
    }

    /// Returns the request for the key in `file`, which is generated if it does not exist.
    pub(crate) fn request_for(&self, file: &Path) -> Result<Request, Failure> {
        if !file.exists() {
            write(file, &new_key()?, KEY_MODE)?;
        }
        Ok(self.profile.request(&files::read_text(file)?, file)?)
    }

    /// Returns the requests for a renewal, with their files.
    fn renewal_requests(&self, new_key: bool) -> Result<Vec<(PathBuf, Request)>, Failure> {
        let key = if new_key {
            self.next_key()
        } else {
            self.key.clone()
        };
        let mut requests = vec![(self.request.clone(), self.request_for(&key)?)];
        if new_key && self.needs_old_key_first()? {
            requests.push((self.old_key_request(), self.request_for(&self.key)?));
        }
        Ok(requests)
    }

    fn is_below(&self, path: &Path) -> bool {
        let folder = self.key.parent().and_then(|folder| folder.canonicalize().ok());
        let holder = self.holder.canonicalize().ok();
        [folder, holder].iter().flatten().any(|own| own.starts_with(path))
    }
}

/// Writes the requests that renew the nodes and users below `paths`, or all of them.
pub(crate) fn request_renewal(paths: &[PathBuf], new_key: bool) -> Result<(), Failure> {
    let directory = Directory::current()?;
    let mut written = Vec::new();
    for slot in select(directory.slots()?, paths)? {
        if !slot.key.exists() {
            output::warn(&[format!(
                "{} is on another machine: have {} signed again, or replace it with a new request from that machine",
                slot.key.display(),
                slot.request.display()
            )]);
            continue;
        }
        for (file, request) in slot.renewal_requests(new_key)? {
            write(&file, &request.to_pem(), PUBLIC_MODE)?;
            output::step(file.display())?;
            written.push(file.to_string_lossy().into_owned());
        }
    }
    output::result(signing_steps(&directory.root), &json!({"requests": written}))
}

fn select(mut slots: Vec<Slot>, paths: &[PathBuf]) -> Result<Vec<Slot>, Failure> {
    let mut selected = Vec::new();
    for path in paths {
        let resolved = path
            .canonicalize()
            .map_err(|error| Failure::unreadable(path, &error))?;
        if !slots.iter().any(|slot| slot.is_below(&resolved)) {
            return Err(
                Failure::new(format!("{} contains no node and no valid user", path.display()))
                    .hint("specify a directory such as orderer1 or users/alice, or none to renew everything"),
            );
        }
        selected.push(resolved);
    }
    slots.retain(|slot| paths.is_empty() || selected.iter().any(|path| slot.is_below(path)));
    Ok(slots)
}

/// Describes how the requests in the directory `root` become installed certificates.
pub(crate) fn signing_steps(root: &Path) -> String {
    let change_directory = if root.as_os_str().is_empty() || root == Path::new(".") {
        String::new()
    } else {
        format!("  cd {}\n", devnet::shell::word(root))
    };
    format!(
        "Have your signing CA sign {0}/ca/*.csr and your TLS CA {0}/tlsca/*.csr,\n\
         with the requested subjects and extensions. Then run:\n{change_directory}  ordain network export --certificates PATH...",
        root.join(REQUESTS).display()
    )
}

pub(crate) fn read_request(path: &Path) -> Result<Request, Failure> {
    let blocks = ca_chain::der_blocks(path, &["CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"])?;
    blocks.into_iter().find_map(Request::parse).ok_or_else(|| {
        Failure::new(format!(
            "{} contains no certificate signing request",
            path.display()
        ))
        .hint("create one with openssl req -new")
    })
}

/// Returns the raw public key of a private key file.
pub(crate) fn public_key(file: &Path) -> Result<Vec<u8>, Failure> {
    let key = Signer::from_pem(&files::read_text(file)?)
        .map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    Ok(key.public_key().as_bytes().to_vec())
}

/// Returns the sorted content of `folder`, which may be missing.
pub(crate) fn entries(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let paths = fs::read_dir(folder).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<_> = paths.map_err(|error| Failure::unreadable(folder, &error))?;
    paths.sort();
    Ok(paths)
}

/// Replaces `file`, and creates its directory if necessary.
pub(crate) fn write(file: &Path, content: &str, mode: u32) -> Result<(), Failure> {
    if let Some(parent) = file.parent() {
        fs::create_dir_all(parent).map_err(|error| Failure::file(parent, &error))?;
    }
    files::replace(file, content.as_bytes(), mode)
}

/// Removes `file` if it exists.
pub(crate) fn remove(file: &Path) -> Result<(), Failure> {
    if file.exists() {
        fs::remove_file(file).map_err(|error| Failure::file(file, &error))?;
    }
    Ok(())
}

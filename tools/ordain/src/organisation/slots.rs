//! The certificates of an organisation's nodes and users, and the signing requests for them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::profile::{Profile, Request, Usage, new_key};
use identity::{Certificate, Signer};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Directory, PUBLIC_MODE};
use crate::files::{self, save_backup};
use crate::{Failure, ca_chain, output};

pub(crate) const KEY_MODE: u32 = 0o600;
pub(crate) const REQUESTS: &str = "requests";
/// Holds the [`Grant`] of a user that `add-user` has created.
pub(crate) const GRANT: &str = "grant.json";
/// Holds a [copy](Slot::copy) of each user's certificates.
const ISSUED: &str = "issued";
/// `replace-ca` and `crypto renew --ca` would take a `.pem` or `.crt` file for a certificate in use.
const COPY_SUFFIX: &str = ".cert";

/// The role and host names that a user's certificates must have. The user's own request cannot be trusted with them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) role: String,
    /// `None` if the user has no TLS certificate.
    pub(crate) tls_hosts: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaKind {
    Signing,
    Tls,
}

impl CaKind {
    /// The name of the directories for this CA, its requests and its certificates.
    pub(crate) fn folder(self) -> &'static str {
        match self {
            Self::Signing => "ca",
            Self::Tls => "tlsca",
        }
    }
}

/// The place of one certificate and its key. Either file may be missing.
pub(crate) struct Slot {
    pub(crate) profile: Profile,
    /// The directory of the node or user below `crypto`.
    pub(crate) holder: PathBuf,
    pub(crate) is_node: bool,
    pub(crate) ca: CaKind,
    /// The [`copy`](Self::copy) for a user whose directory was handed over.
    pub(crate) certificate: PathBuf,
    /// Stays when a user's directory is handed over, or a node's directory is lost.
    pub(crate) copy: PathBuf,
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
        slots.extend(self.valid_user_slots()?);
        Ok(slots)
    }

    /// Returns the slots of the users that are not revoked.
    pub(crate) fn valid_user_slots(&self) -> Result<Vec<Slot>, Failure> {
        let mut slots = Vec::new();
        for user in self.users()? {
            if !self.is_revoked(&user[0])? {
                slots.extend(user);
            }
        }
        Ok(slots)
    }

    /// Describes how renewed CAs reach a user whose directory was handed over.
    pub(crate) fn ca_delivery_step(&self, user: &Slot) -> String {
        format!(
            "next: send the renewed CAs in {} to {}, who replaces their old copies in msp and tls",
            self.paths.msp().display(),
            user.profile.name
        )
    }

    /// Includes the revoked users. The profiles of nodes lack their hosts.
    pub(crate) fn all_slots(&self) -> Result<Vec<Slot>, Failure> {
        let names = self.org.nodes.iter();
        let nodes = names.flat_map(|name| self.node_slots(name, Vec::new()));
        Ok(nodes.chain(self.users()?.into_iter().flatten()).collect())
    }

    pub(crate) fn node_slots(&self, name: &str, hosts: Vec<String>) -> [Slot; 2] {
        [Usage::Enrolment("orderer".to_owned()), Usage::Tls(hosts)].map(|usage| self.slot(name, usage, true))
    }

    /// Returns the slots of each user, beginning with the enrolment certificate. Includes the users whose directories were
    /// handed over or lost.
    pub(crate) fn users(&self) -> Result<Vec<Vec<Slot>>, Failure> {
        let folder = self.paths.root().join("users");
        let name = |path: &PathBuf| {
            path.file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned()
        };
        let present = entries(&folder)?;
        let mut names: BTreeSet<_> = present
            .iter()
            .filter(|user| user.join("msp").is_dir())
            .map(name)
            .collect();
        for copy in entries(&self.paths.root().join(ISSUED).join("ca"))? {
            names.extend(name(&copy).strip_suffix(COPY_SUFFIX).map(str::to_owned));
        }
        let slots = |name: &String| {
            let mut slots = self.user_slots(name, self.grant(name, &folder.join(name).join(GRANT))?);
            if !folder.join(name).join("msp").is_dir() {
                slots.retain(|slot| slot.ca == CaKind::Signing || slot.copy.exists());
                for slot in &mut slots {
                    slot.certificate.clone_from(&slot.copy);
                }
            }
            Ok(slots)
        };
        names.iter().map(slots).collect()
    }

    fn grant(&self, name: &str, file: &Path) -> Result<Grant, Failure> {
        if file.exists() {
            return input::json::parse(&files::read_text(file)?)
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
        let issued = self.paths.root().join(ISSUED);
        let (holder, side, copies) = if is_node {
            (self.paths.node(name), "server", issued.join("nodes"))
        } else {
            (self.paths.root().join("users").join(name), "client", issued)
        };
        let (ca, certificate, key) = match usage {
            Usage::Enrolment(_) => (
                CaKind::Signing,
                format!("msp/signcerts/{name}-cert.pem"),
                "msp/keystore/priv_sk".to_owned(),
            ),
            Usage::Tls(_) => (CaKind::Tls, format!("tls/{side}.crt"), format!("tls/{side}.key")),
        };
        Slot {
            profile: Profile {
                domain: self.org.domain.clone(),
                name: name.to_owned(),
                usage,
            },
            certificate: holder.join(certificate),
            copy: copies.join(ca.folder()).join(format!("{name}{COPY_SUFFIX}")),
            key: holder.join(key),
            request: self
                .root
                .join(REQUESTS)
                .join(ca.folder())
                .join(format!("{name}.csr")),
            holder,
            is_node,
            ca,
        }
    }
}

impl Slot {
    pub(crate) fn is_handed_over(&self) -> bool {
        self.certificate == self.copy
    }

    /// Whether `path` is where the user's directory was before it was handed over.
    pub(crate) fn was_at(&self, path: &Path) -> bool {
        let name = self.profile.name.as_str();
        let names = [name, name.split('@').next().unwrap_or(name)];
        self.is_handed_over()
            && !path.join("msp").exists()
            && names
                .iter()
                .any(|name| path.ends_with(Path::new("users").join(name)))
    }

    /// Describes how a renewed copy reaches its user.
    pub(crate) fn delivery_step(&self) -> String {
        let name = &self.profile.name;
        let file = match self.ca {
            CaKind::Signing => format!("msp/signcerts/{name}-cert.pem"),
            CaKind::Tls => "tls/client.crt".to_owned(),
        };
        format!(
            "next: send {} to {name}, who saves it as {file}",
            self.copy.display()
        )
    }

    /// A directory that is put back may lack a renewal of the copy, which a revocation must still cover.
    pub(super) fn update_copy(&self) -> Result<(), Failure> {
        let Some(installed) = self.installed()? else {
            return Ok(());
        };
        let is_renewal = |copy: &Certificate| {
            copy.issuer() == installed.issuer()
                && copy.serial() != installed.serial()
                && copy.expires_at() > installed.expires_at()
        };
        if self.ca == CaKind::Signing && ca_chain::read(&self.copy).is_ok_and(|copy| is_renewal(&copy[0])) {
            self.back_up_certificate(&self.copy)?;
        }
        update(&self.copy, &installed.to_pem()).map(drop)
    }

    pub(crate) fn installed(&self) -> Result<Option<Arc<Certificate>>, Failure> {
        if !self.certificate.exists() {
            return Ok(None);
        }
        Ok(ca_chain::read(&self.certificate)?.into_iter().next())
    }

    /// Returns the installed certificate, or else its copy.
    pub(crate) fn latest(&self) -> Result<Option<Arc<Certificate>>, Failure> {
        match self.installed()? {
            None if self.copy.exists() => Ok(ca_chain::read(&self.copy)?.into_iter().next()),
            installed => Ok(installed),
        }
    }

    /// Copies the certificate and, `with_key`, the key to new files beside the next key.
    pub(crate) fn save_backups(&self, with_key: bool) -> Result<(), Failure> {
        let name = self.holder.join(self.ca.folder());
        if with_key && self.key.exists() {
            save_backup(&self.key, &name.with_extension("key"))?;
        }
        self.back_up_certificate(&self.certificate)
    }

    fn back_up_certificate(&self, file: &Path) -> Result<(), Failure> {
        let content = files::read(file)?;
        if self
            .certificate_backups()?
            .iter()
            .any(|old| input::file::read(old).is_ok_and(|old| old == content))
        {
            return Ok(());
        }
        fs::create_dir_all(&self.holder).map_err(|error| Failure::file(&self.holder, &error))?;
        save_backup(file, &self.holder.join(self.ca.folder()).with_extension("crt"))
    }

    pub(crate) fn certificate_backups(&self) -> Result<Vec<PathBuf>, Failure> {
        let prefix = format!("{}.crt.old", self.ca.folder());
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
        self.holder.join(format!("next-{}.key", self.ca.folder()))
    }

    /// Returns the raw public keys that a certificate may have without replacing the key file.
    pub(crate) fn current_keys(&self) -> Result<Vec<Vec<u8>>, Failure> {
        if self.key.exists() {
            return Ok(vec![public_key(&self.key)?]);
        }
        let mut keys = Vec::from_iter(self.latest()?.map(|one| one.public_key().as_bytes().to_vec()));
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

    /// Returns the request for the key in `file`, which is generated if it does not exist. It has the names of the
    /// installed certificate.
    pub(crate) fn request_for(&self, file: &Path) -> Result<Request, Failure> {
        if !file.exists() {
            write(file, &new_key()?, KEY_MODE)?;
        }
        let (key, installed) = (files::read_text(file)?, self.installed()?);
        Ok(self.profile.renewal_request(&key, file, installed.as_deref())?)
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

    /// Whether the saved request is for the key of the installed certificate.
    fn has_current_request(&self) -> Result<bool, Failure> {
        let pair = self.installed()?.zip(read_request(&self.request).ok());
        Ok(pair.is_some_and(|(own, request)| own.public_key().as_bytes() == request.key()))
    }

    /// Whether `path` belongs to this node or user alone.
    fn is_named_by(&self, path: &Path) -> bool {
        let linked = self.holder.join("msp/..");
        let own = [&self.holder, &linked].map(|folder| folder.canonicalize().ok());
        path.canonicalize()
            .is_ok_and(|path| own.iter().flatten().any(|own| path.starts_with(own)))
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
        // A user who is named with --new-key may have lost the key.
        let is_named =
            !slot.is_node && !slot.is_handed_over() && paths.iter().any(|path| slot.is_named_by(path));
        if slot.key.exists() || (new_key && is_named) {
            for (file, request) in slot.renewal_requests(new_key)? {
                write(&file, &request.to_pem(), PUBLIC_MODE)?;
                written.push(file);
            }
        } else if new_key {
            output::warn(&[format!(
                "{} is not here, so it is not replaced: save a request for a new key as {}",
                slot.key.display(),
                slot.request.display()
            )]);
        } else if slot.is_handed_over() && slot.has_current_request()? {
            written.push(slot.request);
        } else {
            output::warn(&[format!(
                "{} is not here: if it is on another machine, have {} signed again, or a request from openssl x509 \
                 -x509toreq -copy_extensions copy -in CERTIFICATE -key KEY; if it is lost, use --new-key",
                slot.key.display(),
                slot.request.display()
            )]);
        }
    }
    let names: Vec<_> = written.iter().map(|file| file.to_string_lossy()).collect();
    output::result(
        signing_steps(&directory.root, &written),
        &json!({"requests": names}),
    )
}

pub(super) fn select(mut slots: Vec<Slot>, paths: &[PathBuf]) -> Result<Vec<Slot>, Failure> {
    let mut selected = Vec::new();
    for path in paths
        .iter()
        .filter(|path| !slots.iter().any(|slot| slot.was_at(path)))
    {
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
    slots.retain(|slot| {
        paths.is_empty()
            || paths.iter().any(|path| slot.was_at(path))
            || selected.iter().any(|path| slot.is_below(path))
    });
    Ok(slots)
}

/// Describes how the new `requests` in the directory `root` become installed certificates. Answered requests stay beside
/// them for `replace-ca`, and signing those would replace certificates.
pub(crate) fn signing_steps(root: &Path, requests: &[PathBuf]) -> String {
    let mut lines = Vec::new();
    for (folder, ca) in [
        (CaKind::Signing.folder(), "signing CA"),
        (CaKind::Tls.folder(), "TLS CA"),
    ] {
        let is_own = |file: &&PathBuf| file.parent().is_some_and(|parent| parent.ends_with(folder));
        let own: Vec<_> = requests
            .iter()
            .filter(is_own)
            .map(|file| format!("  {}\n", file.display()))
            .collect();
        if !own.is_empty() {
            lines.push(format!(
                "Have your {ca} sign, with the requested subjects and extensions:\n{}",
                own.concat()
            ));
        }
    }
    let change_directory = if root.as_os_str().is_empty() || root == Path::new(".") {
        String::new()
    } else {
        format!("  cd {}\n", devnet::shell::word(root))
    };
    format!(
        "{}Then run:\n{change_directory}  ordain network export --certificates PATH...",
        lines.concat()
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

/// Writes a public `file` unless it has this `content`. Returns whether it has written.
pub(crate) fn update(file: &Path, content: &str) -> Result<bool, Failure> {
    if input::file::read(file).is_ok_and(|old| old == content.as_bytes()) {
        return Ok(false);
    }
    write(file, content, PUBLIC_MODE).map(|()| true)
}

/// Removes `file` if it exists.
pub(crate) fn remove(file: &Path) -> Result<(), Failure> {
    if file.exists() {
        fs::remove_file(file).map_err(|error| Failure::file(file, &error))?;
    }
    Ok(())
}

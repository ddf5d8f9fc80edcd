//! The private directory of the operator's organisation, and the public member files.

pub(crate) mod administrators;
pub(crate) mod issued;
pub(crate) mod links;
pub(crate) mod moves;
pub(crate) mod nodes;
pub(crate) mod revoked;
pub(crate) mod slots;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use client::crypto::{Manifest, ManifestOrg, OrgKind, OrgPaths};
use client::genesis::{Member, MemberNode};
use devnet::network::connection_file;
use identity::Certificate;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::connection_file::OrdererAddresses;

use crate::config_block::fingerprint;
use crate::connect::{is_same_address, own_nodes};
use crate::{Failure, files, output};
use issued::Pool;
use slots::{CaKind, Slot, entries};

/// The directory that contains a network's identities.
pub(crate) const CRYPTO: &str = "crypto";

pub(crate) const PUBLIC_MODE: u32 = 0o644;

const WRONG_DIRECTORY: &str = "run the command in the directory that ordain network init-member created. With \
    files from Fabric CA or cryptogen, see docs/operating/migrate-routine.md#commands-that-need-another-directory";

/// The private directory of the operator's organisation.
pub(crate) struct Directory {
    pub(crate) root: PathBuf,
    pub(crate) org: ManifestOrg,
    pub(crate) paths: OrgPaths,
    pub(crate) connection: ConnectionFile,
}

impl Directory {
    pub(crate) fn current() -> Result<Self, Failure> {
        Self::read(Path::new(""))
            .map_err(|failure| failure.hint(WRONG_DIRECTORY))?
            .with_links()
    }

    /// Opens the working directory for `msp_id`, or else for the organisation of its connection file.
    pub(crate) fn for_organisation(msp_id: Option<&str>) -> Result<Self, Failure> {
        let directory = Self::current()?;
        let msp_id = msp_id.unwrap_or(&directory.connection.identity.msp_id);
        let mut all = directory.organisations()?;
        all.find(|one| one.org.msp_id == msp_id).ok_or_else(|| {
            Failure::new(format!("./{CRYPTO} has no organisation {msp_id}")).hint(WRONG_DIRECTORY)
        })
    }

    /// Opens this directory for each of its organisations. A network of one operator has several.
    fn organisations(&self) -> Result<impl Iterator<Item = Self>, Failure> {
        let crypto = self.root.join(CRYPTO);
        let all = Manifest::read(&crypto)?.organisations.into_iter();
        Ok(all.map(move |org| Self {
            root: self.root.clone(),
            paths: org.paths(&crypto),
            org,
            connection: self.connection.clone(),
        }))
    }

    /// Updates the files that follow from the certificates: the CAs' copies, and the nodes' administrators.
    pub(crate) fn refresh(&self) -> Result<(), Failure> {
        self.users()?.iter().flatten().try_for_each(Slot::update_copy)?;
        for name in &self.org.nodes {
            self.node_slots(name, Vec::new())
                .iter()
                .try_for_each(Slot::update_copy)?;
        }
        for file in self.write_administrators()? {
            cli::note!(
                "next: copy {} to the tls directory on the node's machine",
                file.display()
            );
        }
        Ok(())
    }

    pub(crate) fn open(root: &Path) -> Result<Self, Failure> {
        Self::read(root)?.with_links()
    }

    fn with_links(self) -> Result<Self, Failure> {
        self.organisations()?.try_for_each(|one| one.restore_links())?;
        Ok(self)
    }

    fn read(root: &Path) -> Result<Self, Failure> {
        require_directory(root)?;
        let crypto = root.join(CRYPTO);
        let org = orderers(&crypto)?;
        Ok(Self {
            root: root.to_owned(),
            paths: org.paths(&crypto),
            org,
            connection: ConnectionFile::read(&connection_file(root))?,
        })
    }

    pub(crate) fn require_generated_cas(&self) -> Result<(), Failure> {
        let ca = self.paths.root().join("ca");
        if ca.exists() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{} has no generated CA in {}",
            self.org.msp_id,
            ca.display()
        ))
        .hint("pass --csr to write signing requests for your own CAs, or put an offline CA back"))
    }

    /// Describes the organisation from its certificates. Its member file is not used, because a received file may have
    /// overwritten it.
    pub(crate) fn member(&self) -> Result<Member, Failure> {
        let cas = self.cas()?;
        let lists = revoked::signed_by(&cas, &self.revocation_lists()?)?;
        let mut member = self.with_nodes(cas, Slot::installed)?;
        member.revocation_lists = lists;
        Ok(member)
    }

    /// Describes the organisation's installed CAs, as a member without nodes.
    pub(crate) fn cas(&self) -> Result<Member, Failure> {
        let pool = Pool::read_cas(&self.paths.msp())?;
        let slots = self.all_slots()?;
        // During a replacement there are two CAs of a kind, so a certificate must identify the current one.
        let chain = |ca| {
            let mut own = slots.iter().filter(|slot| slot.ca == ca);
            own.find_map(|slot| pool.chain(&*slot.latest().ok()??).ok())
                .ok_or_else(|| {
                    Failure::new(format!("{} has no certificates yet", self.org.msp_id))
                        .hint("have the requests signed, and run ordain network export --certificates PATH")
                })
        };
        Ok(Member::new(
            self.org.msp_id.clone(),
            chain(CaKind::Signing)?,
            chain(CaKind::Tls)?,
            Vec::new(),
        ))
    }

    /// Returns the names and addresses of the organisation's nodes.
    pub(crate) fn nodes(&self) -> Result<Vec<(&str, Address)>, Failure> {
        if own_nodes(&self.connection).count() != self.org.nodes.len() {
            return Err(Failure::new(
                "connection.json does not list the admin addresses of exactly your own nodes",
            )
            .hint(format!(
                "list {}, in this order, or delete a retired node from {CRYPTO}/organisations.json too",
                self.org.nodes.join(", ")
            )));
        }
        self.require_order()?;
        let nodes = self.org.nodes.iter().zip(own_nodes(&self.connection));
        nodes
            .map(|(name, node)| Ok((name.as_str(), node.address.parse()?)))
            .collect()
    }

    /// Adds the organisation's nodes. `certificate` returns the certificate that belongs in a slot.
    pub(crate) fn with_nodes(
        &self,
        mut member: Member,
        certificate: impl Fn(&Slot) -> Result<Option<Arc<Certificate>>, Failure>,
    ) -> Result<Member, Failure> {
        for (name, address) in self.nodes()? {
            let [enrolment, tls] = self.node_slots(name, Vec::new());
            match (certificate(&enrolment)?, certificate(&tls)?) {
                (Some(enrolment), Some(tls)) => member.nodes.push(MemberNode::new(address, &tls, &enrolment)),
                _ => return Err(self.missing_certificates(name, &address)),
            }
        }
        Ok(member)
    }

    pub(crate) fn missing_certificates(&self, name: &str, node: &Address) -> Failure {
        if self.paths.node_msp(name).exists() {
            return without_certificates(node);
        }
        Failure::new(format!(
            "the directory {} of the node {node} is missing",
            self.node_folder(name).display()
        ))
        .hint(format!(
            "copy it back from the node's machine, without its data; to give up the node, run ordain \
             config update-member --remove {node}"
        ))
    }

    pub(crate) fn member_file(&self) -> PathBuf {
        self.root.join(format!("{}.json", self.org.msp_id))
    }

    /// Returns the member's fingerprint.
    pub(crate) fn write_member_file(&self) -> Result<String, Failure> {
        let member = self.member()?;
        let fingerprint = fingerprint(&member.validate()?, &member.msp_id);
        let text = serde_json::to_string_pretty(&member)? + "\n";
        files::replace(&self.member_file(), text.as_bytes(), PUBLIC_MODE)?;
        Ok(fingerprint)
    }
}

/// Whether `ordain network` has created `root`.
pub(crate) fn is_directory(root: &Path) -> bool {
    Manifest::exists(&root.join(CRYPTO))
}

pub(crate) fn require_directory(root: &Path) -> Result<(), Failure> {
    if is_directory(root) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "this command needs a directory from ordain network, but {} does not exist",
        root.join(CRYPTO).join("organisations.json").display()
    ))
    .hint(WRONG_DIRECTORY))
}

/// [Refreshes](Directory::refresh) all organisations in `root`, if it is the directory of a member or network. Only warns
/// about a failure, because the command has done its work.
pub(crate) fn refresh(root: &Path) {
    if let Err(cause) = check_links(root).and_then(|()| all_in(root).iter().try_for_each(Directory::refresh))
    {
        output::warn(&[format!(
            "cannot update the nodes' administrators: {cause}; fix that, and run ordain network export"
        )]);
    }
}

/// Returns the organisations in `root`, for reading; none unless it is the directory of a member or network.
pub(crate) fn all_in(root: &Path) -> Vec<Directory> {
    let all = Directory::read(root).and_then(|directory| Ok(directory.organisations()?.collect()));
    all.unwrap_or_default()
}

/// Runs the check of [`Directory::open`], for a command that also works in other directories.
pub(crate) fn check_links(root: &Path) -> Result<(), Failure> {
    all_in(root).iter().try_for_each(Directory::restore_links)
}

/// Reads and validates another organisation's member file.
pub(crate) fn read_member(path: &Path) -> Result<Member, Failure> {
    Member::from_json(&files::read_text(path)?).map_err(|error| {
        Failure::new(format!("{} is not a valid member file: {error}", path.display()))
            .hint("ask the organisation for the file MSPID.json that ordain network export writes")
    })
}

/// Removes the own nodes that are not in `kept` from the manifest beside the connection file at `path`, because
/// [`Directory::nodes`] pairs the two lists. Call it before that file is changed.
pub(crate) fn forget_dropped_nodes(path: &Path, kept: &[OrdererAddresses]) -> Result<(), Failure> {
    let root = path.parent().unwrap_or(Path::new(""));
    if connection_file(root) != path {
        return Ok(());
    }
    let Ok(directory) = Directory::open(root) else {
        return Ok(());
    };
    let is_kept = |address: &str| kept.iter().any(|node| is_same_address(&node.address, address));
    if !own_nodes(&directory.connection).all(|node| is_kept(&node.address)) {
        directory.require_order()?;
    }
    let mut dropped = directory.nodes().unwrap_or_default();
    dropped.retain(|(_, address)| !is_kept(&address.to_string()));
    if dropped.is_empty() {
        return Ok(());
    }
    let crypto = root.join(CRYPTO);
    let mut manifest = Manifest::read(&crypto)?;
    for org in &mut manifest.organisations {
        org.nodes
            .retain(|node| dropped.iter().all(|(name, _)| name != node));
    }
    Ok(manifest.write(&crypto)?)
}

/// Returns the organisation that runs the nodes.
pub(crate) fn orderers(crypto: &Path) -> Result<ManifestOrg, Failure> {
    let organisations = Manifest::read(crypto)?.organisations;
    let found = organisations.into_iter().find(|org| org.kind == OrgKind::Orderer);
    found.ok_or_else(|| Failure::new(format!("no organisation in {} runs orderers", crypto.display())))
}

pub(crate) fn without_certificates(node: &Address) -> Failure {
    Failure::new(format!("the node {node} has no certificates yet"))
        .hint("have its requests signed, and run ordain network export --certificates PATH")
}

/// Returns the other channels whose genesis blocks are stored beside the genesis block of `file`.
pub(crate) fn saved_channels(file: &ConnectionFile) -> Result<Vec<ConnectionFile>, Failure> {
    let Some(genesis) = &file.genesis else {
        return Ok(Vec::new());
    };
    let mut channels = Vec::new();
    for path in entries(&genesis.with_file_name("."))? {
        let name = path
            .file_name()
            .and_then(|name| name.to_str()?.strip_suffix(".block"));
        let other = name
            .filter(|name| *name != file.channel)
            .map(|name| file.for_channel(name));
        channels.extend(other.filter(|other| other.genesis.is_some()));
    }
    Ok(channels)
}

//! The relays of one session, stored as a log and later built into a tree.
//!
//! | file | contents |
//! |---|---|
//! | `{session}.log` | per relay: key (32 bytes), weight (8), value |
//! | `{session}.leaves` | per leaf, once the tree is flushed: path (32 bytes), digest (32), weight (8), log position (8) |
//!
//! Nothing is kept in memory before the flush. The second file makes it possible to rebuild the tree quickly, and to
//! prove the intact leaves if the log is corrupted after a claim.

mod contract;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use prost::Message as _;
use services::Account;
use services::wire::relay::{self as wire, SessionHeader};
use smst::{Leaf, LeafProof, Root, Spec, SumTree};

use super::log::Log;

pub use contract::{SessionTree, SessionTrees};

const KEY_BYTES: usize = 32;
/// Number of leaves written per sync.
const LEAVES_PER_SYNC: usize = 1 << 16;

/// An error from a tree operation. The tree is left unchanged.
#[derive(Debug, thiserror::Error)]
pub enum TreeError {
    /// The tree is flushed and accepts no more relays.
    #[error("the session tree is closed")]
    Closed,
    /// `start_claiming` has already been called.
    #[error("the session tree is already being claimed")]
    AlreadyClaiming,
    /// The channel would be unable to verify the tree's proofs.
    #[error("unsupported tree spec {0:?}: the channel can only verify {expected:?}", expected = Spec::SUM_TREE)]
    UnsupportedSpec(Spec),
    /// An error from another implementation of [`SessionTrees`].
    #[error("cannot access the tree: {0}")]
    Storage(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The tree is not flushed yet.
    #[error("the session tree is not closed yet")]
    NotClosed,
    #[error("leaf {0} does not exist in the tree")]
    NoLeaf(u64),
    /// The files do not match the claimed root.
    #[error("{}: cannot prove the claimed leaves because the file is corrupt; check the disk", .0.display())]
    Damaged(PathBuf),
    /// The total value of the relays exceeds the maximum amount.
    #[error(transparent)]
    Overflow(#[from] smst::Overflow),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
}

/// Stores a supplier's trees as files in an existing directory.
#[derive(Clone, Debug)]
pub struct LoggedTrees {
    folder: PathBuf,
    supplier: Account,
}

/// A tree whose relays are in a log.
pub struct LoggedTree {
    header: SessionHeader,
    supplier: Account,
    is_claiming: bool,
    proof: Option<Vec<u8>>,
    log: Log,
    path: PathBuf,
    root: Option<Root>,
    built: Option<BuiltTree>,
}

/// The leaves, sorted by path.
struct BuiltTree {
    tree: SumTree,
    /// Positions of the leaves in the log.
    positions: Vec<u64>,
}

impl LoggedTrees {
    pub fn new(folder: &Path, supplier: Account) -> Self {
        let folder = folder.to_owned();
        Self { folder, supplier }
    }

    /// Returns the path of a session's log file.
    pub(super) fn path(&self, session: &[u8]) -> PathBuf {
        let supplier = hex::encode(&self.supplier.0[..4]);
        self.folder
            .join(format!("{}-{supplier}.log", hex::encode(session)))
    }

    fn tree(
        &self,
        header: &SessionHeader,
        log: io::Result<Log>,
        root: Option<Root>,
    ) -> Result<Box<dyn SessionTree>, TreeError> {
        let path = self.path(&header.id);
        Ok(Box::new(LoggedTree {
            header: header.clone(),
            supplier: self.supplier,
            is_claiming: root.is_some(),
            proof: None,
            log: log.map_err(|error| wrong(&path, error))?,
            path,
            root,
            built: None,
        }))
    }
}

impl SessionTrees for LoggedTrees {
    fn create(&self, header: &SessionHeader) -> Result<Box<dyn SessionTree>, TreeError> {
        let path = self.path(&header.id);
        if path.exists() {
            let aside = path.with_extension("old");
            tracing::warn!(
                "{} already exists, so it is being renamed to {}",
                path.display(),
                aside.display()
            );
            fs::rename(&path, &aside).map_err(|error| wrong(&path, error))?;
        }
        self.resume(header, &mut |_| {})
    }

    fn resume(
        &self,
        header: &SessionHeader,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Box<dyn SessionTree>, TreeError> {
        let log = Log::open(&self.path(&header.id), |_, content| {
            if let Some((_, _, value)) = split(content) {
                each(value);
            }
        });
        self.tree(header, log, None)
    }

    fn claimed(&self, header: &SessionHeader, root: Root) -> Result<Box<dyn SessionTree>, TreeError> {
        self.tree(header, Log::open_unread(&self.path(&header.id)), Some(root))
    }
}

impl SessionTree for LoggedTree {
    fn get_session_header(&self) -> &SessionHeader {
        &self.header
    }

    fn get_supplier_operator_address(&self) -> &Account {
        &self.supplier
    }

    fn get_trie_spec(&self) -> Spec {
        Spec::SUM_TREE
    }

    fn update(&mut self, key: &[u8; KEY_BYTES], value: &[u8], weight: u64) -> Result<(), TreeError> {
        if self.is_claiming || self.root.is_some() {
            return Err(TreeError::Closed);
        }
        let appended = self.log.append(&[key, &weight.to_be_bytes(), value]);
        appended.map_err(|error| wrong(&self.path, error))
    }

    fn sync(&mut self) -> Result<(), TreeError> {
        let synced = self.log.sync();
        synced.map_err(|error| wrong(&self.path, error))
    }

    fn start_claiming(&mut self) -> Result<(), TreeError> {
        if std::mem::replace(&mut self.is_claiming, true) {
            return Err(TreeError::AlreadyClaiming);
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<Root, TreeError> {
        if let Some(root) = self.root {
            return Ok(root);
        }
        self.sync()?;
        let leaves = self.logged_leaves()?;
        let built = BuiltTree::new(&leaves)?;
        self.write_leaves(&leaves)?;
        let root = built.tree.root();
        (self.root, self.built) = (Some(root), Some(built));
        Ok(root)
    }

    fn get_claim_root(&self) -> Option<Root> {
        self.root
    }

    fn prove_number(&mut self, number: u64) -> Result<LeafProof, TreeError> {
        self.build()?;
        let built = self.built.as_ref().ok_or(TreeError::NotClosed)?;
        let (key, weight, value) = self.leaf(built, number)?;
        let proof = LeafProof {
            key,
            value,
            weight,
            proof: built.tree.prove(number).ok_or(TreeError::NoLeaf(number))?,
        };
        self.proof = Some(wire::LeafProof::from(proof.clone()).encode_to_vec());
        Ok(proof)
    }

    fn prove_closest(&mut self, path: &smst::Path) -> Result<LeafProof, TreeError> {
        self.build()?;
        let number = self.built.as_ref().and_then(|built| built.tree.closest(path));
        self.prove_number(number.ok_or(TreeError::NoLeaf(0))?)
    }

    fn get_proof_bz(&self) -> Option<&[u8]> {
        self.proof.as_deref()
    }

    fn delete(self: Box<Self>) -> Result<(), TreeError> {
        for path in [&self.path, &leaves_path(&self.path)] {
            remove(path).map_err(|error| wrong(path, error))?;
        }
        Ok(())
    }
}

impl LoggedTree {
    /// Rebuilds the tree if only its root is known.
    fn build(&mut self) -> Result<(), TreeError> {
        let root = self.root.ok_or(TreeError::NotClosed)?;
        if self.built.is_none() {
            self.built = Some(self.build_again(&root)?);
        }
        Ok(())
    }

    fn build_again(&self, root: &Root) -> Result<BuiltTree, TreeError> {
        let mut leaves = self.kept_leaves()?;
        let built = BuiltTree::new(&leaves)?;
        if built.tree.root() == *root {
            return Ok(built);
        }
        // Combine both files, which are unlikely to be corrupt at the same leaves.
        leaves.extend(self.logged_leaves()?);
        let built = BuiltTree::new(&leaves)?;
        if built.tree.root() == *root {
            return Ok(built);
        }
        Err(TreeError::Damaged(self.path.clone()))
    }

    fn logged_leaves(&self) -> Result<Vec<(Leaf, u64)>, TreeError> {
        let mut leaves = Vec::new();
        let read = self.log.read(|file_offset, content| {
            if let Some((key, weight, value)) = split(content) {
                leaves.push((Leaf::new(key, value, weight), file_offset));
            }
        });
        read.map_err(|error| wrong(&self.path, error))?;
        Ok(leaves)
    }

    fn kept_leaves(&self) -> Result<Vec<(Leaf, u64)>, TreeError> {
        let mut leaves = Vec::new();
        let path = leaves_path(&self.path);
        let read = Log::open(&path, |_, content| leaves.extend(decode(content)));
        read.map_err(|error| wrong(&path, error))?;
        Ok(leaves)
    }

    /// Writes a temporary file and renames it.
    fn write_leaves(&self, leaves: &[(Leaf, u64)]) -> Result<(), TreeError> {
        let (path, new) = (leaves_path(&self.path), self.path.with_extension("new"));
        let write = || -> io::Result<()> {
            remove(&new)?;
            let mut file = Log::open(&new, |_, _| {})?;
            for some in leaves.chunks(LEAVES_PER_SYNC) {
                for (leaf, file_offset) in some {
                    let numbers = [leaf.weight.to_be_bytes(), file_offset.to_be_bytes()];
                    file.append(&[&leaf.path, &leaf.digest, &numbers[0], &numbers[1]])?;
                }
                file.sync()?;
            }
            sdk::atomic_file::rename(&new, &path)
        };
        write().map_err(|error| wrong(&path, error))
    }

    /// Reads the key, weight and value of a leaf.
    fn leaf(&self, built: &BuiltTree, number: u64) -> Result<(Vec<u8>, u64, Vec<u8>), TreeError> {
        let file_offset = usize::try_from(number)
            .ok()
            .and_then(|number| built.positions.get(number));
        let file_offset = file_offset.ok_or(TreeError::NoLeaf(number))?;
        let content = self
            .log
            .read_at(*file_offset)
            .map_err(|error| wrong(&self.path, error))?;
        let leaf = split(&content).map(|(key, weight, value)| (key.to_vec(), weight, value.to_vec()));
        leaf.ok_or_else(|| TreeError::Damaged(self.path.clone()))
    }
}

impl BuiltTree {
    fn new(leaves: &[(Leaf, u64)]) -> Result<Self, TreeError> {
        let tree = SumTree::build(leaves.iter().map(|(leaf, _)| *leaf).collect())?;
        let mut positions = vec![0; usize::try_from(tree.root().count()).unwrap_or_default()];
        for (leaf, file_offset) in leaves {
            let number = tree
                .number_of(&leaf.path)
                .and_then(|number| usize::try_from(number).ok());
            if let Some(known) = number.and_then(|number| positions.get_mut(number)) {
                *known = *file_offset;
            }
        }
        Ok(Self { tree, positions })
    }
}

fn leaves_path(path: &Path) -> PathBuf {
    path.with_extension("leaves")
}

/// Splits a log record into key, weight and value.
fn split(content: &[u8]) -> Option<(&[u8], u64, &[u8])> {
    let (key, rest) = content.split_at_checked(KEY_BYTES)?;
    let (weight, value) = rest.split_first_chunk()?;
    Some((key, u64::from_be_bytes(*weight), value))
}

/// Decodes a leaf and its log position from a record of the leaves file.
fn decode(content: &[u8]) -> Option<(Leaf, u64)> {
    let (path, rest) = content.split_first_chunk()?;
    let (digest, rest) = rest.split_first_chunk()?;
    let (weight, file_offset) = rest.split_first_chunk()?;
    let leaf = Leaf {
        path: *path,
        digest: *digest,
        weight: u64::from_be_bytes(*weight),
    };
    Some((leaf, u64::from_be_bytes(file_offset.try_into().ok()?)))
}

/// Removes a file if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn wrong(path: &Path, source: io::Error) -> TreeError {
    TreeError::File {
        path: path.to_owned(),
        source,
    }
}

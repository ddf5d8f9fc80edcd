//! The relays of one session: first a log, later a tree.
//!
//! | file | holds |
//! |---|---|
//! | `{session}.log` | of each relay: key 32, weight 8, value |
//! | `{session}.leaves` | once the tree is flushed, of each leaf: path 32, digest 32, weight 8, place in the log 8 |
//!
//! Nothing is in memory before the flush. The second file allows to rebuild the tree quickly, and to prove all other
//! leaves if the log is damaged after a claim.

#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use smst::{Leaf, LeafProof, Root, SumTree};

use super::log::{Log, sync_folder};

const KEY_BYTES: usize = 32;
/// Leaves written with one sync.
const LEAVES_TOGETHER: usize = 1 << 16;

/// Errors of a tree, which is unchanged after one.
#[derive(Debug, thiserror::Error)]
pub enum TreeError {
    /// It is flushed and accepts no more relays.
    #[error("the tree of this session is closed")]
    Closed,
    /// It is not flushed yet.
    #[error("the tree of this session is not closed yet")]
    NotClosed,
    #[error("the tree has no leaf number {0}")]
    NoLeaf(u64),
    /// The files do not match the claimed root.
    #[error("{}: too much of it is damaged to show the leaves that were claimed; check the disk", .0.display())]
    Damaged(PathBuf),
    /// The relays are worth more than an amount can be.
    #[error(transparent)]
    Overflow(#[from] smst::Overflow),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
}

/// A tree whose relays are in a log.
pub struct LoggedTree {
    /// For each relay.
    price: u64,
    log: Log,
    path: PathBuf,
    root: Option<Root>,
    built: Option<BuiltTree>,
}

/// The leaves in the order of their paths.
struct BuiltTree {
    tree: SumTree,
    /// Positions of the leaves in the log.
    places: Vec<u64>,
}

impl LoggedTree {
    /// Continues the log at `path`, or creates it. `each` is given the values of all relays in it.
    pub(crate) fn open(path: &Path, price: u64, mut each: impl FnMut(&[u8])) -> Result<Self, TreeError> {
        let log = Log::open(path, |_, content| {
            if let Some((_, _, value)) = split(content) {
                each(value);
            }
        });
        let log = log.map_err(|error| wrong(path, error))?;
        Ok(Self::new(path, price, log, None))
    }

    /// The tree at `path`, which was flushed before and has this root.
    pub(crate) fn flushed(path: &Path, price: u64, root: Option<Root>) -> Result<Self, TreeError> {
        let log = Log::open_unread(path).map_err(|error| wrong(path, error))?;
        Ok(Self::new(path, price, log, root))
    }

    fn new(path: &Path, price: u64, log: Log, root: Option<Root>) -> Self {
        Self {
            price,
            log,
            path: path.to_owned(),
            root,
            built: None,
        }
    }

    /// Makes added relays durable. Can be retried after an error.
    pub(crate) fn sync(&mut self) -> Result<(), TreeError> {
        let synced = self.log.sync();
        synced.map_err(|error| wrong(&self.path, error))
    }

    /// Adds a relay, which is durable after the next [`sync`](Self::sync). One with the same key replaces it.
    pub(crate) fn add(&mut self, key: &[u8; KEY_BYTES], value: &[u8]) -> Result<(), TreeError> {
        if self.root.is_some() {
            return Err(TreeError::Closed);
        }
        let appended = self.log.append(&[key, &self.price.to_be_bytes(), value]);
        appended.map_err(|error| wrong(&self.path, error))
    }

    /// Closes the tree and returns its root; again the same one.
    pub(crate) fn flush(&mut self) -> Result<Root, TreeError> {
        if let Some(root) = self.root {
            return Ok(root);
        }
        self.sync()?;
        let leaves = self.logged_leaves()?;
        let built = BuiltTree::new(&leaves)?;
        self.keep_leaves(&leaves)?;
        let root = built.tree.root();
        (self.root, self.built) = (Some(root), Some(built));
        Ok(root)
    }

    /// Proves the leaf with this number, which a challenge asks for.
    pub(crate) fn prove(&mut self, number: u64) -> Result<LeafProof, TreeError> {
        self.build()?;
        let built = self.built.as_ref().ok_or(TreeError::NotClosed)?;
        let (key, weight, value) = self.leaf(built, number)?;
        Ok(LeafProof {
            key,
            value,
            weight,
            proof: built.tree.prove(number).ok_or(TreeError::NoLeaf(number))?,
        })
    }

    /// Removes the files of a tree.
    pub(crate) fn delete(path: &Path) -> Result<(), TreeError> {
        for path in [path, &leaves_path(path)] {
            remove(path).map_err(|error| wrong(path, error))?;
        }
        Ok(())
    }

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
        // Combines both files, which are rarely damaged at the same leaves.
        leaves.extend(self.logged_leaves()?);
        let built = BuiltTree::new(&leaves)?;
        if built.tree.root() == *root {
            return Ok(built);
        }
        Err(TreeError::Damaged(self.path.clone()))
    }

    fn logged_leaves(&self) -> Result<Vec<(Leaf, u64)>, TreeError> {
        let mut leaves = Vec::new();
        let read = self.log.read(|place, content| {
            if let Some((key, weight, value)) = split(content) {
                leaves.push((Leaf::new(key, value, weight), place));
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
    fn keep_leaves(&self, leaves: &[(Leaf, u64)]) -> Result<(), TreeError> {
        let (path, new) = (leaves_path(&self.path), self.path.with_extension("new"));
        let write = || -> io::Result<()> {
            remove(&new)?;
            let mut file = Log::open(&new, |_, _| {})?;
            for some in leaves.chunks(LEAVES_TOGETHER) {
                for (leaf, place) in some {
                    let numbers = [leaf.weight.to_be_bytes(), place.to_be_bytes()];
                    file.append(&[&leaf.path, &leaf.digest, &numbers[0], &numbers[1]])?;
                }
                file.sync()?;
            }
            fs::rename(&new, &path)?;
            sync_folder(&path)
        };
        write().map_err(|error| wrong(&path, error))
    }

    /// A leaf with its value.
    fn leaf(&self, built: &BuiltTree, number: u64) -> Result<(Vec<u8>, u64, Vec<u8>), TreeError> {
        let place = usize::try_from(number)
            .ok()
            .and_then(|number| built.places.get(number));
        let place = place.ok_or(TreeError::NoLeaf(number))?;
        let content = self
            .log
            .read_at(*place)
            .map_err(|error| wrong(&self.path, error))?;
        let leaf = split(&content).map(|(key, weight, value)| (key.to_vec(), weight, value.to_vec()));
        leaf.ok_or_else(|| TreeError::Damaged(self.path.clone()))
    }
}

impl BuiltTree {
    fn new(leaves: &[(Leaf, u64)]) -> Result<Self, TreeError> {
        let tree = SumTree::build(leaves.iter().map(|(leaf, _)| *leaf).collect())?;
        let mut places = vec![0; usize::try_from(tree.root().count()).unwrap_or_default()];
        for (leaf, place) in leaves {
            let number = tree
                .number_of(&leaf.path)
                .and_then(|number| usize::try_from(number).ok());
            if let Some(known) = number.and_then(|number| places.get_mut(number)) {
                *known = *place;
            }
        }
        Ok(Self { tree, places })
    }
}

fn leaves_path(path: &Path) -> PathBuf {
    path.with_extension("leaves")
}

/// Key, weight and value of a relay in the log.
fn split(content: &[u8]) -> Option<(&[u8], u64, &[u8])> {
    let (key, rest) = content.split_at_checked(KEY_BYTES)?;
    let (weight, value) = rest.split_first_chunk()?;
    Some((key, u64::from_be_bytes(*weight), value))
}

/// A leaf as the second file has it, with its place in the log.
fn decode(content: &[u8]) -> Option<(Leaf, u64)> {
    let (path, rest) = content.split_first_chunk()?;
    let (digest, rest) = rest.split_first_chunk()?;
    let (weight, place) = rest.split_first_chunk()?;
    let leaf = Leaf {
        path: *path,
        digest: *digest,
        weight: u64::from_be_bytes(*weight),
    };
    Some((leaf, u64::from_be_bytes(place.try_into().ok()?)))
}

/// Removes a file, if it is there.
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

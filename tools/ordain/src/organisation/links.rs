//! The links from `crypto` to the directories of nodes and users. `scp -r`, `zip` and `cp -L` turn them into copies, and a
//! renewal would then miss the files that are deployed.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::Directory;
use super::slots::{GRANT, entries};
use crate::Failure;
use crate::files::files_below;

/// Path from a node's or user's directory below `crypto` to the member's directory.
pub(crate) const UP: &str = "../../../../..";

impl Directory {
    /// Replaces each copy with its link. Fails if that would lose a file.
    pub(super) fn restore_links(&self) -> Result<(), Failure> {
        let nodes = self.org.nodes.iter().map(|name| (self.paths.node(name), "", '.'));
        let users = entries(&self.paths.root().join("users"))?.into_iter();
        let users = users
            .filter(|user| user.join(GRANT).exists())
            .map(|user| (user, "users", '@'));
        for (holder, parent, separator) in nodes.chain(users) {
            let name = holder.file_name().unwrap_or_default().to_string_lossy();
            let folder = Path::new(parent).join(name.split(separator).next().unwrap_or_default());
            let is_own = self
                .root
                .join(&folder)
                .join(format!("msp/signcerts/{name}-cert.pem"))
                .exists();
            for part in ["msp", "tls"] {
                let link = holder.join(part);
                if link.is_dir() || (is_own && holder.is_dir()) {
                    restore(&link, &self.root, &folder.join(part))?;
                }
            }
        }
        Ok(())
    }
}

/// `target` is relative to `root`.
fn restore(link: &Path, root: &Path, target: &Path) -> Result<(), Failure> {
    let original = root.join(target);
    if link.is_symlink() || !original.is_dir() || is_same_file(link, &original) {
        return Ok(());
    }
    let failed =
        |error| Failure::file(link, &error).append(&format!("; it must be a link to {}", original.display()));
    if link.exists() {
        if let Some(file) = first_difference(link, &original)? {
            let (link, original) = (link.display(), original.display());
            return Err(Failure::new(format!(
                "{link} must be a link to {original}, but is a copy in which {} differs",
                file.display()
            ))
            .hint(format!(
                "put the current files into {original}, delete {link}, and repeat the command. Copy this \
                 directory only with tar, rsync -a or git"
            )));
        }
        fs::remove_dir_all(link).map_err(failed)?;
    }
    // Use an absolute path if the relative one misses the file, as when `crypto` is itself a link.
    let mut path = Path::new(UP).join(target);
    if !is_same_file(&link.with_file_name(&path), &original) {
        path = original.canonicalize().map_err(failed)?;
    }
    symlink(path, link).map_err(failed)?;
    cli::note!(
        "restored the link from {} to {}",
        link.display(),
        original.display()
    );
    Ok(())
}

/// Returns a file below `copy` whose content would not remain in `original`.
fn first_difference(copy: &Path, original: &Path) -> Result<Option<PathBuf>, Failure> {
    let files = files_below(vec![copy.to_owned()], |_| true)?;
    let mut names = files.iter().filter_map(|file| file.strip_prefix(copy).ok());
    let is_kept = |name: &&Path| {
        let (one, other) = (copy.join(name), original.join(name));
        !is_same_file(&one, &other)
            && matches!((input::file::read(one), input::file::read(other)), (Ok(one), Ok(other)) if one == other)
    };
    Ok(names.find(|name| !is_kept(name)).map(Path::to_owned))
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

//! Embeds the commit in binaries built by `cargo install --git`, where `ORDAIN_COMMIT` is not set.
//!
//! Cargo's checkout of a repository stays at one commit. A working tree does not, and rebuilding the crate after each
//! commit would take minutes, so working trees are ignored.

use std::fs;
use std::path::Path;

/// The marker file of a complete Cargo checkout.
const MARK: &str = ".cargo-ok";
const COMMIT: &str = "ORDAIN_COMMIT";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={COMMIT}");
    // Set by .cargo/config.toml or RUSTFLAGS.
    println!("cargo::rustc-check-cfg=cfg(curve25519_dalek_backend, values(\"avx512\"))");
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    if std::env::var_os(COMMIT).is_none()
        && let Some(commit) = checkout_commit(&workspace)
    {
        println!("cargo::rustc-env={COMMIT}={commit}");
    }
}

/// Returns the commit of `folder` if it is a Cargo checkout, otherwise `None`.
pub(crate) fn checkout_commit(folder: &Path) -> Option<String> {
    let git = folder.join(".git");
    let read = |name: &str| fs::read_to_string(git.join(name)).ok();
    if !folder.join(MARK).exists() {
        return None;
    }
    let head = read("HEAD")?;
    let commit = match head.trim().strip_prefix("ref: ") {
        Some(branch) => read(branch)?,
        None => head,
    };
    let commit = commit.trim();
    let is_hash = commit.len() >= 40 && commit.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hash.then(|| commit.to_owned())
}

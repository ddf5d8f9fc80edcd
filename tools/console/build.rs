//! Embeds the built page and the schema of the agent's messages.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use protox::prost::Message as _;

fn main() -> Result<(), Box<dyn Error>> {
    let package = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").ok_or("CARGO_MANIFEST_DIR is not set")?);
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    fs::write(out.join("files.rs"), file_table(&package.join("web/dist"))?)?;
    fs::write(
        out.join("agent.bin"),
        descriptors(&package.join("../../agent/state/proto"))?,
    )?;
    Ok(())
}

/// Compiles the agent's `.proto` files, so that the console needs neither the agent's crates nor a copy of its format.
fn descriptors(root: &Path) -> Result<Vec<u8>, Box<dyn Error>> {
    let root = root.canonicalize()?;
    println!("cargo::rerun-if-changed={}", root.display());
    let mut files = Vec::new();
    collect(&root, &mut files)?;
    files.sort();
    let mut descriptors = protox::compile(&files, [&root])?;
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    Ok(descriptors.encode_to_vec())
}

/// Generates Rust source for a table of all files under `root`, keyed by relative path.
fn file_table(root: &Path) -> Result<String, Box<dyn Error>> {
    println!("cargo::rerun-if-changed={}", root.display());
    let mut files = Vec::new();
    collect(root, &mut files)?;
    files.sort();
    let mut table = "&[\n".to_owned();
    for file in &files {
        let name = file.strip_prefix(root)?.to_string_lossy();
        let file = file.to_str().ok_or("the workspace path is not valid UTF-8")?;
        writeln!(table, "    ({name:?}, include_bytes!({file:?})),")?;
    }
    table.push(']');
    Ok(table)
}

/// Adds every file below `folder`.
fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else {
            files.push(path);
        }
    }
    Ok(())
}

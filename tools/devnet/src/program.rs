//! Locates the project's other binaries, which are installed in the same directory.

use std::path::{Path, PathBuf};

use crate::shell;

/// Returns the path of the binary `name` next to this one, or else the bare name for a PATH lookup.
pub fn find(name: &str) -> PathBuf {
    sibling(name).unwrap_or_else(|| name.into())
}

fn sibling(name: &str) -> Option<PathBuf> {
    let path = std::env::current_exe().ok()?.with_file_name(name);
    path.is_file().then_some(path)
}

/// Returns a shell command that runs the program `name` from the current folder.
pub fn command(name: &str) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    if is_run_by_cargo(&here) {
        let profile = if cfg!(debug_assertions) { "" } else { " --release" };
        return format!("cargo run -q{profile} --bin {name} --");
    }
    match sibling(name) {
        Some(path) if !path.parent().is_some_and(is_on_path) => {
            let relative = path.strip_prefix(&here).map(|path| Path::new(".").join(path));
            shell::word(&relative.unwrap_or(path))
        }
        _ => name.to_owned(),
    }
}

/// Returns whether this process was started by `cargo run` in the workspace, in which case Cargo can also build and run
/// the other binaries.
fn is_run_by_cargo(here: &Path) -> bool {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let workspace = package.as_deref().and_then(Path::parent);
    std::env::var_os("CARGO").is_some() && workspace.is_some_and(|root| here.starts_with(root))
}

fn is_on_path(folder: &Path) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|listed| listed == folder)
}

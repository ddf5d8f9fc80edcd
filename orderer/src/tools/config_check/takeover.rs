//! The conditions that apply only before a takeover. They never stop a node on a volume that Ordain owns.

use std::path::{Path, PathBuf};

use client::diagnostics::{Code, Finding};

use super::report::problem;
use super::resources::{are_on_different_mounts, is_in_use, unusable};
use crate::config::fabric_volume::Direction;
use crate::config::{Config, Origin};
use crate::server::ownership::Owner;

const ADMIN_ADDRESS: &str = "Admin.ListenAddress";

pub(super) fn problems(config: &Config) -> Vec<Finding> {
    let Some(fabric) = config.fabric.as_ref().filter(|fabric| {
        fabric.direction == Some(Direction::TakeOver) && matches!(fabric.owner(), Ok(Owner::Fabric))
    }) else {
        return Vec::new();
    };
    let folders = moved_folders(&fabric.location, &config.ledger.location).into_iter();
    let folders = folders.filter(|(folder, _)| folder.is_dir());
    let problems = folders.filter_map(|(folder, anchor)| {
        other_mount(&folder, &anchor).or_else(|| unusable("FileLedger.Location", &folder))
    });
    problems.chain(default_admin_port(config)).collect()
}

/// Returns the folders that a takeover moves or deletes, or moves the fence into. Each must be on the mount of the
/// second path.
fn moved_folders(location: &Path, own: &Path) -> Vec<(PathBuf, PathBuf)> {
    let (chains, pending) = (location.join("chains"), location.join("pendingops"));
    let mut folders = vec![
        (chains.clone(), own.to_owned()),
        (location.join("index"), own.to_owned()),
        (pending.join("join"), pending.clone()),
        (pending.join("remove"), pending),
    ];
    let entries = ledger::foreign::entries(&chains).unwrap_or_default().into_iter();
    // The root of a file system can have folders, such as `lost+found`, that only root may open.
    let channels = entries.filter(|folder| {
        let name = folder.file_name().unwrap_or_default();
        protos::ChannelId::parse(&name.to_string_lossy()).is_ok()
    });
    folders.extend(channels.map(|folder| (folder, chains.clone())));
    folders
}

fn other_mount(folder: &Path, anchor: &Path) -> Option<Finding> {
    are_on_different_mounts(folder, anchor).then(|| {
        let text = format!(
            "FileLedger.Location: {} is on another mount than {}, so a takeover or a hand-back would fail",
            folder.display(),
            anchor.display()
        );
        problem(Code::FolderUnusable, text)
            .with_next("stop Fabric, and put all contents of FileLedger.Location on one mount")
    })
}

/// A running Fabric does not explain why this port is in use, because its default is a free port.
fn default_admin_port(config: &Config) -> Option<Finding> {
    let mut settings = config.effective.iter();
    let is_default =
        settings.any(|setting| setting.key == ADMIN_ADDRESS && setting.origin == Origin::Default);
    let listen = &config.admin.listen;
    (is_default && is_in_use(listen)).then(|| {
        let text = format!(
            "the admin listener: its default address {listen} is in use, although Fabric has no such default"
        );
        problem(Code::PortInUse, text).with_next(format!("set {ADMIN_ADDRESS} to a free address"))
    })
}

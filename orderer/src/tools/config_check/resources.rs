//! Checks whether folders can be created and addresses can be bound.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use client::diagnostics::{Code, Finding, Severity};
use rustix::fs::{Access, access};

use super::report::{ok, problem, warning};
use crate::config::{DiskGuard, Listen};
use crate::server::disk_guard::free_bytes;

/// Returns a problem if `folder`, which is under the folder set by `key`, exists but cannot be used. A dangling link is
/// none, because a takeover repairs its link to the blocks.
pub(super) fn unusable(key: &str, folder: &Path) -> Option<Finding> {
    folder.exists().then(|| folder_problem(key, folder))?
}

fn folder_problem(key: &str, folder: &Path) -> Option<Finding> {
    let finding = self::folder(key, folder);
    (finding.severity == Severity::Problem).then_some(finding)
}

/// Returns a problem if `folder` or one of its files exists, even as a dangling link, but cannot be read and written.
pub(super) fn unusable_with_files(key: &str, folder: &Path) -> Option<Finding> {
    if !is_present(folder) {
        return None;
    }
    let unusable_file = |file: std::fs::DirEntry| {
        let path = file.path();
        // A running node deletes files.
        let error = access(&path, Access::READ_OK | Access::WRITE_OK)
            .err()
            .filter(|_| is_present(&path))?;
        let text = format!(
            "{key}: the current user cannot write to {}: {error}",
            path.display()
        );
        Some(problem(Code::FolderUnusable, text))
    };
    folder_problem(key, folder).or_else(|| folder.read_dir().ok()?.flatten().find_map(unusable_file))
}

/// Checks whether this process can write to or create `folder`, which is configured by `key`.
pub(super) fn folder(key: &str, folder: &Path) -> Finding {
    let shown = folder.display();
    let Some(there) = existing(folder) else {
        return problem(
            Code::FolderUnusable,
            format!("{key}: no parent directory of {shown} exists"),
        );
    };
    if !there.is_dir() {
        return problem(
            Code::FolderUnusable,
            format!("{key}: {} is not a directory", there.display()),
        );
    }
    let writable = access(there, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK);
    match writable {
        Err(error) => problem(
            Code::FolderUnusable,
            format!(
                "{key}: the current user cannot write to {}: {error}",
                there.display()
            ),
        ),
        Ok(()) if there == folder => ok(format!("{key}: {shown} is writable")),
        Ok(()) => ok(format!("{key}: {shown} will be created at startup")),
    }
}

/// Returns a warning for each file system with too little free space for intake, labelled with the key of its first
/// folder.
pub(super) fn low_disks(folders: &[(&str, &Path)], guard: &DiskGuard) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    folders
        .iter()
        .filter(|(_, folder)| device(folder).is_none_or(|device| seen.insert(device)))
        .filter_map(|(key, folder)| low_disk_warning(key, folder, guard))
        .collect()
}

fn device(folder: &Path) -> Option<u64> {
    Some(existing(folder)?.metadata().ok()?.dev())
}

/// Whether a rename between the two folders, or their nearest existing parents, would cross a mount.
pub(in crate::tools) fn are_on_different_mounts(one: &Path, other: &Path) -> bool {
    (device(one), mount_id(one)) != (device(other), mount_id(other))
}

/// Distinguishes the bind mounts of one device.
#[cfg(target_os = "linux")]
fn mount_id(folder: &Path) -> Option<u64> {
    use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
    let status = statx(CWD, existing(folder)?, AtFlags::empty(), StatxFlags::MNT_ID).ok()?;
    (status.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(status.stx_mnt_id)
}

#[cfg(not(target_os = "linux"))]
fn mount_id(_folder: &Path) -> Option<u64> {
    None
}

fn low_disk_warning(key: &str, folder: &Path, guard: &DiskGuard) -> Option<Finding> {
    let free = free_bytes(existing(folder)?).ok()?;
    (free < guard.resume_free_bytes).then(|| {
        warning(
            Code::DiskLow,
            format!(
                "{key}: only {} MB free; the node rejects envelopes below {} MB (General.DiskGuard.MinFree)",
                free >> 20,
                guard.min_free_bytes >> 20
            ),
        )
    })
}

/// The folder, or the nearest parent that exists.
fn existing(folder: &Path) -> Option<&Path> {
    let above = folder.ancestors().map(|one| {
        // The parent of a relative path is the working directory.
        if one.as_os_str().is_empty() {
            Path::new(".")
        } else {
            one
        }
    });
    above.into_iter().find(|one| is_present(one))
}

/// Whether `path` exists, or is a dangling link, in whose place no folder can be created.
fn is_present(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Returns the address that a listener would use: the first one of its host that belongs to this machine, or else the
/// first one.
pub(super) fn resolve(listen: &Listen) -> io::Result<Option<SocketAddr>> {
    let all: Vec<_> = listen.target().to_socket_addrs()?.collect();
    let local = all.iter().find(|at| TcpListener::bind((at.ip(), 0)).is_ok());
    Ok(local.or(all.first()).copied())
}

/// Whether only one of two listeners with these addresses can start.
pub(super) fn overlap(one: &Listen, other: &Listen) -> bool {
    let is_same_host = || {
        one.host == other.host
            || matches!((resolve(one), resolve(other)), (Ok(Some(one)), Ok(Some(other))) if one == other)
    };
    one.port == other.port && one.port != 0 && (one.is_wildcard() || other.is_wildcard() || is_same_host())
}

pub(in crate::tools) fn is_in_use(listen: &Listen) -> bool {
    address("", listen).code == Code::PortInUse
}

/// Checks whether `listen` is a local address and its port is free.
pub(in crate::tools) fn address(listener: &str, listen: &Listen) -> Finding {
    let (host, port) = listen.target();
    let at = match resolve(listen) {
        Ok(Some(at)) => at,
        Ok(None) => {
            return problem(
                Code::AddressUnresolved,
                format!("the {listener} listener: {host} does not resolve to any address"),
            );
        }
        Err(error) => {
            return problem(
                Code::AddressUnresolved,
                format!("the {listener} listener: cannot resolve {host}: {error}"),
            );
        }
    };
    let free = format!("the {listener} listener: {listen} is free");
    match TcpListener::bind(at) {
        Ok(_) => ok(free),
        Err(error) if error.kind() == ErrorKind::AddrInUse => warning(
            Code::PortInUse,
            format!("the {listener} listener: {listen} is in use, which is expected if the node is running"),
        ),
        // Without IPv6, fall back to all IPv4 interfaces, as the node does at startup.
        Err(_) if listen.is_wildcard() && TcpListener::bind(("0.0.0.0", port)).is_ok() => ok(free),
        Err(error) => problem(
            Code::CannotListen,
            format!("the {listener} listener: cannot listen on {listen}: {error}"),
        ),
    }
}

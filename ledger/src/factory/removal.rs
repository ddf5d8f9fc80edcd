//! Removes a channel's files. Each step is idempotent, and durable before the next one starts.

use std::io;
use std::sync::Arc;

use protos::ChannelId;

use crate::disk::{Directory, EntryKind};

const MARKER_SUFFIX: &str = ".remove";
/// Maximum nesting depth in a removed channel's folder. Ordain creates no subfolders there.
const FOLDER_DEPTH_MAX: usize = 8;

/// Durably removes the folder `name` from `parent`, if the folder exists.
pub(super) fn remove_folder(parent: &Arc<dyn Directory>, name: &str) -> io::Result<()> {
    if !parent.contains(name)? {
        return Ok(());
    }
    remove_tree(parent, name, FOLDER_DEPTH_MAX)?;
    parent.sync_dir()
}

/// Removes a folder recursively.
fn remove_tree(parent: &Arc<dyn Directory>, name: &str, depth_left: usize) -> io::Result<()> {
    let folder = parent.folder(name)?;
    for entry in folder.list()? {
        match entry.kind {
            EntryKind::File => folder.remove_file(&entry.name)?,
            EntryKind::Folder if depth_left == 0 => {
                return Err(io::Error::other("subdirectories are nested too deeply"));
            }
            EntryKind::Folder => remove_tree(&folder, &entry.name, depth_left - 1)?,
        }
    }
    parent.remove_folder(name)
}

fn marker_name(channel: &ChannelId) -> String {
    format!("{channel}{MARKER_SUFFIX}")
}

/// Parses the channel ID from the marker file name `name`.
pub(super) fn marked_channel(name: &str) -> Option<ChannelId> {
    ChannelId::parse(name.strip_suffix(MARKER_SUFFIX)?).ok()
}

/// Durably creates a removal marker.
pub(super) fn make_marker(markers: &dyn Directory, channel: &ChannelId) -> io::Result<()> {
    match markers.create(&marker_name(channel)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => markers.sync_dir(),
    }
}

/// Deletes the marker of a finished removal.
pub(super) fn remove_marker(markers: &dyn Directory, channel: &ChannelId) -> io::Result<()> {
    match markers.remove_file(&marker_name(channel)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => markers.sync_dir(),
    }
}

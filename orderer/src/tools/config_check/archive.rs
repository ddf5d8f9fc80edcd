//! Tests archive access. Only invalid settings count as problems, because a node starts even if its archive is
//! unreachable.

use std::path::Path;
use std::sync::Arc;

use client::diagnostics::{Code, Finding, Severity};
use ledger::Inspection;
use ledger::archive::{Archive, ArchiveError};
use ledger::disk::RealDisk;
use protos::{BlockNumber, ChannelId};

use super::report::{ok, problem, warning};
use super::resources;
use crate::config::{ArchiveLocation, Cloud, Environment};
use crate::server::archive::{self, Bucket};

const KEY: &str = "FileLedger.Archive";

/// Returns a problem if the node would not start with these settings. Sends no request.
pub(super) fn invalid_settings(location: &ArchiveLocation, environment: &Environment) -> Option<Finding> {
    let error = archive::open(location, environment).err()?;
    Some(problem(Code::ArchiveUnusable, format!("{KEY}: {error}")))
}

/// Checks the archive at `location`, if its settings are valid. `data` is the folder that holds the ledgers.
pub(super) fn findings(location: &ArchiveLocation, data: &Path, environment: &Environment) -> Vec<Finding> {
    let Ok(opened) = archive::open(location, environment) else {
        return Vec::new();
    };
    let access = match location {
        ArchiveLocation::Folder(folder) => try_folder(folder),
        ArchiveLocation::Bucket { cloud, .. } if !archive::has_credentials(*cloud, environment) => {
            return vec![not_tried(location, *cloud, environment)];
        }
        ArchiveLocation::Bucket { cloud, name, prefix } => {
            let bucket = Bucket::open(*cloud, name, prefix, environment).map_err(std::io::Error::other);
            match bucket.and_then(|bucket| bucket.probe()) {
                Ok(()) => ok(format!(
                    "{KEY}: {location} is reachable and accepts the credentials"
                )),
                Err(error) => warning(
                    Code::ArchiveUnusable,
                    format!("{KEY}: blocks cannot be archived or pruned: {error}"),
                ),
            }
        }
    };
    let channels = (access.severity == Severity::Ok).then(|| audit_channels(&opened, data));
    [access]
        .into_iter()
        .chain(channels.into_iter().flatten())
        .collect()
}

fn try_folder(folder: &Path) -> Finding {
    if !folder.exists() {
        let folder = folder.display();
        return warning(
            Code::ArchiveUnusable,
            format!(
                "{KEY}: {folder} does not exist, so blocks cannot be archived or pruned; create the directory \
                 or mount its disk"
            ),
        );
    }
    let unusable =
        resources::unusable(KEY, folder).map(|finding| warning(Code::ArchiveUnusable, finding.what));
    unusable.unwrap_or_else(|| resources::folder(KEY, folder))
}

/// The check never asks a metadata service for credentials: it may run on a different machine from the node.
fn not_tried(location: &ArchiveLocation, cloud: Cloud, environment: &Environment) -> Finding {
    let text = format!(
        "{KEY}: {location} was not checked because the environment has no credentials; the node will use the \
         machine's instance role. Run ordain channel info to verify access"
    );
    if cloud == Cloud::S3
        && (archive::has_endpoint(cloud, environment) || environment.contains_key("AWS_PROFILE"))
    {
        let advice = "To use keys, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; AWS_PROFILE and ~/.aws are not read";
        return warning(Code::ArchiveUnusable, format!("{text}. {advice}"));
    }
    ok(text)
}

/// Checks that each pruned channel was pruned into this archive, and that the archive lists all its objects. Other
/// checks report an unreadable data folder.
fn audit_channels(archive: &Arc<Archive>, data: &Path) -> Vec<Finding> {
    let entries = std::fs::read_dir(data.join("chains"))
        .into_iter()
        .flatten()
        .flatten();
    let audits = entries.filter_map(|entry| {
        let channel = ChannelId::parse(entry.file_name().to_str()?).ok()?;
        let inspection = Inspection::open(RealDisk::existing(&entry.path()).ok()?).ok()?;
        (inspection.first() > BlockNumber::GENESIS).then(|| match audit(archive, &channel, &inspection) {
            Ok(()) => ok(format!(
                "{KEY}: the archive contains the pruned blocks of channel {channel}"
            )),
            Err(error) => warning(
                Code::ArchiveUnusable,
                format!("{KEY}: pruning of channel {channel} is suspended: {error}"),
            ),
        })
    });
    audits.collect()
}

fn audit(archive: &Arc<Archive>, channel: &ChannelId, inspection: &Inspection) -> Result<(), ArchiveError> {
    let archive = archive.channel(channel.clone());
    archive.list_inspected(inspection)?;
    Ok(archive.audit(inspection.first())?)
}

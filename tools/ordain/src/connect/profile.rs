//! Completes Fabric's connection profiles, which often lack the channel, the orderers or the user.

use sdk::connection_file::ConnectionFile;
use sdk::connection_profile::ConnectionProfile;

use super::NodeArgs;
use crate::Failure;

impl NodeArgs {
    /// Reads the connection file. A connection profile is converted for `channel`. If the profile is incomplete, the
    /// error names the flags that supply the missing parts.
    pub(super) fn file_for(&self, channel: Option<&str>) -> Result<Option<ConnectionFile>, Failure> {
        let file = self.file()?;
        let Some(profile) = file.as_ref().and_then(ConnectionProfile::behind) else {
            return Ok(file);
        };
        let file = profile.connection_file(channel)?;
        let missing = |part: &str, hint: &str| {
            Err(Failure::usage(format!(
                "the connection profile {} {part}",
                profile.path().display()
            ))
            .hint(hint))
        };
        if file.channel.is_empty() {
            return match profile.channels()[..] {
                [] => missing("has no channel", "specify the channel with --channel"),
                ref channels => missing(
                    &format!("lists multiple channels: {}", channels.join(", ")),
                    "choose one with --channel",
                ),
            };
        }
        if file.identity.msp_id.is_empty() && self.msp_id.is_none() {
            return missing(
                "has no mspid for client.organization",
                "specify the MSP ID with --msp-id",
            );
        }
        if file.orderers.is_empty() && self.orderer.is_none() {
            return missing(
                "has no orderers",
                "specify an orderer with --orderer, and its TLS CA with --ca",
            );
        }
        Ok(Some(file))
    }

    /// Returns the profile's peers if the profile has no orderers and `--orderer` is not given.
    pub(super) fn profile_peers(&self) -> Result<Vec<String>, Failure> {
        if self.orderer.is_some() {
            return Ok(Vec::new());
        }
        let file = self.file()?.filter(|file| file.orderers.is_empty());
        let profile = file.as_ref().and_then(ConnectionProfile::behind);
        Ok(profile
            .map(|profile| profile.peers())
            .transpose()?
            .unwrap_or_default())
    }
}

/// Refuses a profile for commands that use only operations and admin listeners.
pub(crate) fn refuse_profile(file: &ConnectionFile) -> Result<(), Failure> {
    let Some(profile) = ConnectionProfile::behind(file) else {
        return Ok(());
    };
    let path = profile.path().display();
    Err(Failure::usage(format!(
        "{path} is a Fabric connection profile, which has no operations or admin addresses"
    ))
    .hint("specify the listeners with --operations and --admin instead of -c"))
}

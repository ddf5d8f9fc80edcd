//! The source of an import, and the configs that it may end with.

use cli::Failure;
use configtx::Bundle;
use protos::ChannelId;

/// Where the blocks of an import come from.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// Files with the blocks of any channel.
    Backup,
    /// A channel in the data directory of a Fabric orderer.
    Fabric(ChannelId),
}

impl Origin {
    pub(crate) fn channel(&self) -> Option<ChannelId> {
        match self {
            Self::Backup => None,
            Self::Fabric(channel) => Some(channel.clone()),
        }
    }

    /// Refuses a newest config with an unknown field, because only Fabric can remove such a field. A backup is refused
    /// only if no update is possible, so that one organisation cannot prevent a restore.
    pub(crate) fn check_updatable(&self, config: &Bundle) -> Result<(), Failure> {
        let Some(field) = config.unknown_field() else {
            return Ok(());
        };
        let channel = config.channel_id();
        let what = format!("the config of channel {channel} has an unknown field ({field})");
        if matches!(self, Self::Backup) && config.permanent_unknown_field().is_none() {
            cli::note!(
                "warning: {what}; Ordain accepts no config update except the removal of its organisation"
            );
            return Ok(());
        }
        Err(
            Failure::new(format!("{what}, so Ordain could not update it")).hint(
                "this channel was not imported; submit an update that rewrites that element to a Fabric \
                 orderer, and import again",
            ),
        )
    }
}

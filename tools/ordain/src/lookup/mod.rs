//! Finds channels, their current configs, and the identities that commands use.
//!
//! | file | contents |
//! |---|---|
//! | `session` | a connection to one channel, with its config and an identity |
//! | `verified_config` | the verification of a config against the genesis block |
//! | `history` | the earlier configs of a channel |
//! | `channels` | the channels of one node, and an organisation's MSPs in a channel |
//! | `member_channels` | all channels of a member |
//! | `administrators` | the default signers |

pub(crate) mod administrators;
pub(crate) mod channels;
pub(crate) mod history;
pub(crate) mod member_channels;
pub(crate) mod session;
pub(crate) mod verified_config;

use std::path::PathBuf;
use std::time::Duration;

use sdk::ConnectionFile;

/// How long to wait for the nodes. After that, a busy network looks like an unreachable one.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the genesis block that `file` names, or else the file that `ordain channel create` writes by default.
pub(crate) fn genesis_path(file: &ConnectionFile) -> PathBuf {
    file.genesis
        .clone()
        .unwrap_or_else(|| format!("{}.block", file.channel).into())
}

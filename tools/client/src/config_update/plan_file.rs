//! The file of a plan: JSON, with binary data in base64.

use serde::{Deserialize, Serialize};

/// A plan has one step for each node of an organisation, and a review keeps the config of every step in memory.
pub const STEPS_MAX: usize = 64;

/// The content of a plan's file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "plan", deny_unknown_fields)]
pub enum StoredPlan {
    /// Config updates of existing channels.
    #[serde(rename = "updates/1")]
    Updates {
        /// Each step is the content of an update file.
        steps: Vec<String>,
    },
    /// A proposal for a new channel.
    #[serde(rename = "channel/1")]
    NewChannel {
        /// The channel whose members approve the new one.
        from: String,
        /// The genesis block.
        genesis: String,
        /// Each signature follows its serialized identity.
        signatures: Vec<[String; 2]>,
    },
}

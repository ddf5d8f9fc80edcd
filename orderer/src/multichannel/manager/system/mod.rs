//! The system channel, whose blocks create the other channels (`docs/operating/system-channel.md`).
//!
//! | module | contents |
//! |---|---|
//! | `bootstrap` | gives a new node its system channel, and opens that channel first |
//! | `request` | validates a creation request and wraps the new config |
//! | `creator` | creates the channels that the durable system ledger defines |
//! | `acknowledge` | delays a request's outcome until its channel exists |
//! | `tracker`, `probe` | the role in a channel that this node does not serve |
//! | `participation` | restricts joins and removals, and removes the system channel |
//! | `markers` | the state on disk |

mod acknowledge;
pub(crate) mod bootstrap;
mod creator;
pub(crate) mod markers;
mod participation;
mod probe;
mod request;
pub(in crate::multichannel) mod tracker;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use configtx::Bundle;
use parking_lot::Mutex;
use protos::ChannelId;
use tokio::sync::watch;

use super::Manager;
use crate::multichannel::ChainSupport;
use creator::{Creation, Progress};

/// A node's knowledge of its system channel. Empty on a node without one.
#[derive(Default)]
pub struct SystemChannel {
    bootstrap_file: Option<PathBuf>,
    id: Mutex<Option<ChannelId>>,
    /// The newest known config.
    config: ArcSwapOption<Bundle>,
    /// The first creation of each name, rebuilt from the ledger at startup.
    created: Mutex<HashMap<ChannelId, Creation>>,
    /// The names in this node's pending requests.
    requested: Mutex<Vec<Weak<ChannelId>>>,
    progress: watch::Sender<Progress>,
}

impl SystemChannel {
    /// `bootstrap_file` is set under `General.BootstrapMethod: file`.
    pub(crate) fn new(bootstrap_file: Option<PathBuf>) -> Self {
        Self {
            bootstrap_file,
            ..Self::default()
        }
    }

    pub(crate) fn exists(&self) -> bool {
        self.id.lock().is_some()
    }

    pub(crate) fn is(&self, channel: &ChannelId) -> bool {
        self.id.lock().as_ref() == Some(channel)
    }
}

impl Manager {
    /// Returns the name of the system channel, if this node has one.
    pub fn system_channel_id(&self) -> Option<ChannelId> {
        self.node.system.id.lock().clone()
    }

    fn system_channel(&self) -> Option<Arc<ChainSupport>> {
        self.get(self.system_channel_id()?.as_str())
    }

    /// Makes the system channel's orderers known to the other channels.
    fn share_system_config(&self) {
        let config = self.system_channel().and_then(|system| system.newest_config());
        if let Some(puller) = self.node.cluster.puller() {
            puller.set_system_config(config.clone());
        }
        if config.is_some() {
            self.node.system.config.store(config);
        }
    }
}

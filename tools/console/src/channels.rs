//! The channels that the console has open: the channel in the connection file, and any channels that users have
//! switched to.

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use client::status::NodeAccess;
use futures::future::join_all;
use parking_lot::Mutex;
use protos::ChannelId;
use sdk::ConnectionFile;
use serde::Serialize;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::app::App;
use crate::live;
use crate::refusal::Refusal;
use crate::source::Source;

/// Maximum number of open channels besides the default. Each has its own block cache and two streams. Tabs that poll more
/// channels than this close each other's indexes.
const OTHERS_MAX: usize = 16;
/// Timeout for listing a node's channels.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// A channel, and the task that follows it.
type OpenChannel = (Arc<App>, AbortOnDropHandle<()>);

#[derive(Debug)]
pub(crate) struct Channels {
    /// The channel specified in the connection file.
    pub(crate) default: Arc<App>,
    /// The folder for indexes.
    pub(crate) cache: PathBuf,
    connection: ConnectionFile,
    /// The other open channels, with the most recently used last. Dropping a handle stops following that channel.
    others: Mutex<VecDeque<OpenChannel>>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ChannelList {
    default: String,
    channels: BTreeSet<String>,
}

impl Channels {
    pub(crate) fn new(default: App, connection: ConnectionFile, cache: PathBuf) -> Self {
        Self {
            default: Arc::new(default),
            cache,
            connection,
            others: Mutex::default(),
        }
    }

    /// Returns the channel with this name, opening it if necessary. Returns the default channel if `name` is `None`.
    pub(crate) async fn get(&self, name: Option<&str>) -> Result<Arc<App>, Refusal> {
        let Some(name) = name.filter(|name| *name != self.connection.channel) else {
            return Ok(Arc::clone(&self.default));
        };
        let channel = ChannelId::parse(name)
            .map_err(|error| Refusal::invalid(error.to_string(), "check the channel name"))?;
        if let Some(app) = touch(&mut self.others.lock(), &channel) {
            return Ok(app);
        }
        let app = Arc::new(self.open(&channel).await?);
        let mut others = self.others.lock();
        // A concurrent request may have opened the channel in the meantime.
        if let Some(app) = touch(&mut others, &channel) {
            return Ok(app);
        }
        let following = live::run(Arc::clone(&app), self.cache.clone());
        others.push_back((Arc::clone(&app), AbortOnDropHandle::new(tokio::spawn(following))));
        if others.len() > OTHERS_MAX {
            others.pop_front();
        }
        Ok(app)
    }

    /// Fails unless a node delivers the channel, so that a mistyped name does not evict an open one.
    async fn open(&self, channel: &ChannelId) -> Result<App, Refusal> {
        let connection = self.connection.for_channel(channel.as_str());
        let failed = |cause: &dyn std::error::Error| {
            let next =
                "check the channel name, and that the console's identity has read access to the channel";
            Refusal::not_found(format!("cannot open channel {channel}: {cause}"), next)
        };
        let source = &self.default.source;
        let source =
            Source::new(&connection, source.service, source.is_pinned).map_err(|error| failed(&error))?;
        source.choose(true).await.map_err(|error| failed(&error))?;
        Ok(App::new(source, self.default.load_listeners))
    }

    /// Returns the open channels, and those that the nodes list on their operations or admin listeners.
    pub(crate) async fn list(&self) -> ChannelList {
        let nodes = self.default.nodes();
        let listing = nodes.iter().map(|node| timeout(LIST_TIMEOUT, listed_by(node)));
        let mut channels: BTreeSet<String> =
            join_all(listing).await.into_iter().flatten().flatten().collect();
        channels.retain(|name| ChannelId::parse(name).is_ok());
        channels.extend(
            self.others
                .lock()
                .iter()
                .map(|(app, _)| app.source.channel().to_string()),
        );
        let default = self.connection.channel.clone();
        channels.insert(default.clone());
        ChannelList { default, channels }
    }
}

/// Finds an open channel and marks it as the most recently used. Closes channels whose task has panicked, so that they are opened again.
fn touch(others: &mut VecDeque<OpenChannel>, channel: &ChannelId) -> Option<Arc<App>> {
    others.retain(|(_, task)| !task.is_finished());
    let position = others
        .iter()
        .position(|(app, _)| app.source.channel() == channel)?;
    let entry = others.remove(position)?;
    let app = Arc::clone(&entry.0);
    others.push_back(entry);
    Some(app)
}

async fn listed_by(node: &NodeAccess) -> Vec<String> {
    if let Some(operations) = &node.operations
        && let Ok(readiness) = operations.readiness().await
    {
        return readiness
            .channels
            .into_iter()
            .map(|channel| channel.info.name)
            .collect();
    }
    let Some(admin) = &node.admin else {
        return Vec::new();
    };
    let channels = admin.all_channels().await.into_iter().flatten();
    channels.map(|channel| channel.name).collect()
}

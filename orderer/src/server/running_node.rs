//! The signal handlers' view of the running node.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use consensus::ClusterStatus;
use tokio_util::task::TaskTracker;

use super::key_rotation::KeyRotation;
use super::{LOGGER, own_hosts};
use crate::cluster::Cluster;
use crate::cluster::catchup::Puller;
use crate::multichannel::{ChainSupport, ChannelRole, Manager};
use crate::tasks::Tasks;
use crate::tls::Acceptor;

/// The running node. Holds no strong reference to its channels, which would delay shutdown.
pub(super) struct RunningNode {
    pub(super) manager: Weak<Manager>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) puller: Arc<Puller>,
    pub(super) keys: Arc<KeyRotation>,
    pub(super) listeners: Vec<Listener>,
    pub(super) tasks: Tasks,
}

#[derive(Clone)]
pub(super) struct Listener {
    pub(super) name: &'static str,
    pub(super) address: SocketAddr,
    pub(super) acceptor: Acceptor,
    /// Tracks one task per connection, or `None` if connections are not counted.
    pub(super) connections: Option<TaskTracker>,
}

impl RunningNode {
    /// Reloads the TLS files of all listeners and of outgoing calls, for new connections. A certificate with a
    /// different key is not used while other orderers identify this node by the old key. Invalid files are ignored.
    pub(super) fn reload(&self) {
        // The listeners often share their files, so none of them reloads.
        let manager = self.manager.upgrade();
        if let Some(Err(error)) = manager.map(|manager| own_hosts::check(&manager, &self.keys.own)) {
            return log_reload("all listeners", Err(error));
        }
        let with_tls = self
            .listeners
            .iter()
            .filter(|listener| listener.acceptor.is_tls());
        for Listener { name, acceptor, .. } in with_tls {
            log_reload(&format!("the {name} listener"), acceptor.reload());
        }
        log_reload("calls to other orderers", self.cluster.reload());
        log_reload("block requests to other orderers", self.puller.reload());
        self.keys.warn_about_new_enrolment_key();
    }

    /// Returns a multi-line description of the listeners, channels and tasks.
    pub(super) fn describe(&self) -> String {
        let mut text = "listeners:\n".to_owned();
        // Writing to a String cannot fail.
        for listener in &self.listeners {
            let _ = write!(text, "  {} {}", listener.name, listener.address);
            if let Some(connections) = &listener.connections {
                let _ = write!(text, ", {} connections", connections.len());
            }
            text.push('\n');
        }
        let _ = write!(text, "calls and requests in progress:\n{}", self.tasks.describe());
        text.push_str("channels:\n");
        let Some(manager) = self.manager.upgrade() else {
            return text + "  closed";
        };
        let channels = manager.channels();
        let mut channels: Vec<_> = channels.values().collect();
        channels.sort_by(|one, other| one.id().cmp(other.id()));
        for channel in channels {
            let _ = writeln!(text, "  {}", describe_channel(channel));
        }
        text
    }
}

fn describe_channel(channel: &ChainSupport) -> String {
    let (id, height, health) = (channel.id(), channel.height(), channel.health());
    let mut text = format!("{id}: {health}, height {height}");
    let role = channel.role();
    let more = match &*role {
        ChannelRole::None => return text,
        ChannelRole::Chain {
            chain,
            consensus_type,
            ..
        } => {
            let status = chain.status();
            let cluster = status.cluster.as_ref().map(describe_cluster);
            format!(
                ", {consensus_type} {:?}{}",
                status.phase,
                cluster.unwrap_or_default()
            )
        }
        ChannelRole::Follower { follower, .. } => {
            let problem = follower.status().last_error;
            problem.map_or_else(String::new, |problem| format!(", {problem}"))
        }
    };
    text.push_str(&more);
    text
}

fn describe_cluster(cluster: &ClusterStatus) -> String {
    let ids = |ids: &[protos::ConsenterId]| {
        let ids: Vec<_> = ids.iter().map(|id| id.0.to_string()).collect();
        ids.join(" ")
    };
    let mut text = format!(
        ", member {} of [{}], term {}, leader {}, active [{}]",
        cluster.id.0,
        ids(&cluster.members),
        cluster.term,
        cluster.leader.map_or(0, |leader| leader.0),
        ids(&cluster.active)
    );
    if let Some(problem) = &cluster.trouble {
        let _ = write!(text, ", {problem}");
    }
    text
}

fn log_reload<E: std::fmt::Display>(component: &str, outcome: Result<(), E>) {
    match outcome {
        Ok(()) => tracing::info!(target: LOGGER, "TLS files for {component} were reloaded"),
        Err(error) => {
            tracing::error!(target: LOGGER, "TLS files for {component} could not be reloaded; the old files remain in use: {error}");
        }
    }
}

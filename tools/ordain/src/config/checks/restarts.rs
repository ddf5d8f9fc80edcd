//! The restarts of Fabric's peers that must precede a change. No node can observe them, so the operator confirms them.

use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use protos::ConfigSeq;

use crate::lookup::history::{configs_on_node, recent_configs};
use crate::lookup::session::Session;
use crate::peers::gateway::{self, Orderers};
use crate::send::listeners::Listeners;
use crate::warnings::warn_once;
use crate::{Failure, consenters};

/// The start of every message about a restart before a step.
pub(crate) const DEMAND: &str = "all members must restart their Fabric peers before";

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct Restarts {
    /// Confirm that all members have restarted their Fabric peers since the peers got the channel's current config.
    #[arg(long, help_heading = "Fabric peers")]
    peers_restarted: bool,
    /// Confirm that no Fabric peer has joined the channel, so that none needs a restart.
    #[arg(long, help_heading = "Fabric peers")]
    no_peers: bool,
    /// The channel's config at the start of the command, if steps have been applied since.
    #[arg(skip)]
    start: Option<ConfigSeq>,
}

/// A source of a channel's earlier configs.
#[derive(Clone, Copy)]
pub(crate) enum History<'a> {
    /// For a config from a file.
    Unknown,
    Session(&'a Session),
    Listeners(&'a Listeners),
}

impl Restarts {
    /// A confirmation does not cover the steps that the same command applies after `start`.
    pub(crate) fn since(self, start: &Bundle) -> Self {
        Self {
            start: Some(start.sequence()),
            ..self
        }
    }

    /// Returns the indexes of the steps before which the peers must restart. `later` has the orderers after each step.
    pub(crate) async fn find(
        self,
        history: History<'_>,
        current: &Bundle,
        later: Vec<Orderers>,
    ) -> Vec<usize> {
        let configs = [vec![Orderers::new(current)], later].concat();
        if self.no_peers || !configs.windows(2).any(|pair| pair[0].withdraws(&pair[1])) {
            return Vec::new();
        }
        let confirmed = self
            .peers_restarted
            .then(|| self.start.unwrap_or(current.sequence()));
        let is_oldest = |config: &Bundle| confirmed.is_some_and(|confirmed| config.sequence() <= confirmed);
        let earlier = match history {
            History::Unknown => Ok(Vec::new()),
            History::Session(session) => Box::pin(recent_configs(session, is_oldest)).await,
            History::Listeners(nodes) => {
                Box::pin(configs_on_node(&nodes.first, &nodes.channel, is_oldest)).await
            }
        };
        let earlier = earlier.unwrap_or_else(|cause| {
            let warning = format!("cannot check whether the gateways of peers that started under an earlier config keep working: {cause}");
            warn_once(current.channel_id(), &[warning]);
            Vec::new()
        });
        gateway::restarts(&earlier.iter().map(Orderers::new).collect::<Vec<_>>(), &configs)
    }

    /// Fails if the peers must restart before the orderers change to `after`.
    pub(crate) async fn require(
        self,
        history: History<'_>,
        current: &Bundle,
        after: Orderers,
    ) -> Result<(), Failure> {
        if self.find(history, current, vec![after]).await.is_empty() {
            return Ok(());
        }
        Err(refusal(current))
    }
}

/// Warns the author or a signer of a single update.
pub(crate) async fn announce(session: Option<&Session>, current: &Bundle, update: &UpdateEnvelope) {
    let Some(next) = &consenters::applied(current, update) else {
        return;
    };
    let history = session.map_or(History::Unknown, History::Session);
    let steps = Restarts::default()
        .find(history, current, vec![Orderers::new(next)])
        .await;
    if !steps.is_empty() {
        let warning = format!(
            "{DEMAND} this update is submitted, unless the peers have started since they got config {}",
            current.sequence()
        );
        warn_once(current.channel_id(), &[warning]);
    }
}

pub(crate) fn refusal(current: &Bundle) -> Failure {
    Failure::new(format!(
        "{DEMAND} this change. It withdraws orderer addresses or certificates that a peer's gateway needs until the peer \
         restarts"
    ))
    .hint(format!(
        "wait until the peers have config {} of {}, have every member restart them, and repeat the command with \
         --peers-restarted. If the channel has no Fabric peers, pass --no-peers",
        current.sequence(),
        current.channel_id()
    ))
}

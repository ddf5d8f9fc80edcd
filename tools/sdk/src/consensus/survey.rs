//! Queries the orderers for their latest configs, and decides which config to trust.
//!
//! A member of a channel that has migrated to BFT could hide the migration and forge blocks under a Raft config. A
//! verified BFT config therefore outranks any number of other responses, and a Raft config is trusted only if more than
//! f orderers report one. A member could likewise hide that a small BFT channel has grown, so more than f orderers must
//! agree on a BFT config that tolerates no faulty consenter.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use configtx::bft;
use protos::wire::common::Status;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::config::ChannelConfig;
use super::{Consensus, HEDGE_DELAY, too_few};
use crate::channel::{Channel, NodeError};

/// The responses received so far.
struct Survey {
    /// The number of orderers in the connection file.
    listed: usize,
    /// Each config, with its orderer's position in the query order.
    configs: Vec<(usize, ChannelConfig)>,
    errors: Vec<NodeError>,
}

impl Survey {
    /// Returns the number of listed orderers that may serve the channel. Orderers that deny reads are included, because
    /// all correct members do so during a migration.
    fn members(&self) -> usize {
        let is_missing_channel = |error: &&NodeError| matches!(error, NodeError::Refused { status, .. } if *status == Status::NotFound as i32);
        self.listed - self.errors.iter().filter(is_missing_channel).count()
    }

    /// Returns the number of responses still needed for a majority. While the channel is ordering, a majority includes
    /// at least one up-to-date orderer.
    fn missing(&self) -> usize {
        (self.members() / 2 + 1).saturating_sub(self.configs.len())
    }

    /// Returns the latest config that can be trusted.
    fn choice(&self) -> Option<&(usize, ChannelConfig)> {
        let has_quorum_config = self
            .configs
            .iter()
            .any(|(_, config)| config.trust.has_signature_quorum());
        let is_trusted = |config: &ChannelConfig| match config.consensus {
            Consensus::CrashTolerant => {
                !has_quorum_config && self.configs.len() > bft::faulty_max(self.members())
            }
            Consensus::Bft { consenters } if bft::faulty_max(consenters) == 0 => {
                let equal = self
                    .configs
                    .iter()
                    .filter(|(_, other)| other.hash() == config.hash());
                equal.count() > bft::faulty_max(self.members())
            }
            Consensus::Bft { .. } if config.unlinked_migration.is_none() => true,
            Consensus::Bft { consenters } => {
                let equal = self
                    .configs
                    .iter()
                    .filter(|(_, other)| other.unlinked_migration == config.unlinked_migration);
                equal.count() > bft::faulty_max(consenters).min(self.members() - 1)
            }
        };
        let trusted = self.configs.iter().filter(|(_, config)| is_trusted(config));
        trusted.max_by_key(|(turn, config)| (config.rank(), Reverse(*turn)))
    }

    /// Returns the reason why no config was chosen: a permanent error from more than f orderers, or too few responses.
    fn failure(self) -> NodeError {
        let (mut permanent, temporary): (Vec<_>, Vec<_>) = self
            .errors
            .into_iter()
            .partition(|error| matches!(error, NodeError::Refused { .. } | NodeError::Untrusted(_)));
        if permanent.len() > bft::faulty_max(self.listed) {
            return permanent.swap_remove(0);
        }
        match temporary.last().or(permanent.last()) {
            Some(error) => NodeError::Temporary(format!("{}: {error}", too_few())),
            None => too_few(),
        }
    }
}

impl Channel {
    /// Queries a majority of the orderers, starting with the preferred one, plus one more for each that fails or is
    /// slow.
    pub(super) async fn survey(
        self: &Arc<Self>,
        known: Option<&ChannelConfig>,
    ) -> Result<ChannelConfig, NodeError> {
        let (first, listed) = (self.preferred.load(Ordering::Relaxed), self.targets.len());
        let node = move |turn: usize| (first + turn) % listed;
        let mut survey = Survey {
            listed,
            configs: Vec::new(),
            errors: Vec::new(),
        };
        // Submissions wait for a refresh, so a spare request keeps one silent orderer from delaying it.
        let (mut requests, mut turns, mut late) = (JoinSet::new(), 0..listed, usize::from(known.is_some()));
        let (start, mut deadline) = (Instant::now(), None);
        loop {
            let choice = survey.choice().map(|(_, config)| config);
            if let Some(choice) = choice {
                // A majority may be down. A long wait is justified only before trusting a Raft config for the first
                // time.
                let is_sound = known.is_some() || choice.trust.has_signature_quorum();
                let wait = if is_sound {
                    HEDGE_DELAY
                } else {
                    self.options.connect
                };
                let deadline = *deadline.get_or_insert(Instant::now() + wait);
                if survey.missing() == 0 || Instant::now() >= deadline {
                    break;
                }
            }
            // Stop waiting eventually; otherwise a faulty orderer could delay its response indefinitely and prevent the
            // failed orderers from being retried. A correct one may be delivering a long history.
            let may_all_be_faulty = turns.is_empty() && requests.len() <= self.faulty_max();
            let is_stalled = self.progress().idle_time().min(start.elapsed()) >= self.options.silence;
            let is_overdue = start.elapsed() >= self.options.patience.max(self.options.silence);
            if may_all_be_faulty && (is_stalled || is_overdue) {
                break;
            }
            let wanted = (survey.missing().max(1) + late).saturating_sub(requests.len());
            for turn in turns.by_ref().take(wanted) {
                let (channel, known) = (Arc::clone(self), known.cloned());
                requests.spawn(async move { (turn, channel.config_at(node(turn), known).await) });
            }
            match timeout_at(Instant::now() + HEDGE_DELAY, requests.join_next()).await {
                Ok(Some(Ok((turn, Ok(config))))) => survey.configs.push((turn, config)),
                Ok(Some(Ok((_, Err(error))))) => survey.errors.push(error),
                Ok(Some(Err(_))) => {} // the runtime is shutting down
                Ok(None) => break,
                Err(_) => late += 1,
            }
        }
        let Some((turn, config)) = survey.choice() else {
            return Err(survey.failure());
        };
        self.preferred.store(node(*turn), Ordering::Relaxed);
        Ok(config.clone())
    }
}

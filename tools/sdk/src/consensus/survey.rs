//! Asks the orderers for their newest configs, and decides which one to believe.
//!
//! A member of a channel that has migrated to BFT can hide the migration, and then forge blocks under a config of Raft. So a
//! verified config of BFT outranks any number of other answers, and Raft is believed only from more orderers than may be faulty.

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

/// The answers so far.
struct Survey {
    /// Orderers in the connection file.
    listed: usize,
    /// Each with the position of its orderer in the order of asking.
    configs: Vec<(usize, ChannelConfig)>,
    errors: Vec<NodeError>,
}

impl Survey {
    /// The listed orderers that may have the channel. Those that forbid reading count: all correct members do so during a migration.
    fn members(&self) -> usize {
        let lacks_channel = |error: &&NodeError| matches!(error, NodeError::Refused { status, .. } if *status == Status::NotFound as i32);
        self.listed - self.errors.iter().filter(lacks_channel).count()
    }

    /// Answers that are still missing for a majority, which has at least one up-to-date orderer while the channel orders.
    fn missing(&self) -> usize {
        (self.members() / 2 + 1).saturating_sub(self.configs.len())
    }

    /// The newest config that can be believed.
    fn choice(&self) -> Option<&(usize, ChannelConfig)> {
        let has_bft = self.configs.iter().any(|(_, config)| config.trust.is_bft());
        let is_believed = |config: &ChannelConfig| match config.consensus {
            Consensus::CrashTolerant => !has_bft && self.configs.len() > bft::faulty_max(self.members()),
            Consensus::Bft { .. } if config.unlinked_migration.is_none() => true,
            Consensus::Bft { consenters } => {
                let equal = self
                    .configs
                    .iter()
                    .filter(|(_, other)| other.unlinked_migration == config.unlinked_migration);
                equal.count() > bft::faulty_max(consenters).min(self.members() - 1)
            }
        };
        let believed = self.configs.iter().filter(|(_, config)| is_believed(config));
        believed.max_by_key(|(turn, config)| (config.rank(), Reverse(*turn)))
    }

    /// Why there is no choice: a lasting error that more orderers give than may be faulty, or that too few answer.
    fn failure(self) -> NodeError {
        let (mut lasting, temporary): (Vec<_>, Vec<_>) = self
            .errors
            .into_iter()
            .partition(|error| matches!(error, NodeError::Refused { .. } | NodeError::Untrusted(_)));
        if lasting.len() > bft::faulty_max(self.listed) {
            return lasting.swap_remove(0);
        }
        match temporary.last().or(lasting.last()) {
            Some(error) => NodeError::Temporary(format!("{}: {error}", too_few())),
            None => too_few(),
        }
    }
}

impl Channel {
    /// Asks a majority of the orderers, starting with the preferred one, and another one for each that fails or is late.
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
        let (mut asked, mut turns, mut late) = (JoinSet::new(), 0..listed, 0);
        let (start, mut deadline) = (Instant::now(), None);
        loop {
            let choice = survey.choice().map(|(_, config)| config);
            if let Some(choice) = choice {
                // A majority may be down. Only a first belief in Raft is worth a long wait for it.
                let is_sound = known.is_some() || choice.trust.is_bft();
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
            // A faulty orderer can prolong its answer without end, and those that have failed would never be asked again.
            let may_all_be_faulty = turns.is_empty() && asked.len() <= self.faulty_max();
            if may_all_be_faulty && start.elapsed() >= self.options.silence {
                break;
            }
            let wanted = (survey.missing().max(1) + late).saturating_sub(asked.len());
            for turn in turns.by_ref().take(wanted) {
                let (channel, known) = (Arc::clone(self), known.cloned());
                asked.spawn(async move { (turn, channel.config_at(node(turn), known).await) });
            }
            match timeout_at(Instant::now() + HEDGE_DELAY, asked.join_next()).await {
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

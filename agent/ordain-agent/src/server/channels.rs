//! The ordering channels of an agent. A channel that fails to start does not affect the others.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cli::Failure;
use futures::future::{join_all, select_all};
use metrics::Counter;
use sdk::connection_file::{ConnectionFile, TlsFiles};
use services::AccountKey;
use services::arbitrator::Extensions;
use services::member::{Member, MemberOptions, MemberSettings, ReceivedPayment, Terms, WithoutGuard};
use services::modules::Rules;
use services::swaps::{SwapLedger, Swaps};
use supervisor::Task;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::time::timeout;
use tonic::Status;

use super::clock::BeatDelay;
use super::relay::{self, Relay};
use super::sums::SumsCheck;
use super::voting;
use crate::config::{ChannelConfig, Config};
use crate::failure::in_settings;
use crate::{key_file, owner, refusal};

/// Timeout for stopping a channel. Everything that the agent has committed to is already on disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The modules and extensions compiled into the binary.
#[derive(Clone, Copy)]
pub(crate) struct Program<'a> {
    pub(crate) rules: &'a Rules,
    pub(crate) arbitrator: &'a Extensions,
}

/// The metrics that the tasks of one channel increment.
pub(super) struct Counters {
    pub(super) sent: Counter,
    pub(super) received: Counter,
    pub(super) relay: relay::Counts,
}

#[derive(Default)]
pub(crate) struct Channels {
    running: BTreeMap<String, Channel>,
    /// Channels that failed to start, with the reason.
    broken: BTreeMap<String, String>,
    /// The name of the first channel in the settings, which stores the keys of operations on swap channels.
    pub(super) first: String,
    /// Swap channels, each of which spans two running channels.
    pub(crate) swaps: Option<Swaps>,
}

pub(crate) struct Channel {
    pub(crate) member: Member,
    pub(crate) owed: Arc<BeatDelay>,
    pub(crate) sums: Arc<SumsCheck>,
    /// Metered services.
    pub(crate) relay: Relay,
    /// Payments made through the API.
    pub(crate) sent: Counter,
    /// MSP ids of the organisations that this agent guards.
    pub(crate) guard_for: Vec<String>,
    /// The files for connections to partners and guards.
    pub(super) outgoing_tls: Option<TlsFiles>,
}

impl Channels {
    /// Starts all configured channels.
    pub(super) async fn start(
        config: &Config,
        key: &AccountKey,
        program: Program<'_>,
        counters: impl Fn(&str) -> Counters,
    ) -> Result<Self, Failure> {
        let mut channels = Self::default();
        let mut ledgers = Vec::new();
        for settings in &config.channels {
            let file = ConnectionFile::read(&settings.connection).map_err(in_settings)?;
            let name = file.channel_id().map_err(in_settings)?.as_str().to_owned();
            if channels.running.contains_key(&name) || channels.broken.contains_key(&name) {
                let message = format!("two connection files in the settings refer to channel {name}");
                return Err(in_settings(Failure::new(message))
                    .hint("remove one of them from Channel or FurtherChannels"));
            }
            if channels.first.is_empty() {
                channels.first.clone_from(&name);
            }
            let folder = config.folder.join(&name);
            match Channel::start(settings, &folder, key, program, &name, &counters).await {
                Ok(channel) => {
                    tracing::info!("following channel {name} as {}", channel.member.organisation());
                    ledgers.push(SwapLedger::new(
                        &name,
                        channel.member.payments(),
                        &settings.guard_for,
                    ));
                    channels.running.insert(name, channel);
                }
                Err(reason) => {
                    tracing::error!("cannot follow channel {name}: {reason}");
                    channels.broken.insert(name, reason);
                }
            }
        }
        if channels.running.is_empty()
            && let Some((name, reason)) = channels.broken.first_key_value()
        {
            let failure = Failure::new(format!("channel {name}: {reason}"));
            let may_recover = config.channels.iter().any(ChannelConfig::has_readable_files);
            return Err(if may_recover {
                failure
            } else {
                in_settings(failure)
            });
        }
        channels.swaps = Some(Swaps::start(ledgers).map_err(Failure::new)?);
        Ok(channels)
    }

    /// Returns the channel with this name, or the only channel if the name is empty.
    pub(crate) fn get(&self, name: &str) -> Result<&Channel, Status> {
        if let Some(channel) = self.running.get(name) {
            return Ok(channel);
        }
        if let Some(reason) = self.broken.get(name) {
            return Err(refusal::failed(format!("channel {name} did not start: {reason}")));
        }
        let names: Vec<_> = self.running.keys().chain(self.broken.keys()).cloned().collect();
        let names = names.join(", ");
        match self.running.values().next() {
            Some(only) if name.is_empty() && self.running.len() + self.broken.len() == 1 => Ok(only),
            _ if name.is_empty() => Err(Status::invalid_argument(format!(
                "this agent follows several channels; specify one of them: {names}"
            ))),
            _ => Err(Status::not_found(format!(
                "this agent does not follow channel {name}; it follows {names}"
            ))),
        }
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = (&String, &Channel)> {
        self.running.iter()
    }

    /// Returns the channels that failed to start, each with its error.
    pub(crate) fn broken(&self) -> impl Iterator<Item = (&String, &String)> {
        self.broken.iter()
    }

    /// Resolves with the name of the first channel whose member stops unexpectedly.
    pub(super) async fn failed(&self) -> &str {
        let ended = self.running.iter().map(|(name, channel)| {
            Box::pin(async move {
                channel.member.ended().await;
                name.as_str()
            })
        });
        select_all(ended).await.0
    }

    /// Stops all channels, with a timeout.
    pub(super) async fn stop(&self) {
        let stopping = self.running.iter().map(|(name, channel)| async move {
            channel.relay.stop().await;
            let stopping = channel.member.clone().stop();
            if timeout(STOP_TIMEOUT, stopping).await.is_err() {
                tracing::warn!(
                    "channel {name} did not stop within {STOP_TIMEOUT:?}; exiting without waiting for it"
                );
            }
        });
        join_all(stopping).await;
    }
}

impl Channel {
    async fn start(
        settings: &ChannelConfig,
        folder: &Path,
        key: &AccountKey,
        program: Program<'_>,
        name: &str,
        counters: impl Fn(&str) -> Counters,
    ) -> Result<Self, String> {
        key_file::create_folder(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let relay = &settings.relay;
        let listeners = &settings.listeners;
        let guard_for = settings.guard_for.clone();
        let outgoing_tls = settings.tls.as_ref().map(|tls| TlsFiles {
            ca: tls.ca.clone(),
            certificate: Some(tls.certificate.clone()),
            key: Some(tls.key.clone()),
            server_name: None,
        });
        let options = MemberOptions::default()
            .with_unknown_channels(settings.unknown_channels)
            .with_retention(settings.retention)
            .with_guard_confirmations(settings.guard_confirmations)
            .with_silence_max(settings.silence_max)
            .with_arbitrator(program.arbitrator.clone());
        let settings = member_settings(settings, folder, key);
        let member = Member::start_with(settings, program.rules.clone(), options).await;
        let member = member.map_err(|error| error.to_string())?;
        owner::record(folder, key.account());
        voting::listen(&member, listeners);
        let owed = Arc::<BeatDelay>::default();
        let sums = Arc::<SumsCheck>::default();
        Task::permanent("beat monitor").spawn(Arc::clone(&owed).follow(member.replica().clone()));
        Task::permanent("balance audit")
            .spawn(Arc::clone(&sums).follow(member.replica().clone(), name.to_owned()));
        let Counters {
            sent,
            received,
            relay: counts,
        } = counters(name);
        Task::permanent("payment metrics").spawn(count_received(member.payments().received(), received));
        let relay = Relay::start(&member, folder, relay, counts).await;
        Ok(Self {
            member,
            owed,
            sums,
            relay,
            sent,
            guard_for,
            outgoing_tls,
        })
    }
}

fn member_settings(settings: &ChannelConfig, folder: &Path, key: &AccountKey) -> MemberSettings {
    MemberSettings {
        connection: settings.connection.clone(),
        folder: folder.to_owned(),
        key: key.clone(),
        listen: settings.listen,
        tls: settings.tls.clone(),
        partners: settings.partners.clone(),
        guards: settings.guards.clone(),
        guard_for: settings.guard_for.clone(),
        without_guard: if settings.continues_without_guard {
            WithoutGuard::GoOn
        } else {
            WithoutGuard::Wait
        },
        terms: Terms {
            accept: settings.accept.clone(),
            accept_from_one: settings.accept_from_one.clone(),
            accept_from_all: settings.accept_from_all.clone(),
            shortest_window: settings.shortest_window,
            longest_window: settings.longest_window,
            forward: settings.forward.clone(),
            hop_delta: settings.hop_delta,
        },
    }
}

async fn count_received(mut payments: broadcast::Receiver<ReceivedPayment>, received: Counter) {
    loop {
        match payments.recv().await {
            Ok(_) => received.inc(),
            Err(RecvError::Lagged(missed)) => received.add(missed),
            Err(RecvError::Closed) => return,
        }
    }
}

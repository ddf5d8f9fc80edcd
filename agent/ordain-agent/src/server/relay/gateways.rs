//! A member's gateways, through which local HTTP clients use metered services.
//!
//! There is one gateway per service: two would sign requests with the same numbers and challenge each other's claims.
//! If a gateway stops while its sessions are open, a replacement without a listener takes over, because suppliers still
//! claim the requests they served and those claims must be checked.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ::settings::Listen;
use futures::future::join_all;
use http_server::tls::roots;
use parking_lot::Mutex;
use relayer::asset::PriceLimit;
use relayer::channel::{Channel as _, ChannelError, MemberChannel, Open};
use relayer::gateway::{ApplicationSession, GatewayParts, GatewaySettings};
use relayer::{ListenerSettings, RelayMeter, Relays};
use services::member::Member;
use services::modules::{RulesVersion, asset, relay};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{OpenSession, RelayMessage, SampledSessionOrder};
use services::{Code, StateTx};
use supervisor::Task;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::config::{GatewayConfig, RelayConfig};

/// Maximum number of sessions read at a time.
const SESSIONS_MAX: usize = 1000;
/// Shutdown timeout. It exceeds the 5 s grace period for in-flight requests.
const STOP_TIMEOUT: Duration = Duration::from_secs(7);

/// A member's gateways on one channel.
pub(crate) struct Gateways {
    member: Member,
    config: RelayConfig,
    /// Meter for the services that the member sells.
    meter: Option<RelayMeter>,
    sold: Arc<[String]>,
    /// Running gateways, by service.
    running: Mutex<BTreeMap<String, Gateway>>,
    /// Held while a gateway starts or stops.
    changing: tokio::sync::Mutex<()>,
    over: CancellationToken,
}

#[derive(Clone)]
struct Gateway {
    relays: Relays,
    /// `None` if the gateway has no listener.
    address: Option<SocketAddr>,
}

impl Gateways {
    /// `meter` tracks the requests that the member has served.
    pub(crate) fn new(member: &Member, config: &RelayConfig, meter: Option<RelayMeter>) -> Arc<Self> {
        Arc::new(Self {
            member: member.clone(),
            config: config.clone(),
            meter,
            sold: config.services.keys().cloned().collect(),
            running: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            over: CancellationToken::new(),
        })
    }

    /// At each beat, takes over the sessions of stopped gateways.
    pub(crate) fn watch(self: &Arc<Self>) {
        let gateways = Arc::clone(self);
        Task::permanent("gateway takeover").spawn(async move {
            let watching = gateways.take_over_at_each_beat();
            gateways.over.run_until_cancelled(watching).await;
        });
    }

    async fn take_over_at_each_beat(&self) {
        let mut position = self.member.replica().position();
        loop {
            self.take_over().await;
            let beat = position.borrow().beat;
            let next = position.wait_for(|position| position.beat != beat);
            let is_over = next.await.is_err();
            if is_over {
                return;
            }
        }
    }

    async fn take_over(&self) {
        let _one_at_a_time = self.changing.lock().await;
        if self.over.is_cancelled() {
            return;
        }
        let account = self.member.account();
        let sessions = self
            .member
            .replica()
            .read(|state| relay::sessions_of(state, account, SESSIONS_MAX));
        let mut sessions = sessions.unwrap_or_default(); // retried at the next beat
        sessions.retain(|session| session.application == account.0[..]);
        for session in sessions {
            let exists = self.running.lock().contains_key(&session.service);
            if exists {
                continue;
            }
            match self.start(GatewaySettings::new(&session.service), 0) {
                Ok(relays) => self.insert(session.service, relays, None),
                Err(reason) => tracing::warn!("cannot check claims for {}: {reason}", session.service),
            }
        }
    }

    /// Starts a gateway, and returns the address of its listener.
    pub(crate) async fn open(&self, gateway: GatewayConfig) -> Result<SocketAddr, String> {
        let _one_at_a_time = self.changing.lock().await;
        let service = gateway.settings.service.clone();
        if self.over.is_cancelled() {
            return Err("the agent is stopping".to_owned());
        }
        let known = self.running.lock().get(&service).and_then(|known| known.address);
        if let Some(address) = known {
            return Err(format!(
                "a gateway for {service} is already running at {}",
                self.url(address)
            ));
        }
        self.end(&service).await;
        let relays = self.start(gateway.settings, gateway.stake)?;
        let listener = ListenerSettings {
            tls: self.config.gateway_tls.clone(),
            ..ListenerSettings::new(gateway.listen)
        };
        let served = relays.serve(&listener).await;
        match served {
            Ok(address) => {
                self.insert(service, relays, Some(address));
                Ok(address)
            }
            Err(error) => {
                stop(&relays).await;
                Err(error.to_string())
            }
        }
    }

    pub(super) fn url(&self, address: SocketAddr) -> String {
        let scheme = if self.config.gateway_tls.is_some() {
            "https"
        } else {
            "http"
        };
        format!("{scheme}://{address}")
    }

    /// Starts a gateway that stops when the returned guard is dropped, or if the caller is cancelled first.
    pub(super) async fn open_while_held(
        self: &Arc<Self>,
        gateway: GatewayConfig,
    ) -> Result<(SocketAddr, DropGuard), String> {
        let (gateways, service) = (Arc::clone(self), gateway.settings.service.clone());
        let released = CancellationToken::new();
        let guard = released.clone().drop_guard();
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            let opened = gateways.open(gateway).await;
            let is_open = opened.is_ok();
            let _ = sender.send(opened); // the caller may have been cancelled
            if is_open {
                released.cancelled().await;
                gateways.close(&service).await;
            }
        });
        let opened = receiver.await.map_err(|_| "the agent is stopping".to_owned())?;
        Ok((opened?, guard))
    }

    /// Stops the gateway for a service.
    async fn close(&self, service: &str) {
        let _one_at_a_time = self.changing.lock().await;
        self.end(service).await;
    }

    async fn end(&self, service: &str) {
        let ended = self.running.lock().remove(service);
        if let Some(gateway) = ended {
            stop(&gateway.relays).await;
        }
    }

    fn insert(&self, service: String, relays: Relays, address: Option<SocketAddr>) {
        let gateway = Gateway { relays, address };
        self.running.lock().insert(service, gateway);
    }

    /// Starts a gateway without a listener.
    pub(crate) fn start(&self, settings: GatewaySettings, stake: u64) -> Result<Relays, String> {
        let settings = self.config.complete(settings);
        let trusted = roots::read(&self.config.supplier_root_cas).map_err(|error| error.to_string())?;
        let buyer = Buyer {
            member: self.member.clone(),
            channel: MemberChannel::new(&self.member),
            stake,
            highest_difficulty: self.config.highest_difficulty,
            price_max: settings.price_max.clone(),
            meter: self.meter.clone(),
            sold: Arc::clone(&self.sold),
        };
        let parts = GatewayParts {
            channel: Arc::new(buyer.channel()),
            key: self.member.key().clone(),
            records: self.member.records().clone(),
        };
        let settings = GatewaySettings {
            trusted,
            calls_loopback: self.config.calls_loopback || self.is_on_one_machine(),
            ..settings
        };
        Relays::start(parts, settings).map_err(|error| error.to_string())
    }

    /// Returns whether this is a local test channel: its orderers are reachable only on loopback, so all members run on
    /// this machine.
    fn is_on_one_machine(&self) -> bool {
        let config = Arc::clone(&self.member.replica().position().borrow().config);
        // The consenters count too, because an organisation changes its endpoints alone.
        let roster = config.roster();
        let consenters = roster.entries().iter().filter_map(|entry| entry.address.clone());
        let endpoints = roster.sources().into_iter().map(|source| source.address);
        let mut all = consenters
            .chain(endpoints)
            .map(|address| address.to_string())
            .peekable();
        let is_here = |address: String| Listen::parse(&address).is_some_and(|address| address.is_loopback());
        all.peek().is_some() && all.all(is_here)
    }

    /// Returns the unsettled sessions that this member pays for.
    pub(super) fn sessions(&self) -> Result<Vec<ApplicationSession>, ChannelError> {
        let running = self.running.lock().clone();
        let mut sessions = Vec::new();
        for gateway in running.values() {
            sessions.extend(gateway.relays.sessions()?);
        }
        Ok(sessions)
    }

    /// Returns the service and maximum price of each gateway that has a listener.
    pub(super) fn limits(&self) -> Vec<(String, PriceLimit)> {
        let running = self.running.lock();
        let listening = running.iter().filter(|(_, gateway)| gateway.address.is_some());
        listening
            .map(|(service, gateway)| (service.clone(), gateway.relays.price_max().clone()))
            .collect()
    }

    /// Stops all gateways and prevents new gateways from starting.
    pub(crate) async fn stop(&self) {
        self.over.cancel();
        let _one_at_a_time = self.changing.lock().await;
        let all = std::mem::take(&mut *self.running.lock());
        join_all(all.values().map(|gateway| stop(&gateway.relays))).await;
    }
}

async fn stop(relays: &Relays) {
    within(STOP_TIMEOUT, relays.stop()).await;
}

/// Waits for `stopping` with a timeout. A gateway's final write blocks while the disk is full, but the agent must still
/// exit.
async fn within(time: Duration, stopping: impl Future<Output = Result<(), ChannelError>>) {
    let reason = match timeout(time, stopping).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("a gateway did not stop within {time:?}"),
    };
    tracing::warn!("{reason}; the next gateway will skip some request numbers");
}

/// Opens sessions for a member, while reserving the bonds that the member needs as a supplier.
#[derive(Clone)]
struct Buyer {
    member: Member,
    channel: MemberChannel,
    /// Amount staked for each session.
    stake: u64,
    highest_difficulty: u64,
    price_max: PriceLimit,
    /// `None` if the member has served no requests.
    meter: Option<RelayMeter>,
    /// Services that the member sells.
    sold: Arc<[String]>,
}

impl Buyer {
    /// Returns a channel handle that uses this buyer to open sessions.
    fn channel(self) -> MemberChannel {
        let member = self.member.clone();
        let open: Open = Arc::new(move |opening| {
            let buyer = self.clone();
            Box::pin(async move { buyer.open(opening).await })
        });
        MemberChannel::with_open(&member, open)
    }

    async fn open(&self, opening: OpenSession) -> Result<Code, ChannelError> {
        let Some(service) = self.channel.service(&opening.service)? else {
            return Ok(Code::Unknown);
        };
        // The gateway has already checked the service's asset, but a later block may have changed the asset.
        if !self
            .price_max
            .as_ref()
            .is_ok_and(|most| most.asset == service.asset)
        {
            return Err(ChannelError(format!(
                "the asset of the service has changed to {}",
                service.asset
            )));
        }
        let asset = &service.asset;
        let bonds = self.bonds(&service.asset)?;
        if self.channel.rules() == RulesVersion::V1 {
            return self.open_with_all(opening, asset, bonds).await;
        }
        if self.stake > 0 {
            self.channel
                .stake(asset, self.stake.saturating_add(bonds))
                .await?;
        }
        let amount = self.free(asset)?.saturating_sub(bonds);
        if amount == 0 {
            return Ok(Code::InsufficientFunds);
        }
        // Rules before version 3 would reject an order with a maximum difficulty.
        let can_sample = self.channel.rules() >= RulesVersion::V3;
        let body = |number| SampledSessionOrder {
            difficulty_max: if can_sample { self.highest_difficulty } else { 0 },
            number,
            service: opening.service,
            suppliers: opening.suppliers,
            challengers: opening.challengers,
            amount,
        };
        let message = |order| RelayMessage {
            kind: Some(Kind::OpenSession(order)),
        };
        Ok(self.member.order(relay::OPEN_SESSION, body, message).await?)
    }

    /// Under rules version 1 a session reserves the entire free stake, so the bonds are staked after opening it.
    async fn open_with_all(
        &self,
        opening: OpenSession,
        asset: &str,
        bonds: u64,
    ) -> Result<Code, ChannelError> {
        let account = self.member.account();
        let read = |state: &StateTx<'_>| asset::balance(state, account, asset);
        let own = self
            .free(asset)?
            .saturating_add(self.member.replica().read(read)?);
        let stake = self.stake.min(own.saturating_sub(bonds));
        self.channel.stake(asset, stake).await?;
        let code = self.channel.open_session(opening).await?;
        self.channel.stake(asset, bonds).await?;
        Ok(code)
    }

    fn free(&self, asset: &str) -> Result<u64, ChannelError> {
        Ok(self.channel.staked(self.member.account(), asset)?.free())
    }

    /// Returns the bonds needed to claim served requests, and to open one more session of each service that the member
    /// sells.
    fn bonds(&self, asset: &str) -> Result<u64, ChannelError> {
        let mut bonds = self.meter.as_ref().map_or(0, |meter| meter.bonds(asset));
        for name in self.sold.iter() {
            let service = self
                .channel
                .service(name)?
                .filter(|service| service.asset == asset);
            bonds = bonds.saturating_add(service.map_or(0, |service| service.bond));
        }
        Ok(bonds)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test]
    async fn stop_times_out_when_gateway_blocks_on_disk() {
        let ending = within(Duration::from_millis(1), pending());
        assert!(timeout(Duration::from_secs(30), ending).await.is_ok());
    }
}

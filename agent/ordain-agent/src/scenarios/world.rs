//! Runs a plan: advances all agents in steps, applies the events without violating the trust assumptions, and checks
//! the invariant.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use relayer::Relays;
use services::member::{MemberSettings, Terms, WithoutGuard};
use services::modules::clock;
use services::modules::settlement::channels_of;
use services::modules::settlement::states::{Id, channel_id};
use tracing::info;

use super::agent::{Agent, Outage};
use super::chain::{Chain, EURO, GOLD, INTERVAL};
use super::host::Switch;
use super::member::{self, Books, DEPOSIT};
use super::network::{GUARD, MEMBER, Network, Networks, PARTNER, key, temporary_folder};
use super::orderers::{Fault, Orderers};
use super::partner::{PARTNER_DEPOSIT, Partner, SERVICE, dispute};
use super::plan::{Event, Plan, WINDOW_BEATS};
use super::trace::Trace;
use crate::config::{Config, RelayConfig};

/// Duration of a simulation step while agents are exchanging messages. This determines the message latency.
const BUSY_STEP: Duration = Duration::from_millis(8);
const IDLE_STEP: Duration = Duration::from_secs(1);
/// An agent must be running for this many beats before the end of a dispute window in order to refute an old state.
/// This is twice the delay that agents allow for a message.
const DEFENCE_BEATS: u64 = 4;
/// Time for new agents to catch up, and for the partner to exploit the end of an outage.
const SETTLING_TIME: Duration = Duration::from_secs(10);
/// How long the member waits for the newest states before it closes from its backup.
const RECOVERY_TIME: Duration = Duration::from_mins(5);
/// Funds that are not paid out this long after the last fault count as locked.
const CLOSING_TIMEOUT: Duration = Duration::from_mins(20);

pub(super) struct World {
    now: Duration,
    next_tick: Duration,
    /// The chain's height at the last step.
    height: u64,
    trace: Trace,
    switch: Arc<Switch>,
    orderers: Arc<Orderers>,
    partner: Partner,
    books: Books,
    gateway: Option<Relays>,
    relay_config: Option<RelayConfig>,
    member: Agent,
    guard: Option<Agent>,
    member_returns: Duration,
    guard_returns: Duration,
    /// True if the member's records may lack the newest states.
    was_rolled_back: bool,
    /// True while an old state is registered and its dispute window is about to end. No outage may begin during this
    /// time.
    is_defending: bool,
    /// The partner resends its messages until this time.
    pressure_until: Duration,
}

impl World {
    pub(super) fn new(networks: &Networks, plan: &Plan, trace: Trace) -> Self {
        let setting = plan.setting;
        let network = if setting.is_bft {
            &networks.bft
        } else {
            &networks.raft
        };
        let (switch, books, mut chain) = (Switch::new(network), Books::default(), Chain::new(network));
        let partner = Partner::new(
            setting.seed,
            network.tag(),
            &switch,
            setting.partner_answers_recall,
        );
        for asset in [EURO, GOLD] {
            books.issue(&mut chain, asset, 10 * DEPOSIT);
            chain.issue(asset, key(PARTNER).account(), 100 * PARTNER_DEPOSIT);
        }
        if setting.has_gateway {
            partner.sell(&mut chain, EURO);
        }
        let orderers = Orderers::new(chain, network.nodes.len(), setting.block_time);
        let start = |org| Agent::start(org, settings(network, org, setting.has_guard), &switch, &orderers);
        let mut world = Self {
            guard: setting.has_guard.then(|| start(GUARD)),
            member: start(MEMBER),
            now: Duration::ZERO,
            next_tick: INTERVAL,
            height: 0,
            trace,
            switch,
            orderers,
            partner,
            books,
            gateway: None,
            relay_config: setting.has_gateway.then(relay_config),
            member_returns: Duration::ZERO,
            guard_returns: Duration::ZERO,
            was_rolled_back: false,
            is_defending: false,
            pressure_until: Duration::ZERO,
        };
        world.attach_applications();
        world
    }

    /// Returns the number of payments that the member has received.
    pub(super) fn run(mut self, plan: &Plan) -> Result<usize, String> {
        self.wait(SETTLING_TIME)?;
        self.apply(Event::CopyFolder);
        for round in &plan.rounds {
            for (delay, event) in round {
                self.wait(*delay)?;
                self.apply(*event);
            }
            while !self.member.is_healthy() {
                self.wait(IDLE_STEP)?;
            }
        }
        self.guard_returns = self.now;
        self.wait(SETTLING_TIME)?;
        // The orderers' fault lasts until the partner's own disputes are decided.
        while self.has_old_state() {
            self.wait(SETTLING_TIME)?;
        }
        self.orderers.set_fault(None);
        self.close_all()?;
        self.books.audit(&self.orderers.chain())?;
        Ok(self.books.payments_received())
    }

    /// Makes the member close its payment channels, and waits until they are paid out.
    fn close_all(&mut self) -> Result<(), String> {
        let started_at = self.now;
        while !self.are_all_closing() || self.has_old_state() {
            if self.now > started_at + CLOSING_TIMEOUT {
                return Err("the member cannot close a payment channel".to_owned());
            }
            info!("the member closes all payment channels");
            let from_backup = self.now > started_at + RECOVERY_TIME;
            self.member
                .request(|member| member::close_all(member, from_backup));
            self.wait(SETTLING_TIME)?;
        }
        // No later state exists, so the agents cannot change the outcome and need not run.
        while !self.open_channels().is_empty() {
            self.tick();
        }
        Ok(())
    }

    fn are_all_closing(&self) -> bool {
        let open = self.open_channels();
        open.iter()
            .all(|id| dispute(&self.orderers.chain(), id).is_some())
    }

    fn has_old_state(&self) -> bool {
        self.partner.old_state_deadline(&self.orderers.chain()).is_some()
    }

    fn open_channels(&self) -> Vec<Id> {
        let open = self
            .orderers
            .chain()
            .read(|state| channels_of(state, key(MEMBER).account()));
        open.iter().map(channel_id).collect()
    }

    fn wait(&mut self, time: Duration) -> Result<(), String> {
        let until = self.now + time;
        while self.now < until {
            self.step(until.saturating_sub(self.now));
        }
        match self.agents().find(|agent| agent.has_failed()) {
            Some(agent) => Err(format!("a task of the {}'s agent has panicked", agent.org())),
            None => Ok(()),
        }
    }

    fn agents(&self) -> impl Iterator<Item = &Agent> {
        [&self.member].into_iter().chain(&self.guard)
    }

    fn step(&mut self, timeout: Duration) {
        let is_busy = self.observe_chain() | self.switch.take_traffic();
        let time = timeout.min(if is_busy { BUSY_STEP } else { IDLE_STEP });
        for agent in self.agents() {
            self.trace.set_context(self.now, agent.org());
            agent.advance(time);
        }
        let second = self.now.as_secs();
        self.now += time;
        self.trace.set_context(self.now, "");
        self.partner.poll(&mut self.orderers.chain());
        if self.now < self.pressure_until && self.now.as_secs() > second {
            self.partner.repeat();
        }
        if self.now >= self.next_tick {
            self.tick();
        }
        self.end_outages();
    }

    fn tick(&mut self) {
        self.next_tick = self.now + INTERVAL;
        let mut chain = self.orderers.chain();
        chain.tick();
        self.partner.pursue_disputes(&mut chain);
    }

    /// Announces new blocks, and returns whether there are any.
    fn observe_chain(&mut self) -> bool {
        let height = self.orderers.chain().height();
        let has_grown = std::mem::replace(&mut self.height, height) < height;
        if has_grown {
            self.orderers.announce();
            self.ensure_defence();
        }
        has_grown
    }

    /// Ends an outage early if an old state would otherwise win with no agent running that could refute it.
    fn ensure_defence(&mut self) {
        let chain = self.orderers.chain();
        let deadline = self.partner.old_state_deadline(&chain);
        self.is_defending = deadline.is_some_and(|end| chain.read(clock::beat) + DEFENCE_BEATS > end);
        if !self.is_defending || (self.member.is_healthy() && !self.was_rolled_back) {
            return;
        }
        let returns = if self.guard.is_some() {
            &mut self.guard_returns
        } else {
            &mut self.member_returns
        };
        *returns = self.now.min(*returns);
    }

    fn end_outages(&mut self) {
        if let Some(guard) = &mut self.guard
            && !guard.is_healthy()
            && self.now >= self.guard_returns
        {
            info!("the guard is back");
            guard.end_outage(self.now);
        }
        if !self.member.is_healthy() && self.now >= self.member_returns {
            info!("the member is back");
            if self.member.end_outage(self.now) {
                self.attach_applications();
            }
            // An agent is most likely to have a stale view now.
            self.partner.pay_in_all(500);
            self.pressure_until = self.now + SETTLING_TIME;
        }
    }

    /// Connects the member's applications to a newly started agent process.
    fn attach_applications(&mut self) {
        self.member.request(|member| {
            self.books.follow(member);
            self.gateway = self
                .relay_config
                .as_ref()
                .map(|config| member::start_gateway(member, config));
        });
    }

    fn apply(&mut self, event: Event) {
        self.observe_chain();
        self.ensure_defence();
        let may_fail = |agent: &Agent| agent.is_healthy() && !self.is_defending;
        match event {
            Event::MemberOutage(..) if !may_fail(&self.member) => return,
            Event::GuardOutage(..) if !self.guard.as_ref().is_some_and(may_fail) => return,
            Event::CopyFolder if self.guard.is_none() || !self.member.is_healthy() => return,
            Event::MemberOpens | Event::PartnerOpens if !self.are_all_closing() => return,
            _ => info!("{event:?}"),
        }
        let (member, books, orderers) = (&self.member, &self.books, &self.orderers);
        match event {
            Event::MemberOpens => {
                member.request(|member| member::open(member, PARTNER_DEPOSIT, INTERVAL * WINDOW_BEATS));
            }
            Event::MemberPays(amount) => member.request(|member| books.pay(member, amount)),
            Event::MemberTransfers(amount) => member.request(|member| books.transfer(member, amount)),
            Event::MemberBuys => {
                member.request(|member| member::request_session(member, self.gateway.as_ref().unwrap()));
            }
            Event::MemberEarns(amount) => books.issue(&mut orderers.chain(), EURO, amount),
            Event::MemberOutage(outage, time) => self.begin_member_outage(outage, time),
            Event::GuardOutage(outage, time) => {
                self.guard.as_mut().unwrap().begin_outage(outage, self.now);
                self.guard_returns = self.now + time;
            }
            Event::CopyFolder => {
                self.member.copy_folder();
                self.partner.save();
            }
            Event::OrdererFault(node, fault) => {
                orderers.set_fault(Some((node, self.at_current_height(fault))));
            }
            Event::OrderersRecover => orderers.set_fault(None),
            Event::Prune(node) => orderers.prune(node),
            Event::PartnerOpens => self.partner.offer(&orderers.chain(), WINDOW_BEATS.into()),
            Event::PartnerPays(amount) => self.partner.pay(amount),
            Event::PartnerCloses { is_newest, flood } => {
                self.partner.close(&mut orderers.chain(), is_newest, flood);
            }
            Event::PartnerReplays => self.partner.replay(&mut orderers.chain()),
            Event::PartnerSellsFor(asset) => self.partner.sell(&mut orderers.chain(), asset),
            Event::PartnerHangsUp => self.partner.hang_up(),
            Event::PartnerClaimsOtherInstance => self.partner.claim_other_instance(),
        }
    }

    fn begin_member_outage(&mut self, outage: Outage, time: Duration) {
        if !matches!(outage, Outage::Pause | Outage::Suspend | Outage::Isolate) {
            self.gateway = None; // the gateway keeps the agent's files open
        }
        if matches!(outage, Outage::Rollback | Outage::Restore) {
            self.was_rolled_back = true;
            self.partner.rewind();
        }
        self.member.begin_outage(outage, self.now);
        self.member_returns = self.now + time;
    }

    /// Converts the percentage in a planned fault to a block height.
    fn at_current_height(&self, fault: Fault) -> Fault {
        let height = |percent: u64| (self.height * percent / 100).max(1);
        match fault {
            Fault::Lagging(percent) => Fault::Lagging(height(percent)),
            Fault::Censoring(percent) => Fault::Censoring(height(percent)),
            fault => fault,
        }
    }
}

fn settings(network: &Network, org: &str, has_guard: bool) -> MemberSettings {
    let guards = (org == MEMBER && has_guard).then(|| format!("{GUARD}:9052"));
    MemberSettings {
        connection: network.connection_file(org),
        folder: std::path::PathBuf::new(),
        key: key(org),
        listen: Some(([127, 0, 0, 1], 0).into()),
        tls: None,
        partners: std::collections::BTreeMap::new(),
        guards: guards.into_iter().collect(),
        guard_for: vec![MEMBER.to_owned()],
        without_guard: WithoutGuard::Wait,
        terms: Terms {
            accept: [(EURO.to_owned(), 10 * DEPOSIT)].into(),
            ..Terms::default()
        },
    }
}

/// Returns relay settings whose amounts do not specify an asset, as if written while the service was priced in euros.
fn relay_config() -> RelayConfig {
    let folder = temporary_folder();
    let file = folder.path().join("agent.yaml");
    fs::write(
        &file,
        format!("Relay: {{Gateway: {{Service: {SERVICE}, Stake: 50, HighestPrice: 3}}}}"),
    )
    .unwrap();
    let mut config = Config::load(Some(&file), &::settings::Environment::new()).unwrap();
    config.channels.remove(0).relay
}

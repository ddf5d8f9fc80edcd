//! Runs a plan: advances all agents in steps, and upholds the trust assumptions.

mod ending;
mod events;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use services::wire::settlement::Params;
use tracing::info;

use super::agent::{Agent, Surroundings};
use super::books::{Books, FUNDS};
use super::chain::{Chain, DOLLAR, EURO, FRANC, GOLD, INTERVAL, POUND, YEN};
use super::coverage::Coverage;
use super::host::Switch;
use super::member::User;
use super::member::names::NAMES;
use super::network::{GUARDS, MEMBER, Networks, PARTNER, key};
use super::orderers::Orderers;
use super::partner::{PARTNER_DEPOSIT, Partner};
use super::plan::{Event, Feature, Plan, Setting};
use super::trace::Trace;

/// Duration of a simulation step while agents are exchanging messages. This determines the message latency.
const BUSY_STEP: Duration = Duration::from_millis(8);
const IDLE_STEP: Duration = Duration::from_secs(1);
/// An agent must be running for this many beats before the end of a dispute window in order to refute an old state.
/// This is twice the delay that agents allow for a message.
const DEFENCE_BEATS: u64 = 4;
/// Time for new agents to catch up, and for the partner to exploit the end of an outage.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The description of a violated invariant.
type Checked = Result<(), String>;

pub(super) struct World {
    setting: Setting,
    random: StdRng,
    now: Duration,
    next_tick: Duration,
    /// The sum of the chains' heights at the last step.
    height: u64,
    trace: Trace,
    around: Surroundings,
    partner: Partner,
    /// The member's agent, and then its guards.
    agents: Vec<Agent>,
    /// A payment channel on which the application has agreed, and which it has not opened yet.
    agreed: Option<Params>,
    /// True while the deadline of a threat is close. No outage may begin during this time.
    is_defending: bool,
    /// The partner resends its messages until this time.
    pressure_until: Duration,
    /// No outage may begin before this time, because a guard has lost its records.
    reconnected_at: Duration,
}

impl World {
    pub(super) fn new(networks: &Networks, setting: &Setting, trace: Trace, coverage: &Coverage) -> Self {
        let network = if setting.is_bft {
            &networks.bft
        } else {
            &networks.raft
        };
        let mut chains = vec![Chain::new(
            network,
            &[EURO, DOLLAR, POUND, GOLD, YEN],
            setting.rules(),
        )];
        chains.extend(
            setting
                .has(Feature::Swaps)
                .then(|| Chain::new(&networks.second, &[FRANC], setting.rules())),
        );
        let around = Surroundings {
            books: Arc::new(Mutex::new(fund(&mut chains, setting))),
            switch: Switch::new(network),
            ledgers: chains
                .into_iter()
                .map(|chain| Orderers::new(chain, setting.block_time))
                .collect(),
            coverage: coverage.clone(),
        };
        let mut partner = Partner::new(setting, &around.switch, &around.ledgers);
        if setting.has(Feature::Sessions) {
            partner.sell(POUND);
        }
        let orgs = [MEMBER].into_iter().chain(GUARDS).take(1 + setting.guards);
        let agents = orgs.map(|org| {
            let mut config = settings::config(org, setting, &around.ledgers);
            if org == MEMBER && setting.has(Feature::Names) {
                let owners = [(NAMES[0], PARTNER)].into();
                config.channels[0].partners = around.books.lock().names.assign(owners);
            }
            Agent::start(org, config, &around)
        });
        Self {
            agents: agents.collect(),
            setting: setting.clone(),
            random: StdRng::seed_from_u64(!setting.seed),
            now: Duration::ZERO,
            next_tick: INTERVAL,
            height: 0,
            trace,
            around,
            partner,
            agreed: None,
            is_defending: false,
            pressure_until: Duration::ZERO,
            reconnected_at: Duration::ZERO,
        }
    }

    /// Returns the number of payments that the member has received.
    pub(super) fn run(mut self, plan: &Plan) -> Result<usize, String> {
        self.member().spawn(User::follow);
        self.wait(SETTLING_TIME)?;
        self.apply(Event::CopyFolder);
        if self.setting.has(Feature::LostGuardRecords) {
            self.agents[1..].iter_mut().for_each(Agent::copy_folder);
        }
        for round in &plan.rounds {
            for (delay, event) in round {
                self.wait(*delay)?;
                self.apply(*event);
            }
            self.wait_for_member()?;
        }
        self.end()?;
        Ok(self.around.books.lock().payments_received())
    }

    fn member(&self) -> &Agent {
        &self.agents[0]
    }

    /// Idle guards take much CPU time, so they are paused in most seeds until they are needed.
    fn wait_for_member(&mut self) -> Checked {
        if self.member().returns_at > self.now + INTERVAL && !self.setting.seed.is_multiple_of(8) {
            self.wait(SETTLING_TIME)?;
            self.pause_until(self.member().returns_at);
        }
        while !self.member().is_healthy() {
            self.wait(IDLE_STEP)?;
        }
        Ok(())
    }

    fn wait(&mut self, time: Duration) -> Checked {
        let until = self.now + time;
        while self.now < until {
            self.step(until.saturating_sub(self.now))?;
        }
        match self.agents.iter().find(|agent| agent.has_failed()) {
            Some(agent) => Err(format!("a task of the {}'s agent has panicked", agent.org())),
            None => Ok(()),
        }
    }

    fn step(&mut self, timeout: Duration) -> Checked {
        let is_busy = self.observe_chains() | self.around.switch.take_traffic();
        let time = timeout.min(if is_busy { BUSY_STEP } else { IDLE_STEP });
        for agent in &self.agents {
            self.trace.set_context(self.now, agent.org());
            agent.advance(time);
        }
        let second = self.now.as_secs();
        self.now += time;
        self.trace.set_context(self.now, "");
        self.partner.poll()?;
        for (hash, amount) in self.around.books.lock().invoices.drain(..) {
            self.partner.pay_invoice(hash, amount);
        }
        for state in self.around.books.lock().published_exchanges.drain(..) {
            self.partner.receive_countersigned(&state);
        }
        if self.now < self.pressure_until && self.now.as_secs() > second {
            self.partner.repeat();
        }
        if self.now >= self.next_tick {
            self.tick();
        }
        self.end_outages();
        Ok(())
    }

    fn tick(&mut self) {
        self.next_tick = self.now + INTERVAL;
        for ledger in &self.around.ledgers {
            ledger.chain().order_delayed();
            ledger.chain().tick();
        }
        self.partner.pursue();
    }

    /// Announces new blocks, and returns whether there are any.
    fn observe_chains(&mut self) -> bool {
        let height = self
            .around
            .ledgers
            .iter()
            .map(|ledger| ledger.chain().height())
            .sum();
        let has_grown = std::mem::replace(&mut self.height, height) < height;
        if has_grown {
            for ledger in &self.around.ledgers {
                ledger.announce();
            }
            self.ensure_defence();
        }
        has_grown
    }

    /// Ends outages early if a fraud would otherwise succeed with no agent running that could prevent it.
    fn ensure_defence(&mut self) {
        self.is_defending = false;
        let has_states = self.member().is_healthy() && !self.around.books.lock().was_rolled_back;
        for threat in self
            .partner
            .threats()
            .iter()
            .filter(|threat| threat.beats_left < DEFENCE_BEATS)
        {
            self.is_defending = true;
            let defenders = if threat.needs_member || has_states || self.setting.guards == 0 {
                0..1
            } else {
                // With k confirmations, k - 1 guards may stay down.
                self.setting.confirmations..self.agents.len()
            };
            for agent in &mut self.agents[defenders] {
                agent.returns_at = self.now;
            }
        }
    }

    fn end_outages(&mut self) {
        if self.member().is_rolled_back()
            && self.now + SETTLING_TIME >= self.member().returns_at
            && self.setting.confirmations < self.setting.guards
        {
            // The agent does not wait for all guards, so the one with the newest state must respond.
            for guard in &mut self.agents[1..] {
                guard.returns_at = self.now;
            }
        }
        for agent in self
            .agents
            .iter_mut()
            .rev()
            .filter(|agent| !agent.is_healthy() && self.now >= agent.returns_at)
        {
            info!("the {} is back", agent.org());
            let is_new = agent.end_outage(self.now);
            if agent.org() != MEMBER {
                continue;
            }
            if is_new {
                agent.spawn(User::follow);
                agent.spawn(User::resume);
                agent.spawn(User::order_the_same_again);
            }
            // An agent is most likely to have a stale view now.
            self.partner.pay_in_all();
            self.pressure_until = self.now + SETTLING_TIME;
        }
    }
}

/// Issues the assets of the enabled features.
fn fund(chains: &mut [Chain], setting: &Setting) -> Books {
    let mut books = Books::default();
    let assets = [
        (Feature::Payments, 0, EURO),
        (Feature::Orders, 0, DOLLAR),
        (Feature::Tampering, 0, DOLLAR),
        (Feature::Sessions, 0, POUND),
        (Feature::Sessions, 0, GOLD),
        (Feature::Swaps, 0, YEN),
        (Feature::Swaps, 1, FRANC),
    ];
    for (_, ledger, asset) in assets.into_iter().filter(|(feature, ..)| setting.has(*feature)) {
        books.issue(&mut chains[ledger], asset, FUNDS);
        chains[ledger].issue(asset, key(PARTNER).account(), 100 * PARTNER_DEPOSIT);
    }
    for guard in &GUARDS[..setting.guards] {
        chains[0].issue(EURO, key(guard).account(), 1);
    }
    books
}

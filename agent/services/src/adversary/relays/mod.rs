//! Sessions between applications and suppliers, both honest and dishonest.
//!
//! An honest supplier crashes occasionally but restarts before a window ends: it is paid for each request on its disk,
//! and never loses a bond. An honest application never pays for a request it has not signed, unless all challenged
//! numbers happen to be real leaves. Honest suppliers also buy, and accounts without funds offer the same service. In
//! some episodes suppliers stay offline longer and lose records; they then lose exactly the bonds of the claims that
//! they could not prove. A quarter of the channels use rules version 2, under which even those bonds are safe.
//!
//! | file | contents |
//! |---|---|
//! | `application` | opens sessions, signs requests and challenges claims |
//! | `supplier` | the honest supplier |
//! | `cheat` | dishonest suppliers |

mod application;
mod cheat;
mod supplier;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::Fault;
use super::world::World;
use application::Application;
use smst::Root;
use state::account::Account;
use state::modules::relay::testing::{
    APPLICATIONS, PRICE, SERVICE, STAKED, SUPPLIERS, Tree, market, offer, owner, set_service, short_windows,
};
use state::modules::relay::{self, claimed, offers, sessions_of, staked};
use state::modules::{Rules, RulesVersion, asset};
use state::testing::{Chain, EURO, key};
use state::wire::relay::relay_message::Kind;
use state::wire::relay::{
    Claimed, Outcome, RelayEvent, RelayMessage, SessionHeader, Settled, Staked, relay_event,
};
use supplier::Supplier;

/// Last beat at which a new session is requested. A rejected order can still be replayed later and open one.
const LAST_OPENING: u64 = 30;
/// Beat by which every episode has ended.
const LAST_BEAT: u64 = 110;
/// Maximum number of requests that an application signs for a supplier that refuses all of them.
const UNSERVED_MAX: usize = 20;
/// Maximum amount reserved for a claim, as a multiple of its sum.
const RESERVED_MAX: u64 = 10;

static MARKET: LazyLock<Chain> = LazyLock::new(|| market(Rules::default(), short_windows));
static VERSION_2_MARKET: LazyLock<Chain> = LazyLock::new(|| {
    market(Rules::default(), |setup| {
        short_windows(setup);
        RulesVersion::V2.name_in(setup);
    })
});

/// A supplier's part in a session.
type Part = (Bytes, Account);
/// All suppliers' trees, by root.
type Trees = BTreeMap<Bytes, Tree>;

struct Episode {
    world: World,
    fault: Fault,
    applications: Vec<Application>,
    suppliers: Vec<Supplier>,
    trees: Trees,
    /// Whether suppliers may miss windows and lose records from their disks.
    is_unreliable: bool,
    /// The bonds that each supplier must have lost.
    forfeited: BTreeMap<Account, u64>,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    play(seed, fault, is_traced).end()
}

pub(super) fn play(seed: u64, fault: Fault, is_traced: bool) -> World {
    let chain = if seed % 4 == 3 { &VERSION_2_MARKET } else { &MARKET };
    let mut world = World::on(Chain::clone(chain), seed, fault, is_traced);
    let bond = *[5, 20, 60].choose(&mut world.random).expect("a bond");
    let message = set_service(&world.chain, &owner(), PRICE, bond);
    world.order(&message);
    let applications = APPLICATIONS.map(|number| Application::new(key(number), &mut world.random));
    let applications = applications.collect();
    let suppliers = SUPPLIERS.map(|number| Supplier::new(key(number), &mut world.random));
    let suppliers = suppliers.collect();
    let mut episode = Episode {
        applications,
        suppliers,
        trees: Trees::new(),
        is_unreliable: world.random.random_bool(0.15),
        forfeited: BTreeMap::new(),
        fault,
        world,
    };
    episode.go();
    episode.count();
    episode.world
}

/// Describes a message and its sender, for the trace.
pub(super) fn describe(data: Bytes) -> String {
    let message = RelayMessage::decode(data).unwrap_or_default();
    let (what, account) = match &message.kind {
        Some(Kind::SetService(order)) => ("SetService", &order.account),
        Some(Kind::Offer(order)) => ("Offer", &order.account),
        Some(Kind::Stake(order)) => ("Stake", &order.account),
        Some(Kind::Unstake(order)) => ("Unstake", &order.account),
        Some(Kind::OpenSession(order)) => ("OpenSession", &order.account),
        Some(Kind::Claim(signed)) => ("Claim", &signed.account),
        Some(Kind::Challenge(signed)) => ("Challenge", &signed.account),
        Some(Kind::Proof(signed)) => ("Proof", &signed.account),
        None => return "Commit or unreadable, for relay".to_owned(),
    };
    format!("{what} by {}", hex::encode(&account[..account.len().min(2)]))
}

impl Episode {
    fn go(&mut self) {
        while !self.world.is_broken() && (self.world.beat() < LAST_OPENING || self.is_any_left()) {
            if self.world.random.random_bool(0.05) {
                self.change_price();
            }
            if self.world.random.random_bool(0.1) {
                self.offer_without_stake();
            }
            for at in 0..self.applications.len() {
                self.use_service(at);
            }
            for supplier in &mut self.suppliers {
                let is_early = self.world.beat() < LAST_OPENING;
                if supplier.is_honest && is_early && self.world.random.random_bool(0.03) {
                    supplier.buy(&mut self.world, self.fault);
                }
                if supplier.is_honest {
                    supplier.do_due_work(&mut self.world, self.fault, &mut self.trees, self.is_unreliable);
                } else {
                    supplier.cheat(&mut self.world, &mut self.trees);
                }
            }
            if self.world.random.random_bool(0.3) {
                self.world.order_again();
            }
            self.world.let_in();
            self.world.tick();
            self.check_stakes();
            let now = self.world.beat();
            self.world.check(now < LAST_BEAT, "every session eventually ends");
        }
    }

    fn is_any_left(&self) -> bool {
        let open = |state: &state::StateTx<'_>| state.list_of::<SessionHeader>(relay::NAME, b"session/", 1);
        !self.world.chain.read(open).is_empty()
    }

    fn change_price(&mut self) {
        let price = *[1, PRICE, PRICE].choose(&mut self.world.random).expect("a price");
        let message = set_service(&self.world.chain, &owner(), price, 20);
        self.world.order(&message);
    }

    /// Accounts are free, so an attacker could submit any number of offers to hide the others.
    fn offer_without_stake(&mut self) {
        let account = key(self.world.random.random_range(100..=u8::MAX));
        let message = offer(&self.world.chain, &account, "https://weather.example");
        self.world.order(&message);
        let offers = self.world.chain.read(|state| offers(state, SERVICE, usize::MAX));
        let are_known = offers.len() == SUPPLIERS.count();
        self.world
            .check(are_known, "every supplier with an offer has staked a bond");
    }

    /// An application may open a session, and uses and monitors its existing sessions.
    fn use_service(&mut self, at: usize) {
        let application = &mut self.applications[at];
        if self.world.beat() < LAST_OPENING && self.world.random.random_bool(0.25) {
            application.open(&mut self.world);
        }
        let account = application.key.account();
        for header in self.world.chain.read(|state| sessions_of(state, account, 99)) {
            for supplier in &mut self.suppliers {
                let account = supplier.key.account();
                if !header.suppliers.contains(&account.to_bytes()) {
                    continue;
                }
                for leaf in application.sign(&mut self.world, self.fault, &header, account) {
                    let is_served = supplier.serve(&mut self.world, self.fault, &header, leaf);
                    application.note(&self.world, self.fault, account, is_served);
                }
                application.check_claim(&mut self.world, &self.trees, &header, account);
            }
        }
    }

    /// Checks that the total stake equals the amount the module holds, and that no account has more reserved than
    /// staked.
    fn check_stakes(&mut self) {
        let (stakes, held) = self.world.chain.read(|state| {
            let stakes = state.list_of::<Staked>(relay::NAME, b"stake/", usize::MAX);
            let held: Option<u64> = state.read_of(asset::NAME, b"held/relay/eur");
            (stakes, held.unwrap_or_default())
        });
        let total: u64 = stakes.iter().map(|(_, staked)| staked.total).sum();
        self.world
            .check(total == held, "stakes equal the accounts' deposits");
        let exists = stakes.iter().all(|(_, staked)| staked.reserved <= staked.total);
        self.world.check(exists, "reserved funds are covered");
        for supplier in &self.suppliers {
            let account = supplier.key.account();
            let (reserved, claimed) = self.world.chain.read(|state| {
                let sessions = sessions_of(state, account, usize::MAX);
                let bought = sessions
                    .iter()
                    .filter(|header| header.application == account.to_bytes());
                let shares: u64 = bought.map(|header| header.share).sum();
                let claims = sessions
                    .iter()
                    .filter_map(|header| claimed(state, &header.id, account));
                let sums = claims.filter_map(|claimed| Some(Root::from_bytes(&claimed.root)?.sum()));
                (staked(state, account, EURO).reserved - shares, sums.sum::<u64>())
            });
            let is_little = reserved <= claimed.saturating_mul(RESERVED_MAX);
            self.world
                .check(is_little, "cheap sessions lock only a small part of a stake");
        }
    }

    /// Compares the channel's events for each session with the served and signed requests.
    fn count(&mut self) {
        if self.world.is_broken() {
            return;
        }
        let mut events = self.world.chain.events.iter();
        let has_failed = events.any(|event| event.kind == "HookFailed");
        self.world.check(!has_failed, "no duty fails");
        let (mut headers, mut claims) = (BTreeMap::new(), BTreeMap::new());
        let mut settled: Vec<(Part, Settled)> = Vec::new();
        for event in &self.world.chain.events {
            if event.module != relay::NAME {
                continue;
            }
            let event = RelayEvent::decode(event.data.clone()).expect("an event");
            match event.kind {
                Some(relay_event::Kind::Opened(header)) => {
                    headers.insert(event.session, header);
                }
                Some(relay_event::Kind::Claimed(claimed)) => {
                    claims.insert((event.session, event.supplier), claimed);
                }
                Some(relay_event::Kind::Settled(how)) => {
                    let supplier = Account::from_bytes(&event.supplier).expect("an account");
                    settled.push(((event.session, supplier), how));
                }
                _ => {}
            }
        }
        let parts: usize = headers.values().map(|header| header.suppliers.len()).sum();
        self.world
            .check(parts == settled.len(), "each part is settled once");
        for (part, how) in settled {
            let header = &headers[&part.0];
            self.world
                .check(how.paid <= header.share, "no supplier gets more than its share");
            if let Some(claimed) = claims.get(&(part.0.clone(), part.1.to_bytes())) {
                self.check_bond(header, part.1, claimed, how);
            }
            self.check_supplier(header, &part, how);
            self.check_application(header, &part, how);
        }
        self.check_end();
    }

    fn check_bond(&mut self, header: &SessionHeader, supplier: Account, claimed: &Claimed, how: Settled) {
        let covers_claim = self.world.chain.rules() >= RulesVersion::V3;
        let payout = Root::from_bytes(&claimed.root).map_or(0, |root| root.sum().min(header.share));
        self.world.check(
            !covers_claim || claimed.bond > payout,
            "a claim risks more than it can gain",
        );
        if how.outcome() == Outcome::Forged || (covers_claim && how.outcome() == Outcome::Silent) {
            *self.forfeited.entry(supplier).or_default() += claimed.bond;
        }
    }

    fn check_supplier(&mut self, header: &SessionHeader, part: &Part, how: Settled) {
        let mut honest = self.suppliers.iter().filter(|supplier| supplier.is_honest);
        let Some(supplier) = honest.find(|supplier| supplier.key.account() == part.1) else {
            return;
        };
        let served = supplier.served(&part.0);
        let is_paid = self.is_unreliable || how.paid >= served * header.price;
        let is_full_price = served == 0 || header.price >= PRICE;
        self.world.check(
            how.outcome() != Outcome::Forged,
            "an honest supplier forges nothing",
        );
        self.world
            .check(is_paid, "an honest supplier is paid for what it has served");
        self.world
            .check(is_full_price, "an honest supplier does not serve below its price");
    }

    fn check_application(&mut self, header: &SessionHeader, part: &Part, how: Settled) {
        let mut honest = self
            .applications
            .iter()
            .filter(|application| application.is_honest());
        let Some(application) =
            honest.find(|application| application.key.account().0 == header.application[..])
        else {
            return;
        };
        let is_right = match application.finds_false(part) {
            None => how.paid <= application.signed(part) * header.price,
            Some(is_false) => how.paid == 0 || !is_false,
        };
        self.world
            .check(is_right, "an honest application pays for what it has signed");
    }

    fn check_end(&mut self) {
        let refusing = self.suppliers.iter().filter(|supplier| supplier.is_refusing);
        for account in refusing.map(|supplier| supplier.key.account()) {
            let signed = self
                .applications
                .iter()
                .map(|application| application.signed_for(account));
            let is_left = signed.max() <= Some(UNSERVED_MAX);
            self.world
                .check(is_left, "a supplier that serves nothing is dropped");
        }
        for supplier in &self.suppliers {
            let staked = self
                .world
                .chain
                .read(|state| staked(state, supplier.key.account(), EURO));
            self.world
                .check(staked.reserved == 0, "all bonds are eventually released");
            let forfeited = self
                .forfeited
                .get(&supplier.key.account())
                .copied()
                .unwrap_or_default();
            self.world.check(
                staked.total + forfeited == STAKED,
                "exactly the unproven claims cost their bonds",
            );
            let has_bonds = !supplier.is_honest || self.is_unreliable || forfeited == 0;
            self.world.check(has_bonds, "an honest supplier loses no bond");
        }
        for application in &self.applications {
            let staked = self
                .world
                .chain
                .read(|state| staked(state, application.key.account(), EURO));
            self.world
                .check(staked.reserved == 0, "all shares are eventually released");
        }
    }
}

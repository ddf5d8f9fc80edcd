//! The ordering channel of an episode: the adversary decides when each message is ordered, within its deadline.
//!
//! Invariants after every block: no message made a module panic, a rejected message only consumed its number, and a
//! duplicate had no further effect. `testing` checks the balance sums. A quarter of the channels use rules version 1.

use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::impostor::Impostor;
use super::{Fault, relays};
use state::account::{AccountKey, ChannelTag, Purpose};
use state::fold::{Code, Message};
use state::modules::settlement::states::canonical;
use state::modules::settlement::{self, payment_channel};
use state::modules::{Rules, RulesVersion, asset, relay, sums};
use state::testing::{Chain, EURO, envelope, key, signer};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{LedgerState, PaymentChannel, SettlementMessage, Signed};
use state::wire::setup::Issuer;
use state::wire::setup::asset::Source;

/// Dispute window of all payment channels, in beats.
pub(super) const W: u64 = 8;
/// Initial balance of each account. The first account is honest, and the adversary controls the other two.
pub(super) const MONEY: u64 = 100;

static FUNDED: LazyLock<Chain> = LazyLock::new(|| funded(RulesVersion::NEWEST));
static FUNDED_BY_FIRST_RULES: LazyLock<Chain> = LazyLock::new(|| funded(RulesVersion::V1));

fn funded(rules: RulesVersion) -> Chain {
    let mut chain = Chain::with(Rules::default(), |setup| {
        rules.name_in(setup);
        if rules > RulesVersion::V1 {
            setup.assets[0].source = Some(Source::Issuer(Issuer {
                organisation: "bank.admin".to_owned(),
                limit: 1_000_000,
            }));
        }
    });
    for number in 1..=3 {
        chain.issue(key(number).account(), MONEY);
    }
    chain
}

pub(super) struct World {
    pub(super) chain: Chain,
    /// The source of all random choices in the episode.
    pub(super) random: StdRng,
    /// Maximum delay between sending a message and its inclusion in a block, in beats.
    pub(super) delay: u64,
    /// Whether the honest side's messages are ordered as late as allowed.
    pub(super) is_slow: bool,
    /// Messages that the `settlement` module accepted, with their beat.
    pub(super) accepted: Vec<(u64, Kind)>,
    /// Pending messages of the honest side, with their deadline beat.
    sent: Vec<(u64, Bytes)>,
    /// All messages that were ever ordered.
    seen: Vec<Bytes>,
    /// The first violated property.
    broken: Option<String>,
    is_traced: bool,
}

impl World {
    pub(super) fn new(seed: u64, fault: Fault, is_traced: bool) -> Self {
        let chain = if seed % 4 == 3 {
            &FUNDED_BY_FIRST_RULES
        } else {
            &FUNDED
        };
        Self::on(Chain::clone(chain), seed, fault, is_traced)
    }

    /// Creates a world on the given chain.
    pub(super) fn on(mut chain: Chain, seed: u64, fault: Fault, is_traced: bool) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        fault.plant(&mut chain);
        Self {
            chain,
            delay: random.random_range(1..=2),
            is_slow: random.random_bool(0.5),
            random,
            accepted: Vec::new(),
            sent: Vec::new(),
            seen: Vec::new(),
            broken: None,
            is_traced,
        }
    }

    pub(super) fn beat(&self) -> u64 {
        self.chain.beat()
    }

    /// Returns a payment channel's record on the ordering channel.
    pub(super) fn payment_channel(&self, id: &[u8]) -> Option<PaymentChannel> {
        self.chain.read(|state| payment_channel(state, id))
    }

    /// Records the first violated property.
    pub(super) fn check(&mut self, holds: bool, property: &str) {
        if !holds && self.broken.is_none() {
            self.trace(|| format!("broken: {property}"));
            self.broken = Some(property.to_owned());
        }
    }

    pub(super) fn is_broken(&self) -> bool {
        self.broken.is_some()
    }

    /// Returns the episode's result.
    pub(super) fn end(self) -> Result<(), String> {
        self.broken.map_or(Ok(()), Err)
    }

    pub(super) fn trace(&self, line: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>4} {}", self.beat(), line());
        }
    }

    /// Sends a settlement message from the honest side.
    pub(super) fn send(&mut self, kind: Kind) {
        self.send_message(message(kind));
    }

    /// Sends a message for any module from the honest side.
    pub(super) fn send_message(&mut self, message: Bytes) {
        let latest = self.beat() + self.delay;
        self.sent.push((latest, message));
    }

    /// Orders a message from the adversary immediately.
    pub(super) fn order(&mut self, message: &Bytes) -> Code {
        let message = self.chain.rewrite(message.clone());
        self.order_as_it_is(&message)
    }

    fn order_as_it_is(&mut self, message: &Bytes) -> Code {
        self.seen.push(message.clone());
        let has_number = Message::read(message.clone())
            .is_some_and(|read| [asset::NAME, relay::NAME].contains(&&*read.module));
        let before = has_number.then(|| without_numbers(&self.chain));
        let code = self.fold(message);
        if code != Code::Ok {
            let is_same = !self.chain.has_changed || before == Some(without_numbers(&self.chain));
            self.check(is_same, "a refused message changes nothing");
        } else if self.random.random_ratio(1, 8) {
            self.fold(message);
            self.check(!self.chain.has_changed, "a repeated message changes nothing");
        }
        code
    }

    /// An impostor tries to issue funds to the adversary. Under rules version 1, any of the bank's certificates can.
    pub(super) fn make_money(&mut self) {
        if self.chain.rules() > RulesVersion::V1 {
            let issue = self.chain.issue_message(key(2).account(), MONEY);
            let impostor = Impostor::any(&mut self.random);
            self.order(&impostor.sign("bank", &issue));
        }
        let made = asset::sums(&self.chain.state).map(|sums| sums[EURO].0);
        self.check(made == Ok(3 * MONEY), "only the bank issues money");
    }

    /// Replays an earlier message, either unchanged or with some bytes modified.
    pub(super) fn order_again(&mut self) {
        let Some(seen) = self.seen.choose(&mut self.random).cloned() else {
            return;
        };
        if self.random.random_bool(0.5) {
            self.order_as_it_is(&seen);
        } else if let Some(message) = Message::read(seen) {
            let data = corrupt(&mut self.random, &message.data);
            let corrupted = signer("north").message(&message.module, data);
            self.order_as_it_is(&corrupted.bytes);
        }
    }

    fn fold(&mut self, message: &Bytes) -> Code {
        let beat = self.beat();
        let code = self.chain.send(vec![message.clone()])[0];
        let kind = read(message);
        self.trace(|| format!("{code:<13} {}", describe(message, kind.as_ref())));
        self.check(code != Code::Panic, "no message makes a module panic");
        self.check_money();
        if let Some(kind) = kind.filter(|_| code == Code::Ok) {
            self.accepted.push((beat, kind));
        }
        code
    }

    /// Orders the messages that have reached their deadline, plus any others that the adversary picks, in an order of
    /// its choice.
    pub(super) fn let_in(&mut self) {
        let now = self.beat();
        let mut let_in = Vec::new();
        for (latest, message) in std::mem::take(&mut self.sent) {
            if latest > now && (self.is_slow || self.random.random_bool(0.5)) {
                self.sent.push((latest, message));
            } else {
                let_in.push(message);
            }
        }
        let_in.shuffle(&mut self.random);
        for message in let_in {
            self.order(&message);
        }
    }

    /// Starts the next beat. Closed ids are pruned in the beat's first block, so that the pruning is not attributed to
    /// a later block.
    pub(super) fn tick(&mut self) {
        let next = self.beat() + 1;
        self.chain.wait_until(next);
        self.check_money();
        self.chain.send(Vec::new());
        self.check_money();
    }

    /// Checks the balance sums, which the chain does not do itself when a fault is injected.
    fn check_money(&mut self) {
        if self.chain.has_moved_money && !self.chain.asserts_money {
            let wrong = sums::check(&self.chain.state);
            self.check(wrong.is_ok_and(|wrong| wrong.is_empty()), "money is conserved");
        }
    }
}

/// Returns the state, excluding the records that make a rejection final.
fn without_numbers(chain: &Chain) -> Vec<(Vec<u8>, Vec<u8>)> {
    let is_in = |key: &[u8], area: &[u8]| key.starts_with(&state::fold::record_key(asset::NAME, area));
    let mut records: Vec<_> = chain.state.clone().into_iter().collect();
    records.retain(|(key, _)| {
        let is_order_number = is_in(key, b"acct/") && key.ends_with(b"/next");
        !(is_order_number || is_in(key, b"rejected/") || is_in(key, b"quota/rejected/"))
    });
    records
}

/// Builds an envelope for the `settlement` module. The sender is irrelevant.
pub(super) fn message(kind: Kind) -> Bytes {
    let message = SettlementMessage { kind: Some(kind) };
    envelope("north", settlement::NAME, &message)
}

fn read(message: &Bytes) -> Option<Kind> {
    let message = Message::read(message.clone())?;
    let is_settlement = message.module == settlement::NAME;
    let decoded = SettlementMessage::decode(message.data).ok()?;
    decoded.kind.filter(|_| is_settlement)
}

fn describe(message: &Bytes, kind: Option<&Kind>) -> String {
    let (what, id) = match kind {
        None => return describe_other(message),
        Some(Kind::Reveal(_)) => return "Reveal".to_owned(),
        Some(Kind::Open(_)) => return "Open".to_owned(),
        Some(Kind::Move(moved)) => ("Move".to_owned(), &moved.id),
        Some(Kind::Conclude(conclude)) => ("Conclude".to_owned(), &conclude.id),
        Some(Kind::Register(register)) => {
            let body = register.ledger.as_ref().map(|signed| &signed.body);
            let state = body.and_then(canonical::<LedgerState>);
            let version = state.map_or(0, |state| state.version);
            let subs = register.subs.len();
            (
                format!("Register of version {version} and {subs} sub states"),
                &register.id,
            )
        }
    };
    format!("{what} for {}", hex::encode(&id[..id.len().min(2)]))
}

/// Describes a message for a module other than `settlement`.
fn describe_other(message: &Bytes) -> String {
    match Message::read(message.clone()) {
        Some(message) if message.module == relay::NAME => relays::describe(message.data),
        Some(message) => format!("for the module {}", message.module),
        None => "unreadable".to_owned(),
    }
}

fn corrupt(random: &mut StdRng, data: &[u8]) -> Bytes {
    let mut data = data.to_vec();
    for _ in 0..random.random_range(1..=3) {
        if data.is_empty() {
            break;
        }
        let at = random.random_range(0..data.len());
        match random.random_range(0..5) {
            0 => data.truncate(at),
            1 => data.extend_from_within(at..),
            2 => data[at] ^= 0x80,
            3 => data[at] ^= random.random_range(1..=u8::MAX),
            _ => data[at] = data[at].wrapping_add(1),
        }
    }
    data.into()
}

/// Signs a body as both leader and follower.
pub(super) fn sign(
    keys: [&AccountKey; 2],
    tag: &ChannelTag,
    purpose: Purpose,
    body: &impl prost::Message,
) -> Signed {
    let body = Bytes::from(body.encode_to_vec());
    let [leader, follower] = keys.map(|key| key.sign(purpose, tag, &body));
    Signed {
        body,
        leader,
        follower,
    }
}

//! One sampled session between an honest application and a supplier that follows a given strategy.
//!
//! The application pays at most its share, and only for requests that meet the difficulty under the committed secret, unless its
//! challenge happens to miss all other leaves. A supplier that is caught loses more than its claim would have paid.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt as _;

use super::Fault;
use super::world::World;
use state::account::{AccountKey, ChannelTag};
use state::fold::Code;
use state::modules::Rules;
use state::modules::relay::testing::{
    PRICE, Tree, commit, counts, market, open_sampled_session, owner, proof, request, sampled_challenge,
    sampled_claim, send, served, set_sampled_service, short_windows, stake,
};
use state::modules::relay::{
    NUMBERS, SAMPLE_LEAVES_MIN, Sampler, SigningAllowance, outcome, sessions_of, staked,
};
use state::testing::{Chain, EURO, key};
use state::wire::relay::{LeafProof, Outcome, SessionHeader};

const DIFFICULTY: u64 = 4;
const WEIGHT: u64 = DIFFICULTY * PRICE;
const SHARE: u64 = SAMPLE_LEAVES_MIN * WEIGHT;
/// Requests that the application wants to send, one every 10 ms.
const REQUESTS: u64 = 120;

static MARKET: LazyLock<Chain> = LazyLock::new(|| {
    let mut chain = market(Rules::default(), short_windows);
    let message = set_sampled_service(&chain, &owner(), PRICE, 1, DIFFICULTY);
    assert_eq!(send(&mut chain, message), Code::Ok);
    for key in [application(), supplier()] {
        chain.issue(key.account(), SHARE);
        let message = stake(&chain, &key, SHARE);
        assert_eq!(send(&mut chain, message), Code::Ok);
    }
    chain
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Strategy {
    Honest,
    /// Serves only the requests that count, and claims them.
    Selective,
    /// Stops serving as soon as its sampled requests would pay more than the price of all signed requests.
    QuitsAhead,
    /// Searches for a more profitable secret after receiving the requests.
    Grinds,
    /// Adds signed requests that do not meet the difficulty.
    Pads,
    /// Adds a subtree that does not exist.
    HidesSubtree,
    /// Responds to the challenge with a real leaf that is not the closest to the challenged path.
    WrongClosest,
}

const STRATEGIES: [Strategy; 7] = [
    Strategy::Honest,
    Strategy::Selective,
    Strategy::QuitsAhead,
    Strategy::Grinds,
    Strategy::Pads,
    Strategy::HidesSubtree,
    Strategy::WrongClosest,
];

fn application() -> AccountKey {
    key(1)
}

fn supplier() -> AccountKey {
    key(4)
}

struct Episode {
    world: World,
    strategy: Strategy,
    tag: ChannelTag,
    header: SessionHeader,
    committed: Sampler,
    /// Leaves of all signed requests.
    signed: Vec<LeafProof>,
    paid: u64,
    lost: u64,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let strategy = STRATEGIES[usize::try_from(seed).expect("a small seed") % STRATEGIES.len()];
    play(World::on(MARKET.clone(), seed, fault, is_traced), strategy)
        .world
        .end()
}

fn play(mut world: World, strategy: Strategy) -> Episode {
    let message = open_sampled_session(
        &world.chain,
        &application(),
        &[supplier().account()],
        SHARE,
        DIFFICULTY,
    );
    world.order(&message);
    let header = world
        .chain
        .read(|state| sessions_of(state, application().account(), 1))
        .remove(0);
    let (tag, committed) = (*world.chain.fold.channel(), random_sampler(&mut world));
    world.order(&commit(&tag, &supplier(), &header.id, &committed));
    let mut episode = Episode {
        world,
        strategy,
        tag,
        header,
        committed,
        signed: Vec::new(),
        paid: 0,
        lost: 0,
    };
    episode.send_requests();
    episode.settle();
    episode
}

fn random_sampler(world: &mut World) -> Sampler {
    Sampler::from_secret(&world.random.random::<[u8; 32]>(), DIFFICULTY).expect("32 bytes")
}

impl Episode {
    fn send_requests(&mut self) {
        let (mut allowance, mut earned, key) = (SigningAllowance::default(), 0, application());
        let (account, mut has_quit) = (supplier().account(), false);
        for number in 0..REQUESTS {
            let now = Duration::from_millis(10 * number);
            if !allowance.sign(now) {
                continue;
            }
            let leaf = served(&self.tag, &key, &request(&self.header, account, number), WEIGHT);
            let counts = counts(&self.committed, &leaf);
            self.signed.push(leaf);
            if has_quit || (self.strategy == Strategy::Selective && !counts) {
                allowance.refused(now);
            } else {
                allowance.served();
            }
            earned += u64::from(counts) * WEIGHT;
            has_quit |= self.strategy == Strategy::QuitsAhead && earned > self.work();
        }
    }

    /// Returns the total price of all signed requests.
    fn work(&self) -> u64 {
        self.signed.len() as u64 * PRICE
    }

    fn sample(&self, sampler: &Sampler) -> Vec<LeafProof> {
        self.signed
            .iter()
            .filter(|leaf| counts(sampler, leaf))
            .cloned()
            .collect()
    }

    /// Returns the tree that the supplier claims, together with the supplier's secret.
    fn tree(&mut self) -> (Tree, Sampler) {
        let mut leaves = self.sample(&self.committed);
        let (real, extra) = (leaves.len() as u64, self.world.random.random_range(1..=40));
        let tree = match self.strategy {
            Strategy::Grinds => {
                let tries: Vec<_> = (0..20).map(|_| random_sampler(&mut self.world)).collect();
                let best = tries
                    .into_iter()
                    .max_by_key(|sampler| self.sample(sampler).len())
                    .expect("a secret");
                self.world
                    .order(&commit(&self.tag, &supplier(), &self.header.id, &best));
                return (Tree::of(&self.sample(&best)), best);
            }
            Strategy::Pads => {
                let missed = self.signed.iter().filter(|leaf| !counts(&self.committed, leaf));
                leaves.extend(missed.zip(0..extra).map(|(leaf, _)| leaf.clone()));
                Tree::of(&leaves)
            }
            Strategy::HidesSubtree => {
                Tree::forged(&leaves, &(0..real).collect::<Vec<_>>(), real + extra, WEIGHT)
            }
            _ => Tree::of(&leaves),
        };
        (tree, self.committed)
    }

    fn wait_until(&mut self, beat: u64) {
        while self.world.beat() < beat {
            self.world.order_again();
            self.world.tick();
        }
    }

    fn stake(&self) -> u64 {
        self.world
            .chain
            .read(|state| staked(state, supplier().account(), EURO))
            .total
    }

    fn settle(&mut self) {
        let (before, (tree, sampler)) = (self.stake(), self.tree());
        let root = smst::Root::from_bytes(&tree.root).expect("a root");
        self.wait_until(self.header.grace_end + 1);
        let claim = sampled_claim(
            &self.tag,
            &supplier(),
            &self.header.id,
            &tree.root,
            sampler.secret(),
        );
        let is_claimed = self.world.order(&claim) == Code::Ok;
        self.world.check(
            !is_claimed || self.strategy != Strategy::Grinds,
            "only the committed secret is accepted",
        );
        self.wait_until(self.header.claim_end + 1);
        let is_proven = is_claimed && self.challenge(&tree, root.count());
        self.wait_until(self.header.proof_end + 1);

        let settled = self
            .world
            .chain
            .read(|state| outcome(state, &self.header.id, supplier().account()));
        let settled = settled.expect("an outcome");
        (self.paid, self.lost) = (settled.paid, before - self.stake());
        let payout = root.sum().min(SHARE);
        if is_proven {
            self.world.check(
                (self.paid, self.lost) == (payout, 0),
                "a proven claim is paid up to the share",
            );
        } else {
            self.world.check(
                settled.outcome() != Outcome::Paid,
                "an unproven claim is not paid",
            );
            self.world.check(
                !is_claimed || self.lost > payout,
                "an unproven claim costs more than it would pay",
            );
        }
        self.world.check(
            self.strategy != Strategy::Honest || is_proven,
            "an honest supplier can prove its sample",
        );
    }

    /// Challenges the claim and lets the supplier respond. Returns whether the response entitles the supplier to
    /// payment.
    fn challenge(&mut self, tree: &Tree, count: u64) -> bool {
        let numbers = [(); NUMBERS].map(|()| self.world.random.random_range(0..count));
        let (path, id): (smst::Path, Bytes) = (self.world.random.random(), self.header.id.clone());
        self.world.order(&sampled_challenge(
            &self.tag,
            &application(),
            (&id, supplier().account()),
            &numbers,
            &path,
        ));
        let closest = tree.closest(&path);
        let mut leaves: Vec<_> = tree.show(&numbers).into_iter().chain(closest.clone()).collect();
        let mut is_right =
            leaves.len() == NUMBERS + 1 && leaves.iter().all(|leaf| counts(&self.committed, leaf));
        if let Some(other) = tree.leaves.values().find(|leaf| Some(*leaf) != closest.as_ref()) {
            if self.strategy == Strategy::WrongClosest {
                (leaves[NUMBERS], is_right) = (other.clone(), false);
            }
            leaves.resize(NUMBERS + 1, other.clone());
        }
        if is_right || self.world.random.random_bool(0.7) {
            self.world.order(&proof(
                &self.tag,
                &supplier(),
                (&id, application().account()),
                leaves,
            ));
        }
        is_right
    }
}

/// Returns the total payout, forfeited bonds and price of the signed requests over many episodes.
fn totals(strategy: Strategy, episodes: u64) -> [u64; 3] {
    (0..episodes).fold([0; 3], |[paid, lost, work], seed| {
        let episode = play(World::on(MARKET.clone(), seed, Fault::Nothing, false), strategy);
        [paid + episode.paid, lost + episode.lost, work + episode.work()]
    })
}

#[test]
fn no_strategy_earns_more_than_honest_service() {
    const EPISODES: u64 = 30;
    let [honest, ..] = totals(Strategy::Honest, EPISODES);
    for strategy in STRATEGIES {
        let [paid, lost, work] = totals(strategy, EPISODES);
        assert!(
            strategy == Strategy::Honest || paid < honest + lost,
            "{strategy:?}: {paid} - {lost}, honestly {honest}"
        );
        if matches!(
            strategy,
            Strategy::Honest | Strategy::Selective | Strategy::QuitsAhead
        ) {
            let variance = work * PRICE * (DIFFICULTY - 1);
            assert!(
                paid.abs_diff(work) < 4 * variance.isqrt(),
                "{strategy:?}: {paid} for {work}"
            );
        }
        if strategy == Strategy::Selective {
            assert!(
                4 * paid < honest,
                "the application stops signing: {paid}, honestly {honest}"
            );
        }
    }
}

//! View changes with f Byzantine members that act randomly.
//!
//! The Byzantine members see every message, sign anything and equivocate, while links drop messages by type and correct
//! members restart. Afterwards only the links between correct members heal. Two properties must hold: no two proposals
//! for one sequence get a quorum of signatures, and the correct members resume ordering without intervention.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use protos::wire::smartbftprotos::{Commit, NewView, Prepare, Proposal, SignedViewData, ViewData};

use super::super::nonces::Nonces;
use super::forging::{commit, pre_prepare, proposal, state, view_change};
use super::world::*;
use crate::bft::signature::{read_view_data, sign_view_data, signed_view};
use crate::bft::testing::TestKeys;

const CHAOS_TICKS: u64 = 40 * SECOND;
/// Long enough for every member to become leader twice, even with the longest view-change timeout.
const RECOVERY_TICKS: u64 = 120 * SECOND;

/// The network faults of one phase.
#[derive(Clone, Copy, Debug, Default)]
struct Faults {
    seed: u64,
    /// If set, only this member receives Prepares, so that no other member becomes locked.
    favourite: Option<u64>,
    /// A bitmask of the members that are partitioned from all traffic except view-change requests.
    hidden: u64,
}

thread_local! {
    /// [`World::loses`] is a plain function, so it cannot capture the faults.
    static FAULTS: Cell<Faults> = Cell::default();
}

impl Faults {
    fn hides(self, id: u64) -> bool {
        self.hidden & (1 << id) != 0
    }

    /// Returns the same result for a key until the seed changes.
    fn happens(self, key: u64, percent: u64) -> bool {
        Nonces::new(self.seed ^ key).number() % 100 < percent
    }

    fn passes_prepares(self, to: u64) -> bool {
        self.favourite.is_none_or(|favourite| favourite == to)
    }

    /// Drops Commits most often, so that views end with locked members and without a decision.
    fn loses(self, from: u64, to: u64, content: &Content) -> bool {
        let is_targeted = self.favourite.is_some();
        let (kind, percent) = match content {
            Content::ViewChange(_) => (0, 10),
            _ if self.hides(from) || self.hides(to) => return true,
            Content::HeartBeat(_) => return true,
            Content::Commit(_) => (1, 90),
            Content::Prepare(vote) if vote.assist => (2, 90),
            Content::StateTransferResponse(_) => (3, 90),
            Content::Prepare(_) if is_targeted => return !self.passes_prepares(to),
            Content::Prepare(_) => (4, 45),
            _ => (5, if is_targeted { 5 } else { 25 }),
        };
        self.happens((kind << 16) + (from << 8) + to, percent)
    }
}

/// How a verifier counts the signatures of one proposal.
#[derive(Clone, Copy)]
enum Counting {
    /// Ordain's nodes and libraries count each view separately.
    PerView,
    /// Fabric's peers and orderers ignore the view in the nonce.
    AcrossViews,
}

struct Run {
    counting: Counting,
    world: World,
    random: Nonces,
    quorum: usize,
    correct: Vec<u64>,
    byzantine: Vec<u64>,
    /// All view data that correct members have signed, by view.
    view_data: BTreeMap<u64, Vec<SignedViewData>>,
    /// The correct signers of each sequence, digest and view.
    signers: BTreeMap<(u64, String, u64), BTreeSet<u64>>,
    /// The digest with a quorum of signatures, by sequence.
    decided: BTreeMap<u64, String>,
}

impl Run {
    fn new(seed: u64, counting: Counting) -> Self {
        let mut random = Nonces::new(seed);
        let members = [4, 4, 5, 7][usize::try_from(random.number() % 4).unwrap()];
        let config = BftConfig {
            heartbeat_timeout: Duration::from_secs(2),
            complain_timeout: Duration::from_secs(2),
            view_change_timeout: Duration::from_secs(2),
            resend_interval: Duration::from_millis(500),
            ..config(1..=members)
        };
        let mut correct: Vec<_> = (1..=members).collect();
        correct.sort_by_cached_key(|_| random.number());
        let byzantine = correct.split_off(correct.len() - config.faulty_max());
        let mut world = World::with(&config);
        for id in &byzantine {
            world.crash(*id);
        }
        Self {
            counting,
            world,
            random,
            quorum: config.quorum(),
            correct,
            byzantine,
            view_data: BTreeMap::new(),
            signers: BTreeMap::new(),
            decided: BTreeMap::new(),
        }
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.random.number() % 100 < percent
    }

    fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.random.number() % length as u64).unwrap()
    }

    fn some_correct(&mut self) -> u64 {
        let index = self.index(self.correct.len());
        self.correct[index]
    }

    fn chaos(&mut self) -> Result<(), String> {
        self.world.loses = |from, to, content| FAULTS.get().loses(from, to, content);
        let (client, is_targeted) = (self.some_correct(), self.chance(70));
        self.world.submit(client, request("during the faults"));
        for tick in 0..=self.random.number() % CHAOS_TICKS {
            if tick == 0 || self.chance(15) {
                self.change_faults(is_targeted);
            }
            if self.chance(5) {
                self.restart_one();
            }
            self.tick(true)?;
        }
        Ok(())
    }

    /// Targeted faults isolate locked members, so that the others lock on a different proposal.
    fn change_faults(&mut self, is_targeted: bool) {
        let mut faults = Faults {
            seed: self.random.number(),
            favourite: is_targeted.then(|| self.some_correct()),
            hidden: 0,
        };
        for id in self.correct.clone() {
            let is_locked = self.world.own_view_data(id).in_flight_prepared;
            if is_targeted && is_locked && self.chance(75) {
                faults.hidden |= 1 << id;
            }
        }
        FAULTS.set(faults);
    }

    fn restart_one(&mut self) {
        let id = self.some_correct();
        self.world.crash(id);
        self.world.start(id);
    }

    fn recovery(&mut self) -> Result<(), String> {
        self.world.loses = |_, _, _| false;
        while self.chance(50) {
            self.restart_one();
        }
        let (client, interferes) = (self.some_correct(), self.chance(50));
        let ticket = self.world.submit(client, request("after the faults"));
        for _ in 0..RECOVERY_TICKS {
            if interferes {
                self.interfere();
            }
            self.tick(false)?;
            if matches!(self.world.node(client).outcomes.get(&ticket), Some(Ok(_))) {
                return Ok(());
            }
        }
        Err("the correct members did not order any block".to_owned())
    }

    fn tick(&mut self, is_chaos: bool) -> Result<(), String> {
        if is_chaos {
            self.interfere();
            for to in self.correct.clone() {
                self.mislead(to);
            }
        }
        self.world.ticks(1);
        self.observe()
    }

    /// Sends disruptive messages: requests for later views, and fabricated view data.
    fn interfere(&mut self) {
        for from in self.byzantine.clone() {
            let to = self.some_correct();
            let view = self.world.core(to).views.current();
            self.world.forge(from, to, view_change(view + 1));
            let leader = self.world.core(to).next_leader().0;
            let signed = self.invented_view_data(from, to);
            self.world.forge(from, leader, Content::ViewData(signed));
        }
    }

    /// Sends proposals, new views, votes and states that are tailored to one member.
    fn mislead(&mut self, to: u64) {
        let faults = FAULTS.get();
        if faults.hides(to) {
            return;
        }
        let leader = self.world.core(to).next_leader().0;
        if self.byzantine.contains(&leader) && self.chance(40) {
            let message = if self.world.core(to).snapshot().is_in_view() {
                self.pre_prepare(to)
            } else {
                self.new_view(to)
            };
            self.world.forge(leader, to, message);
        }
        let prepares = faults.passes_prepares(to) && self.chance(50);
        let (commits, equivocates) = (self.chance(2), self.chance(5));
        for from in self.byzantine.clone() {
            let core = self.world.core(to);
            let mut messages = Vec::new();
            if let Some(accepted) = core.round.accepted() {
                messages.extend(prepares.then(|| Content::Prepare(accepted.prepare())));
                messages.extend(
                    commits.then(|| Content::Commit(commit(&accepted.proposal, from, accepted.for_view))),
                );
            }
            if equivocates {
                messages.extend(dissent(core));
            }
            for message in messages {
                self.world.forge(from, to, message);
            }
        }
    }

    fn pre_prepare(&mut self, to: u64) -> Content {
        let view = self.world.core(to).views.running();
        Content::PrePrepare(pre_prepare(&self.invented_proposal(to, view)))
    }

    /// Builds a `NewView` from a random quorum of real and fabricated view data.
    fn new_view(&mut self, to: u64) -> Content {
        let view = self.world.core(to).views.current();
        let mut entries = self.view_data.get(&view).cloned().unwrap_or_default();
        entries.sort_by_cached_key(|signed| (FAULTS.get().hides(signed.signer), self.random.number()));
        for from in self.byzantine.clone() {
            entries.insert(0, self.invented_view_data(from, to));
        }
        let mut signers = BTreeSet::new();
        entries.retain(|signed| signers.insert(signed.signer));
        entries.truncate(self.quorum);
        Content::NewView(NewView {
            signed_view_data: entries,
        })
    }

    /// Fabricates view data from member `from` that matches the view and the last block of member `like`.
    fn invented_view_data(&mut self, from: u64, like: u64) -> SignedViewData {
        let own = self.world.own_view_data(like);
        let in_flight_proposal = match self.index(4) {
            0 => None,
            1 => {
                let view = self.random.number() % (own.next_view + 2);
                Some(self.invented_proposal(like, view))
            }
            _ => {
                let other = self.some_correct();
                self.world.own_view_data(other).in_flight_proposal
            }
        };
        let data = ViewData {
            in_flight_proposal,
            in_flight_prepared: self.chance(80),
            ..own
        };
        sign_view_data(&data, ConsenterId(from), &TestKeys(from)).unwrap()
    }

    /// Returns one of three proposals for the next sequence of member `like`. The third is invalid because it contains
    /// a duplicate request.
    fn invented_proposal(&mut self, like: u64, view: u64) -> Proposal {
        let names: &[&str] = [&["a"][..], &["b"], &["c", "c"]][self.index(3)];
        let requests = names.iter().copied().map(request).collect();
        proposal(&self.world, like, view, requests)
    }

    /// Collects the messages of the correct members, and checks their signatures for a fork.
    fn observe(&mut self) -> Result<(), String> {
        for id in self.correct.clone() {
            for sent in std::mem::take(&mut self.world.node(id).sent) {
                match sent {
                    Content::ViewData(signed) => {
                        let view = read_view_data(&signed).unwrap().next_view;
                        self.view_data.entry(view).or_default().push(signed);
                    }
                    Content::Commit(commit) => self.signed(id, &commit)?,
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn signed(&mut self, id: u64, commit: &Commit) -> Result<(), String> {
        let view = match self.counting {
            Counting::PerView => commit.signature.as_ref().and_then(signed_view).unwrap(),
            Counting::AcrossViews => 0,
        };
        let signers = self
            .signers
            .entry((commit.seq, commit.digest.clone(), view))
            .or_default();
        signers.insert(id);
        let has_quorum = signers.len() + self.byzantine.len() >= self.quorum;
        if has_quorum && *self.decided.entry(commit.seq).or_insert(commit.digest.clone()) != commit.digest {
            return Err(format!("two proposals of sequence {} are decided", commit.seq));
        }
        Ok(())
    }
}

/// Returns messages that would release this member's lock if enough members sent them.
fn dissent(core: &BftCore) -> [Content; 2] {
    let (view, sequence) = (core.views.current() + 1, core.view().sequence);
    let prepare = Prepare {
        view,
        seq: sequence,
        digest: "0".repeat(64),
        assist: true,
    };
    [Content::Prepare(prepare), state(view, sequence)]
}

fn run_seeds(seeds: std::ops::Range<u64>) {
    let failures = seeds.filter_map(|seed| {
        let mut run = Run::new(seed, Counting::PerView);
        let failure = run.chaos().and_then(|()| run.recovery()).err()?;
        Some(format!("seed {seed}: {failure}"))
    });
    let failures: Vec<_> = failures.take(5).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn random_byzantine_members_neither_fork_nor_halt() {
    run_seeds(0..300);
}

#[test]
#[ignore = "takes minutes: cargo unit -- --ignored random_byzantine"]
fn random_byzantine_members_with_many_seeds() {
    run_seeds(300..20_000);
}

/// Confirms the limit in `docs/operating/security.md`. The tests above run the same seeds for Ordain's verifiers.
#[test]
#[ignore = "can take minutes: cargo unit -- --ignored random_byzantine"]
fn random_byzantine_members_can_mislead_fabrics_verifiers() {
    let is_forked = |seed| Run::new(seed, Counting::AcrossViews).chaos().is_err();
    assert!((0..20_000).any(is_forked));
}

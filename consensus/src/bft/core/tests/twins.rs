//! Twins: a Byzantine member is played by two unmodified cores with one identity.
//!
//! Each round runs one view with a chosen leader, partition and message loss. Every leader instance proposes a different request,
//! so twins equivocate and forget their votes without any scripted behaviour. After the last round only a quorum of honest members
//! is reconnected, and it must order a new request.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::LazyLock;

use protos::ConfigSeq;

use super::super::nonces::Nonces;
use super::forging::view_change;
use super::replica::{Replica, decode, encode};
use super::world::*;
use crate::bft::signature::signed_view;
use crate::transport::ClusterMessage;

/// Long enough for a view change that waits for more view data and then finishes a proposal.
const ROUND_TICKS: u64 = 4;
/// Long enough for each of ten members to become leader, even with the longest view-change timeout.
const RECOVERY_TICKS: u64 = 120 * SECOND;

static REQUESTS: LazyLock<Vec<Request>> =
    LazyLock::new(|| (0..16).map(|number| request(number.to_string().leak())).collect());

/// Message loss within a partition, which ends a view with locked members and without a decision.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Nothing,
    Commits,
    /// All Commits are lost, and only this instance receives Prepares.
    VotesExceptTo(usize),
}

#[derive(Clone, Debug)]
struct Scenario {
    leader: u64,
    /// The partition of each instance.
    groups: Vec<usize>,
    loss: Loss,
    /// Only partition 0, which holds a quorum, moves to the round's view. Otherwise all instances do.
    leaves_minority_behind: bool,
    restarted: Option<usize>,
    ticks: u64,
}

#[derive(Clone)]
struct Cluster {
    members: usize,
    /// One instance per member, followed by the second instances of the twins.
    instances: Vec<Replica>,
    twins: Vec<u64>,
    rounds: Vec<Scenario>,
    groups: Vec<usize>,
    loss: Loss,
    requests: usize,
    /// The digest of each honest vote, by sender, kind, view and sequence.
    votes: BTreeMap<(u64, &'static str, u64, u64), String>,
    /// The digest that is written or has a quorum of signatures, by sequence.
    decided: BTreeMap<u64, String>,
}

impl Cluster {
    fn new(members: usize, twins: Vec<u64>) -> Self {
        let config = BftConfig {
            heartbeat_timeout: Duration::from_secs(2),
            complain_timeout: Duration::from_secs(2),
            view_change_timeout: Duration::from_secs(2),
            resend_interval: Duration::from_millis(500),
            ..config(1..=members as u64)
        };
        let ids = (1..=members as u64).chain(twins.iter().copied());
        Self {
            members,
            instances: ids.map(|id| Replica::new(&config, id)).collect(),
            twins,
            rounds: Vec::new(),
            groups: Vec::new(),
            loss: Loss::Nothing,
            requests: 0,
            votes: BTreeMap::new(),
            decided: BTreeMap::new(),
        }
    }

    fn quorum(&self) -> usize {
        configtx::bft::quorum(self.members)
    }

    fn honest(&self) -> Vec<usize> {
        (0..self.members)
            .filter(|index| !self.twins.contains(&self.instances[*index].id))
            .collect()
    }

    fn fail(&self, violation: &str) -> ! {
        panic!(
            "{violation}: {} members, twins {:?}, rounds {:?}",
            self.members, self.twins, self.rounds
        )
    }

    fn play(&mut self, round: &Scenario) {
        let is_first_view = self.rounds.is_empty() && round.leader == 1;
        self.rounds.push(round.clone());
        (self.groups, self.loss) = (round.groups.clone(), round.loss);
        if let Some(index) = round.restarted {
            self.instances[index] = self.instances[index].restarted();
        }
        if !is_first_view {
            self.request_view(round);
        }
        for leader in self.instances.iter_mut().filter(|one| one.id == round.leader) {
            leader.submit(REQUESTS[self.requests].clone());
            self.requests += 1;
        }
        let all: Vec<_> = (0..self.instances.len()).collect();
        self.deliver_all();
        (0..round.ticks).for_each(|_| self.tick(&all));
    }

    /// Moves instances to the leader's next view, as if they had timed out in the views before it.
    fn request_view(&mut self, round: &Scenario) {
        let highest = self
            .instances
            .iter()
            .map(|one| one.core.views.current())
            .max()
            .unwrap();
        let members = self.members as u64;
        let view = (highest + 1..=highest + members).find(|view| view % members + 1 == round.leader);
        let payload = encode(view_change(view.unwrap()));
        let is_moved = |index: &usize| !round.leaves_minority_behind || round.groups[*index] == 0;
        let moved: Vec<_> = (0..self.instances.len()).filter(is_moved).collect();
        let senders: BTreeSet<_> = moved.iter().map(|index| self.instances[*index].id).collect();
        for index in moved {
            for from in &senders {
                self.instances[index].receive(*from, payload.clone());
            }
        }
    }

    fn tick(&mut self, instances: &[usize]) {
        for index in instances {
            self.instances[*index].handle(Event::Tick);
        }
        self.deliver_all();
    }

    fn deliver_all(&mut self) {
        let mut wire = VecDeque::new();
        loop {
            for from in 0..self.instances.len() {
                self.fetch(from);
                let sent = self.instances[from].outbox.drain(..);
                wire.extend(sent.map(|(to, message)| (from, to, message)));
            }
            if wire.is_empty() {
                return self.check_ledgers();
            }
            while let Some((from, to, message)) = wire.pop_front() {
                self.deliver(from, to, &message);
            }
        }
    }

    fn fetch(&mut self, index: usize) {
        if self.instances[index].is_fetching {
            let peers = self.instances.iter().zip(&self.groups);
            let peers = peers.filter(|(_, group)| **group == self.groups[index]);
            let longest = peers
                .map(|(one, _)| &one.blocks)
                .max_by_key(|blocks| blocks.len());
            let missing = longest.unwrap()[self.instances[index].blocks.len()..].to_vec();
            self.instances[index].finish_fetch(missing);
        }
    }

    fn deliver(&mut self, sender: usize, to: u64, message: &ClusterMessage) {
        let from = self.instances[sender].id;
        let content = match message {
            ClusterMessage::Consensus { payload, .. } => Some(decode(payload)),
            ClusterMessage::Submit { .. } => None,
        };
        if let Some(content) = content.as_ref().filter(|_| !self.twins.contains(&from)) {
            self.check_vote(from, content);
        }
        for (index, receiver) in self.instances.iter_mut().enumerate() {
            let is_lost = match (&content, self.loss) {
                (Some(Content::Commit(_)), loss) => loss != Loss::Nothing,
                (Some(Content::Prepare(_)), Loss::VotesExceptTo(only)) => index != only,
                _ => false,
            };
            if receiver.id != to || self.groups[index] != self.groups[sender] || is_lost {
                continue;
            }
            match message {
                ClusterMessage::Consensus { payload, .. } => receiver.receive(from, payload.clone()),
                ClusterMessage::Submit { envelope, .. } => {
                    let request = Request::new(Submission {
                        envelope: envelope.clone(),
                        kind: SubmissionKind::Normal,
                        config_seq: ConfigSeq(0),
                        needs_save: false,
                    });
                    let (from, request) = (ConsenterId(from), request.unwrap());
                    receiver.handle(Event::Forwarded { from, request });
                }
            }
        }
    }

    fn check_vote(&mut self, from: u64, content: &Content) {
        let (kind, view, sequence, digest) = match content {
            Content::Prepare(vote) => ("Prepare", vote.view, vote.seq, &vote.digest),
            Content::Commit(vote) => {
                let view = vote.signature.as_ref().and_then(signed_view).unwrap();
                ("Commit", view, vote.seq, &vote.digest)
            }
            _ => return,
        };
        if self
            .votes
            .entry((from, kind, view, sequence))
            .or_insert_with(|| digest.clone())
            != digest
        {
            self.fail(&format!("member {from} sent two {kind}s in view {view}"));
        }
        let has_signed = |id: &u64| self.votes.get(&(*id, "Commit", view, sequence)) == Some(digest);
        let signers = (1..=self.members as u64).filter(has_signed).count();
        if signers + self.twins.len() >= self.quorum() {
            self.check_decision(sequence, digest);
        }
    }

    fn check_ledgers(&mut self) {
        for index in self.honest() {
            let decision = &self.instances[index].core.ledger.tip().decision;
            self.check_decision(decision.sequence(), &digest(&decision.proposal));
        }
    }

    fn check_decision(&mut self, sequence: u64, digest: &str) {
        if *self.decided.entry(sequence).or_insert_with(|| digest.to_owned()) != digest {
            self.fail(&format!("two proposals of sequence {sequence} are decided"));
        }
    }

    /// Connects a random honest quorum, isolates all other instances, and requires the quorum to order a request.
    fn recover(mut self, random: &mut Random) {
        let mut quorum = random.shuffled(self.honest());
        quorum.truncate(self.quorum());
        let group = |index| if quorum.contains(&index) { 0 } else { index + 1 };
        (self.groups, self.loss) = ((0..self.instances.len()).map(group).collect(), Loss::Nothing);
        let request = &REQUESTS[self.requests];
        self.instances[quorum[0]].submit(request.clone());
        let is_ordered = |replica: &Replica| {
            let mut data = replica.blocks.iter().filter_map(|block| block.data.as_ref());
            data.any(|data| data.data.contains(request.submission.envelope.entry()))
        };
        for _ in 0..RECOVERY_TICKS {
            self.tick(&quorum);
            if quorum.iter().all(|index| is_ordered(&self.instances[*index])) {
                return;
            }
        }
        self.fail(&format!("the honest instances {quorum:?} do not order a request"));
    }
}

struct Random(Nonces);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.0.number() % limit as u64).unwrap()
    }

    fn shuffled<T>(&mut self, mut items: Vec<T>) -> Vec<T> {
        items.sort_by_cached_key(|_| self.0.number());
        items
    }
}

/// Returns all possible rounds for four members: every combination of leader, split into one or two partitions, and
/// message loss.
///
/// The first round is view 0. The caller varies the twin instead of that view's leader.
fn all_rounds(cluster: &Cluster) -> Vec<Scenario> {
    let mut losses = vec![Loss::Nothing, Loss::Commits];
    losses.extend(cluster.honest().into_iter().map(Loss::VotesExceptTo));
    let mut rounds = Vec::new();
    for leader in 1..=if cluster.rounds.is_empty() { 1 } else { 4 } {
        for split in 0..16_usize {
            rounds.extend(losses.iter().map(|loss| Scenario {
                leader,
                groups: (0..5).map(|index| (split >> index) & 1).collect(),
                loss: *loss,
                leaves_minority_behind: false,
                restarted: None,
                ticks: ROUND_TICKS,
            }));
        }
    }
    rounds
}

/// Returns the number of complete scenarios.
fn enumerate(cluster: Cluster, rounds: usize, random: &mut Random) -> usize {
    if cluster.rounds.len() == rounds {
        cluster.recover(random);
        return 1;
    }
    let continue_with = |round: Scenario| {
        let mut next = cluster.clone();
        next.play(&round);
        enumerate(next, rounds, random)
    };
    all_rounds(&cluster).into_iter().map(continue_with).sum()
}

fn enumerate_all_twins(rounds: usize) -> usize {
    let random = &mut Random(Nonces::new(0));
    (1..=4)
        .map(|twin| enumerate(Cluster::new(4, vec![twin]), rounds, random))
        .sum()
}

/// In most rounds, partition 0 holds exactly a quorum that includes the leader, and the twins are separated.
fn random_round(cluster: &Cluster, random: &mut Random) -> Scenario {
    let (members, count) = (cluster.members, cluster.instances.len());
    let size = if random.below(4) == 0 {
        1 + random.below(members)
    } else {
        cluster.quorum()
    };
    let mut groups: Vec<_> = (0..count)
        .map(|_| 1 + usize::from(random.below(5) == 0))
        .collect();
    let mut majority: Vec<usize> = Vec::new();
    for index in random.shuffled((0..count).collect()) {
        let is_second = majority
            .iter()
            .any(|other| cluster.instances[*other].id == cluster.instances[index].id);
        if !is_second && majority.len() < size {
            majority.push(index);
            groups[index] = 0;
        } else if is_second && random.below(8) == 0 {
            groups[index] = 0;
        }
    }
    let leader = if random.below(5) == 0 {
        random.below(count)
    } else {
        majority[random.below(size)]
    };
    let only = Loss::VotesExceptTo(majority[random.below(size)]);
    let honest = cluster.honest();
    Scenario {
        leader: cluster.instances[leader].id,
        groups,
        loss: [Loss::Nothing, Loss::Commits, only, only][random.below(4)],
        leaves_minority_behind: size >= cluster.quorum() && random.below(2) == 0,
        restarted: (random.below(5) == 0).then(|| honest[random.below(honest.len())]),
        ticks: 1 + random.below(8) as u64,
    }
}

fn sample(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let random = &mut Random(Nonces::new(seed));
        let members = if seed % 2 == 0 { 4 } else { 5 + random.below(6) };
        let mut twins = random.shuffled((1..=members as u64).collect());
        twins.truncate(configtx::bft::faulty_max(members) - usize::from(random.below(5) == 0));
        let mut cluster = Cluster::new(members, twins);
        for _ in 0..2 + random.below(5) {
            let round = random_round(&cluster, random);
            cluster.play(&round);
        }
        cluster.recover(random);
    }
}

#[test]
fn every_single_round_is_safe_and_recovers() {
    assert_eq!(enumerate_all_twins(1), 4 * 80);
}

#[test]
fn sampled_rounds_are_safe_and_recover() {
    sample(0..200);
}

#[test]
#[ignore = "slow: cargo test -p consensus --lib tests::twins -- --ignored"]
fn every_two_rounds_are_safe_and_recover() {
    assert_eq!(enumerate_all_twins(2), 4 * 80 * 320);
}

#[test]
#[ignore = "slow: cargo test -p consensus --lib tests::twins -- --ignored"]
fn many_sampled_rounds_are_safe_and_recover() {
    sample(200..5000);
}

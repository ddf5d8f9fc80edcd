//! The adversary that controls all Byzantine members.
//!
//! Each Byzantine member runs a normal core, so that it follows the protocol's state. The adversary replaces or drops the
//! messages of that core, separately for each receiver. The adversary observes all messages, and also composes its own.
//! It signs only with the keys of Byzantine members and with retired keys.
//!
//! | file | behaviour |
//! |---|---|
//! | `votes` | equivocation: two proposals for one sequence, and votes for both |
//! | `evidence` | forged or stale view data, and new views that differ by receiver |
//! | `compose` | any message, recombined from everything observed or signable, for any audience |
//! | `other_channel` | the decisions of a second channel on the same nodes |
//! | `served` | forged and mutated blocks |
//! | `flood` | more messages than a member may retain |
//! | `noise` | replays, altered numbers, non-canonical encodings, random and oversized bytes |

mod compose;
mod evidence;
mod flood;
mod noise;
mod other_channel;
mod served;
mod votes;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use consensus::{ClusterMessage, MessageKind};
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Message, Proposal, Signature, SignedViewData, ViewData};

use super::checks::Checks;
use super::faults::MessageTypes;
use super::{Bft, NODES, format};
use crate::kernel::{Micros, Process, Rng, Run, SimResult, World};
use compose::Plan;
use votes::Equivocation;

/// How many items of each kind the adversary retains for reuse.
const HISTORY_LEN: usize = 60;

pub(super) struct Adversary {
    rng: Rng,
    plan: Plan,
    /// Whether the Byzantine cores send nothing after the fault phase.
    falls_silent: bool,
    /// The strategy of each node.
    strategies: Vec<Strategy>,
    /// The equivocations, keyed by view and sequence.
    forks: BTreeMap<(u64, u64), Equivocation>,
    /// View data that honest members have sent.
    view_data: VecDeque<SignedViewData>,
    proposals: VecDeque<Proposal>,
    /// Commit signatures, with the digest of their proposal.
    signatures: VecDeque<(String, Signature)>,
    /// Messages that Byzantine cores have sent.
    sent: VecDeque<Bytes>,
    /// Earlier view data of Byzantine members.
    own_view_data: VecDeque<ViewData>,
}

/// The rate of each misbehaviour of one member, per mille. A seed sets some rates to 0.
#[derive(Clone, Debug, Default)]
struct Strategy {
    /// As leader, sends a second proposal to some members.
    equivocates: u64,
    /// Commits before it is prepared.
    commits_early: u64,
    withholds_commits: u64,
    /// Votes for unknown proposals or with invalid signatures.
    corrupts_votes: u64,
    /// Forges view data and new views.
    forges: u64,
    /// Replaces the evidence in a view change with a composed message of the same type.
    recomposes: u64,
    /// Drops all messages to some members for a while.
    drops: u64,
    /// The types of messages that the member's core never sends.
    muted: MessageTypes,
    alters_numbers: u64,
    /// Corrupts encodings.
    garbles: u64,
    sends_unsolicited: u64,
    /// The receivers to which the member currently sends no messages.
    ignored: [bool; NODES],
}

impl Strategy {
    fn draw(rng: &mut Rng) -> Self {
        // Some members send only the messages that the adversary composes.
        if rng.chance(250) {
            return Self {
                recomposes: 1000,
                drops: 1000,
                ignored: [true; NODES],
                ..Self::default()
            };
        }
        // Some members equivocate whenever they lead.
        if rng.chance(500) {
            return Self {
                equivocates: 1000,
                commits_early: rng.pick(&[0, 1000]),
                withholds_commits: rng.pick(&[0, 1000]),
                forges: rng.between(300, 1000),
                recomposes: rng.pick(&[0, 1000]),
                drops: rng.maybe_rate(500, 500),
                muted: MessageTypes::draw(rng),
                ..Self::default()
            };
        }
        let mut rate = |max| rng.maybe_rate(400, max);
        Self {
            equivocates: rate(1000),
            commits_early: rate(1000),
            withholds_commits: rate(1000),
            corrupts_votes: rate(200),
            forges: rate(1000),
            recomposes: rate(1000),
            drops: rate(600),
            muted: MessageTypes::default(),
            alters_numbers: rate(300),
            garbles: rate(50),
            sends_unsolicited: rate(1000),
            ignored: [false; NODES],
        }
    }
}

/// The Byzantine member that is sending a message.
struct Sender<'a> {
    node: usize,
    id: ConsenterId,
    checks: &'a Checks,
    /// How many envelopes clients have sent.
    envelopes: usize,
}

impl Adversary {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            strategies: (0..NODES).map(|_| Strategy::draw(&mut rng)).collect(),
            plan: Plan::draw(&mut rng),
            falls_silent: rng.chance(300),
            rng,
            forks: BTreeMap::new(),
            view_data: VecDeque::new(),
            proposals: VecDeque::new(),
            signatures: VecDeque::new(),
            sent: VecDeque::new(),
            own_view_data: VecDeque::new(),
        }
    }

    /// Adopts one plan for the whole seed. Usually the Byzantine members then send nothing else.
    pub(super) fn make_steady(&mut self, minority: &[usize]) {
        self.plan = Plan::steady(&mut self.rng, minority);
        if self.rng.chance(700) {
            self.strategies.fill(Strategy {
                muted: MessageTypes::all(),
                ..Strategy::default()
            });
        }
    }

    pub(super) fn strategy(&self, node: usize) -> &impl std::fmt::Debug {
        &self.strategies[node]
    }

    /// Records a message sent by an honest member.
    pub(super) fn observe(&mut self, content: &Content) {
        match content.clone() {
            Content::ViewData(signed) => remember(&mut self.view_data, signed),
            Content::NewView(message) => {
                for signed in message.signed_view_data {
                    remember(&mut self.view_data, signed);
                }
            }
            Content::PrePrepare(message) => {
                if let Some(proposal) = message.proposal {
                    remember(&mut self.proposals, proposal);
                }
            }
            Content::Commit(message) => {
                if let Some(signature) = message.signature {
                    remember(&mut self.signatures, (message.digest, signature));
                }
            }
            _ => {}
        }
    }

    /// Returns the messages that `receiver` gets in place of the core's message.
    fn tamper(&mut self, sender: &Sender<'_>, receiver: usize, payload: &Bytes) -> Vec<Bytes> {
        let content = Message::decode(payload.clone())
            .ok()
            .and_then(|message| message.content);
        let Some(content) = content else {
            return Vec::new();
        };
        remember(&mut self.sent, payload.clone());
        if let Content::PrePrepare(_) = content {
            self.observe(&content);
        }
        if self.strategies[sender.node].ignored[receiver] {
            return Vec::new();
        }
        let contents = match content {
            Content::PrePrepare(_) | Content::Prepare(_) | Content::Commit(_) => {
                self.votes(sender, receiver, content)
            }
            Content::ViewData(signed) => vec![Content::ViewData(self.forge_view_data(sender, signed))],
            Content::NewView(message) => vec![Content::NewView(self.forge_new_view(sender, message))],
            other => vec![self.alter_numbers(sender.node, other)],
        };
        let payloads = contents
            .into_iter()
            .map(|content| self.garble(sender.node, encode(content)));
        payloads.collect()
    }
}

fn encode(content: Content) -> Bytes {
    let message = Message {
        content: Some(content),
    };
    message.encode_to_vec().into()
}

/// Appends an item, evicting the oldest if the history is full.
fn remember<T>(history: &mut VecDeque<T>, item: T) {
    if history.len() == HISTORY_LEN {
        history.pop_front();
    }
    history.push_back(item);
}

impl World<Bft> {
    /// Sends the adversary's replacement for a message produced by a Byzantine node's core.
    pub(super) fn send_tampered(
        &mut self,
        node: usize,
        receiver: usize,
        kind: MessageKind,
        payload: &Bytes,
    ) -> SimResult {
        let adversary = &self.protocol.adversary;
        if adversary.strategies[node].muted.matches(payload) || adversary.falls_silent && !self.in_fault_phase
        {
            return Ok(());
        }
        if self
            .rng
            .chance(self.protocol.adversary.strategies[node].recomposes)
            && self.recompose(node, receiver, payload)?
        {
            return Ok(());
        }
        let Some(Process {
            member: Some(member),
            state,
            ..
        }) = &self.nodes[node].process
        else {
            return Ok(());
        };
        let sender = Sender {
            node,
            id: member.id,
            checks: state,
            envelopes: self.envelopes,
        };
        for payload in self.protocol.adversary.tamper(&sender, receiver, payload) {
            self.transmit_payload(node, receiver, kind, payload);
        }
        Ok(())
    }

    /// Follows the adversary's plan at random intervals, in all phases.
    pub(super) fn schedule_plan(&mut self) {
        let delay = self.rng.millis(20, 500);
        self.schedule(delay, |world| {
            world.schedule_plan();
            world.follow_plan()
        });
    }

    /// Periodically sends messages that the Byzantine node's core has not produced.
    pub(super) fn schedule_unsolicited(&mut self, run: Run, delay: Micros) {
        self.schedule_for(run, delay, |world, run| {
            world.send_unsolicited(run);
            Ok(())
        });
    }

    fn send_unsolicited(&mut self, run: Run) {
        let delay = self.rng.millis(50, 800);
        self.schedule_unsolicited(run, delay);
        let Some(view) = self.member(run).map(|member| member.core.view()) else {
            return;
        };
        for (receiver, payload) in self.protocol.adversary.unsolicited(run.node, &view) {
            self.log(run.node, || {
                format!("unsolicited to n{receiver}: {}", format::message(&payload))
            });
            self.transmit_payload(run.node, receiver, MessageKind::Append, payload);
        }
    }

    /// Delivers a message even if the sender is down or its link is broken, because the protocol must not rely on
    /// faults to hinder the adversary.
    fn deliver_payload(&mut self, from: usize, to: usize, payload: Bytes) {
        let (delay, metadata) = (self.rng.millis(1, 20), Bytes::new());
        self.schedule_on(to, delay, move |world| match world.run_of(to) {
            Some(run) => world.receive(run, from, ClusterMessage::Consensus { payload, metadata }),
            None => Ok(()),
        });
    }

    fn transmit_payload(&mut self, from: usize, to: usize, kind: MessageKind, payload: Bytes) {
        let metadata = Bytes::new();
        self.transmit(from, to, kind, &ClusterMessage::Consensus { payload, metadata });
    }
}

//! Messages used in the search: those that honest members send, and those that the Byzantine member signs or assembles.

use bytes::Bytes;
use foldhash::HashMap;
use protos::wire::smartbftprotos::{NewView, Proposal, Signature, SignedViewData, ViewData};

use super::super::forging::{commit, pre_prepare, prepare, state, view_change};
use super::super::replica::{Replica, decode, encode};
use super::super::world::*;
use crate::bft::core::evidence::{NewViewVerdict, ViewDataVerdict, validate_new_view, validate_view_data};
use crate::bft::core::in_flight::InFlight;
use crate::bft::signature::{read_view_data, sign_view_data, signed_view};
use crate::bft::testing::TestKeys;

/// A set of messages, with one bit for each.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Set(u128, u128);

impl Set {
    fn from_bit(bit: usize) -> Self {
        match bit {
            0..128 => Self(1 << bit, 0),
            128..256 => Self(0, 1 << (bit - 128)),
            _ => panic!("the search supports at most 256 distinct messages"),
        }
    }

    #[inline]
    pub(super) fn with(self, other: Self) -> Self {
        Self(self.0 | other.0, self.1 | other.1)
    }

    #[inline]
    pub(super) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0, self.1 & !other.1)
    }

    #[inline]
    pub(super) fn contains(self, other: Self) -> bool {
        (other.0 & !self.0) | (other.1 & !self.1) == 0
    }

    pub(super) fn count(self) -> u32 {
        self.0.count_ones() + self.1.count_ones()
    }

    fn first(self) -> Option<usize> {
        match self {
            Self(0, 0) => None,
            Self(0, high) => Some(128 + high.trailing_zeros() as usize),
            Self(low, _) => Some(low.trailing_zeros() as usize),
        }
    }

    fn bits(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            self.first()
                .inspect(|bit| self = self.without(Self::from_bit(*bit)))
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Batch {
    A,
    B,
    Invalid,
}

/// Identifies a proposal by the view in its metadata and its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Name(pub(super) u64, pub(super) Batch);

/// The meaning of a message. Numbers are views. Only the first payload with each meaning is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Fact {
    PrePrepare(Name),
    Prepare(u64, Name),
    Commit(u64, Name),
    State(u64),
    ViewChange(u64),
    ViewData(u64, Report),
    NewView(u64, Verdict),
    /// Not a message: an honest member has written the block, or the Byzantine member has a quorum of signatures for it.
    Decided(Name),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Report {
    Nothing,
    Accepted(Name),
    Prepared(Name),
    Decided(Name),
}

/// The result of [`validate_new_view`] on a member that has not decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Verdict {
    Refused,
    Nothing,
    Finish(Name),
    Unvouched(Name),
    Decided(Name),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Message {
    pub(super) from: u64,
    pub(super) fact: Fact,
}

impl Message {
    /// Whether the two messages together violate safety. A vote for an invalid proposal conflicts with itself.
    fn conflicts_with(self, other: Self) -> bool {
        let differ = |one: Name, two: Name| one != two || one.1 == Batch::Invalid;
        match (self.fact, other.fact) {
            (Fact::Decided(one), Fact::Decided(two)) => differ(one, two),
            (Fact::Prepare(view, one), Fact::Prepare(other_view, two))
            | (Fact::Commit(view, one), Fact::Commit(other_view, two)) => {
                self.from == other.from && view == other_view && differ(one, two)
            }
            _ => false,
        }
    }
}

pub(super) struct Catalog {
    config: BftConfig,
    byzantine: u64,
    views: u64,
    genesis: Decision,
    proposals: Vec<(Name, Proposal, String)>,
    /// Messages that can be delivered in every state.
    pub(super) constant: Vec<Message>,
    /// All other messages, indexed by bit position.
    messages: Vec<Message>,
    conflicts: Vec<Set>,
    known: HashMap<Message, (Set, Bytes)>,
    /// The Byzantine member can assemble the second set from the first.
    rules: Vec<(Set, Set)>,
    /// The messages that occur in the first set of any rule.
    evidence: Set,
    assembled: HashMap<Set, Set>,
}

impl Catalog {
    pub(super) fn new(config: &BftConfig, byzantine: u64, views: u64) -> Self {
        let ledger = Replica::new(config, byzantine).core.ledger;
        let batches = [
            (Batch::A, &["a"][..]),
            (Batch::B, &["b"]),
            (Batch::Invalid, &["c", "c"]),
        ];
        let mut proposals = Vec::new();
        for view in 0..views {
            for (batch, names) in batches {
                let entries = names
                    .iter()
                    .map(|name| request(name).submission.envelope.into_entry());
                let proposal = build(&ledger.expected(view, config), entries.collect());
                proposals.push((Name(view, batch), proposal.clone(), digest(&proposal)));
            }
        }
        let mut catalog = Self {
            config: config.clone(),
            byzantine,
            views,
            genesis: ledger.tip().decision.clone(),
            proposals,
            constant: Vec::new(),
            messages: Vec::new(),
            conflicts: Vec::new(),
            known: HashMap::default(),
            rules: Vec::new(),
            evidence: Set::default(),
            assembled: HashMap::default(),
        };
        for view in 0..views {
            catalog.add_byzantine_messages(view);
        }
        for view in 1..views {
            (1..=4).for_each(|from| catalog.add_constant(from, view_change(view)));
        }
        catalog
    }

    fn add_byzantine_messages(&mut self, view: u64) {
        let mut contents = vec![state(view, 1)];
        let mut reports = vec![(None, false)];
        for (name, proposal, _) in &self.proposals {
            reports.extend([false, true].map(|is_prepared| (Some(proposal.clone()), is_prepared)));
            contents.extend((name.0 == view).then(|| Content::PrePrepare(pre_prepare(proposal))));
            if name.1 != Batch::Invalid {
                contents.push(Content::Prepare(prepare(proposal, view)));
                contents.push(Content::Commit(commit(proposal, self.byzantine, view)));
            }
        }
        for (in_flight_proposal, in_flight_prepared) in reports.into_iter().filter(|_| view > 0) {
            contents.push(Content::ViewData(self.sign(&ViewData {
                next_view: view,
                last_decision: Some(self.genesis.proposal.clone()),
                last_decision_signatures: Vec::new(),
                in_flight_proposal,
                in_flight_prepared,
            })));
        }
        for content in contents {
            self.add_constant(self.byzantine, content);
        }
    }

    fn add_constant(&mut self, from: u64, content: Content) {
        let fact = self.fact(&content).unwrap();
        let message = Message { from, fact };
        self.constant.push(message);
        self.known.insert(message, (Set::default(), encode(content)));
    }

    fn sign(&self, data: &ViewData) -> SignedViewData {
        sign_view_data(data, ConsenterId(self.byzantine), &TestKeys(self.byzantine)).unwrap()
    }

    fn name(&self, proposal: &Proposal) -> Option<Name> {
        self.proposals
            .iter()
            .find(|one| one.1 == *proposal)
            .map(|one| one.0)
    }

    /// Returns `None` for messages that carry no protocol state, or that are beyond the bounds.
    fn fact(&self, content: &Content) -> Option<Fact> {
        let named = |digest: &str| self.proposals.iter().find(|one| one.2 == digest).map(|one| one.0);
        Some(match content {
            Content::PrePrepare(message) => Fact::PrePrepare(self.name(message.proposal.as_ref()?)?),
            Content::Prepare(vote) => Fact::Prepare(vote.view, named(&vote.digest)?),
            Content::Commit(vote) => {
                Fact::Commit(signed_view(vote.signature.as_ref()?)?, named(&vote.digest)?)
            }
            Content::StateTransferResponse(state) if state.sequence == 1 => Fact::State(state.view_num),
            Content::ViewChange(request) if request.next_view < self.views => {
                Fact::ViewChange(request.next_view)
            }
            Content::ViewData(signed) => {
                let data = read_view_data(signed).unwrap();
                let report = match (self.name(data.last_decision.as_ref()?), &data.in_flight_proposal) {
                    (Some(decided), _) => Report::Decided(decided),
                    (None, None) => Report::Nothing,
                    (None, Some(proposal)) if data.in_flight_prepared => {
                        Report::Prepared(self.name(proposal)?)
                    }
                    (None, Some(proposal)) => Report::Accepted(self.name(proposal)?),
                };
                Fact::ViewData(data.next_view, report)
            }
            Content::NewView(message) => {
                let view = read_view_data(&message.signed_view_data[0]).unwrap().next_view;
                let verdict =
                    match validate_new_view(message, view, &self.genesis, &self.config, &TestKeys(0)) {
                        NewViewVerdict::Refused(_) | NewViewVerdict::Sync => Verdict::Refused,
                        NewViewVerdict::NextDecision(decision) => {
                            Verdict::Decided(self.name(&decision.proposal)?)
                        }
                        NewViewVerdict::Unvouched(proposal) => Verdict::Unvouched(self.name(&proposal)?),
                        NewViewVerdict::Start(InFlight::Finish(proposal)) => {
                            Verdict::Finish(self.name(&proposal)?)
                        }
                        NewViewVerdict::Start(_) => Verdict::Nothing,
                    };
                Fact::NewView(view, verdict)
            }
            _ => return None,
        })
    }

    /// Returns the message's bit, which is empty for a constant message, and its payload.
    pub(super) fn get(&self, message: Message) -> &(Set, Bytes) {
        &self.known[&message]
    }

    pub(super) fn list(&self, set: Set) -> Vec<Message> {
        set.bits().map(|bit| self.messages[bit]).collect()
    }

    pub(super) fn record(&mut self, from: u64, content: Content) -> Set {
        let fact = self.fact(&content);
        fact.map_or_else(Set::default, |fact| {
            self.intern(Message { from, fact }, || encode(content))
        })
    }

    pub(super) fn record_decision(&mut self, from: u64, proposal: &Proposal) -> Set {
        let fact = self.name(proposal).map(Fact::Decided);
        fact.map_or_else(Set::default, |fact| {
            self.intern(Message { from, fact }, Bytes::new)
        })
    }

    fn intern(&mut self, message: Message, payload: impl FnOnce() -> Bytes) -> Set {
        if let Some((set, _)) = self.known.get(&message) {
            return *set;
        }
        let (bit, set) = (self.messages.len(), Set::from_bit(self.messages.len()));
        self.known.insert(message, (set, payload()));
        self.messages.push(message);
        self.conflicts.push(Set::default());
        for other in (0..=bit).filter(|other| self.messages[*other].conflicts_with(message)) {
            self.conflicts[other] = self.conflicts[other].with(set);
            self.conflicts[bit] = self.conflicts[bit].with(Set::from_bit(other));
        }
        match message.fact {
            _ if message.from == self.byzantine => {}
            Fact::Commit(view, name) => self.add_proof_rules(message, view, name),
            Fact::ViewData(view, _) if self.is_led_by_byzantine(view) => {
                self.add_new_view_rules(message, view);
            }
            _ => {}
        }
        set
    }

    fn is_led_by_byzantine(&self, view: u64) -> bool {
        self.config.leader(view).0 == self.byzantine
    }

    /// Combines a new Commit with the Byzantine member's Commit and with every other Commit for the proposal, from any
    /// view.
    fn add_proof_rules(&mut self, new: Message, view: u64, name: Name) {
        let proposal = self.proposals.iter().find(|one| one.0 == name).unwrap().1.clone();
        let mut partners = self.messages.clone();
        partners.retain(|other| matches!(other.fact, Fact::Commit(_, other) if other == name));
        for other in partners {
            let mut signatures = vec![self.signature(new), self.signature(other)];
            signatures.dedup();
            signatures.extend(commit(&proposal, self.byzantine, view).signature);
            let mut gives = Set::default();
            if other.from != new.from && other.fact == new.fact {
                gives = self.record_decision(self.byzantine, &proposal);
            }
            for next_view in 1..self.views {
                gives = gives.with(self.record_proof(&ViewData {
                    next_view,
                    last_decision: Some(proposal.clone()),
                    last_decision_signatures: signatures.clone(),
                    ..ViewData::default()
                }));
            }
            self.add_rule(&[new, other], gives);
        }
    }

    /// Records the messages that carry a decision, if the core accepts its signatures.
    fn record_proof(&mut self, data: &ViewData) -> Set {
        let (signed, from, view) = (self.sign(data), self.byzantine, data.next_view);
        let verdict = validate_view_data(
            &signed,
            ConsenterId(from),
            view,
            &self.genesis,
            &self.config,
            &TestKeys(0),
        );
        if !matches!(verdict, ViewDataVerdict::NextDecision(_)) {
            return Set::default();
        }
        if self.is_led_by_byzantine(view) {
            return self.record_new_view(vec![signed]);
        }
        self.record(from, Content::ViewData(signed))
    }

    /// Combines new view data with at most one entry of each other member.
    fn add_new_view_rules(&mut self, new: Message, view: u64) {
        let is_entry = |one: &&Message, from| {
            one.from == from && matches!(one.fact, Fact::ViewData(of, _) if of == view)
        };
        let mut choices = vec![vec![new]];
        for from in (1..=4).filter(|from| ![new.from, self.byzantine].contains(from)) {
            let shorter = choices.clone();
            for entry in self.messages.iter().filter(|one| is_entry(one, from)) {
                choices.extend(shorter.iter().map(|choice| [&choice[..], &[*entry]].concat()));
            }
        }
        let forged = self.constant.iter().filter(|one| is_entry(one, self.byzantine));
        let forged: Vec<_> = forged.map(|one| self.entry(*one)).collect();
        for choice in choices {
            let honest: Vec<_> = choice.iter().map(|one| self.entry(*one)).collect();
            let mut gives = self.record_new_view(honest.clone());
            for own in &forged {
                // A message that is too short is padded with duplicates.
                let mut entries = honest.clone();
                entries.resize((honest.len() + 1).max(3), own.clone());
                gives = gives.with(self.record_new_view(entries));
            }
            self.add_rule(&choice, gives);
        }
    }

    fn record_new_view(&mut self, signed_view_data: Vec<SignedViewData>) -> Set {
        self.record(self.byzantine, Content::NewView(NewView { signed_view_data }))
    }

    fn signature(&self, message: Message) -> Signature {
        match decode(&self.get(message).1) {
            Content::Commit(commit) => commit.signature.unwrap(),
            _ => panic!("{message:?} is not a Commit"),
        }
    }

    fn entry(&self, message: Message) -> SignedViewData {
        match decode(&self.get(message).1) {
            Content::ViewData(signed) => signed,
            _ => panic!("{message:?} is not view data"),
        }
    }

    fn add_rule(&mut self, parts: &[Message], gives: Set) {
        let needs = parts
            .iter()
            .fold(Set::default(), |set, part| set.with(self.get(*part).0));
        if !apply(&self.rules, needs).contains(gives) {
            self.rules.push((needs, gives));
            self.evidence = self.evidence.with(needs);
        }
    }

    /// Adds all messages that the Byzantine member can assemble from `network`.
    pub(super) fn close(&mut self, network: Set) -> Set {
        let evidence = network.without(network.without(self.evidence));
        let assembled = self.assembled.entry(evidence);
        network.with(*assembled.or_insert_with(|| apply(&self.rules, evidence)))
    }

    /// Returns a message from `new` and a message from `network` that together violate safety.
    pub(super) fn conflict(&self, network: Set, new: Set) -> Option<[Message; 2]> {
        new.bits().find_map(|bit| {
            let other = network.without(network.without(self.conflicts[bit])).first()?;
            Some([self.messages[other], self.messages[bit]])
        })
    }
}

fn apply(rules: &[(Set, Set)], network: Set) -> Set {
    let enabled = rules.iter().filter(|(needs, _)| network.contains(*needs));
    enabled.fold(Set::default(), |set, (_, gives)| set.with(*gives))
}

//! Two proposals for one sequence, and votes for both.

use bytes::Bytes;
use consensus::bft::proposal::{self, ExpectedBlock};
use consensus::bft::signature::sign_block;
use prost::Message as _;
use protos::block::{is_config_block, last_config};
use protos::wire::common::Envelope;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, Signature};
use protos::{BlockNumber, ConfigSeq};

use super::{Sender, Traitors};
use crate::bft_sim::options::NODES;
use crate::sim::material::Material;
use crate::sim::seed::Chance;

/// Both proposals for one sequence of a view, and who gets the second.
pub(super) struct Fork {
    proposals: [Proposal; 2],
    /// Which one each node gets.
    shown: [usize; NODES],
}

impl Traitors {
    /// What a member gets in place of a proposal or a vote.
    pub(super) fn votes(&mut self, sender: &Sender<'_>, receiver: usize, content: Content) -> Vec<Content> {
        let place = match &content {
            Content::PrePrepare(message) => (message.view, message.seq),
            Content::Prepare(message) => (message.view, message.seq),
            Content::Commit(message) => (message.view, message.seq),
            _ => return vec![content],
        };
        let holds_back = self.habits[sender.node].holds_back;
        if matches!(content, Content::Commit(_)) && self.chance.happens(holds_back) {
            return Vec::new();
        }
        if let Content::PrePrepare(PrePrepare {
            proposal: Some(proposal),
            ..
        }) = &content
            && !self.forks.contains_key(&place)
            && self.chance.happens(self.habits[sender.node].forks)
            && let Some(fork) = Fork::of(proposal, sender.envelopes, &mut self.chance)
        {
            self.forks.insert(place, fork);
        }
        let Some(fork) = self.forks.get(&place) else {
            return vec![self.miscast(sender, content)];
        };
        let shown = fork.proposals[fork.shown[receiver]].clone();
        let hurries = self.chance.happens(self.habits[sender.node].hurries);
        match content {
            Content::PrePrepare(message) => vec![Content::PrePrepare(PrePrepare {
                proposal: Some(shown),
                ..message
            })],
            Content::Prepare(message) if hurries => vec![
                prepare(place, message.assist, &shown),
                self.commit(sender, place, message.assist, &shown),
            ],
            Content::Prepare(message) => vec![prepare(place, message.assist, &shown)],
            Content::Commit(message) => vec![self.commit(sender, place, message.assist, &shown)],
            _ => Vec::new(),
        }
    }

    fn commit(
        &mut self,
        sender: &Sender<'_>,
        (view, seq): (u64, u64),
        assist: bool,
        proposal: &Proposal,
    ) -> Content {
        Content::Commit(Commit {
            view,
            seq,
            digest: proposal::digest(proposal),
            signature: Some(self.sign(sender, proposal)),
            assist,
        })
    }

    /// Does not say for which view it is, and so counts in each.
    pub(super) fn sign(&mut self, sender: &Sender<'_>, proposal: &Proposal) -> Signature {
        let mut nonce = [0; 24];
        nonce[..8].copy_from_slice(&self.chance.draw().to_be_bytes());
        sign_block(proposal, sender.id, nonce, sender.checks).expect("a signature")
    }

    /// A vote for nothing, or with a signature that is none.
    fn miscast(&mut self, sender: &Sender<'_>, content: Content) -> Content {
        if !self.chance.happens(self.habits[sender.node].votes_badly) {
            return content;
        }
        let digest = |chance: &mut Chance| format!("{:016x}", chance.draw()).repeat(4);
        match content {
            Content::Prepare(message) => Content::Prepare(Prepare {
                digest: digest(&mut self.chance),
                ..message
            }),
            Content::Commit(mut message) => {
                match (self.chance.index(3), &mut message.signature) {
                    (0, _) => message.digest = digest(&mut self.chance),
                    (1, Some(signature)) => signature.value = Bytes::from_static(b"forged"),
                    (_, Some(signature)) => signature.signer = 1 + self.chance.draw() % 7,
                    (_, None) => {}
                }
                Content::Commit(message)
            }
            other => other,
        }
    }
}

fn prepare((view, seq): (u64, u64), assist: bool, proposal: &Proposal) -> Content {
    let digest = proposal::digest(proposal);
    Content::Prepare(Prepare {
        view,
        seq,
        digest,
        assist,
    })
}

impl Fork {
    pub(super) fn proposals(&self) -> &[Proposal] {
        &self.proposals
    }

    pub(super) fn shown_to_fewest(&self) -> &Proposal {
        let second = self.shown.iter().filter(|shown| **shown == 1).count();
        &self.proposals[usize::from(2 * second <= NODES)]
    }

    /// None for a config, of which there is only one.
    fn of(proposal: &Proposal, envelopes: usize, chance: &mut Chance) -> Option<Self> {
        let block = proposal::into_block(proposal, &[]).ok()?;
        if is_config_block(&block) {
            return None;
        }
        let header = block.header.as_ref()?;
        let expected = ExpectedBlock {
            number: BlockNumber(header.number),
            previous_hash: header.previous_hash[..].try_into().ok()?,
            last_config: last_config(&block).ok()?,
            config_seq: ConfigSeq(proposal.verification_sequence),
            metadata: proposal::view_metadata(proposal),
            count_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        let entries = other_entries(block.data?.data, envelopes, chance);
        Some(Self {
            proposals: [proposal.clone(), proposal::build(&expected, entries)],
            shown: shown(chance),
        })
    }
}

/// Half of the members get the second one, or a single one does, or all.
fn shown(chance: &mut Chance) -> [usize; NODES] {
    match chance.index(4) {
        0 => [1; NODES],
        1 => {
            let mut shown = [chance.index(2); NODES];
            shown[chance.index(NODES)] ^= 1;
            shown
        }
        _ => [(); NODES].map(|()| chance.index(2)),
    }
}

/// Others that clients have sent, in another order, one that is not signed, or one twice.
fn other_entries(mut entries: Vec<Bytes>, envelopes: usize, chance: &mut Chance) -> Vec<Bytes> {
    let known = &Material::get().envelopes[..envelopes.max(1)];
    match chance.index(6) {
        0 if entries.len() > 1 => entries.reverse(),
        1 if entries.len() > 1 => drop(entries.pop()),
        2 => entries.extend(entries.first().cloned()),
        3 => entries.extend(unsigned(&known[chance.index(known.len())])),
        _ => entries = vec![known[chance.index(known.len())].clone()],
    }
    entries
}

/// The envelope with a signature that is none.
fn unsigned(entry: &Bytes) -> Option<Bytes> {
    let mut envelope = Envelope::decode(entry.clone()).ok()?;
    envelope.signature = Bytes::from_static(b"forged");
    Some(envelope.encode_to_vec().into())
}

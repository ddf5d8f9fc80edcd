//! Equivocation: two proposals for one sequence, and votes for both.

use bytes::Bytes;
use consensus::bft::proposal::{self, ExpectedBlock};
use consensus::bft::signature::sign_block;
use prost::Message as _;
use protos::block::{is_config_block, last_config};
use protos::wire::common::Envelope;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, Proposal, Signature};
use protos::{BlockNumber, ConfigSeq};

use super::{Adversary, Sender};
use crate::bft::NODES;
use crate::kernel::{Material, Rng};

/// Two proposals for the same view and sequence.
pub(super) struct Equivocation {
    proposals: [Proposal; 2],
    /// The index of the proposal that each node receives.
    shown: [usize; NODES],
}

impl Adversary {
    /// Returns the messages that `receiver` gets in place of a proposal or vote.
    pub(super) fn votes(&mut self, sender: &Sender<'_>, receiver: usize, content: Content) -> Vec<Content> {
        let slot = match &content {
            Content::PrePrepare(message) => (message.view, message.seq),
            Content::Prepare(message) => (message.view, message.seq),
            Content::Commit(message) => (message.view, message.seq),
            _ => return vec![content],
        };
        let withholds_commits = self.strategies[sender.node].withholds_commits;
        if matches!(content, Content::Commit(_)) && self.rng.chance(withholds_commits) {
            return Vec::new();
        }
        if let Content::PrePrepare(PrePrepare {
            proposal: Some(proposal),
            ..
        }) = &content
            && !self.forks.contains_key(&slot)
            && self.rng.chance(self.strategies[sender.node].equivocates)
            && let Some(fork) = Equivocation::new(proposal, sender.envelopes, &mut self.rng)
        {
            self.forks.insert(slot, fork);
        }
        let Some(fork) = self.forks.get(&slot) else {
            return vec![self.corrupt_vote(sender, content)];
        };
        let shown = fork.proposals[fork.shown[receiver]].clone();
        let commits_early = self.rng.chance(self.strategies[sender.node].commits_early);
        match content {
            Content::PrePrepare(message) => vec![Content::PrePrepare(PrePrepare {
                proposal: Some(shown),
                ..message
            })],
            Content::Prepare(message) if commits_early => vec![
                prepare(slot, message.assist, &shown),
                self.commit(sender, slot, message.assist, &shown),
            ],
            Content::Prepare(message) => vec![prepare(slot, message.assist, &shown)],
            Content::Commit(message) => vec![self.commit(sender, slot, message.assist, &shown)],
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

    /// Signs a proposal. A block signature does not include its view, so it is valid in every view.
    pub(super) fn sign(&mut self, sender: &Sender<'_>, proposal: &Proposal) -> Signature {
        let mut nonce = [0; 24];
        nonce[..8].copy_from_slice(&self.rng.next_u64().to_be_bytes());
        sign_block(proposal, sender.id, nonce, sender.checks).expect("a signature")
    }

    /// Occasionally replaces the digest, signature or signer of a vote.
    fn corrupt_vote(&mut self, sender: &Sender<'_>, content: Content) -> Content {
        if !self.rng.chance(self.strategies[sender.node].corrupts_votes) {
            return content;
        }
        let digest = |rng: &mut Rng| format!("{:016x}", rng.next_u64()).repeat(4);
        match content {
            Content::Prepare(message) => Content::Prepare(Prepare {
                digest: digest(&mut self.rng),
                ..message
            }),
            Content::Commit(mut message) => {
                match (self.rng.index(3), &mut message.signature) {
                    (0, _) => message.digest = digest(&mut self.rng),
                    (1, Some(signature)) => signature.value = Bytes::from_static(b"forged"),
                    (_, Some(signature)) => signature.signer = 1 + self.rng.next_u64() % 10,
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

impl Equivocation {
    pub(super) fn proposals(&self) -> &[Proposal] {
        &self.proposals
    }

    /// Returns `None` for a config block, which has no valid alternative.
    fn new(proposal: &Proposal, envelopes: usize, rng: &mut Rng) -> Option<Self> {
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
        let entries = other_entries(block.data?.data, envelopes, rng);
        Some(Self {
            proposals: [proposal.clone(), proposal::build(&expected, entries)],
            shown: shown(rng),
        })
    }
}

/// The second proposal goes to all members, to one, to all but one, or to a random half.
fn shown(rng: &mut Rng) -> [usize; NODES] {
    match rng.index(4) {
        0 => [1; NODES],
        1 => {
            let mut shown = [rng.index(2); NODES];
            shown[rng.index(NODES)] ^= 1;
            shown
        }
        _ => [(); NODES].map(|()| rng.index(2)),
    }
}

/// Reorders, drops, duplicates, forges or replaces entries.
pub(super) fn other_entries(mut entries: Vec<Bytes>, envelopes: usize, rng: &mut Rng) -> Vec<Bytes> {
    let known = &Material::get().envelopes[..envelopes.max(1)];
    match rng.index(6) {
        0 if entries.len() > 1 => entries.reverse(),
        1 if entries.len() > 1 => drop(entries.pop()),
        2 => entries.extend(entries.first().cloned()),
        3 | 4 => entries.extend(unsigned(&known[rng.index(known.len())])),
        _ => entries = vec![known[rng.index(known.len())].clone()],
    }
    entries
}

/// Returns the envelope with an invalid signature.
fn unsigned(entry: &Bytes) -> Option<Bytes> {
    let mut envelope = Envelope::decode(entry.clone()).ok()?;
    envelope.signature = Bytes::from_static(b"forged");
    Some(envelope.encode_to_vec().into())
}

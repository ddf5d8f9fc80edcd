//! The blocks that Byzantine nodes serve: any block or proposal, with mutations of its unsigned parts.

use bytes::Bytes;
use consensus::bft::proposal::{digest, into_block};
use prost::Message as _;
use protos::BlockNumber;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::wire::common::{Block, MetadataSignature, SignatureHeader};

use super::other_channel;
use crate::bft::Bft;
use crate::kernel::{Rng, World, block_number};

impl World<Bft> {
    /// Returns the response of a Byzantine node to a request for a block.
    pub(in crate::bft) fn forge_block(&mut self, number: BlockNumber) -> Option<Block> {
        let mut block = match self.rng.index(10) {
            0 => return None,
            1 => {
                let proposal = other_channel::proposal(number.0);
                let members = self.newest_rules().members.clone();
                let sign = |member| self.sign_block_as(member, &proposal, 0);
                let signatures: Vec<_> = members.into_iter().map(sign).collect();
                into_block(&proposal, &signatures).ok()?
            }
            2 | 3 => self.assemble_block(number)?,
            _ => self.invariants.no_fork.get(number)?.clone(),
        };
        for _ in 0..self.rng.index(3) {
            mutate(&mut block, &mut self.rng);
        }
        Some(block)
    }

    /// Combines an observed proposal with the signatures from all views and from all Byzantine members.
    fn assemble_block(&mut self, number: BlockNumber) -> Option<Block> {
        let proposal = self.protocol.adversary.random_proposal()?;
        let (digest, observed) = (digest(&proposal), self.protocol.adversary.signatures.iter());
        let observed = observed.filter(|(signed, _)| *signed == digest);
        let mut signatures: Vec<_> = observed.map(|(_, signature)| signature.clone()).collect();
        let view = consensus::bft::proposal::view_metadata(&proposal).view_id;
        for member in self.newest_rules().members.clone() {
            if self.nodes[member.key.node].is_byzantine {
                signatures.push(self.sign_block_as(member, &proposal, view));
            }
        }
        let block = into_block(&proposal, &signatures).ok();
        block.filter(|block| block_number(block) == number)
    }
}

/// Changes one part of the metadata.
fn mutate(block: &mut Block, rng: &mut Rng) {
    let mut slot = metadata(block, SLOT_SIGNATURES).unwrap_or_default();
    let slots = &mut block.metadata.get_or_insert_default().metadata;
    if slots.is_empty() || slot.signatures.is_empty() {
        return;
    }
    let index = rng.index(slot.signatures.len());
    match rng.index(6) {
        0 => slots.resize(1 + rng.index(slots.len() + 1), Bytes::new()),
        1 => {
            let index = rng.index(slots.len());
            slots[index] = mutated(&slots[index], rng);
            return;
        }
        2 => slot.signatures.swap(0, index),
        3 => _ = slot.signatures.remove(index),
        _ => {
            let copy = mutated_signature(&slot.signatures[index], rng);
            slot.signatures.insert(rng.index(slot.signatures.len() + 1), copy);
        }
    }
    slots[SLOT_SIGNATURES] = slot.encode_to_vec().into();
}

fn mutated_signature(signature: &MetadataSignature, rng: &mut Rng) -> MetadataSignature {
    let mut copy = signature.clone();
    if rng.chance(500) {
        let header = SignatureHeader {
            creator: mutated(&Bytes::new(), rng),
            nonce: mutated(&Bytes::new(), rng),
        };
        copy.signature_header = header.encode_to_vec().into();
    }
    for field in [&mut copy.identifier_header, &mut copy.signature] {
        if rng.chance(500) {
            *field = mutated(field, rng);
        }
    }
    copy
}

/// Truncates or extends the bytes, or flips a bit.
fn mutated(original: &Bytes, rng: &mut Rng) -> Bytes {
    let mut bytes = original.to_vec();
    let offset = rng.index(bytes.len() + 1);
    match (rng.index(3), bytes.get_mut(offset)) {
        (0, Some(_)) => bytes.truncate(offset),
        (1, Some(byte)) => *byte ^= 1 << rng.index(8),
        _ => bytes.push(rng.next_u64().to_be_bytes()[0]),
    }
    bytes.into()
}

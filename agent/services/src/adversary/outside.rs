//! An external chain that reorganises, and minimal listeners.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Fault;
use state::modules::resolution::CREDIT_ACCOUNT;
use state::modules::resolution::testing::{deposit, full, short};
use state::wire::resolution::{Item, Waiting};

/// Confirmations that listeners require. Some reorganisations are deeper.
const CONFIRMATIONS: usize = 2;

/// Returns a vote for the deposit with this number, whose amount is the number plus one.
pub(super) fn item(number: u8) -> Item {
    full(CREDIT_ACCOUNT, &deposit(number, u64::from(number) + 1), 1, 1)
}

pub(super) fn id(number: u8) -> Bytes {
    short(&item(number)).id
}

/// A block of the external chain, with the numbers of its deposits.
#[derive(Clone)]
struct Block {
    serial: u64,
    deposits: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Outside {
    blocks: Vec<Block>,
    serial: u64,
    /// Total number of deposits ever made.
    pub(super) deposits: u8,
    /// Deposits dropped by a reorganisation and not yet in a new block.
    loose: Vec<u8>,
}

impl Outside {
    /// Mines a block, occasionally after a reorganisation. With `is_fault_free`, there are no new deposits or
    /// reorganisations.
    pub(super) fn mine(&mut self, random: &mut StdRng, is_fault_free: bool) {
        let deepest = self.blocks.len().min(4);
        if !is_fault_free && deepest > 0 && random.random_bool(0.15) {
            let depth = random.random_range(1..=deepest);
            let cut = self.blocks.split_off(self.blocks.len() - depth);
            let cut = cut.into_iter().flat_map(|block| block.deposits);
            // Some deposits are never resubmitted.
            self.loose.extend(cut.filter(|_| random.random_bool(0.7)));
        }
        let mut deposits = std::mem::take(&mut self.loose);
        if !is_fault_free && random.random_bool(0.4) {
            deposits.push(self.deposits);
            self.deposits += 1;
        }
        self.serial += 1;
        let serial = self.serial;
        self.blocks.push(Block { serial, deposits });
    }

    pub(super) fn all(&self) -> impl Iterator<Item = u8> {
        self.blocks
            .iter()
            .flat_map(|block| block.deposits.iter().copied())
    }
}

/// One voter's listener and its view of the external chain.
#[derive(Default)]
pub(super) struct Listener {
    read: Vec<Block>,
    pub(super) events: BTreeMap<Bytes, Waiting>,
    /// For each event, the time since which the voter has held its current view without going offline or leaving.
    pub(super) since: BTreeMap<Bytes, u64>,
}

impl Listener {
    /// Reads the confirmed part of the external chain, and rewinds after a reorganisation.
    pub(super) fn listen(&mut self, outside: &Outside, (fault, now): (Fault, u64), random: &mut StdRng) {
        let same = self.read.iter().zip(&outside.blocks);
        let same = same.take_while(|(old, new)| old.serial == new.serial).count();
        let cut = self.read.split_off(same).into_iter();
        for number in cut.flat_map(|block| block.deposits) {
            if let Some(event) = self.events.get_mut(&id(number)) {
                event.is_taken_back = true;
                self.since.insert(id(number), now);
            }
        }
        let end = outside.blocks.len().saturating_sub(CONFIRMATIONS).max(same);
        for block in &outside.blocks[same..end] {
            let is_lost = fault == Fault::CursorFirst && random.random_bool(0.1);
            for number in block.deposits.iter().filter(|_| !is_lost) {
                self.want(*number, (fault, now));
            }
            self.read.push(block.clone());
        }
    }

    fn want(&mut self, number: u8, (fault, now): (Fault, u64)) {
        let (item, id) = (item(number), id(number));
        let new = Waiting {
            r#type: item.r#type,
            body: item.body,
            ..Waiting::default()
        };
        let event = self.events.entry(id.clone()).or_insert(new);
        if fault != Fault::TakenBackIsKnown {
            event.is_taken_back = false;
        }
        self.since.insert(id, now);
    }

    pub(super) fn believes(&self, id: &Bytes) -> bool {
        self.events.get(id).is_some_and(|event| !event.is_taken_back)
    }
}

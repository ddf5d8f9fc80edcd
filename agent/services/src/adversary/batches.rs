//! The same blocks produce the same state, regardless of how many are folded before each write.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::{Fault, families, payments, relays};
use state::fold::state::{Record, scan};
use state::fold::{Fold, Source, SourceError, Writes, digests};
use state::testing::Chain;
use state::wire::clock::Digest;

type State = BTreeMap<Vec<u8>, Vec<u8>>;

/// A replica's state, including changes that have been folded but not yet written.
#[derive(Default)]
struct Replica {
    written: State,
    folded: Writes,
}

impl Source for Replica {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        match self.folded.get(key) {
            Some(value) => Ok(value.clone()),
            None => Source::get(&self.written, key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
        scan(&self.written, &[&self.folded], (from, to), max)
    }
}

impl Replica {
    fn write(&mut self) {
        for (key, value) in std::mem::take(&mut self.folded) {
            match value {
                Some(value) => self.written.insert(key, value),
                None => self.written.remove(&key),
            };
        }
    }
}

/// Folds a whole chain from its first block, writing after each batch. `next` returns the batch sizes.
fn fold_again(chain: &Chain, mut next: impl FnMut() -> usize) -> (State, Vec<Digest>) {
    let (mut replica, mut all) = (Replica::default(), Vec::new());
    let mut left = next();
    for (number, envelopes) in (1..).zip(&chain.blocks) {
        let block = Fold::read(number, envelopes.clone());
        let folded = chain.fold.fold(&replica, &block, &chain.config).unwrap();
        all = digests(&all, number, &folded.writes);
        replica.folded.extend(folded.writes);
        left -= 1;
        if left == 0 {
            replica.write();
            left = next();
        }
    }
    replica.write();
    (replica.written, all)
}

#[test]
fn digests_do_not_depend_on_batch_sizes() {
    for seed in 0..5 {
        for play in [payments::play, families::play, relays::play] {
            let chain = play(seed, Fault::Nothing, false).chain;
            let (state, one_by_one) = fold_again(&chain, || 1);
            assert!(one_by_one.len() > 2, "of several modules");
            assert_eq!(state, chain.state);
            let mut random = StdRng::seed_from_u64(seed);
            assert_eq!(
                fold_again(&chain, || random.random_range(1..=64)),
                (state.clone(), one_by_one.clone())
            );
            assert_eq!(fold_again(&chain, || usize::MAX), (state, one_by_one));
        }
    }
}

use fakeorderer::{FakeOrderer, Faults, SignedChain};
use input::advice::NEXT;

use super::*;
use crate::cluster::catchup::testing::{
    Chain, Fault, TestOrderer, in_time, orderers, puller_without_timeout,
};
use crate::testing;

/// Builds a chain of 100 blocks, of which 20, 21 and 60 are config blocks. No block has consenter metadata.
async fn reconfigured(faults: &[Fault]) -> (Arc<Chain>, Vec<TestOrderer>) {
    let (chain, served) = orderers(20, faults).await;
    chain.reconfigure("3s");
    chain.reconfigure("4s");
    chain.grow(38, 10);
    assert_eq!(chain.reconfigure("5s"), BlockNumber(60));
    chain.grow(39, 10);
    (chain, served)
}

fn anchor(block: &SealedBlock) -> Anchor {
    Anchor {
        number: block.number(),
        hash: *block.hash(),
    }
}

async fn join(block: &SealedBlock, at: Option<Anchor>) -> Result<RecentBlocks, FetchError> {
    let join = JoinBlock::read(&block.decode().unwrap()).unwrap();
    in_time(Box::pin(fetch(
        puller_without_timeout(testing::orderer()),
        join,
        at,
    )))
    .await
}

#[tokio::test]
async fn fetches_only_configs_their_predecessors_and_newest_blocks() {
    let (chain, served) = reconfigured(&[Fault::None]).await;
    let blocks = chain.blocks();
    let numbers = [0, 1, 19, 20, 21, 59, 60].into_iter().chain(83..100);
    let expected: Vec<_> = numbers.map(|number: usize| blocks[number].clone()).collect();
    for join_block in [0, 21, 60] {
        let found = join(&blocks[join_block], Some(anchor(&blocks[99])))
            .await
            .unwrap();
        assert_eq!(found.blocks, expected);
        assert_eq!(found.config.sequence(), chain.bundle().sequence());
    }
    assert_eq!(served[0].sent(), expected.len());
}

#[tokio::test]
async fn byzantine_orderer_is_skipped_and_never_trusted_alone() {
    let (chain, served) = reconfigured(&[Fault::Byzantine, Fault::None, Fault::Byzantine]).await;
    let blocks = chain.blocks();
    let found = join(&blocks[0], Some(anchor(&blocks[60]))).await.unwrap();
    assert_eq!(found.blocks.last(), Some(&blocks[60]));
    served[1].kill();
    let refused = join(&blocks[0], Some(anchor(&blocks[60])))
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.starts_with("cannot verify any recent block"), "{refused}");
}

#[tokio::test]
async fn mismatched_block_is_rejected_with_the_reason() {
    let (chain, _served) = orderers(5, &[Fault::None]).await;
    let other = chain.fork();
    other.reconfigure("9s");
    chain.reconfigure("3s");
    chain.grow(3, 10);
    let blocks = chain.blocks();
    let wrong = |number| Anchor {
        number: BlockNumber(number),
        hash: [7; 32],
    };
    for (join_block, at, reason) in [
        (&blocks[0], Some(wrong(7)), "the orderer's block 7 has hash"),
        (
            &blocks[0],
            Some(wrong(70)),
            "the orderer's newest block is 8, but block 70 is required",
        ),
        (
            &blocks[5],
            Some(anchor(&blocks[4])),
            "older than the join block 5",
        ),
        (
            &other.blocks()[5],
            Some(anchor(&blocks[8])),
            "not found among the orderer's config blocks",
        ),
        (&blocks[0], None, "only 0 of 0 consenters"),
    ] {
        let refused = join(join_block, at).await.unwrap_err().to_string();
        assert!(refused.contains(reason) && refused.contains(NEXT), "{refused}");
    }
}

/// Starts four orderers without blocks, and returns a chain whose config lists them.
async fn fake_orderers(faults: Faults) -> (SignedChain, Vec<Arc<FakeOrderer>>) {
    let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        let (orderer, address) = FakeOrderer::start(faults, 1, None).await;
        orderers.push(orderer);
        addresses.push(address);
    }
    (SignedChain::raft(&addresses), orderers)
}

#[tokio::test]
async fn foreign_blocks_after_a_gap_are_not_stored() {
    let pruned = Faults {
        pruned_below: Some(5),
        ..Faults::default()
    };
    let (raft, orderers) = fake_orderers(pruned).await;
    let real = raft.bft_from_genesis().with_data(4, "real").blocks;
    let foreign = raft.bft_from_genesis().with_data(30, "foreign");
    for orderer in &orderers {
        orderer.set_blocks(SignedChain::CHANNEL, &real[..2]);
    }
    for foreign in [foreign.with_merged_raft_signatures(), foreign.blocks] {
        orderers[0].set_blocks(SignedChain::CHANNEL, &[&real[..], &foreign[5..]].concat());
        let join = JoinBlock::read(&real[0].decode().unwrap()).unwrap();
        let found = in_time(Box::pin(fetch(
            puller_without_timeout(testing::orderer()),
            join,
            None,
        )))
        .await;
        assert_eq!(found.unwrap().blocks, real[..2]);
    }
}

#[tokio::test]
async fn slow_orderer_with_the_greatest_height_does_not_block_the_join() {
    let (raft, orderers) = fake_orderers(Faults::default()).await;
    let blocks = raft.bft_from_genesis().with_data(9, "real").blocks;
    for orderer in &orderers {
        orderer.set_blocks(SignedChain::CHANNEL, &blocks[..4]);
    }
    // This orderer reports block 9 as its newest, and never responds to a request for it.
    orderers[0].set_blocks(SignedChain::CHANNEL, &blocks[9..]);
    let join = JoinBlock::read(&blocks[0].decode().unwrap()).unwrap();
    let found = in_time(Box::pin(fetch(
        puller_without_timeout(testing::orderer()),
        join,
        None,
    )))
    .await;
    assert_eq!(found.unwrap().blocks, blocks[..4]);
}

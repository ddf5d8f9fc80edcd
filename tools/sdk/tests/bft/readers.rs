//! Tests which blocks a reader accepts from the members.

use super::*;

#[tokio::test]
async fn quorum_blocks_of_another_channel_are_not_delivered() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().with_data(2, "real").blocks;
    let folder = tempfile::tempdir().unwrap();
    let mut other_channel = file(folder.path(), &members.addresses, None);
    other_channel.channel = "other".to_owned();
    let (signer, mut other) = (other_channel.signer().unwrap(), members.migrated());
    for _ in 0..2 {
        other.append(signer.transaction("foreign".into()).bytes);
    }
    members.serve(&other.blocks, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[9..]).await;
}

#[tokio::test]
async fn first_block_after_pruned_ones_is_delivered() {
    let members = Members::start(&[pruned(6); 4]).await;
    let real = members.migrated().with_data(1, "real").blocks;
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[7..]).await;
}

#[tokio::test]
async fn blocks_of_a_raft_channel_are_not_delivered() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().with_merged_raft_signatures());
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[8..]).await;
    let alone = members
        .client(1, true, LONG_TIMEOUT)
        .listed_orderers_only()
        .blocks(8)
        .await;
    assert!(matches!(alone, Err(Error::Untrusted { .. })), "{alone:?}");
}

#[tokio::test]
async fn content_and_signatures_do_not_prove_a_block_after_a_gap() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    for listed in 2..=4 {
        assert_delivers(
            &members.client(listed, true, LONG_TIMEOUT).listed_orderers_only(),
            &real[8..],
        )
        .await;
        assert_eq!(
            members
                .client(listed, true, LONG_TIMEOUT)
                .listed_orderers_only()
                .available_height()
                .await
                .unwrap(),
            10
        );
    }
}

#[tokio::test]
async fn member_listed_twice_confirms_a_block_once() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    members.addresses.insert(0, members.addresses[0]);
    assert_delivers(&members.client(5, true, LONG_TIMEOUT), &real[8..]).await;
}

#[tokio::test]
async fn last_running_member_proves_blocks_by_hash_links() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let real = members.serve_foreign(&members.foreign().blocks);
    members
        .client(4, true, SHORT_TIMEOUT)
        .blocks(8)
        .await
        .unwrap_err();
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[8..]).await;
}

#[tokio::test]
async fn block_that_others_have_pruned_is_linked_to_a_later_one() {
    let members = Members::start(&[pruned(5), pruned(7), pruned(7), pruned(7)]).await;
    let real = members.migrated().with_data(2, "real").blocks;
    members.serve(&real, &real);
    let client = members.client(4, true, LONG_TIMEOUT);
    assert_eq!(client.bft_consenters().await, Some(4));
    client.orderers()[0].prefer();
    let mut blocks = client.blocks(8).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap(), real[8]);
    assert_eq!(blocks.orderer(), client.orderers()[0].address());
}

#[tokio::test]
async fn invalid_raft_block_is_read_from_another_node() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.raft.clone().with_data(5, "real").blocks;
    members.serve(&SignedChain::without_signatures(&real, 2), &real);
    for first in [2, 3] {
        let mut blocks = members
            .client(3, true, LONG_TIMEOUT)
            .listed_orderers_only()
            .blocks(first as u64)
            .await
            .unwrap();
        assert_eq!(blocks.next().await.unwrap().unwrap(), real[first]);
    }
}

#[tokio::test]
async fn raft_reader_stops_at_a_fork_instead_of_failing_over() {
    let (mut orderers, mut addresses) = (Vec::new(), Vec::new());
    for _ in 0..4 {
        let (orderer, address) = FakeOrderer::start(Faults::default(), 1, None).await;
        orderers.push(orderer);
        addresses.push(address);
    }
    let common = SignedChain::raft(&addresses);
    let [old, new] = ["old", "new"].map(|data| common.clone().with_data(2, data).blocks);
    for orderer in &orderers {
        orderer.set_blocks(CHANNEL, &old);
    }
    orderers[0].set_blocks(CHANNEL, &[&old[..2], &new[2..]].concat());
    for genesis in [Some(&old[0]), None] {
        let folder = tempfile::tempdir().unwrap();
        let mut blocks = client(folder.path(), &addresses, genesis)
            .blocks(1)
            .await
            .unwrap();
        assert_eq!(blocks.next().await.unwrap().unwrap(), old[1]);
        for _ in 0..2 {
            let error = blocks.next().await.unwrap_err().to_string();
            assert!(error.contains("(a fork): block 2"), "{error}");
        }
    }
}

#[tokio::test]
async fn reader_that_discards_blocks_gets_no_forged_run() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().with_data(40, "real").blocks;
    let mut forged = members.migrated().with_data(30, "forged").blocks;
    for block in &mut forged[8..] {
        *block = with_two_signatures(block);
    }
    let spliced = [&forged[..20], &real[20..]].concat();
    for served in [forged, spliced] {
        members.serve(&served, &real);
        let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
        assert_delivers(&client.discarding_blocks(), &real).await;
    }
}

#[tokio::test]
async fn blocks_that_may_be_stored_each_have_valid_signatures() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.raft.clone().with_data(20, "real").blocks;
    members.serve(&SignedChain::without_signatures(&real, 10), &real);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    let mut blocks = client.blocks(0).await.unwrap();
    for expected in &real {
        assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
    }
}

//! Tests that no member can mislead a client about a migration from Raft to BFT, or about added consenters.

use super::*;

#[tokio::test]
async fn member_that_hides_the_migration_cannot_forge_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&members.raft.clone().with_data(9, "forged").blocks, &real);
    for (listed, has_genesis) in [(4, true), (4, false), (3, true), (2, true)] {
        for first in [0, 2, 5, 7] {
            let client = members
                .client(listed, has_genesis, LONG_TIMEOUT)
                .listed_orderers_only();
            assert_delivers(&client, &real[first..]).await;
            assert_eq!(client.bft_consenters().await, Some(4));
        }
    }
}

#[tokio::test]
async fn member_that_shows_the_migration_cannot_forge_earlier_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    let forged = members.raft.clone().with_data(3, "forged").migrated().blocks;
    // Test with and without BFT blocks after the migration.
    for height in [real.len(), forged.len()] {
        members.serve(
            &[&forged[..], &real[forged.len()..height]].concat(),
            &real[..height],
        );
        for first in [0, 2, 4] {
            assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[first..height]).await;
        }
    }
    members.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    let mut blocks = members
        .client(1, true, LONG_TIMEOUT)
        .listed_orderers_only()
        .blocks(1)
        .await
        .unwrap();
    assert!(matches!(blocks.next().await, Err(Error::Untrusted { .. })));
}

#[tokio::test]
async fn raft_config_from_one_of_four_is_not_trusted() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let forged = members.raft.clone().with_data(3, "forged").blocks;
    members.serve(&forged, &forged);
    for has_genesis in [true, false] {
        let client = members.client(4, has_genesis, SHORT_TIMEOUT);
        let error = client.blocks(0).await.unwrap_err();
        assert!(matches!(error, Error::Unavailable { .. }), "{error}");
        client.bft_broadcast(COMMITTED).await.unwrap_err();
    }
}

#[tokio::test]
async fn single_member_is_not_trusted_while_others_deny_reads() {
    let forbidding = Faults {
        deliver_status: Some(fakeorderer::FORBIDDEN),
        ..Faults::default()
    };
    let members = Members::start(&[Faults::default(), forbidding, forbidding, forbidding]).await;
    let forged = members.raft.clone().with_data(3, "forged").blocks;
    members.serve(&forged, &forged);
    let error = members.client(4, true, LONG_TIMEOUT).blocks(0).await.unwrap_err();
    assert!(matches!(error, Error::Refused { .. }), "{error}");
}

#[tokio::test]
async fn raft_is_read_with_a_minority_down_or_one_node_listed() {
    let members = Members::start(&[Faults::default(), down(), Faults::default(), Faults::default()]).await;
    let raft = members.raft.clone().with_data(3, "real").blocks;
    members.serve(&raft, &raft);
    for listed in 1..=4 {
        assert_delivers(
            &members.client(listed, true, LONG_TIMEOUT).listed_orderers_only(),
            &raft,
        )
        .await;
    }
}

#[tokio::test]
async fn former_sole_consenter_cannot_forge_blocks() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    members.raft = members.raft.bft_founded_by(1);
    let sole = members.raft.clone().with_data(3, "real");
    let real = sole.with_consenters(4).with_data(2, "real").blocks;
    let forged = members.raft.clone().with_data(2, "forged");
    // The later updates give the forged chain the highest sequence.
    for forged in [
        forged.clone().with_data(7, "forged"),
        forged.clone().with_updates(3),
        forged.with_updates(3).with_consenters(4),
    ] {
        members.serve(&forged.blocks, &real);
        for first in [0, 2, 6] {
            let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
            assert_delivers(&client, &real[first..]).await;
            assert_eq!(client.bft_consenters().await, Some(4));
        }
    }
}

#[tokio::test]
async fn config_of_three_consenters_from_one_of_four_is_not_trusted() {
    for founders in [3, 4] {
        let mut members = Members::start(&[Faults::default(), down(), down(), down()]).await;
        members.raft = members.raft.bft_founded_by(founders);
        let outdated = members.raft.clone().with_consenters(2).with_consenters(3).blocks;
        members.serve(&outdated, &outdated);
        let client = members.client(4, true, LONG_TIMEOUT);
        assert_eq!(client.bft_consenters().await, Some(4));
    }
}

/// Lets the cached config of all clients expire.
async fn outlive_cached_config() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(11)).await;
    tokio::time::resume();
}

#[tokio::test]
async fn client_never_reverts_from_bft_to_raft() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    let client = members.client(1, true, LONG_TIMEOUT).listed_orderers_only();
    assert_eq!(client.bft_consenters().await, Some(4));
    members.serve(&members.raft.clone().with_data(9, "forged").blocks, &real);
    outlive_cached_config().await;
    assert_eq!(client.bft_consenters().await, Some(4));
    assert!(matches!(client.blocks(8).await, Err(Error::Untrusted { .. })));
    let mut blocks = client.blocks(6).await.unwrap();
    assert!(matches!(blocks.next().await, Err(Error::Untrusted { .. })));
}

#[tokio::test]
async fn open_stream_detects_hidden_migration() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_data(3, "real");
    members.serve(&raft.blocks, &raft.blocks);
    let mut blocks = members.client(4, true, LONG_TIMEOUT).blocks(3).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap(), raft.blocks[3]);
    outlive_cached_config().await;
    let real = raft.clone().migrated().with_data(2, "real").blocks;
    members.serve(&raft.with_data(5, "forged").blocks, &real);
    for expected in &real[4..] {
        assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
    }
}

#[tokio::test]
async fn open_stream_detects_hidden_consenters() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    members.raft = members.raft.bft_founded_by(1);
    let sole = members.raft.clone().with_data(3, "real");
    members.serve(&sole.blocks, &sole.blocks);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    let mut blocks = client.blocks(3).await.unwrap();
    assert_eq!(blocks.next().await.unwrap().unwrap(), sole.blocks[3]);
    outlive_cached_config().await;
    let real = sole.clone().with_consenters(4).with_data(2, "real").blocks;
    members.serve(&sole.with_data(3, "forged").blocks, &real);
    for expected in &real[4..] {
        assert_eq!(blocks.next().await.unwrap().unwrap(), *expected);
    }
}

#[tokio::test]
async fn migration_block_needs_a_linked_quorum_or_two_members() {
    let members = Members::start(&[Faults::default(), down(), down(), down()]).await;
    let real = members.migrated().blocks;
    let forged = members.raft.clone().with_data(3, "forged").migrated().blocks;
    members.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    assert_eq!(members.client(4, true, LONG_TIMEOUT).bft_consenters().await, None);
    members.serve(&real, &real);
    assert_eq!(
        members.client(4, true, LONG_TIMEOUT).bft_consenters().await,
        Some(4)
    );

    let members = Members::start(&[pruned(5); 4]).await;
    let real = members.migrated().blocks;
    members.serve(&real, &real);
    assert_delivers(&members.client(4, true, LONG_TIMEOUT), &real[7..]).await;
}

//! Tests that clients continue from a config that they have verified, and that this helps no forger.

use super::*;

/// Enough config updates that their verification stands out in the number of requests.
const UPDATES: usize = 40;

impl Members {
    /// Returns the newest config block that a new client of the first member finds, and its number of requests.
    async fn newest_config(&self, file: &ConnectionFile, history: &SharedHistory) -> (SealedBlock, usize) {
        self.orderers[0].seeks.lock().clear();
        let client = Client::sharing(file, Options::default(), history).unwrap();
        let client = client.listed_orderers_only();
        let config = client.verified_config_block().await.unwrap().unwrap();
        assert_delivers(&client, std::slice::from_ref(&config)).await;
        (config, self.orderers[0].seeks.lock().len())
    }

    /// Serves `chain`, and asserts whether a client in a new process verifies its whole history.
    async fn assert_repeats_history(&self, file: &ConnectionFile, chain: &SignedChain, expected: bool) {
        self.serve(&chain.blocks, &chain.blocks);
        let (config, requests) = self.newest_config(file, &SharedHistory::default()).await;
        let tip = chain.blocks.last().unwrap().decode().unwrap();
        let number = protos::block::last_config(&tip).unwrap();
        assert_eq!(config, chain.blocks[usize::try_from(number.0).unwrap()]);
        assert_eq!(requests >= UPDATES, expected, "{requests} requests");
    }
}

#[tokio::test]
async fn next_client_continues_from_the_verified_config() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_updates(UPDATES);
    let (bft, migrated) = (members.raft.bft_from_genesis(), raft.clone().migrated());
    for chain in [raft, bft.with_updates(UPDATES), migrated.with_updates(1)] {
        let folder = tempfile::tempdir().unwrap();
        let file = file(folder.path(), &members.addresses[..1], Some(&chain.blocks[0]));
        members.assert_repeats_history(&file, &chain, true).await;
        members.assert_repeats_history(&file, &chain, false).await;
        let chain = chain.with_data(2, "real").with_updates(2).with_data(2, "real");
        members.assert_repeats_history(&file, &chain, false).await;
        members.assert_repeats_history(&file, &chain, false).await;
    }
}

#[tokio::test]
async fn checkpoint_of_an_abandoned_chain_is_replaced() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let folder = tempfile::tempdir().unwrap();
    let file = file(
        folder.path(),
        &members.addresses[..1],
        Some(&members.raft.blocks[0]),
    );
    let restored = members.raft.clone().with_updates(UPDATES);
    let recovered = members
        .raft
        .clone()
        .with_data(1, "other")
        .with_updates(UPDATES + 5);
    for chain in [restored.clone().with_updates(5), restored, recovered] {
        members.assert_repeats_history(&file, &chain, true).await;
        members.assert_repeats_history(&file, &chain, false).await;
    }
}

#[tokio::test]
async fn clients_share_their_work_if_no_checkpoint_can_be_saved() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let chain = members.raft.clone().with_updates(UPDATES);
    let folder = tempfile::tempdir().unwrap();
    let file = file(folder.path(), &members.addresses[..1], Some(&chain.blocks[0]));
    std::fs::create_dir(folder.path().join("genesis.block.verified")).unwrap();
    members.assert_repeats_history(&file, &chain, true).await;
    let history = SharedHistory::default();
    assert!(members.newest_config(&file, &history).await.1 >= UPDATES);
    assert!(members.newest_config(&file, &history).await.1 < UPDATES);
}

#[tokio::test]
async fn checkpoint_does_not_help_a_member_to_forge_blocks() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let raft = members.raft.clone().with_data(3, "real");
    let real = raft
        .clone()
        .migrated()
        .with_updates(4)
        .with_data(3, "real")
        .blocks;
    let forged = raft.with_updates(3).with_data(9, "forged").blocks;
    // The checkpoint is first a forged Raft config, and then a BFT config after the migration.
    for saved in [&forged, &real] {
        let folder = tempfile::tempdir().unwrap();
        let mut file = file(folder.path(), &members.addresses, Some(&real[0]));
        let all = file.orderers.clone();
        file.orderers.truncate(1);
        members.serve(saved, saved);
        members.newest_config(&file, &SharedHistory::default()).await;
        members.serve(&forged, &real);
        file.orderers = all;
        for first in [9, 2] {
            assert_delivers(&Client::new(&file, Options::default()).unwrap(), &real[first..]).await;
        }
    }
}

//! Tests that a former sole consenter can neither forge blocks nor stop a reader, wherever its config is in the chain.

use super::*;

#[tokio::test]
async fn former_sole_consenter_cannot_replay_the_growth_of_a_shrunk_channel() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    members.raft = members.raft.bft_from_genesis();
    let sole = members.raft.clone().with_consenters(1);
    let real = sole.clone().with_consenters(4).with_data(2, "real");
    let forged = sole.with_data(4, "forged").with_consenters(4).blocks;
    members.serve(&forged, &real.blocks);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    assert_eq!(client.bft_consenters().await, Some(4));
    let real = real.with_data(4, "real").blocks;
    members.serve(&forged, &real);
    assert_delivers(&client, &real[forged.len()..]).await;
}

#[tokio::test]
async fn former_sole_consenter_cannot_forge_the_block_before_a_stream() {
    let mut members = Members::start(&[Faults::default(); 4]).await;
    members.raft = members.raft.bft_founded_by(1);
    let real = members.raft.clone().with_data(4, "real");
    let real = real.with_consenters(4).with_data(2, "real").blocks;
    let forged = members.raft.clone().with_data(2, "forged").blocks;
    members.serve(&[&forged[..], &real[forged.len()..]].concat(), &real);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    assert_delivers(&client, &real[2..]).await;
}

#[tokio::test]
async fn former_sole_consenter_cannot_forge_blocks_before_its_migration() {
    let members = Members::start(&[Faults::default(); 4]).await;
    let genesis = members.raft.bft_from_genesis().blocks[0].decode().unwrap();
    let four = configtx::Bundle::from_block(&genesis).unwrap().config().clone();
    // Consenter 4 signs all blocks of these chains.
    let mut sole = four.clone();
    let root = sole.channel_group.as_mut().unwrap();
    let group = root.groups.get_mut("Orderer").unwrap();
    let value = &mut group.values.get_mut("Orderers").unwrap().value;
    let mut listed = protos::wire::common::Orderers::decode(value.clone()).unwrap();
    listed.consenter_mapping.drain(..3);
    *value = listed.encode_to_vec().into();
    let policy = configtx::bft::block_validation_policy(&listed.consenter_mapping);
    group.policies.get_mut("BlockValidation").unwrap().policy = Some(policy);
    let grown = |count, data| {
        let mut chain = members.raft.clone().with_data(count, data);
        chain.update(|config| config.clone_from(&sole));
        chain.update(|config| config.clone_from(&four));
        chain.blocks
    };
    // No other member has the forged configs' block numbers, so none contradicts them.
    let real = grown(3, "real");
    members.serve(&grown(9, "forged"), &real);
    let client = members.client(4, true, LONG_TIMEOUT).listed_orderers_only();
    assert_delivers(&client, &real).await;
}

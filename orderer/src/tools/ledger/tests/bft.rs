//! Tests of chains whose blocks are signed by a quorum of consenters.

use super::*;
use crate::testing::bft_block;

fn bft_channel() -> ChannelId {
    ChannelId::parse("bft-four").unwrap()
}

/// Returns the chain as stored by Fabric's third consenter, with `change` applied to block `number`.
fn changed(number: usize, change: impl FnOnce(&mut Block)) -> Vec<SealedBlock> {
    let mut blocks: Vec<_> = (0..4).map(|number| bft_block(3, number)).collect();
    change(&mut blocks[number]);
    let sealed = blocks.iter().map(|block| SealedBlock::seal(block).unwrap());
    sealed.collect()
}

/// Removes one of the three signatures that a block needs.
fn unsign(block: &mut Block) {
    let slot = metadata_slot(block, 0);
    let mut signed = Metadata::decode(slot.clone()).unwrap();
    assert_eq!(signed.signatures.len(), 3);
    signed.signatures.pop();
    *slot = signed.encode_to_vec().into();
}

fn import_all(world: &World, blocks: &[SealedBlock]) -> Result<u64, Failure> {
    let (factory, copy) = (world.factory(), copy(blocks));
    let mut records = Records::new(&copy[..], "copy".to_owned());
    let staged = stage(
        &factory,
        &world.folder(),
        &Origin::Fabric(bft_channel()),
        &mut || records.next().map_err(super::super::import::broken),
    )?;
    Ok(staged.incoming.finish().unwrap().0)
}

#[test]
fn bft_chain_is_imported_and_verifies() {
    let world = World::empty();
    assert_eq!(import_all(&world, &changed(0, |_| {})).unwrap(), 4);
    let report = world.verify();
    assert!(report.sound, "{:?}", world.problems());
    assert_eq!(report.channels[0].height, 4);
}

#[test]
fn a_block_with_fewer_signatures_than_a_quorum_is_forged() {
    for number in 1..4 {
        let blocks = changed(number, unsign);
        let world = World::empty();
        let refused = import_all(&world, &blocks).unwrap_err().to_string();
        assert!(refused.contains("BlockValidation"), "{refused}");
        let world = World::with_channel(&bft_channel(), &blocks);
        assert_eq!(world.kinds(), [("signatures", Some(number as u64))]);
    }
}

#[test]
fn sequence_that_skips_a_decision_is_a_fault() {
    let blocks = changed(3, |block| {
        let slot = metadata_slot(block, 0);
        let mut signed = Metadata::decode(slot.clone()).unwrap();
        let sequence = signed.value.len() - 3;
        let mut value = signed.value.to_vec();
        assert_eq!(value[sequence], 3, "of decision 3");
        value[sequence] = 9;
        signed.value = value.into();
        *slot = signed.encode_to_vec().into();
    });
    let problems = World::with_channel(&bft_channel(), &blocks).problems();
    let found = problems
        .iter()
        .any(|problem| problem.to_string().contains("sequence 9"));
    assert!(found, "{problems:?}");
}

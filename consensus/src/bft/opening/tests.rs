use std::time::UNIX_EPOCH;

use bytes::Bytes;
use configtx::genesis::genesis_block_like;
use identity::key::Signer;
use prost::Message as _;
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{ConfigSeq, Envelope};

use super::*;
use crate::bft::proposal::{build, into_block};
use crate::bft::records::Record;
use crate::bft::signature::sign_block;
use crate::bft::testing::{next, with_consenters};
use crate::consenter::Members;
use crate::support::{Revalidate, RevalidateError};
use crate::testing::vector;
use crate::wal::{EntryKind, LogEntry};

/// The first member of a channel whose current config has another certificate for that member than its genesis block.
struct Renewed {
    config: Arc<Bundle>,
    blocks: Vec<Block>,
    key: Signer,
}

fn orderer_file(name: &str, file: &str) -> Bytes {
    vector(&format!(
        "crypto/ordererOrganizations/ord.vec.test/orderers/{name}.ord.vec.test/msp/{file}"
    ))
}

fn renewed_config() -> Bundle {
    let identity = orderer_file("o5", "signcerts/o5.ord.vec.test-cert.pem");
    with_consenters(|set| set.consenter_mapping[0].identity = identity)
}

impl Renewed {
    /// Block 1 contains `config`, and a signature in the member's name, made with the key of orderer `signer`.
    fn new(signer: &str, config: &Bundle) -> Self {
        let key = orderer_file(signer, "keystore/priv_sk");
        let mut member = Self {
            config: Arc::new(renewed_config()),
            blocks: vec![Block::decode(vector("blocks/bft-four.block")).unwrap()],
            key: Signer::from_pem(std::str::from_utf8(&key).unwrap()).unwrap(),
        };
        let genesis = Decision::from_block(&member.blocks[0], ConfigSeq(0)).unwrap();
        let config_block = genesis_block_like(config.config(), "bft-four", [0; _], UNIX_EPOCH);
        let proposal = build(&next(&genesis.proposal), config_block.data.unwrap().data);
        let signature = sign_block(&proposal, member.id(), [7; 24], &member).unwrap();
        member.blocks.push(into_block(&proposal, &[signature]).unwrap());
        member
    }

    fn id(&self) -> ConsenterId {
        Member::listed(&self.config)[0].id
    }
}

impl StoredChannel for Renewed {
    fn channel(&self) -> &ChannelId {
        self.config.channel_id()
    }

    fn bundle(&self) -> Arc<Bundle> {
        Arc::clone(&self.config)
    }

    fn ledger_height(&self) -> Height {
        Height(self.blocks.len() as u64)
    }

    fn stored_block(&self, number: BlockNumber) -> Result<Option<Block>, String> {
        Ok(self.blocks.get(usize::try_from(number.0).unwrap()).cloned())
    }

    fn own_index(&self, _: &[Member]) -> Option<usize> {
        Some(0)
    }

    fn first_local_block(&self) -> BlockNumber {
        BlockNumber(0)
    }
}

impl Keys for Renewed {
    fn sign(&self, message: &[u8]) -> Bytes {
        self.key.sign(message).into()
    }

    /// The current config rejects the former identity.
    fn verify(&self, _: &MemberIdentity, _: &[u8], _: &[u8]) -> bool {
        false
    }
}

impl Revalidate for Renewed {
    fn config_seq(&self) -> ConfigSeq {
        self.config.sequence()
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}

/// Starts a member that has fetched block 1 with a new log, and crashed before it marked that log
/// (`docs/spec/bft.md` §3.11).
fn finds_lost_vote(member: &Renewed) -> bool {
    let mut log = LogState::default();
    log.apply(&LogWrite {
        entries: vec![LogEntry {
            index: 1,
            term: 0,
            kind: EntryKind::Normal,
            data: Record::NewView(ViewMetadata::default()).encode(),
        }],
        ..ledger_only::new_log(member.id())
    });
    let mut is_marked = false;
    let state = initial_state(member, || Ok(log), |_| is_marked = true, 0).unwrap();
    assert_eq!(state.start.may_have_forgotten, is_marked);
    is_marked
}

#[test]
fn start_detects_a_lost_vote_signed_with_a_replaced_key() {
    assert!(finds_lost_vote(&Renewed::new("o1", &renewed_config())));
    assert!(!finds_lost_vote(&Renewed::new("o2", &renewed_config())));
}

#[test]
fn vote_of_a_former_holder_of_the_id_is_not_a_lost_vote() {
    let without_member = with_consenters(|set| drop(set.consenter_mapping.remove(0)));
    assert!(!finds_lost_vote(&Renewed::new("o1", &without_member)));
}

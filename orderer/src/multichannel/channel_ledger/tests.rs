//! Tests of BFT chain support, using blocks and entries created by Fabric consenters.

use bytes::Bytes;
use configtx::config_block::ConfigBlock;
use consensus::{ConsenterSupport as _, Keys as _, Member, MemberIdentity, Members, Revalidate as _};
use identity::SigningIdentity;
use ledger::disk::SimDisk;
use ledger::index::MemoryIndex;
use ledger::{LedgerFactory, LedgerOptions};
use prost::Message as _;
use protos::wire::common::{Block, ConfigEnvelope, Consenter, HeaderType, Orderers};
use protos::{ConfigSeq, ConsenterId};

use super::*;
use crate::multichannel::fakes::Fakes;
use crate::testing::{self, bft_block, bft_client, bft_consenter};

/// A node that is a consenter in the channel `bft-four`.
struct Node {
    ledger: Arc<ChannelLedger>,
    /// Dropping the factory closes the ledger.
    _ledgers: LedgerFactory,
}

impl Node {
    fn for_consenter(consenter: u32) -> Self {
        Self::new(&bft_block(1, 0), bft_consenter(consenter))
    }

    fn new(genesis: &Block, identity: SigningIdentity) -> Self {
        let disk = SimDisk::new(3);
        let index = Arc::new(MemoryIndex::default());
        let ledgers = LedgerFactory::open_on(&disk.root(), index, LedgerOptions::at("/unused")).unwrap();
        let channel = ChannelId::parse("bft-four").unwrap();
        let mut store = ledgers.open_channel(&channel).unwrap();
        store.append(&SealedBlock::seal(genesis).unwrap()).unwrap();
        store.sync().unwrap();
        let node = NodeContext {
            identity: Arc::new(identity),
            ..Fakes::on("").node(&std::env::temp_dir())
        };
        Self {
            ledger: ChannelLedger::open(channel, store, None, &Arc::new(node)).unwrap(),
            _ledgers: ledgers,
        }
    }

    async fn check(&self, entries: Vec<Bytes>) -> Result<(), String> {
        self.ledger.check_entries(entries, Members::default()).await
    }
}

/// The consenters of the channel.
fn members() -> Vec<Member> {
    let bundle = Bundle::from_block(&bft_block(1, 0)).unwrap();
    let member = |consenter: &Consenter| Member {
        id: ConsenterId(u64::from(consenter.id)),
        host: consenter.host.clone(),
        port: 7050,
        client_tls_cert: Bytes::new(),
        server_tls_cert: Bytes::new(),
        identity: Some(MemberIdentity {
            msp_id: consenter.msp_id.clone(),
            certificate: consenter.identity.clone(),
            tls_roots: Bytes::new(),
        }),
    };
    bundle.orderer().consenters.iter().map(member).collect()
}

fn entries(number: u32) -> Vec<Bytes> {
    bft_block(1, number).data.unwrap().data
}

fn signed(signer: &SigningIdentity, channel: &str, kind: HeaderType) -> Bytes {
    testing::signed(signer, channel, kind as i32, b"data".to_vec())
}

#[tokio::test]
async fn appended_blocks_keep_signatures_and_are_idempotent() {
    let Node { ledger, _ledgers } = Node::for_consenter(1);
    for number in 1..4 {
        ledger.append_block(bft_block(1, number)).await.unwrap();
        // The same block, signed by different consenters.
        ledger.append_block(bft_block(2, number)).await.unwrap();
    }
    for number in 0..4 {
        let kept = ledger
            .reader()
            .get(BlockNumber(u64::from(number)))
            .unwrap()
            .unwrap();
        assert_eq!(kept.decode().unwrap(), bft_block(1, number));
    }
    assert_eq!(ledger.config_seq(), ConfigSeq(1), "block 2 has a config");
    assert_eq!(ledger.config().sequence(), ConfigSeq(1));
}

#[tokio::test]
async fn different_block_with_same_number_is_an_error() {
    let Node { ledger, _ledgers } = Node::for_consenter(1);
    ledger.append_block(bft_block(1, 1)).await.unwrap();
    ledger.append_block(bft_block(1, 2)).await.unwrap();
    for number in [1, 2] {
        let mut other = bft_block(1, number);
        other.header.as_mut().unwrap().data_hash = Bytes::from_static(&[7; 32]);
        let error = ledger.append_block(other).await.unwrap_err();
        assert_eq!(error.number, BlockNumber(u64::from(number)));
        assert!(error.reason.contains("the consenters decided on"), "{error}");
    }
    ledger.append_block(bft_block(1, 3)).await.unwrap();
}

#[tokio::test]
async fn proposals_of_honest_consenters_are_accepted() {
    let node = Node::for_consenter(1);
    for number in 1..4 {
        assert_eq!(node.check(entries(number)).await, Ok(()), "block {number}");
        node.ledger.append_block(bft_block(1, number)).await.unwrap();
    }
    let client = bft_client();
    let many = (0..100).map(|number| testing::message(&client, "bft-four", &number.to_string()));
    assert_eq!(node.check(many.collect()).await, Ok(()));
}

#[tokio::test]
async fn one_bad_entry_is_enough_to_refuse_a_proposal() {
    let node = Node::for_consenter(1);
    let client = bft_client();
    let transaction = HeaderType::EndorserTransaction;
    let mut forged = signed(&client, "bft-four", transaction).to_vec();
    *forged.last_mut().unwrap() ^= 1;
    let non_member = signed(&testing::non_member(), "bft-four", transaction);
    let config = entries(2).remove(0);
    for (bad, why) in [
        (forged.into(), "the signature does not verify"),
        (non_member, "policy /Channel/Writers is not satisfied"),
        (
            signed(&client, "other", transaction),
            "envelope belongs to channel \"other\"",
        ),
        (
            signed(&client, "bft-four", HeaderType::Message),
            "message is of type 0",
        ),
        (config, "message is of type 1"),
        (
            Bytes::from_static(b"no envelope"),
            "could not determine channel ID",
        ),
    ] {
        let mut proposed: Vec<_> = (0..40)
            .map(|number| testing::message(&client, "bft-four", &number.to_string()))
            .collect();
        proposed.insert(33, bad);
        let refused = node.check(proposed).await.unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
}

#[tokio::test]
async fn proposed_config_must_match_its_update() {
    let node = Node::for_consenter(1);
    let good = ConfigBlock::read(&bft_block(1, 2)).unwrap();
    let mut envelope = ConfigEnvelope {
        config: Some(good.config),
        last_update: good.last_update,
    };
    let wrapped = |envelope: &ConfigEnvelope| {
        let data = envelope.encode_to_vec();
        testing::signed(&bft_consenter(2), "bft-four", HeaderType::Config as i32, data)
    };
    assert_eq!(node.check(vec![wrapped(&envelope)]).await, Ok(()));
    let root = envelope.config.as_mut().unwrap().channel_group.as_mut().unwrap();
    root.groups.remove("Application").unwrap();
    let refused = node.check(vec![wrapped(&envelope)]).await;
    let why = "config does not match the result of its last update";
    assert_eq!(refused, Err(why.to_owned()));
    envelope.last_update = None;
    let refused = node.check(vec![wrapped(&envelope)]).await;
    assert_eq!(refused, Err("config envelope has no last update".to_owned()));
}

/// Returns the entry of block 2, with its update in an envelope of this type and with additional empty signatures.
fn rewrapped_config(kind: HeaderType, signatures: usize) -> Bytes {
    let (good, signer) = (ConfigBlock::read(&bft_block(1, 2)).unwrap(), bft_consenter(2));
    let update = crate::processor::open(good.last_update.unwrap().encode_to_vec().into()).unwrap();
    let data = [&update.data[..], &[0x12, 0].repeat(signatures)].concat();
    let update = testing::signed(&signer, "bft-four", kind as i32, data);
    let envelope = ConfigEnvelope {
        config: Some(good.config),
        last_update: Some(prost::Message::decode(update).unwrap()),
    };
    testing::signed(
        &signer,
        "bft-four",
        HeaderType::Config as i32,
        envelope.encode_to_vec(),
    )
}

#[tokio::test]
async fn unwritable_or_too_costly_config_gets_no_vote() {
    let node = Node::for_consenter(1);
    assert_eq!(
        node.check(vec![rewrapped_config(HeaderType::ConfigUpdate, 1)])
            .await,
        Ok(())
    );
    for (kind, signatures, why) in [
        (
            HeaderType::EndorserTransaction,
            0,
            "last update has header type 3",
        ),
        (
            HeaderType::ConfigUpdate,
            1000,
            "exceeds the limit of 1000 signatures",
        ),
    ] {
        let refused = node
            .check(vec![rewrapped_config(kind, signatures)])
            .await
            .unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
}

#[tokio::test]
async fn each_forwarded_envelope_gets_its_own_verdict() {
    use consensus::SubmissionKind::{Config, Normal};
    let (node, client) = (Node::for_consenter(1), bft_client());
    let valid = testing::message(&client, "bft-four", "valid");
    let mut forged = valid.to_vec();
    *forged.last_mut().unwrap() ^= 1;
    let cases = [
        (testing::message(&client, "other", "valid"), Normal, false),
        (valid, Normal, true),
        (forged.into(), Normal, false),
        (
            signed(&client, "bft-four", HeaderType::ConfigUpdate),
            Normal,
            false,
        ),
        (entries(2).remove(0), Config, true),
        (
            rewrapped_config(HeaderType::EndorserTransaction, 0),
            Config,
            false,
        ),
    ];
    let submissions = cases.clone().map(|(entry, kind, _)| consensus::Submission {
        needs_save: false,
        envelope: protos::Envelope::from_received(entry).unwrap(),
        kind,
        config_seq: ConfigSeq(0),
    });
    let verdicts = node
        .ledger
        .check_forwarded(ConsenterId(2), submissions.into(), Members::default())
        .await;
    assert!(
        verdicts.iter().map(Result::is_ok).eq(cases.map(|case| case.2)),
        "{verdicts:?}"
    );
}

#[tokio::test]
async fn forwarded_config_request_skips_the_intake_only_checks() {
    let genesis = std::fs::read(testing::vectors().join("blocks/bft-four.block")).unwrap();
    let node = Node::new(&Block::decode(&genesis[..]).unwrap(), testing::orderer());
    let config = node.ledger.config();
    let mut consenter_mapping = config.orderer().consenters.clone();
    consenter_mapping[1].server_tls_cert = consenter_mapping[1].identity.clone();
    let mapping = Orderers { consenter_mapping };
    let update = testing::orderer_value(&config, "Orderers", &mapping, &testing::orderer_admin());
    let envelope = ConfigEnvelope {
        config: None,
        last_update: Some(prost::Message::decode(update).unwrap()),
    };
    let (kind, data) = (HeaderType::Config as i32, envelope.encode_to_vec());
    let forwarded = testing::signed(&testing::orderer(), "bft-four", kind, data);
    let forwarded = crate::processor::open(forwarded).unwrap().envelope;
    let renewed = node
        .ledger
        .revalidate_config(&forwarded, &Members::default())
        .unwrap();
    assert_eq!(node.check(vec![renewed.into_entry()]).await, Ok(()));
}

#[tokio::test]
async fn consenters_are_identified_by_enrolment_keys() {
    let node = Node::for_consenter(3);
    let members = members();
    assert_eq!(node.ledger.own_place(&members), Some(2));
    assert_eq!(node.ledger.own_place(&members[..2]), None);
    let own = members[2].identity.as_ref().unwrap();
    let signature = node.ledger.sign(b"vote");
    assert!(node.ledger.verify(own, b"vote", &signature));
    assert!(!node.ledger.verify(own, b"other vote", &signature));
    assert!(
        !node
            .ledger
            .verify(members[0].identity.as_ref().unwrap(), b"vote", &signature)
    );
}

#[tokio::test]
async fn client_signature_is_not_a_consenter_signature() {
    let node = Node::for_consenter(3);
    let client = bft_client();
    let identity = MemberIdentity {
        msp_id: client.msp_id().to_owned(),
        certificate: client.certificate().to_pem().into(),
        tls_roots: Bytes::new(),
    };
    assert!(!node.ledger.verify(&identity, b"vote", &client.sign(b"vote")));
}

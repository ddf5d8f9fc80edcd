//! The ledger of one correct node, which validates and writes each block with the node's own code.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::block_verify::verify_signatures;
use configtx::update::Update;
use configtx::{Bundle, validator};
use consensus::bft::opening::{current_config, tip};
use consensus::bft::proposal::{self, ExpectedBlock, into_block};
use consensus::bft::signature::{check_block_signature, sign_block};
use consensus::{
    ConsenterMetadata, ConsenterSupport, Keys, MemberIdentity, Members, Revalidate, RevalidateError,
};
use identity::SigningIdentity;
use ledger::disk::SimDisk;
use ledger::index::MemoryIndex;
use ledger::{LedgerFactory, LedgerOptions};
use orderer::multichannel::refused::Reports;
use orderer::multichannel::{ChannelLedger, NodeContext};
use orderer::processor::{self, ProcessError, Proposer, Rules, Verdict};
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{Block, ConfigGroup, HeaderType};
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Envelope, SealedBlock, block};
use sdk::msp_folder::signing_identity;
use tempfile::TempDir;

use crate::consortium::{CHANNEL, Consortium};
use crate::generator::fields::{UNKNOWN, element, varint};
use crate::testing;

pub(crate) struct Channel<'a> {
    consortium: &'a Consortium,
    ledger: Arc<ChannelLedger>,
    pub(crate) blocks: Vec<SealedBlock>,
    _storage: (LedgerFactory, TempDir),
}

impl<'a> Channel<'a> {
    pub(crate) fn new(consortium: &'a Consortium, genesis: &Block) -> Self {
        let (folder, index) = (TempDir::new().unwrap(), Arc::new(MemoryIndex::default()));
        let options = LedgerOptions::at(folder.path());
        let ledgers = LedgerFactory::open_on(&SimDisk::new(0).root(), index, options).unwrap();
        let channel = ChannelId::parse(CHANNEL).unwrap();
        let genesis = SealedBlock::seal(genesis).unwrap();
        let mut store = ledgers.open_channel(&channel).unwrap();
        store.append(&genesis).unwrap();
        store.sync().unwrap();
        let own = &consortium.correct[0];
        let identity = signing_identity(&own.paths.node_msp(&own.nodes[0].name), &own.msp_id).unwrap();
        let reports = Reports::below(folder.path());
        let node = NodeContext::standalone(Arc::new(identity), reports, consensus::consenters(None));
        Self {
            consortium,
            ledger: ChannelLedger::open(channel, store, None, &Arc::new(node)).unwrap(),
            blocks: vec![genesis],
            _storage: (ledgers, folder),
        }
    }

    fn support(&self) -> &(dyn ConsenterSupport + 'static) {
        &*self.ledger
    }

    pub(crate) fn rules(&self) -> Arc<Rules> {
        self.ledger.rules()
    }

    pub(crate) fn config(&self) -> Arc<Bundle> {
        self.support().config()
    }

    pub(crate) fn newest(&self) -> &SealedBlock {
        self.blocks.last().unwrap()
    }

    /// Returns the config entry for `update` if commit validation accepts it. The groups of `extended`, an MSP ID, get a
    /// field that this node does not know, as another implementation would keep it.
    pub(crate) fn committable(&self, update: &Bytes, extended: Option<&str>) -> Option<Bytes> {
        let current = self.config();
        let data = Opened::open(update.clone()).ok()?.data;
        let config = Update::read(data).ok()?.apply(&current).ok()?.config;
        let root = encode_extended(config.channel_group?, extended);
        let config = [varint(1, config.sequence), element(2, &root)].concat();
        let content = [element(1, &config), element(2, update)].concat();
        let entry = testing::signed(
            self.consortium.own_node(),
            CHANNEL,
            HeaderType::Config as i32,
            content,
        );
        let block = block::next(BlockNumber(1), &[0; 32], vec![entry.clone()]);
        validator::validate(&current, &block).ok().map(|_| entry)
    }

    /// Orders an envelope through intake and, on BFT, through a vote. The faulty consenters are down.
    pub(crate) async fn order(&mut self, envelope: Bytes) -> Result<(), ProcessError> {
        let (now, members) = (SystemTime::now(), self.members());
        let valid = match processor::process(envelope, |_| Some(self.rules()), now)? {
            Verdict::Ready(valid) => valid,
            Verdict::Update(update) => update.propose(&Proposer {
                identity: self.consortium.own_node(),
                consenters: &consensus::consenters(None),
                nonce: rand::random(),
                members: &members,
                now,
            })?,
        };
        let entry = valid.envelope.into_entry();
        if self.config().orderer().is_bft() {
            let vote = self.support().check_entries(vec![entry.clone()], members).await;
            vote.expect("a correct member should vote for a correct leader's proposal");
        }
        self.commit(entry).await;
        Ok(())
    }

    fn members(&self) -> Members {
        let correct = self.consortium.correct_hosts();
        let mut members = Members::default();
        for (id, entry) in (1..).map(ConsenterId).zip(self.config().roster().entries()) {
            members.ids.push(id);
            members
                .active
                .extend(correct.contains(&entry.consenter.host.as_str()).then_some(id));
        }
        members
    }

    pub(crate) async fn commit(&mut self, entry: Bytes) {
        let number = self.newest().number().next();
        let support = self.support();
        let written = if self.config().orderer().is_bft() {
            support.append_block(self.decide(entry))
        } else {
            let block = block::next(number, self.newest().hash(), vec![entry]);
            if block::is_config_block(&block) {
                support.write_config_block(block, ConsenterMetadata::default())
            } else {
                support.write_block(block, ConsenterMetadata::default())
            }
        };
        written.await.unwrap();
        self.blocks
            .push(self.ledger.reader().get(number).unwrap().unwrap());
    }

    /// Asserts that every quorum of the Commits that the node counts makes a valid block. Returns the block of the first
    /// quorum, which includes the faulty consenter if it counts.
    fn decide(&self, entry: Bytes) -> Block {
        let config = current_config(self.support()).unwrap();
        let tip = tip(self.support(), &config).unwrap();
        let expected = ExpectedBlock {
            number: tip.number.next(),
            previous_hash: tip.hash,
            last_config: config.last_config,
            config_seq: config.sequence,
            metadata: ViewMetadata {
                latest_sequence: tip.number.next().0,
                ..ViewMetadata::default()
            },
            count_max: config.batch_count_max,
            bytes_max: config.batch_bytes_max,
        };
        let proposal = proposal::build(&expected, vec![entry]);
        let mut counted = Vec::new();
        for member in &config.members {
            let keys = NodeKeys(self.consortium.node_identity(&member.host));
            let commit = sign_block(&proposal, member.id, rand::random(), &keys).unwrap();
            match check_block_signature(&commit, member.id, &proposal, &config, &*self.ledger) {
                Ok(()) => counted.push(commit),
                Err(error) => assert_eq!(keys.0.msp_id(), self.consortium.faulty.msp_id, "{error}"),
            }
        }
        let quorums = (0..1_u32 << counted.len()).filter(|set| set.count_ones() as usize == config.quorum());
        let block = |set: u32| {
            let commits = counted
                .iter()
                .enumerate()
                .filter(|(index, _)| (set >> index) & 1 == 1);
            let commits: Vec<_> = commits.map(|(_, commit)| commit.clone()).collect();
            let block = into_block(&proposal, &commits).unwrap();
            verify_signatures(&block, &self.config()).expect("a quorum of counted Commits should verify");
            block
        };
        quorums.map(block).collect::<Vec<_>>().swap_remove(0)
    }
}

/// Encodes a group, with an unknown field in each group below it that is named `extended`.
fn encode_extended(mut group: ConfigGroup, extended: Option<&str>) -> Vec<u8> {
    let children = std::mem::take(&mut group.groups);
    let mut encoded = group.encode_to_vec();
    for (name, child) in children {
        let mut child = encode_extended(child, extended);
        if extended == Some(&name) {
            child.extend(varint(UNKNOWN, 1));
        }
        encoded.extend(element(
            2,
            &[element(1, name.as_bytes()), element(2, &child)].concat(),
        ));
    }
    encoded
}

/// Only signs.
struct NodeKeys<'a>(&'a SigningIdentity);

impl Keys for NodeKeys<'_> {
    fn sign(&self, message: &[u8]) -> Bytes {
        self.0.sign(message).into()
    }

    fn verify(&self, _: &MemberIdentity, _: &[u8], _: &[u8]) -> bool {
        unreachable!()
    }
}

impl Revalidate for NodeKeys<'_> {
    fn config_seq(&self) -> ConfigSeq {
        unreachable!()
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        unreachable!()
    }

    fn revalidate_config(&self, _: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        unreachable!()
    }
}

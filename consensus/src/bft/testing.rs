//! Members, keys and requests for the tests of this module.

use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use prost::Message;
use protos::wire::common::{
    self, Block, ChannelHeader, ConfigGroup, Header, HeaderType, Orderers, Payload, SignatureHeader,
};
use protos::wire::orderer::ConsensusType;
use protos::wire::orderer::smartbft::Options;
use protos::wire::smartbftprotos::{Proposal, Signature, ViewMetadata};
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope, block};

use crate::bft::options::BftConfig;
use crate::bft::proposal::{self, Decision, ExpectedBlock};
use crate::bft::signature::sign_block;
use crate::consenter::Members;
use crate::member::{Member, MemberIdentity};
use crate::support::{Keys, Revalidate, RevalidateError};
use crate::testing::vector;

/// Fake keys for the member with this id. A signature consists of the id and the message.
pub(super) struct TestKeys(pub(super) u64);

impl Keys for TestKeys {
    fn sign(&self, message: &[u8]) -> Bytes {
        [self.0.to_string().as_bytes(), message].concat().into()
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        signature == [signer.msp_id.as_bytes(), message].concat()
    }
}

impl Revalidate for TestKeys {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}

/// Like [`TestKeys`], but revalidation fails for normal envelopes.
pub(super) struct RejectingKeys {
    pub(super) id: u64,
    pub(super) is_in_maintenance: bool,
}

impl Keys for RejectingKeys {
    fn sign(&self, message: &[u8]) -> Bytes {
        TestKeys(self.id).sign(message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        TestKeys(self.id).verify(signer, message, signature)
    }
}

impl Revalidate for RejectingKeys {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        let reason = "rejected".to_owned();
        Err(RevalidateError { reason })
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }

    fn postpones(&self, _: &Envelope, _: crate::SubmissionKind) -> bool {
        self.is_in_maintenance
    }
}

/// Verifies like [`TestKeys`], but fails to sign.
pub(super) struct FailingHsm;

impl Keys for FailingHsm {
    fn sign(&self, _: &[u8]) -> Bytes {
        panic!("a core must not wait for the HSM")
    }

    fn try_sign(&self, _: &[u8]) -> Option<Bytes> {
        None
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        TestKeys(0).verify(signer, message, signature)
    }
}

impl Revalidate for FailingHsm {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, _: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        let reason = "HSM signing failed".to_owned();
        Err(RevalidateError { reason })
    }
}

/// Returns an initial channel config with the given members.
pub(crate) fn config(ids: impl IntoIterator<Item = u64>) -> BftConfig {
    let member = |id: u64| Member {
        id: ConsenterId(id),
        host: format!("o{id}"),
        port: 7050,
        client_tls_cert: Bytes::new(),
        server_tls_cert: Bytes::new(),
        identity: Some(MemberIdentity {
            msp_id: id.to_string(),
            certificate: Bytes::new(),
            tls_roots: Bytes::new(),
        }),
    };
    BftConfig {
        sequence: ConfigSeq(0),
        last_config: BlockNumber(0),
        members: ids.into_iter().map(member).collect(),
        own_id: None,
        batch_count_max: 10,
        batch_bytes_max: 10_240,
        batch_interval: Duration::from_millis(50),
        request_bytes_max: 10_240,
        pool_size: 400,
        forward_timeout: Duration::from_secs(2),
        complain_timeout: Duration::from_secs(20),
        remove_timeout: Duration::from_mins(3),
        resend_interval: Duration::from_secs(5),
        view_change_timeout: Duration::from_secs(20),
        heartbeat_timeout: Duration::from_mins(1),
        heartbeat_count: 10,
        collect_timeout: Duration::from_secs(1),
        syncs_on_start: false,
        speeds_up_view_change: false,
    }
}

pub(super) fn bft_four() -> Bundle {
    Bundle::from_block(&Block::decode(vector("blocks/bft-four.block")).unwrap()).unwrap()
}

/// Returns the config produced by applying `change` to the orderer group.
pub(super) fn changed(change: impl FnOnce(&mut ConfigGroup)) -> Bundle {
    let current = bft_four();
    let mut config = current.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    change(root.groups.get_mut("Orderer").unwrap());
    Bundle::new(current.channel_id().clone(), config).unwrap()
}

pub(super) fn with_consenters(change: impl FnOnce(&mut Orderers)) -> Bundle {
    changed(|orderer| {
        let value = orderer.values.get_mut("Orderers").unwrap();
        let mut consenters = Orderers::decode(value.value.clone()).unwrap();
        change(&mut consenters);
        value.value = consenters.encode_to_vec().into();
    })
}

pub(super) fn with_options(change: impl FnOnce(&mut Options)) -> Bundle {
    changed(|orderer| {
        let value = orderer.values.get_mut("ConsensusType").unwrap();
        let mut consensus = ConsensusType::decode(value.value.clone()).unwrap();
        let mut options = Options::decode(consensus.metadata.clone()).unwrap();
        change(&mut options);
        consensus.metadata = options.encode_to_vec().into();
        value.value = consensus.encode_to_vec().into();
    })
}

/// A block entry that carries `name`.
pub(super) fn entry(kind: HeaderType, name: &'static str) -> Bytes {
    let channel_header = ChannelHeader {
        r#type: kind.into(),
        ..ChannelHeader::default()
    };
    let signature_header = SignatureHeader {
        creator: Bytes::from_static(b"creator"),
        nonce: name.into(),
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data: Bytes::new(),
    };
    let envelope = common::Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::from_static(b"signature"),
    };
    envelope.encode_to_vec().into()
}

/// Returns the expected values for the block after `last`, which must be from view 0.
pub(super) fn next(last: &Proposal) -> ExpectedBlock {
    let header = block::read_header_bytes(&last.header).unwrap();
    let sequence = proposal::view_metadata(last).latest_sequence + 1;
    ExpectedBlock {
        number: BlockNumber(header.number).next(),
        previous_hash: block::header_hash(&header),
        last_config: BlockNumber(0),
        config_seq: ConfigSeq(0),
        metadata: ViewMetadata {
            latest_sequence: sequence,
            decisions_in_view: sequence - 1,
            ..ViewMetadata::default()
        },
        count_max: 10,
        bytes_max: 10_240,
    }
}

/// The genesis block.
pub(crate) fn genesis() -> Decision {
    let mut genesis = block::next(
        BlockNumber(0),
        &[0; 32],
        vec![entry(HeaderType::Config, "genesis")],
    );
    let slot = common::Metadata {
        value: block::orderer_metadata_value(BlockNumber(0), Bytes::new()),
        ..common::Metadata::default()
    };
    genesis.metadata.as_mut().unwrap().metadata[0] = slot.encode_to_vec().into();
    Decision::from_block(&genesis, ConfigSeq(0)).unwrap()
}

/// Returns the Raft config block after `last` that migrates the channel to BFT.
pub(super) fn raft_config(last: &Block) -> Block {
    let last = last.header.as_ref().unwrap();
    let number = BlockNumber(last.number).next();
    let entries = vec![entry(HeaderType::Config, "to BFT")];
    let mut built = block::next(number, &block::header_hash(last), entries);
    let slot = common::Metadata {
        value: block::orderer_metadata_value(number, Bytes::new()),
        signatures: vec![common::MetadataSignature {
            signature_header: Bytes::from_static(b"a node"),
            signature: Bytes::from_static(b"signature"),
            ..common::MetadataSignature::default()
        }],
    };
    built.metadata.as_mut().unwrap().metadata[0] = slot.encode_to_vec().into();
    built
}

/// Returns the decision after `last`, with one request and the signatures of `signers`.
pub(crate) fn decide(last: &Decision, request: &'static str, signers: &[u64]) -> Decision {
    let entries = vec![entry(HeaderType::EndorserTransaction, request)];
    let proposal = proposal::build(&next(&last.proposal), entries);
    let signatures = signers.iter().map(|id| sign(&proposal, *id)).collect();
    Decision { proposal, signatures }
}

/// Signs the proposal's block as member `id`.
pub(super) fn sign(proposal: &Proposal, id: u64) -> Signature {
    sign_block(proposal, ConsenterId(id), [7; 24], &TestKeys(id)).unwrap()
}

/// Returns `proposal` with other bytes for its view metadata, in both places.
pub(super) fn with_metadata(proposal: &Proposal, metadata: Bytes) -> Proposal {
    let mut decided = proposal::into_block(proposal, &[]).unwrap();
    let last_config = block::last_config(&decided).unwrap();
    let value = block::orderer_metadata_value(last_config, metadata);
    block::set_signatures(&mut decided, last_config, value, Vec::new());
    let config_seq = ConfigSeq(proposal.verification_sequence);
    Decision::from_block(&decided, config_seq).unwrap().proposal
}

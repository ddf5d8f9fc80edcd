//! Assembles a genesis block from member files.

use std::time::SystemTime;

use configtx::Bundle;
use configtx::genesis::{Consensus, NONCE_BYTES, Organization, genesis_block};
use identity::Certificate;
use protos::ChannelId;
use protos::wire::common::{Block, Consenter};
use protos::wire::etcdraft;

use super::{
    BatchSpec, ConsensusKind, Member, MemberError, bft_options, default_profile, orderer_org_policies,
    review, tune_for_long_links,
};
use crate::config_edit::organisation::Part;

/// The endpoint of the channel that validates a member without nodes. It is never dialled.
const PLACEHOLDER_ENDPOINT: &str = "localhost:7050";

/// Returns the genesis block of a Raft or BFT channel. The bytes depend only on the arguments, and not on the order of
/// `members`, so every member can verify a block by assembling it again.
pub fn assemble(
    channel: &ChannelId,
    kind: ConsensusKind,
    batch: BatchSpec,
    members: &[Member],
) -> Result<Block, MemberError> {
    assemble_with(channel, kind, batch, members, |member| {
        member.organization(Part::Orderer)
    })
}

/// Returns the block whose orderer groups let every member write. A saved genesis block can have this form.
pub fn assemble_with_wide_writers(
    channel: &ChannelId,
    kind: ConsensusKind,
    batch: BatchSpec,
    members: &[Member],
) -> Result<Block, MemberError> {
    assemble_with(channel, kind, batch, members, |member| Organization {
        policies: orderer_org_policies(&member.msp_id, None),
        ..member.organization(Part::Orderer)
    })
}

fn assemble_with(
    channel: &ChannelId,
    kind: ConsensusKind,
    batch: BatchSpec,
    members: &[Member],
    orderer_group: fn(&Member) -> Organization,
) -> Result<Block, MemberError> {
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by(|one, other| one.msp_id.cmp(&other.msp_id));
    for (index, member) in members.iter().enumerate() {
        let config = member.validate()?;
        for other in &members[..index] {
            other.check_distinct(&config).map_err(|error| {
                MemberError::new(format!(
                    "{} conflicts with {}: {error}",
                    other.msp_id, member.msp_id
                ))
            })?;
        }
    }
    let operators = members.iter().filter(|member| !member.nodes.is_empty());
    let orderers: Vec<_> = operators.map(|member| orderer_group(member)).collect();
    if orderers.is_empty() {
        return Err(MemberError::new("no member has a node"));
    }
    let consensus = consensus(kind, &members)?;
    reviewed_block(channel.as_str(), consensus, batch, orderers, &members)
}

/// Returns the config of a channel that has only `member`.
pub(super) fn config_of(member: &Member) -> Result<Bundle, MemberError> {
    let mut orderer = member.organization(Part::Orderer);
    let consensus = if member.nodes.is_empty() {
        orderer.endpoints.push(PLACEHOLDER_ENDPOINT.to_owned());
        Consensus::Solo
    } else {
        consensus(ConsensusKind::Etcdraft, &[member])?
    };
    let batch = BatchSpec::default();
    let block = reviewed_block("member", consensus, batch, vec![orderer], &[member])?;
    Bundle::from_block(&block).map_err(MemberError::new)
}

fn reviewed_block(
    channel: &str,
    consensus: Consensus,
    batch: BatchSpec,
    orderers: Vec<Organization>,
    members: &[&Member],
) -> Result<Block, MemberError> {
    let applications = members
        .iter()
        .map(|member| member.organization(Part::Application));
    let mut profile = default_profile(consensus, batch, orderers, applications.collect());
    tune_for_long_links(&mut profile.orderer);
    // Clocks differ between members, so the block has the date of the newest certificate.
    let mut time = SystemTime::UNIX_EPOCH;
    for member in members {
        time = member
            .certificates()?
            .iter()
            .map(Certificate::valid_from)
            .fold(time, Ord::max);
    }
    let block = genesis_block(&profile, channel, [0; NONCE_BYTES], time).map_err(MemberError::new)?;
    let review = review(&profile, channel, &block);
    match review.warnings.first().or(review.errors.first()) {
        Some(mistake) => Err(MemberError::new(mistake)),
        None => Ok(block),
    }
}

fn consensus(kind: ConsensusKind, members: &[&Member]) -> Result<Consensus, MemberError> {
    let nodes = members
        .iter()
        .flat_map(|member| member.nodes.iter().map(move |node| (member, node)));
    let consenters = (1..).zip(nodes).map(|(id, (member, node))| Consenter {
        id,
        host: node.address.host().to_owned(),
        port: node.address.port().into(),
        msp_id: member.msp_id.clone(),
        identity: node.enrolment_certificate.clone().into(),
        client_tls_cert: node.tls_certificate.clone().into(),
        server_tls_cert: node.tls_certificate.clone().into(),
    });
    match kind {
        ConsensusKind::Etcdraft => Ok(Consensus::Etcdraft(etcdraft::ConfigMetadata {
            consenters: consenters.map(raft_entry).collect(),
            options: None,
        })),
        ConsensusKind::Bft => Ok(Consensus::Bft {
            consenters: consenters.collect(),
            options: Some(Box::new(bft_options())),
        }),
        ConsensusKind::Solo | ConsensusKind::Other(_) => {
            Err(MemberError::new("a consortium needs Raft or BFT"))
        }
    }
}

fn raft_entry(entry: Consenter) -> etcdraft::Consenter {
    etcdraft::Consenter {
        host: entry.host,
        port: entry.port,
        client_tls_cert: entry.client_tls_cert,
        server_tls_cert: entry.server_tls_cert,
    }
}

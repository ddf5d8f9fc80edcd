//! Conversion of a channel's blocks from proposals to ledger blocks and back.

use consensus::bft::proposal::{self, CheckedProposal, Decision, ExpectedBlock};
use consensus::bft::signature::{check_block_signature, distinct_valid, sign_block};
use prost::Message;
use protos::block::{header_hash, read_header_bytes};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::{Proposal, Signature, ViewMetadata};
use protos::{BlockNumber, ConfigSeq, ConsenterId};
use serde::Deserialize;
use serde_json::Value;

use super::members::{self, Signatures};
use super::{DigestCase, Identity, ProposalCase};
use crate::findings::Findings;
use crate::vectors::{Hex, parse};

#[derive(Deserialize)]
struct Chain {
    genesis: Genesis,
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Genesis {
    block: Hex,
    last_decision: DigestCase,
}

/// One block, with the config sequences before and after it.
#[derive(Deserialize)]
struct Step {
    block: Hex,
    config_sequence: u64,
    config_sequence_after: u64,
    last_config: u64,
    previous_header: Hex,
    pool: Vec<Hex>,
    proposal: ProposalCase,
    digest: String,
    requests: Vec<Identity>,
    commit_signatures: Vec<CommitSignature>,
}

#[derive(Deserialize)]
struct CommitSignature {
    signer: u64,
    value: Hex,
    msg: Hex,
    signed_bytes: Hex,
}

pub(super) fn check(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    let chain: Chain = parse(cases)?;
    let genesis = Block::decode(chain.genesis.block.0).map_err(|error| error.to_string())?;
    let decision = Decision::from_block(&genesis, ConfigSeq(0)).map_err(|error| error.to_string())?;
    let expected = chain.genesis.last_decision;
    same_proposal(
        "genesis",
        &expected.proposal.proposal(),
        &decision.proposal,
        findings,
    );
    findings.equal(
        "genesis digest",
        &expected.digest,
        &proposal::digest(&decision.proposal),
    );
    for step in &chain.steps {
        step.check_proposal(findings)?;
        step.check_signatures(findings);
        step.check_block(findings)?;
    }
    Ok(())
}

impl Step {
    fn expected(&self) -> Result<ExpectedBlock, String> {
        let previous = read_header_bytes(&self.previous_header.0).ok_or("previous header does not read")?;
        let metadata = ViewMetadata::decode(self.proposal.metadata.0.clone());
        Ok(ExpectedBlock {
            number: BlockNumber(previous.number).next(),
            previous_hash: header_hash(&previous),
            last_config: BlockNumber(self.last_config),
            config_seq: ConfigSeq(self.config_sequence),
            metadata: metadata.map_err(|error| error.to_string())?,
            count_max: 10,
            bytes_max: 10_240,
        })
    }

    fn check_proposal(&self, findings: &mut Findings) -> Result<(), String> {
        let (expected, proposal) = (self.expected()?, self.proposal.proposal());
        let taken = self.pool.iter().take(self.requests.len());
        let built = proposal::build(&expected, taken.map(|entry| entry.0.clone()).collect());
        same_proposal("proposal", &proposal, &built, findings);
        findings.equal("digest", &self.digest, &proposal::digest(&proposal));

        let checked = proposal::check(&proposal, &expected).map_err(|error| error.to_string())?;
        let CheckedProposal {
            requests,
            entries,
            is_config,
        } = checked;
        findings.equal("requests", &self.requests.len(), &requests.len());
        for (identity, entry) in self.requests.iter().zip(&entries) {
            identity.check("request", entry, findings);
        }
        let changes_config = self.config_sequence != self.config_sequence_after;
        findings.equal("is config", &changes_config, &is_config);
        Ok(())
    }

    fn signatures(&self) -> Vec<Signature> {
        let signatures = self.commit_signatures.iter().map(|signature| Signature {
            signer: signature.signer,
            value: signature.value.0.clone(),
            msg: signature.msg.0.clone(),
        });
        signatures.collect()
    }

    fn check_signatures(&self, findings: &mut Findings) {
        let (config, proposal) = (members::config(1..=4), self.proposal.proposal());
        let keys = Signatures(|member: &str, message: &[u8], value: &[u8]| {
            self.commit_signatures.iter().any(|known| {
                known.signer.to_string() == member
                    && known.signed_bytes.0 == message
                    && known.value.0 == value
            })
        });
        for (known, signature) in self.commit_signatures.iter().zip(self.signatures()) {
            let signer = ConsenterId(known.signer);
            let verdict = check_block_signature(&signature, signer, &proposal, &config, &keys);
            findings.verdict("signature", true, &verdict);
            // The nonce follows three element headers, the member ID and its own header.
            let nonce = known.msg.0[8..32].try_into().unwrap_or_default();
            let made = sign_block(&proposal, signer, nonce, &keys).expect("a signature");
            findings.hex("signed bytes", &hex::encode(&known.signed_bytes.0), made.value);
            findings.hex("signature's message", &hex::encode(&known.msg.0), made.msg);
        }
        let decision = Decision {
            proposal,
            signatures: self.signatures(),
        };
        findings.equal("signers", &3, &distinct_valid(&decision, &config, &keys));
    }

    fn check_block(&self, findings: &mut Findings) -> Result<(), String> {
        let (proposal, signatures) = (self.proposal.proposal(), self.signatures());
        let block = proposal::into_block(&proposal, &signatures).map_err(|error| error.to_string())?;
        findings.hex("block", &hex::encode(&self.block.0), block.encode_to_vec());
        let decision = Decision::from_block(&block, ConfigSeq(self.config_sequence_after));
        let decision = decision.map_err(|error| error.to_string())?;
        same_proposal("last decision", &proposal, &decision.proposal, findings);
        findings.equal("same signatures", &true, &(decision.signatures == signatures));
        Ok(())
    }
}

fn same_proposal(what: &str, expected: &Proposal, found: &Proposal, findings: &mut Findings) {
    for (field, expected, found) in [
        ("header", &expected.header, &found.header),
        ("payload", &expected.payload, &found.payload),
        ("metadata", &expected.metadata, &found.metadata),
    ] {
        findings.hex(&format!("{what}: {field}"), &hex::encode(expected), found);
    }
    findings.equal(
        &format!("{what}: verification sequence"),
        &expected.verification_sequence,
        &found.verification_sequence,
    );
}

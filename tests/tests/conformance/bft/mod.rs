//! Checks the BFT consenter's encodings and pure rules (`docs/spec/bft.md`).

mod blocks;
mod evidence;
mod members;
mod messages;

use bytes::Bytes;
use consensus::bft::{RequestId, RequestInfo, proposal};
use protos::ConsenterId;
use protos::wire::smartbftprotos::Proposal;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::findings::Findings;
use crate::vectors::{Folder, Hex, Named, parse};

/// Checks all cases in a file.
type Check = fn(&Value, &mut Findings) -> Result<(), String>;

const FILES: [(&str, Check); 9] = [
    ("quorum", quorum),
    ("leader", leader),
    ("messages", messages::check),
    ("proposal_digest", proposal_digest),
    ("request_ids", request_ids),
    ("blocks", blocks::check),
    ("in_flight", evidence::in_flight),
    ("view_data", evidence::view_data),
    ("new_view", evidence::new_view),
];

/// Lists one test per file.
pub(crate) fn list(folder: &Folder, kind: &str) -> Result<Vec<Named>, String> {
    let case = |(name, _): &(&str, Check)| {
        let cases: Value = folder.json(&format!("{kind}/{name}.json"))?;
        Ok(((*name).to_owned(), json!({ "file": name, "cases": cases })))
    };
    FILES.iter().map(case).collect()
}

pub(crate) fn check(_: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let file = FILES.iter().find(|(name, _)| case["file"] == *name);
    let (_, check) = file.ok_or("no check for this file")?;
    check(&case["cases"], findings)
}

fn quorum(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    for (members, faulty, quorum) in parse::<Vec<(u64, usize, usize)>>(cases)? {
        let config = members::config(1..=members);
        findings.equal(&format!("f of {members}"), &faulty, &config.faulty_max());
        findings.equal(&format!("q of {members}"), &quorum, &config.quorum());
    }
    Ok(())
}

#[derive(Deserialize)]
struct Leaders {
    ids: Vec<u64>,
    /// Pairs of a view and its leader.
    leaders: Vec<(u64, u64)>,
}

fn leader(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    for case in parse::<Vec<Leaders>>(cases)? {
        let config = members::config(case.ids.clone());
        for (view, leader) in case.leaders {
            let what = format!("view {view} of {:?}", case.ids);
            findings.equal(&what, &ConsenterId(leader), &config.leader(view));
        }
    }
    Ok(())
}

#[derive(Deserialize)]
struct ProposalCase {
    header: Hex,
    payload: Hex,
    metadata: Hex,
    verification_sequence: u64,
}

impl ProposalCase {
    fn proposal(&self) -> Proposal {
        Proposal {
            header: self.header.0.clone(),
            payload: self.payload.0.clone(),
            metadata: self.metadata.0.clone(),
            verification_sequence: self.verification_sequence,
        }
    }
}

#[derive(Deserialize)]
struct DigestCase {
    #[serde(flatten)]
    proposal: ProposalCase,
    digest: String,
}

fn proposal_digest(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    for (index, case) in parse::<Vec<DigestCase>>(cases)?.into_iter().enumerate() {
        let digest = proposal::digest(&case.proposal.proposal());
        findings.equal(&format!("digest {index}"), &case.digest, &digest);
    }
    Ok(())
}

#[derive(Deserialize)]
struct RequestCase {
    case: String,
    envelope: Hex,
    #[serde(flatten)]
    identity: Identity,
}

/// Both fields are empty for an envelope that cannot be read.
#[derive(Deserialize)]
struct Identity {
    client: String,
    id: String,
}

impl Identity {
    /// Checks that this is the identity of the request in `entry`.
    fn check(&self, what: &str, entry: &Bytes, findings: &mut Findings) {
        let found = RequestInfo(entry.clone()).to_string();
        findings.equal(what, &format!("{}:{}", self.client, self.id), &found);
        let client = RequestId::from_entry(entry).map(|request| hex::encode(request.client));
        findings.equal(what, &self.client, &client.unwrap_or_default());
    }
}

fn request_ids(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    for case in parse::<Vec<RequestCase>>(cases)? {
        case.identity.check(&case.case, &case.envelope.0, findings);
    }
    Ok(())
}

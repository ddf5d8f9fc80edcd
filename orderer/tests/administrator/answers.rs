//! The answers of nodes and clients about the correct organisations: their members, consenters and endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use configtx::Bundle;
use consensus::Member;
use identity::SigningIdentity;
use orderer::api::deliver::access::Access;
use orderer::api::deliver::request::SeekRequest;
use orderer::cluster::catchup::endpoints;
use orderer::processor::{self, Rules};
use protos::envelope::Opened;
use protos::wire::orderer::SeekInfo;

use crate::consortium::{CHANNEL, Consortium, Layout, transaction};
use crate::testing;

/// The endpoints that a Raft node reads from one organisation (`docs/spec/limits.md`).
const RAFT_SOURCES_MAX: usize = 32;

/// Asserts that valid members can write and read and are named as signers, and that no forgery can or is.
pub(crate) fn check_identities(consortium: &Consortium, rules: &Arc<Rules>) {
    for org in &consortium.correct {
        for (name, member) in [("user", &org.user), ("node", &org.nodes[0].identity)] {
            let expected = (true, true, Some(org.msp_id.clone()));
            assert_eq!(treatment(member, rules), expected, "{name} of {}", org.msp_id);
        }
    }
    for (name, forgery) in &consortium.forgeries {
        assert_eq!(treatment(forgery, rules), (false, false, None), "{name}");
    }
}

/// Returns whether `creator` may write and read, and the organisation that readers name as its transaction's signer.
fn treatment(creator: &SigningIdentity, rules: &Arc<Rules>) -> (bool, bool, Option<String>) {
    let (now, envelope) = (SystemTime::now(), transaction(creator));
    let written = processor::process(envelope.clone(), |_| Some(Arc::clone(rules)), now);
    let seek = SeekRequest::parse(testing::seek(creator, CHANNEL, &SeekInfo::default())).unwrap();
    let read = Access::new(&seek, false).check(&seek, rules, now);
    let signer = sdk::verify::envelope_signer(&Opened::open(envelope).unwrap(), rules.bundle());
    let named = signer.ok().map(|signer| signer.msp_id().to_owned());
    (written.is_ok(), read.is_ok(), named)
}

/// Asserts that each correct consenter has the same roster entry, endpoint and CAs as in `genesis`.
pub(crate) fn check_consenters(consortium: &Consortium, genesis: &Bundle, config: &Bundle) {
    for host in consortium.correct_hosts() {
        let found = describe_consenter(config, host);
        for (question, expected) in describe_consenter(genesis, host) {
            assert!(
                found[question] == expected,
                "the {question} of {host} has changed"
            );
        }
    }
}

fn describe_consenter(config: &Bundle, host: &str) -> BTreeMap<&'static str, String> {
    let roster = config.roster();
    let entry = roster
        .entries()
        .iter()
        .find(|entry| entry.consenter.host == host)
        .unwrap();
    let address = entry.address.as_ref().unwrap();
    let signer = entry
        .signer
        .as_ref()
        .map(|signer| (signer.msp_id(), signer.certificate().der()));
    let mut for_clients = roster.endpoints(&[]);
    for_clients.retain(|endpoint| endpoint.address.is_same(address));
    let mut for_nodes = endpoints::endpoints(config);
    for_nodes.retain(|endpoint| endpoint.address.to_string() == address.to_string());
    let mut answers = BTreeMap::from([
        (
            "roster entry",
            format!("{:?}", (&entry.consenter, &entry.endpoint)),
        ),
        ("block signer", format!("{signer:?}")),
        ("number of client endpoints", for_clients.len().to_string()),
        ("number of catch-up sources", for_nodes.len().to_string()),
    ]);
    // A Raft consenter names no organisation, so any organisation may add CAs for its address.
    if config.orderer().is_bft() {
        let member = Member::listed(config)
            .into_iter()
            .find(|member| member.host == host);
        answers.insert("cluster identity", format!("{member:?}"));
        answers.insert("owner of the client endpoint", format!("{for_clients:?}"));
        answers.insert("CA list of the catch-up source", format!("{for_nodes:?}"));
    }
    answers
}

/// Asserts that the faulty organisation has gained no votes, holders of blocks, or sources that nodes must try.
pub(crate) fn check_counts(consortium: &Consortium, layout: Layout, config: &Bundle) {
    let correct = consortium.correct_hosts().len();
    let consenters = correct + layout.faulty_consenters();
    assert_eq!(config.roster().entries().len(), consenters);
    let (votes_max, sources_max) = if layout.is_bft {
        (consenters, consenters)
    } else {
        let equal_share = consenters.div_ceil(config.orderer().organizations.len());
        (correct + equal_share, correct + RAFT_SOURCES_MAX)
    };
    let votes = config.roster().endpoints(&[]).len();
    assert!(
        votes <= votes_max,
        "clients count {votes} endpoints, not at most {votes_max}"
    );
    let sources = endpoints::endpoints(config).len();
    assert!(
        sources <= sources_max,
        "nodes use {sources} endpoints, not at most {sources_max}"
    );
}

//! Fuzzes the envelopes passed to Broadcast and to BFT proposal validation, and Deliver's seek requests.

use std::sync::{Arc, LazyLock, OnceLock};

use bytes::Bytes;
use consensus::bft::RequestId;
use identity::BatchVerifier;
use ledger::Cursor;
use orderer::processor::{self, Rules};
use prost::Message;
use protos::envelope::{EntryError, Opened, check_entry, header_type};
use protos::wire::orderer::{SeekInfo, SeekPosition, SeekSpecified, seek_position};
use protos::{Envelope, Height, wire};

use crate::{Input, Step, accepted, select, vectors};

/// An envelope that its creator signs after the mutation.
const SIGNED: u64 = 0;
const UNCHANGED: u64 = 1;
const SEEK: u64 = 2;

/// The genesis block of each variant, and the directory of its seeds.
const CHANNELS: [(&str, &str); 4] = [
    ("ecdsa/blocks/raft-three.block", "ecdsa/envelopes"),
    ("ecdsa/blocks/bft-four.block", "ecdsa/envelopes"),
    ("ed25519/blocks/raft-one-crl.block", "ed25519/envelopes"),
    ("idemix/genesis.block", "idemix"),
];
static RULES: [OnceLock<Arc<Rules>>; 4] = [const { OnceLock::new() }; 4];
static SIGNATURES: LazyLock<BatchVerifier> = LazyLock::new(BatchVerifier::default);

pub fn run(input: &Input) {
    let genesis = select(&CHANNELS, input.variant).0;
    let rules = select(&RULES, input.variant).get_or_init(|| vectors::rules(genesis));
    for step in &input.steps {
        match step.kind {
            SIGNED => receive(&signed(&step.data).unwrap_or(step.data.clone()), rules),
            UNCHANGED => receive(&step.data, rules),
            _ => seek(&step.data, Height(step.number)),
        }
    }
}

fn signed(received: &Bytes) -> Option<Bytes> {
    let Opened {
        payload,
        signature_header,
        ..
    } = Opened::open(received.clone()).ok()?;
    let signature = vectors::sign_as_creator(&signature_header, &payload)?;
    Some(
        wire::common::Envelope { payload, signature }
            .encode_to_vec()
            .into(),
    )
}

fn receive(received: &Bytes, rules: &Arc<Rules>) {
    let verdict = processor::process(received.clone(), |_| Some(Arc::clone(rules)), vectors::now());
    if let Some(verdict) = accepted(verdict) {
        assert_eq!(check_entry(verdict.envelope().entry()), Ok(()));
    }
    let Some(envelope) = accepted(Envelope::from_received(received.clone())) else {
        return;
    };
    let entry = envelope.entry();
    assert_eq!(Envelope::from_received(entry.clone()).as_ref(), Ok(&envelope));
    assert_ne!(check_entry(entry), Err(EntryError::NotCanonical));
    assert_eq!(RequestId::from_entry(entry), RequestId::from_entry(received));
    if let Ok(opened) = Opened::open(entry.clone()) {
        assert_eq!(header_type(entry), Some(opened.channel_header.r#type));
        if let Ok(decoded) = wire::common::Envelope::decode(received.clone()) {
            assert_eq!(
                (decoded.payload, decoded.signature),
                (opened.payload, opened.signature)
            );
        }
    }
    accepted(rules.check_entries(std::slice::from_ref(entry), &SIGNATURES));
}

fn seek(request: &Bytes, height: Height) {
    let cursor = SeekInfo::decode(request.clone()).map(|seek| Cursor::new(&seek, height));
    if let Ok(Ok(mut cursor)) = cursor {
        for _ in 0..4 {
            let _ = cursor.step(height);
        }
    }
}

pub fn seeds() -> Vec<Input> {
    let mut seeds = Vec::new();
    for (variant, (_, folder)) in CHANNELS.iter().enumerate() {
        let envelopes = vectors::files(folder, ".pb").into_iter().map(vectors::read);
        let steps =
            envelopes.flat_map(|bytes| [SIGNED, UNCHANGED].map(|kind| Step::new(kind, bytes.clone())));
        seeds.extend(steps.map(|step| Input::new(variant, [step])));
    }
    let [start, stop] = [1, 3].map(|number| {
        let r#type = Some(seek_position::Type::Specified(SeekSpecified { number }));
        Some(SeekPosition { r#type })
    });
    let seek = SeekInfo {
        start,
        stop,
        ..SeekInfo::default()
    };
    seeds.push(Input::new(0, [Step::new(SEEK, seek.encode_to_vec()).number(3)]));
    seeds
}

//! Bounds the signature verifications and parsed certificates (`docs/spec/limits.md`).

use std::collections::HashSet;
use std::convert::Infallible;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::update::Signatures;
use configtx::{Bundle, intake};
use identity::Msp;
use identity::work::measure;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::Block;

/// The limit on an organisation's validation cost, in which each verification of a certificate counts at least twice.
/// Intake verifies a certificate up to five times, and a list twice.
const INTAKE_VERIFICATIONS_MAX: u64 = 3 * 4096;
/// The smallest certificate or revocation list in PEM is larger.
const ENTRY_BYTES_MIN: u64 = 200;

/// Reads a config block as a restarted node does.
pub(crate) fn read(block: &Block, faulty: &str) -> Bundle {
    let (config, work) = measure(|| Bundle::from_block(block).unwrap());
    let encoded = config.config().encode_to_vec();
    let entries = encoded.windows(10).filter(|text| text == b"-----BEGIN").count() as u64;
    let cas = config.msps().msp(faulty).into_iter().flat_map(Msp::all_cas);
    let keys = cas
        .map(|ca| ca.public_key().as_bytes())
        .collect::<HashSet<_>>()
        .len() as u64;
    assert!(
        work.verifications <= 2 * entries * (keys + 1) && work.certificates <= 2 * entries,
        "reading {entries} certificates and lists with {keys} CA keys takes {work:?}"
    );
    config
}

/// Validates an update as intake does, whether or not it is accepted.
pub(crate) fn check_intake(current: &Bundle, update: &Bytes) {
    let data = Opened::open(update.clone()).unwrap().data;
    let entries = (data.len() + current.config().encoded_len()) as u64 / ENTRY_BYTES_MIN;
    let node = |_: &Bundle| Ok::<_, Infallible>(());
    let (_, work) = measure(|| intake::verdict(current, data, Signatures::Required, SystemTime::now(), node));
    assert!(
        work.verifications <= INTAKE_VERIFICATIONS_MAX && work.certificates <= 8 * entries,
        "intake of an update of {} bytes takes {work:?}",
        update.len()
    );
}

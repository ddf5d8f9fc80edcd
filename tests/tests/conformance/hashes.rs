//! Header encodings and hashes, data hashes and well-formedness, transaction ids (`docs/spec/rules.md` §1, §3).

use protos::wire::common::{BlockData, BlockHeader};
use protos::{TxId, block};
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Base64, Folder, Hex, Named, named, parse};

#[derive(Deserialize)]
struct File {
    #[serde(default)]
    headers: Vec<Value>,
    #[serde(default)]
    block_data: Vec<Value>,
    #[serde(default)]
    tx_ids: Vec<Value>,
}

/// Untagged, because the cases have no common discriminator field.
#[derive(Deserialize)]
#[serde(untagged)]
enum Case {
    Header(HeaderCase),
    Data(DataCase),
    Transaction(TransactionCase),
}

#[derive(Deserialize)]
struct HeaderCase {
    /// A decimal string, because the value may exceed the safe range of JSON numbers.
    number: String,
    previous_hash_hex: Hex,
    data_hash_hex: Hex,
    der_hex: String,
    hash_hex: String,
}

#[derive(Deserialize)]
struct DataCase {
    data_b64: Vec<Base64>,
    raw_hash_hex: String,
    well_formed: bool,
}

#[derive(Deserialize)]
struct TransactionCase {
    nonce_hex: Hex,
    creator_b64: Base64,
    tx_id: String,
}

/// Returns the cases from all three lists in `hashes/cases.json`.
pub(crate) fn list(folder: &Folder, kind: &str) -> Result<Vec<Named>, String> {
    let file: File = folder.json(&format!("{kind}/cases.json"))?;
    let lists = [
        ("header", file.headers),
        ("data", file.block_data),
        ("tx", file.tx_ids),
    ];
    let cases = lists.into_iter().flat_map(|(list, cases)| {
        let cases = named(cases).into_iter();
        cases.map(move |(id, case)| (format!("{list} {id}"), case))
    });
    Ok(cases.collect())
}

pub(crate) fn check(_: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    match parse(case)? {
        Case::Header(case) => header(case, findings)?,
        Case::Data(case) => data(case, findings),
        Case::Transaction(case) => transaction(&case, findings),
    }
    Ok(())
}

fn header(case: HeaderCase, findings: &mut Findings) -> Result<(), String> {
    let header = BlockHeader {
        number: case
            .number
            .parse()
            .map_err(|error| format!("number {}: {error}", case.number))?,
        previous_hash: case.previous_hash_hex.0,
        data_hash: case.data_hash_hex.0,
    };
    findings.hex("DER", &case.der_hex, block::header_bytes(&header));
    findings.hex("hash", &case.hash_hex, block::header_hash(&header));
    Ok(())
}

fn data(case: DataCase, findings: &mut Findings) {
    let data = BlockData {
        data: case.data_b64.into_iter().map(|entry| entry.0).collect(),
    };
    findings.hex("data hash", &case.raw_hash_hex, block::block_data_hash(&data));
    findings.verdict("well-formed", case.well_formed, &block::check_well_formed(&data));
}

fn transaction(case: &TransactionCase, findings: &mut Findings) {
    let got = TxId::compute(&case.nonce_hex.0, &case.creator_b64.0);
    findings.equal("tx id", &case.tx_id, &got.to_string());
}

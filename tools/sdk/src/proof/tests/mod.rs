mod cases;
mod keys;
mod readers;
mod times;
mod updates;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use node_api::statement::Statement;
use prost::Message as _;
use protos::block::{Hash, check_well_formed};
use protos::limits::fields;
use protos::wire::common::BlockData;
use serde_json::{Value, json};

use super::format::ProofFile;
use super::{ProofError, verify};

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors")
}

fn vector(name: &str) -> PathBuf {
    vectors().join(format!("proofs/{name}.proof"))
}

/// Returns the hash of the first config, which is the genesis block in version 1.
fn genesis(file: &ProofFile) -> Hash {
    file.configs[0].hash()
}

/// Returns the entry of `cases.json` for a proof.
fn verdict(name: &str, proof: &[u8]) -> Value {
    let genesis = genesis(&ProofFile::read(proof).unwrap());
    let proven = verify(proof, &genesis).ok().map(|proven| {
        json!({
            "channel": proven.channel,
            "block": proven.block,
            "index": proven.index,
            "tx_id": proven.tx_id.to_string(),
            "signer": proven.signer.msp_id,
            "data": hex::encode(proven.data),
            "orderers": proven.orderers.iter().map(|orderer| &orderer.msp_id).collect::<Vec<_>>(),
            "is_bft": proven.is_bft,
            "config_block": proven.config_block,
            "config_hash": hex::encode(proven.config_hash),
            "discloses_block": proven.discloses_block,
            "lacks_orderer_role": proven.lacks_orderer_role,
            "time": proven.time.map(|time| time.duration_since(UNIX_EPOCH).unwrap().as_secs()),
            "ordered_no_later_than": proven.ordered_no_later_than.map(times::millis),
            "is_time_bft": proven.is_time_bft,
        })
    });
    json!({"name": name, "genesis": hex::encode(genesis), "proven": proven})
}

fn forged() -> impl Iterator<Item = (&'static str, ProofFile, &'static str)> {
    cases::forged()
        .into_iter()
        .chain(updates::forged())
        .chain(keys::forged())
        .chain(times::forged())
}

#[test]
fn stored_vectors_keep_their_verdicts() {
    let listing = vectors().join("proofs/cases.json");
    let forged = forged().map(|(name, file, _)| (name, file));
    let may_add = std::env::var_os("ORDAIN_ADD_VECTORS").is_some();
    let mut verdicts = Vec::new();
    let by_keys = keys::valid().into_iter().map(|(name, file, _)| (name, file));
    let valid = cases::valid().into_iter().chain(updates::valid()).chain(by_keys);
    let valid = valid.chain(times::valid());
    for (name, file) in valid.chain(forged) {
        if may_add && !vector(name).exists() {
            fs::write(vector(name), file.to_bytes()).unwrap();
        }
        verdicts.push(verdict(name, &fs::read(vector(name)).unwrap()));
    }
    if may_add {
        fs::write(&listing, format!("{:#}\n", json!(verdicts))).unwrap();
    }
    let stored: Vec<Value> = serde_json::from_slice(&fs::read(listing).unwrap()).unwrap();
    assert_eq!(verdicts, stored);
}

/// `docs/spec/rules.md` §1.
#[test]
fn config_entries_are_exempt_only_from_the_signature() {
    let cases = fs::read(vectors().join("entries/cases.json")).unwrap();
    for case in serde_json::from_slice::<Vec<Value>>(&cases).unwrap() {
        let entries = case["entries"].as_array().unwrap().iter();
        let data = entries.map(|entry| hex::decode(entry.as_str().unwrap()).unwrap().into());
        let verdict = check_well_formed(&BlockData { data: data.collect() });
        assert_eq!(verdict.is_ok(), case["well_formed"], "{}", case["what"]);
    }
}

#[test]
fn each_forgery_is_rejected_for_its_own_reason() {
    for (name, file, reason) in forged() {
        let error = verify(&file.to_bytes(), &genesis(&file)).expect_err(name);
        assert!(error.to_string().contains(reason), "{name}: {error}");
    }
}

/// Returns copies of the message at `path`, each with one field added, removed, repeated or changed.
fn alterations(message: &[u8], path: &[u32]) -> Vec<(Vec<u32>, Vec<u8>)> {
    let fields: Vec<_> = fields(message).map(Result::unwrap).collect();
    let encoded: Vec<_> = fields.iter().map(|field| field.encoded).collect();
    let splice =
        |from: usize, to: usize, new: &[u8]| [&encoded[..from], &[new], &encoded[to..]].concat().concat();
    let mut altered = Vec::new();
    for number in 1..=8_u8 {
        let at = fields.partition_point(|field| field.number < u32::from(number));
        for added in [
            &[number << 3, 1][..],
            &[number << 3 | 2, 0],
            &[number << 3 | 2, 1, 1],
        ] {
            altered.push(([path, &[number.into()]].concat(), splice(at, at, added)));
        }
    }
    for (at, field) in fields.iter().enumerate() {
        let path = [path, &[field.number]].concat();
        let mut replacements = vec![Vec::new(), field.encoded.repeat(2)];
        let wrap = |content: Vec<u8>| {
            let mut encoded = Vec::new();
            prost::encoding::bytes::encode(field.number, &content, &mut encoded);
            encoded
        };
        match (field.content, &path[..]) {
            (None, _) => {
                replacements.push([&[field.encoded[0], field.encoded[1] + 1], &field.encoded[2..]].concat());
            }
            (Some(content), [1 | 5 | 6] | [1 | 6, 2]) => {
                let inner = alterations(content, &path).into_iter();
                altered.extend(inner.map(|(path, content)| (path, splice(at, at + 1, &wrap(content)))));
            }
            (Some(content), _) => replacements.extend(changed_bytes(content).into_iter().map(wrap)),
        }
        altered.extend(
            replacements
                .iter()
                .map(|new| (path.clone(), splice(at, at + 1, new))),
        );
    }
    altered
}

fn changed_bytes(content: &[u8]) -> Vec<Vec<u8>> {
    let last = content.len() - 1;
    let flipped =
        [0, last / 2, last].map(|at| [&content[..at], &[content[at] ^ 1], &content[at + 1..]].concat());
    // The suffix is an unknown field, which decoders skip.
    let resized = [content[..last].to_vec(), [content, b"\x78\x01"].concat()];
    flipped.into_iter().chain(resized).collect()
}

#[test]
fn every_altered_field_is_rejected() {
    for (name, file) in cases::valid()
        .into_iter()
        .chain(times::valid().into_iter().take(1))
    {
        let (body, genesis) = (file.encode_to_vec(), genesis(&file));
        let check = |magic: &[u8], body: &[u8]| verify(&[magic, body].concat(), &genesis);
        check(file.magic(), &body).expect(name);
        let untrusted = verify(&file.to_bytes(), &[0; 32]).unwrap_err();
        assert!(matches!(
            untrusted,
            ProofError::OtherGenesis | ProofError::OtherStart { .. }
        ));
        let mut other_version = file.magic().to_vec();
        other_version["ordain proof ".len()] ^= b'1' ^ b'2';
        for magic in changed_bytes(file.magic()).into_iter().chain([other_version]) {
            assert_eq!(check(&magic, &body), Err(ProofError::Malformed));
        }
        for (path, altered) in alterations(&body, &[]) {
            assert!(check(file.magic(), &altered).is_err(), "{name}: field {path:?}");
        }
    }
}

#[test]
fn later_trusted_config_replaces_the_earlier_ones() {
    let (_, mut file) = cases::valid()
        .into_iter()
        .find(|(name, _)| *name == "migrated")
        .unwrap();
    let (genesis, trusted) = (genesis(&file), file.configs[1].hash());
    file.configs[1].signatures.clear();
    verify(&file.to_bytes(), &genesis).unwrap_err();
    assert_eq!(verify(&file.to_bytes(), &trusted).unwrap().genesis_hash, genesis);
}

#[test]
fn requirements_reject_raft_and_other_configs() {
    for (name, file) in cases::valid() {
        let proven = verify(&file.to_bytes(), &genesis(&file)).unwrap();
        assert_eq!(proven.clone().require_bft().is_ok(), proven.is_bft, "{name}");
        let last = file.configs.last().unwrap().hash();
        assert_eq!(proven.clone().require_config(&last).as_ref(), Ok(&proven));
        assert!(matches!(
            proven.require_config(&[0; 32]),
            Err(ProofError::OtherConfig { .. })
        ));
    }
}

#[test]
fn statement_is_neither_protobuf_nor_contains_a_block_header() {
    for byte in 0..=u8::MAX {
        let (hash, number) = ([byte; 32], u64::from_be_bytes([byte; 8]));
        let statement = Statement {
            genesis: hash,
            config: hash,
            block: number,
            index: number,
            entry: hash,
            time: protos::BlockTime::from_millis(byte.into()),
        };
        let bytes = statement.signed_bytes(&hash);
        assert!((1..=bytes.len()).all(|end| <()>::decode(&bytes[..end]).is_err()));
        // Block headers and the authentication requests of nodes contain DER octet strings.
        assert!(!bytes.contains(&protos::der::OCTET_STRING));
    }
}

//! Generates config updates and transactions, and compares their verdicts with those recorded from running orderers.
//!
//! `tests/vectors/verdicts/README.md` describes the records, and how to renew them after a case has changed.

mod cases;
mod channel;
mod der;
mod forms;
mod keys;
mod profiles;
mod x509;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use configtx::encode::encode_config_envelope;
use configtx::intake::verdict;
use configtx::keys::CHANNEL_WRITERS_PATH;
use configtx::policy::SignedData;
use configtx::update::{Signatures, Update};
use configtx::{Bundle, decode, validator};
use prost::Message as _;
use protos::envelope::Opened;

use channel::{CA, Case, NODE, config_block};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

static CASES: LazyLock<Vec<(String, Case)>> = LazyLock::new(cases::all);

/// Whether each orderer ordered the request. `None` if it refused the genesis block.
struct Recorded {
    v3: Option<bool>,
    v2: Option<bool>,
    released: Option<bool>,
    current: Option<bool>,
}

fn records() -> BTreeMap<String, Recorded> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors/verdicts/verdicts.txt");
    let mut records = BTreeMap::new();
    for line in std::fs::read_to_string(file).unwrap().lines() {
        let (form, positions) = line.split_once(' ').unwrap();
        for (position, marks) in positions.split(' ').map(|entry| entry.split_once('=').unwrap()) {
            assert!(!marks.contains('?'), "{form} lacks a verdict");
            let marks: [u8; 4] = marks.as_bytes().try_into().unwrap();
            let [v3, v2, released, current] = marks.map(|mark| (mark != b'.').then_some(mark == b'+'));
            records.insert(
                format!("{form}.{position}"),
                Recorded {
                    v3,
                    v2,
                    released,
                    current,
                },
            );
        }
    }
    records
}

/// Compares `run` with the `expected` verdict, for each case that has one.
fn compare(expected: impl Fn(&str, &Case, &Recorded) -> Option<bool>, run: impl Fn(&str, &Case) -> Outcome) {
    let records = records();
    assert_eq!(records.len(), CASES.len(), "record the verdicts again");
    let (mut compared, mut wrong) = (0, Vec::new());
    for (name, case) in &*CASES {
        let Some(expected) = expected(name, case, &records[name]) else {
            continue;
        };
        compared += 1;
        match run(name, case) {
            Ok(()) if !expected => wrong.push(format!("{name}: accepted")),
            Err(error) if expected => wrong.push(format!("{name}: {error}")),
            _ => {}
        }
    }
    assert!(
        compared > 0 && wrong.is_empty(),
        "{compared} compared:\n{}",
        wrong.join("\n")
    );
}

/// Runs this crate's part of Broadcast.
fn intake(name: &str, case: &Case) -> Outcome {
    let current = Bundle::from_block(&case.genesis(name))?;
    let request = Opened::open(case.request(name))?;
    let creator = request.signature_header()?.creator;
    let signed = SignedData {
        identity: &creator,
        data: &request.payload,
        signature: &request.signature,
    };
    current.policies().evaluate(CHANNEL_WRITERS_PATH, &[signed])?;
    current.identify(&creator)?.check_as_fabric()?;
    if case.after.is_some() {
        validator::check_envelope(request.envelope.entry())?;
        let in_2030 = SystemTime::UNIX_EPOCH + Duration::from_hours(526_000);
        let no_node = |_: &Bundle| Ok::<_, Infallible>(());
        verdict(&current, request.data, Signatures::Required, in_2030, no_node)?;
    }
    Ok(())
}

fn commit(name: &str, case: &Case) -> Outcome<Bundle> {
    let (current, request) = (Bundle::from_block(&case.genesis(name))?, case.request(name));
    let update = Update::read(validator::open_update(&decode::decode(request.clone())?)?)?;
    let envelope = encode_config_envelope(&update.apply(&current)?.config, &request);
    let new = validator::validate(&current, &config_block(name, 1, &envelope))?;
    configtx::consensus_metadata::consenters_of(new.orderer())?;
    Ok(new)
}

fn if_ordered_by_any(_: &str, case: &Case, by: &Recorded) -> Option<bool> {
    (case.after.is_some() && [by.v3, by.v2, by.released].contains(&Some(true))).then_some(true)
}

#[test]
fn update_that_another_orderer_rejects_is_refused() {
    compare(
        |_, case, by| {
            (case.after.is_some() && [by.v3, by.v2, by.released].contains(&Some(false))).then_some(false)
        },
        intake,
    );
}

#[test]
fn update_that_any_orderer_orders_commits() {
    compare(if_ordered_by_any, |name, case| commit(name, case).map(drop));
}

#[test]
fn committed_entry_does_not_block_unrelated_update() {
    compare(if_ordered_by_any, |name, case| {
        let before = commit(name, case)?.config().channel_group.clone().unwrap();
        intake(
            name,
            &Case::update(before, |root| channel::set_value(root, "Consortium", "")),
        )
    });
}

#[test]
fn clients_get_fabrics_verdict() {
    compare(|_, case, by| by.v3.filter(|_| case.after.is_none()), intake);
}

#[test]
fn profiles_of_common_cas_get_fabrics_verdict() {
    compare(
        |name, _, by| name.contains(".ca-").then(|| by.v3.unwrap()),
        intake,
    );
}

#[test]
fn verdicts_match_those_of_a_running_node() {
    compare(|_, _, by| Some(by.current == Some(true)), intake);
}

#[test]
#[ignore = "writes the input of tests/vectors/verdicts/record.py to the file ORDAIN_CASES"]
fn export() {
    let case = |(name, case): &(String, Case)| {
        [
            name.clone(),
            hex::encode(case.genesis(name).encode_to_vec()),
            hex::encode(case.request(name)),
        ]
    };
    let export = serde_json::json!({
        "ca": String::from_utf8_lossy(&CA.file),
        "certificate": String::from_utf8_lossy(&NODE.file),
        "key": der::pem("PRIVATE KEY", &NODE.key.pkcs8),
        "cases": CASES.iter().map(case).collect::<Vec<_>>(),
    });
    std::fs::write(std::env::var("ORDAIN_CASES").unwrap(), export.to_string()).unwrap();
}

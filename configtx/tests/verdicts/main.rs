//! Generates config updates and transactions, and compares their verdicts with those recorded from running orderers.
//!
//! `tests/vectors/verdicts/README.md` describes the records, and how to renew them after a case has changed.

mod cases;
mod channel;
mod der;
mod forms;
mod keys;
mod policies;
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
use configtx::{Bundle, known_good, validator};
use prost::Message as _;
use protos::decode;
use protos::envelope::Opened;

use channel::{CA, Case, NODE, config_block};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

static CASES: LazyLock<Vec<(String, Case)>> = LazyLock::new(cases::all);

/// Whether each orderer ordered the request. Omits the orderers that refused the genesis block.
#[derive(Default)]
struct Recorded {
    fabric: Vec<bool>,
    /// Also omitted for the cases that were not sent to Ordain 0.2.0.
    released: Option<bool>,
    current: Option<bool>,
}

impl Recorded {
    fn read(columns: &[&str], marks: &str) -> Self {
        assert_eq!(columns.len(), marks.len(), "{marks}");
        let mut read = Self::default();
        for (column, mark) in columns.iter().zip(marks.chars()) {
            match (*column, mark) {
                (_, '.') | ("ordain-0.2.0", '?') => {}
                (_, '?') => panic!("record the missing verdicts of {column}"),
                ("ordain-0.2.0", _) => read.released = Some(mark == '+'),
                ("ordain", _) => read.current = Some(mark == '+'),
                _ => read.fabric.push(mark == '+'),
            }
        }
        read
    }

    /// Whether any release of Fabric or Ordain gave this verdict.
    fn any(&self, is_ordered: bool) -> bool {
        self.fabric.contains(&is_ordered) || self.released == Some(is_ordered)
    }

    /// Whether all Fabric releases that run the channel ordered the request. `None` if no release runs it.
    fn by_all_fabric(&self) -> Option<bool> {
        (!self.fabric.is_empty()).then(|| !self.fabric.contains(&false))
    }
}

fn records() -> BTreeMap<String, Recorded> {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors/verdicts/verdicts.txt");
    let text = std::fs::read_to_string(file).unwrap();
    let mut lines = text.lines();
    let columns: Vec<_> = lines.next().unwrap().split(' ').skip(1).collect();
    let mut records = BTreeMap::new();
    for (form, positions) in lines.map(|line| line.split_once(' ').unwrap()) {
        for (position, marks) in positions.split(' ').map(|entry| entry.split_once('=').unwrap()) {
            records.insert(format!("{form}.{position}"), Recorded::read(&columns, marks));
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
    let claim = SignedData {
        identity: &creator,
        data: &request.payload,
        signature: &request.signature,
    };
    let signer = current.signer(&claim)?;
    current
        .policy(CHANNEL_WRITERS_PATH)
        .unwrap()
        .evaluate_request(Some(&signer))?;
    signer.check_as_fabric()?;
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
    (case.after.is_some() && by.any(true)).then_some(true)
}

#[test]
fn update_that_another_orderer_rejects_is_refused() {
    compare(
        |_, case, by| (case.after.is_some() && by.any(false)).then_some(false),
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
        let change = |root: &mut _| channel::set_value(root, "HashingAlgorithm", der::field(1, "SHA3_256"));
        intake(name, &Case::update(before, change))
    });
}

/// Selects the updates that `O` signs, that only some Fabric releases order, and whose previous config has no fault.
fn is_disputed_change(name: &str, case: &Case, by: &Recorded) -> bool {
    let is_disputed = by.fabric.contains(&true) && by.fabric.contains(&false);
    let is_clean = || known_good::faults(&Bundle::from_block(&case.genesis(name)).unwrap()).is_empty();
    case.after.is_some() && case.signer.0 == "O" && is_disputed && is_clean()
}

#[test]
fn entry_that_a_release_rejects_is_reported_and_removable() {
    compare(
        |name, case, by| is_disputed_change(name, case, by).then_some(true),
        |name, case| {
            let committed = commit(name, case)?;
            known_good::faults(&committed)
                .first()
                .ok_or("no fault is reported")?;
            let after = committed.config().channel_group.clone().unwrap();
            intake(name, &Case::update(after, |root| root.clone_from(&case.before)))
        },
    );
}

#[test]
fn repairs_and_forms_within_the_limits_pass_intake() {
    let is_within = |name: &str| {
        let forms = [
            "threshold-zero",
            "8-levels",
            "1024-members",
            "32-by-32-members",
            "entries-100000",
            "alias-ipv6",
        ];
        forms.iter().any(|form| name.contains(&format!("{form}.")))
    };
    compare(
        |name, _, _| (name.ends_with(".removed") || is_within(name)).then_some(true),
        intake,
    );
}

#[test]
fn forms_that_harm_peers_later_are_refused() {
    let harmful = [
        "combined-9-levels.added",
        "combined-1025-members.added",
        "combined-33-by-32-members.added",
        "reference-no-slash.mod-policy",
        "reference-no-slash.evaluated",
        "sub-policy-no-slash.evaluated",
        "reference-root.mod-policy",
        "reference-root.acl",
        "sub-policy-no-slash.added",
    ];
    compare(
        |name, _, _| harmful.iter().any(|form| name.ends_with(form)).then_some(false),
        intake,
    );
}

#[test]
fn clients_get_fabrics_verdict() {
    compare(
        |_, case, by| by.by_all_fabric().filter(|_| case.after.is_none()),
        intake,
    );
}

#[test]
fn profiles_of_common_cas_get_fabrics_verdict() {
    compare(
        |name, _, by| name.contains(".ca-").then(|| by.by_all_fabric().unwrap()),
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

#[test]
fn every_supported_release_has_a_column() {
    let read = |file| std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap();
    let verdicts = read("../tests/vectors/verdicts/verdicts.txt");
    let columns: Vec<_> = verdicts.lines().next().unwrap().split(' ').collect();
    let releases = read("../tests/fabric-releases");
    for release in releases.lines().filter(|line| line.starts_with('v')) {
        assert!(columns.contains(&release), "record the verdicts of {release}");
    }
}

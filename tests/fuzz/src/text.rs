//! JSON conversion of messages, YAML documents, and the node's settings.

use std::path::Path;

use orderer::config::{Config, Environment};
use protojson::{Options, decode, encode};

use crate::{Input, Step, accepted, vectors};

// For these two kinds the step's name is the message type.
const JSON: u64 = 0;
const BINARY: u64 = 1;
const YAML: u64 = 2;
/// An `orderer.yaml`.
const SETTINGS: u64 = 3;
/// Sets an environment variable. The step's name is the variable name.
const VARIABLE: u64 = 4;

/// Maximum seed size. Larger JSON vectors only repeat structures that the binary vectors already cover.
const SEED_BYTES_MAX: usize = 24 << 10;

pub fn run(input: &Input) {
    let options = Options {
        lenient: input.variant % 2 == 1,
    };
    let file = Path::new("fuzz.yaml");
    for step in &input.steps {
        let text = || String::from_utf8_lossy(&step.data).into_owned();
        match step.kind {
            JSON => {
                if let Some(encoded) = accepted(encode(&step.name, &text(), options)) {
                    round_trip(&step.name, &encoded, options);
                }
            }
            BINARY => round_trip(&step.name, &step.data, options),
            YAML => {
                let text = input::text::decode(&step.data).ok();
                text.and_then(|text| accepted(yaml::parse(file, &text)));
            }
            SETTINGS => drop(accepted(Config::parse(file, &text(), &Environment::new()))),
            _ => drop(accepted(Config::parse(
                file,
                "General: {}",
                &[(step.name.clone(), text())].into(),
            ))),
        }
    }
}

/// The JSON form of a message must be accepted again, and a second conversion must not change its encoding.
fn round_trip(kind: &str, bytes: &[u8], options: Options) {
    let Some(json) = accepted(decode(kind, bytes, options)) else {
        return;
    };
    let encoded = encode(kind, &json, options).unwrap();
    let again = decode(kind, &encoded, options).unwrap();
    assert_eq!(encode(kind, &again, options).unwrap(), encoded);
}

pub fn seeds() -> Vec<Input> {
    let mut steps = Vec::new();
    let cases: serde_json::Value = serde_json::from_slice(&vectors::read("tools/cases.json")).unwrap();
    for case in cases["cases"].as_array().unwrap() {
        let kind = match case["kind"].as_str() {
            Some("encode" | "encode_error") => JSON,
            Some("decode" | "decode_error") => BINARY,
            _ => continue,
        };
        if let (Some(name), Some(input)) = (case["type"].as_str(), case["input"].as_str())
            && let Ok(data) = std::fs::read(vectors::path("tools").join(input))
        {
            steps.push(Step::new(kind, data).name(name));
        }
    }
    let documents = ["tools/cryptogen", "tools/configtx/merge", "tools/configtx/bft"];
    let documents = documents.map(|folder| vectors::files(folder, ".yaml")).concat();
    steps.extend(documents.iter().map(|path| Step::new(YAML, vectors::read(path))));
    for path in ["sample-like/orderer.yaml", "../../packaging/orderer.yaml"] {
        let text = vectors::text(path);
        let lines: Vec<_> = text
            .lines()
            .filter(|line| !line.trim().starts_with('#'))
            .collect();
        steps.push(Step::new(SETTINGS, lines.join("\n")));
    }
    let variables = [
        ("ORDERER_GENERAL_TLS_ROOTCAS", "[a, b]"),
        ("ORDERER_GENERAL_CONNECTIONTIMEOUT", "1m5s"),
        ("ORDERER_FILELEDGER_RETAIN", "10 GB"),
        ("ORDERER_FILELEDGER_ARCHIVE", "s3://bucket/prefix"),
        ("ORDERER_ADMIN_LISTENADDRESS", "[::1]:9443"),
    ];
    steps.extend(variables.map(|(name, value)| Step::new(VARIABLE, value).name(name)));
    steps.retain(|step| step.data.len() <= SEED_BYTES_MAX);
    let inputs = steps.into_iter().enumerate();
    inputs
        .map(|(index, step)| Input::new(index % 2, [step]))
        .collect()
}

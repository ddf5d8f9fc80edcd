//! The status that the processor returns for Broadcast messages (`docs/spec/rules.md` §3, §4).

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use identity::BatchVerifier;
use orderer::processor::{self, ProcessError, Rules, Verdict};
use protos::wire::common::Status;
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Folder, parse};

#[derive(Deserialize)]
struct Case {
    file: String,
    channel_config_from: String,
    expect: Expected,
}

#[derive(Deserialize)]
struct Expected {
    accept: bool,
    status: i32,
    status_name: String,
}

/// Runs one case from `envelopes/cases.json`.
pub(crate) fn check(folder: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let case: Case = parse(case)?;
    let bundle = folder.bundle(&case.channel_config_from)?;
    let rules = Arc::new(Rules::new(bundle, false).map_err(|error| error.to_string())?);
    let (received, now) = (folder.bytes(&case.file)?, SystemTime::now());
    let singly = processor::process(received.clone(), |name| rules_of(&rules, name), now);
    compare("one by one", &case.expect, &singly, findings);
    compare(
        "in a batch",
        &case.expect,
        &in_a_batch(received, &rules, now),
        findings,
    );
    Ok(())
}

/// Looks up the rules of channel `name` on a node whose only channel has these `rules`.
fn rules_of(rules: &Arc<Rules>, name: &str) -> Option<Arc<Rules>> {
    (rules.bundle().channel_id().as_str() == name).then(|| rules.clone())
}

/// Enough signatures by one key to exercise every verification path. A P-256 key's table is built after 24 signatures.
const BATCH: usize = 26;

/// Like [`processor::process`], but verifies the signature in a batch, as a busy stream does.
fn in_a_batch(received: Bytes, rules: &Arc<Rules>, now: SystemTime) -> Result<Verdict, ProcessError> {
    let opened = processor::open(received)?;
    let rules = rules_of(rules, &opened.channel_header.channel_id).ok_or(ProcessError::UnknownChannel)?;
    let prepared = rules.prepare(opened, now)?;
    let verified = BatchVerifier::default().verify(&[prepared.signature(); BATCH]);
    assert_eq!(
        verified, [verified[0]; BATCH],
        "the same signature again and again"
    );
    prepared.verdict(verified[0])
}

fn compare(how: &str, expected: &Expected, verdict: &Result<Verdict, ProcessError>, findings: &mut Findings) {
    let status = verdict
        .as_ref()
        .map_or_else(ProcessError::status, |_| Status::Success);
    let reason = verdict
        .as_ref()
        .map_or_else(ToString::to_string, |_| "accepted".to_owned());
    findings.verdict(how, expected.accept, &verdict.as_ref().map(drop));
    findings.equal(
        &format!("status {how} ({reason})"),
        &expected.status,
        &(status as i32),
    );
    findings.equal(
        "status name",
        &expected.status_name.as_str(),
        &status.as_str_name(),
    );
}

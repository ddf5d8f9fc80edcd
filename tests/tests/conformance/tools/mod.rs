//! The operator tools (`docs/spec/tools.md`), run through the `ordain` binary.
//!
//! | module | kinds of `tools/cases.json` |
//! |---|---|
//! | [`translate`] | `decode`, `encode`, `compute_update`, `inspect`, and `*_error` of each |
//! | [`configtx`] | `genesis`, `printorg`, and `*_error` of each |
//! | [`cryptogen`] | `cryptogen`, `cryptogen_error` |
//! | [`context`] | the folder of the cases, a temporary folder, the process |
//! | [`difference`] | human-readable differences between two texts or JSON documents |
//!
//! The "Tools" section of `tests/vectors/README.md` describes how results are compared.

mod configtx;
mod context;
mod cryptogen;
mod difference;
mod translate;

use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Folder, Named, named};
use context::Context;

/// Runs one case. The error describes the mismatch.
type Run = fn(&Value, &Context) -> Result<(), String>;

#[derive(Deserialize)]
struct File {
    cases: Vec<Value>,
}

/// Lists the cases in `tools/cases.json`.
pub(crate) fn list(folder: &Folder, kind: &str) -> Result<Vec<Named>, String> {
    let file: File = folder.json(&format!("{kind}/cases.json"))?;
    let cases = named(file.cases).into_iter();
    let named = cases.map(|(id, case)| (format!("{} {id}", self::kind(&case)), case));
    Ok(named.collect())
}

pub(crate) fn check(folder: &Folder, case: &Value, _: &mut Findings) -> Result<(), String> {
    let run: Run = match task(case) {
        "decode" | "encode" | "compute_update" | "inspect" => translate::run,
        "genesis" | "printorg" => configtx::run,
        "cryptogen" => cryptogen::run,
        _ => return Err(format!("nothing runs cases of kind {}", kind(case))),
    };
    run(case, &Context::new(&folder.path("tools"))?)
}

/// Returns the kind of a case, or an empty string.
fn kind(case: &Value) -> &str {
    case.get("kind").and_then(Value::as_str).unwrap_or_default()
}

/// Returns the kind of a case without its `_error` suffix.
fn task(case: &Value) -> &str {
    let kind = kind(case);
    kind.strip_suffix("_error").unwrap_or(kind)
}

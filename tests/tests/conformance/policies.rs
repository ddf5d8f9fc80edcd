//! Checks signature policies, config policies looked up by path, and individual principals (`docs/spec/rules.md` §6,
//! §9).

use bytes::Bytes;
use configtx::Bundle;
use configtx::policy::{PolicyTree, SignedData};
use prost::Message;
use protos::wire::common::{ConfigGroup, ConfigPolicy, MspPrincipal, Policy};
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::{Base64, Folder, parse};

/// Name given to a policy that the case supplies.
const OWN: &str = "Own";

#[derive(Deserialize)]
struct Case {
    msps_from: String,
    expect: bool,
    #[serde(flatten)]
    asked: Query,
}

/// The query to evaluate against the case's config.
#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Query {
    /// Whether the signers satisfy this policy, which is not part of the config.
    Signature {
        policy_b64: Base64,
        policy_compiles: bool,
        #[serde(default)]
        signers: Vec<Signer>,
    },
    /// Whether the signers satisfy the config's policy at this path.
    Path {
        policy_path: String,
        #[serde(default)]
        signers: Vec<Signer>,
    },
    /// Whether this identity satisfies the principal.
    Principal {
        principal_b64: Base64,
        identity_b64: Base64,
    },
}

#[derive(Deserialize)]
struct Signer {
    #[serde(rename = "identity_b64")]
    identity: Base64,
    #[serde(rename = "data_b64")]
    data: Base64,
    #[serde(rename = "signature_b64")]
    signature: Base64,
}

/// Runs one case from `policies/cases.json`.
pub(crate) fn check(folder: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let case: Case = parse(case)?;
    let bundle = folder.bundle(&case.msps_from)?;
    match case.asked {
        Query::Signature {
            policy_b64,
            policy_compiles,
            signers,
        } => {
            let tree = compile(&bundle, policy_b64.0);
            findings.verdict("compiles", policy_compiles, &tree.as_ref().map(drop));
            let result = tree.and_then(|tree| evaluate(&tree, OWN, &signers));
            findings.verdict("policy", case.expect, &result);
        }
        Query::Path { policy_path, signers } => {
            findings.verdict(
                "policy",
                case.expect,
                &evaluate(bundle.policies(), &policy_path, &signers),
            );
        }
        Query::Principal {
            principal_b64,
            identity_b64,
        } => {
            findings.verdict(
                "principal",
                case.expect,
                &satisfies(&bundle, principal_b64.0, &identity_b64.0)?,
            );
        }
    }
    Ok(())
}

/// Builds a policy tree whose root contains only this policy, with the identities of `bundle`.
fn compile(bundle: &Bundle, policy: Bytes) -> Result<PolicyTree, String> {
    let policy = Policy::decode(policy).map_err(|error| error.to_string())?;
    let policy = ConfigPolicy {
        policy: Some(policy),
        ..ConfigPolicy::default()
    };
    let root = ConfigGroup {
        policies: [(OWN.to_owned(), policy)].into(),
        ..ConfigGroup::default()
    };
    PolicyTree::new(&root, bundle.msps()).map_err(|error| error.to_string())
}

fn evaluate(tree: &PolicyTree, path: &str, signers: &[Signer]) -> Result<(), String> {
    let signed = signers.iter().map(|signer| SignedData {
        identity: &signer.identity.0,
        data: &signer.data.0,
        signature: &signer.signature.0,
    });
    tree.evaluate(path, &signed.collect::<Vec<_>>())
        .map_err(|error| error.to_string())
}

/// The outer error means that the case is malformed. The inner error means that the identity does not satisfy the
/// principal.
fn satisfies(bundle: &Bundle, principal: Bytes, identity: &Bytes) -> Result<Result<(), String>, String> {
    let principal = MspPrincipal::decode(principal).map_err(|error| format!("principal: {error}"))?;
    let identity = match bundle.msps().identity(identity) {
        Ok(identity) => identity,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let satisfied = identity.satisfies(&bundle.msps().principal(&principal));
    Ok(if satisfied {
        Ok(())
    } else {
        Err("the identity does not satisfy the principal".to_owned())
    })
}

//! Test vectors from the library `pokt-network/smt`; see `README.md` in this directory.

use std::collections::BTreeMap;

use serde_json::Value;
use sha2::{Digest as _, Sha256};
use smst::{InclusionProof, Leaf, SumTree};

/// Value and weight by key.
type Leaves = BTreeMap<Vec<u8>, (Vec<u8>, u64)>;

#[test]
fn roots_match_vectors_after_each_change() {
    for case in cases("roots") {
        let mut leaves = Leaves::new();
        let steps = case["steps"].as_array().unwrap_or_else(|| list(&case["ops"]));
        for step in steps {
            apply(&mut leaves, &case, step);
            let Some(tree) = tree(&leaves) else {
                assert_eq!(case["name"], "sum_wraps", "only the wrapping vector may overflow");
                break;
            };
            if !step["root"].is_null() {
                assert_eq!(
                    tree.root().0[..],
                    bytes(&step["root"]),
                    "{}: {step}",
                    case["name"]
                );
            }
        }
        if !case["root"].is_null() {
            assert_eq!(tree(&leaves).unwrap().root().0[..], bytes(&case["root"]));
        }
    }
}

#[test]
fn proof_siblings_match_vectors() {
    let mut compared = 0;
    for case in cases("proofs") {
        let mut leaves = Leaves::new();
        for op in list(&case["ops"]) {
            apply(&mut leaves, &case, op);
        }
        let tree = tree(&leaves).unwrap();
        assert_eq!(tree.root().0[..], bytes(&case["root"]));
        for item in list(&case["proofs"]).iter().filter(|item| item["member"] == true) {
            let number = tree.number_of(&Sha256::digest(bytes(&item["key"])).into());
            let expected = &item["compact_proof"];
            let proof = InclusionProof {
                bit_mask: bytes(&expected["bit_mask"]),
                num_side_nodes: u32::try_from(expected["num_side_nodes"].as_u64().unwrap()).unwrap(),
                side_nodes: list(&expected["side_nodes"]).iter().map(bytes).collect(),
            };
            assert_eq!(
                tree.prove(number.unwrap()),
                Some(proof),
                "{}: {}",
                case["name"],
                item["key"]
            );
            compared += 1;
        }
    }
    assert!(compared > 10);
}

fn cases(file: &str) -> Vec<Value> {
    let path = format!("{}/tests/vectors/{file}.json", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let file: Value = serde_json::from_str(&text).expect("JSON");
    list(&file["cases"]).clone()
}

/// Returns `None` if the weights overflow.
fn tree(leaves: &Leaves) -> Option<SumTree> {
    let leaves = leaves
        .iter()
        .map(|(key, (value, weight))| Leaf::new(key, value, *weight));
    SumTree::build(leaves.collect()).ok()
}

fn apply(leaves: &mut Leaves, case: &Value, op: &Value) {
    let key = bytes(&op["key"]);
    if op["op"] == "delete" {
        leaves.remove(&key);
        return;
    }
    // If the library hashes values, the hash is used as the leaf's value.
    let value = bytes(&op["value"]);
    let value = if case["config"]["value_hasher"] == "sha256" {
        Sha256::digest(value).to_vec()
    } else {
        value
    };
    let weight = op["weight"]
        .as_str()
        .expect("the weight should be a string")
        .parse()
        .unwrap();
    leaves.insert(key, (value, weight));
}

fn list(value: &Value) -> &Vec<Value> {
    value
        .as_array()
        .unwrap_or_else(|| panic!("expected a list: {value}"))
}

fn bytes(value: &Value) -> Vec<u8> {
    hex::decode(
        value
            .as_str()
            .unwrap_or_else(|| panic!("expected a string: {value}")),
    )
    .expect("hex")
}

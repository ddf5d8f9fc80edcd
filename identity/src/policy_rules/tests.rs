use std::sync::Arc;

use super::*;
use crate::Certificate;
use crate::der::{INTEGER, OBJECT_IDENTIFIER, encode};
use crate::testing::{Issuer, Spec, p256, sequence};

const ONE: &[u8] = &[0x2a, 1];
const TWO: &[u8] = &[0x2a, 2];

type Extension = (u8, bool, Vec<u8>);

fn id(policy: &[u8]) -> Vec<u8> {
    encode(OBJECT_IDENTIFIER, &[policy])
}

fn policies(all: &[&[u8]]) -> Extension {
    let all: Vec<u8> = all.iter().flat_map(|policy| sequence(&id(policy))).collect();
    (32, false, sequence(&all))
}

fn mapping(issuer: &[u8], subject: &[u8]) -> Extension {
    let pair = sequence(&[id(issuer), id(subject)].concat());
    (33, true, sequence(&pair))
}

fn explicit_after(count: u8) -> Extension {
    (36, true, sequence(&encode(0x80, &[&[count]])))
}

fn no_mapping_after(count: u8) -> Extension {
    (36, true, sequence(&encode(0x81, &[&[count]])))
}

fn no_any_after(count: u8) -> Extension {
    (54, true, vec![INTEGER, 1, count])
}

/// Returns whether the policies are valid along a chain of a root, these CAs and this leaf.
fn chain_holds(cas: &[Vec<Extension>], leaf: Vec<Extension>) -> bool {
    let root = Issuer::root(&Spec::ca("root"), p256());
    let mut chain = vec![root.der.clone()];
    let mut issuer = root;
    for (extensions, name) in cas.iter().zip(["a", "b", "c"]) {
        let spec = Spec {
            more: extensions.clone(),
            ..Spec::ca(name)
        };
        issuer = issuer.issue_ca(&spec, p256());
        chain.push(issuer.der.clone());
    }
    let spec = Spec {
        more: leaf,
        ..Spec::leaf("leaf")
    };
    chain.push(issuer.issue(&spec, &p256()));
    let read = |der: &Vec<u8>| Arc::new(Certificate::from_der(der).unwrap());
    hold(&chain.iter().rev().map(read).collect(), Dialect::Legacy)
}

#[test]
fn required_policy_must_reach_the_leaf() {
    let ca = || vec![policies(&[ONE]), explicit_after(0)];
    assert!(chain_holds(&[ca()], vec![policies(&[ONE])]));
    assert!(!chain_holds(&[ca()], vec![policies(&[TWO])]));
    assert!(!chain_holds(&[ca()], vec![]));
    assert!(chain_holds(&[vec![policies(&[ONE]), explicit_after(3)]], vec![]));
    assert!(chain_holds(
        &[vec![policies(&[ANY]), explicit_after(0)]],
        vec![policies(&[TWO])]
    ));
}

#[test]
fn legacy_dialect_ignores_policies_without_critical_constraint() {
    let mut constraint = explicit_after(0);
    constraint.1 = false;
    assert!(chain_holds(&[vec![policies(&[ONE]), constraint]], vec![]));
}

#[test]
fn mapped_policy_continues_under_new_name() {
    let top = || vec![policies(&[ONE]), explicit_after(0), mapping(ONE, TWO)];
    assert!(chain_holds(&[top()], vec![policies(&[TWO])]));
    assert!(!chain_holds(&[top()], vec![policies(&[ONE])]));
    let forbids = vec![policies(&[ONE]), no_mapping_after(0)];
    let maps = vec![policies(&[ONE]), mapping(ONE, TWO), explicit_after(0)];
    assert!(!chain_holds(&[forbids, maps], vec![policies(&[TWO])]));
    let odd = vec![policies(&[ANY]), mapping(ANY, TWO)];
    assert!(!chain_holds(&[odd], vec![policies(&[TWO])]));
}

#[test]
fn any_policy_matches_until_inhibited() {
    let ca = |after| vec![policies(&[ONE]), no_any_after(after), explicit_after(0)];
    assert!(chain_holds(&[ca(1)], vec![policies(&[ANY])]));
    assert!(!chain_holds(&[ca(0)], vec![policies(&[ANY])]));
}

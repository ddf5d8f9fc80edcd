//! Policies on which the supported releases disagree.

use protos::wire::common::CombinedPrincipal;

use super::*;

/// Builds a policy whose principal 0 is any member, and whose principal 1 is the same in nine levels.
fn with_oversized(rule: WireRule) -> ConfigPolicy {
    let mut envelope = envelope(rule);
    envelope.identities[1] = (0..9).fold(envelope.identities[0].clone(), |inner, _| MspPrincipal {
        principal_classification: Classification::Combined as i32,
        principal: CombinedPrincipal {
            principals: vec![inner],
        }
        .encode_to_vec()
        .into(),
    });
    entry(1, envelope.encode_to_vec())
}

/// Returns the verdicts of the older Fabric, the newer Fabric, the legacy rules, a commit and intake.
fn verdicts(rule: ConfigPolicy, of_groups: Vec<ConfigPolicy>) -> [bool; 5] {
    let world = World::new();
    let groups = ["A", "B"].into_iter().zip(of_groups);
    let groups = groups.map(|(name, policy)| (name, group(&[("P", policy)], Vec::new())));
    let tree = world.tree(&group(&[("P", rule)], groups.collect())).unwrap();
    let (policy, signed) = (tree.get("P").unwrap(), world.signed_by("client"));
    let reads = |reading| policy.is_satisfied_in(reading, &views(&[&signed]));
    [
        reads(Reading::OlderFabric),
        reads(Reading::NewerFabric),
        reads(Reading::Legacy),
        policy.evaluate(&views(&[&signed])).is_ok(),
        policy
            .evaluate_request(world.accepted(&[&signed]).first())
            .is_ok(),
    ]
}

#[test]
fn commit_needs_one_release_that_accepts_the_whole_policy() {
    let older = with_oversized(signed_by(1));
    // The oversized principal uses up the only signer, unless it is ignored.
    let newer = with_oversized(n_out_of(2, vec![n_out_of(0, vec![signed_by(1)]), signed_by(0)]));
    let all = || meta(MetaRule::All as i32, "P");
    assert_eq!(
        verdicts(all(), vec![older.clone()]),
        [true, false, true, true, false]
    );
    assert_eq!(
        verdicts(all(), vec![newer.clone()]),
        [false, true, false, true, false]
    );
    assert_eq!(verdicts(all(), vec![older, newer]), [false; 5]);
}

#[test]
fn inexact_path_of_a_sub_policy_counts_only_in_committed_blocks() {
    let any = |path| verdicts(meta(MetaRule::Any as i32, path), vec![signature(signed_by(0))]);
    assert_eq!(any("/Channel/A/P"), [true; 5]);
    assert_eq!(any("/Channel/A.P"), [true, true, false, true, false]);
}

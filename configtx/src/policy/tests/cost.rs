//! Policies with more rules than intake allows, which a committed config may have.

use super::*;

const MEMBER: i32 = 0;
const ADMIN: i32 = 1;
const OVERSIZED: usize = 200_000;

/// Returns `/Channel/P`, which combines one policy for each role and number of rules.
fn combined(world: &World, rule: i32, parts: &[(i32, usize)]) -> Arc<Policy> {
    let group = |policy| ConfigGroup {
        policies: [("P".to_owned(), policy)].into(),
        ..ConfigGroup::default()
    };
    let sub_policy = "P".to_owned();
    let mut root = group(entry(3, ImplicitMetaPolicy { sub_policy, rule }.encode_to_vec()));
    for (index, (role, rules)) in parts.iter().enumerate() {
        let policy = envelope(n_out_of(1, vec![signed_by(*role); *rules]));
        let org = group(entry(1, policy.encode_to_vec()));
        root.groups.insert(format!("Org{index}"), org);
    }
    Arc::clone(world.tree(&root).unwrap().get("P").unwrap())
}

#[test]
fn oversized_policy_is_skipped_if_the_others_decide() {
    let world = World::new();
    let member = world.accepted(&[&world.signed_by("client")]);
    for (rule, role, expected) in [
        (MetaRule::Any, MEMBER, true),
        (MetaRule::Majority, MEMBER, true),
        (MetaRule::Majority, ADMIN, false),
        (MetaRule::All, ADMIN, false),
    ] {
        let policy = combined(&world, rule as i32, &[(MEMBER, OVERSIZED), (role, 1), (role, 1)]);
        let mut work = u64::MAX;
        assert_eq!(
            policy.holds_within(&member, Reading::OlderFabric, &mut work),
            Some(expected)
        );
        assert!(u64::MAX - work <= 4, "{rule:?}");
    }
}

#[test]
fn oversized_policy_decides_blocks_but_authorises_no_request() {
    let world = World::new();
    let member = world.accepted(&[&world.signed_by("client")]);
    let unknown_rule = 7;
    for (rule, role) in [(MetaRule::Any as i32, MEMBER), (unknown_rule, ADMIN)] {
        let policy = combined(&world, rule, &[(role, OVERSIZED), (ADMIN, 1)]);
        policy.evaluate_signers(&member).unwrap();
        let error = policy.evaluate_request(member.first()).unwrap_err();
        assert!(error.to_string().contains("not evaluated"), "{error}");
    }
}

#[test]
fn text_of_an_oversized_policy_is_truncated() {
    let policy = combined(&World::new(), MetaRule::Any as i32, &[(MEMBER, OVERSIZED)]);
    let text = format!("{:?}", policy.state(&[]));
    assert_eq!(text.matches("Org.member, ").count(), RULES_MAX - 1);
}

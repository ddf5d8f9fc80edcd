//! Policies, the names that refer to them, and the size of a config, on each side of the limits of a release.

use protos::wire::common::ConfigGroup;

use crate::cases::{V2, unrelated_change};
use crate::channel::{
    CA, Case, IMPLICIT, SIGNATURE, SIGNED_BY, at, channel, msp, organization, role_policy, set_policy,
    set_value,
};
use crate::der::field;

type Cases = Vec<(&'static str, Case)>;

pub(crate) fn all() -> Vec<(String, Cases)> {
    let mut all = Vec::new();
    for (name, rule) in [
        ("zero", out_of(0, &[SIGNED_BY])),
        ("negative", out_of(-1, &[SIGNED_BY])),
        ("negative-nested", out_of(1, &[SIGNED_BY, &out_of(-1, &[])])),
    ] {
        let policy = role_policy(&rule, &field(1, "O"));
        all.push((format!("threshold-{name}"), signature_cases(&policy)));
    }
    for (name, principal) in [
        ("8-levels", nested(8)),
        ("9-levels", nested(9)),
        ("1024-members", combined(&member(), 1024)),
        ("1025-members", combined(&member(), 1025)),
        ("32-by-32-members", combined(&combined(&member(), 32), 32)),
        ("33-by-32-members", combined(&combined(&member(), 32), 33)),
    ] {
        let policy = [field(2, SIGNED_BY), field(3, principal)].concat();
        all.push((format!("combined-{name}"), signature_cases(&policy)));
    }
    // The first rule takes the only signer, except in a release that ignores its principal.
    let second = [8, 1];
    let both = out_of(2, &[&out_of(0, &[SIGNED_BY]), &second]);
    for (name, rule) in [
        ("or-member", out_of(1, &[SIGNED_BY, &second])),
        ("takes-signer", both),
    ] {
        let policy = [field(2, rule), field(3, nested(9)), field(3, member())].concat();
        all.push((format!("combined-9-levels-{name}"), signature_cases(&policy)));
    }
    for (name, path) in [
        ("plain", "Admins"),
        ("empty", ""),
        ("absolute", "/Channel/Orderer/O/Admins"),
        ("no-slash", "/Channel/Orderer/O.Admins"),
    ] {
        all.push((
            format!("sub-policy-{name}"),
            policy_cases(IMPLICIT, &field(1, path)),
        ));
    }
    all.push(("sub-policy-group".to_owned(), group_cases()));
    for (name, path) in [
        ("absolute", "/Channel/Orderer/Admins"),
        ("no-slash", "/Channel.Orderer/Admins"),
        ("root", "/Channel"),
    ] {
        all.push((format!("reference-{name}"), reference_cases(path)));
    }
    for entries in [100_000, 100_001] {
        all.push((format!("entries-{entries}"), vec![("added", growth_to(entries))]));
    }
    all
}

fn out_of(threshold: i32, rules: &[&[u8]]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::int32::encode(1, &threshold, &mut encoded);
    encoded.extend(rules.iter().flat_map(|rule| field(2, rule)));
    field(2, encoded)
}

/// The principal for any member of `O`.
fn member() -> Vec<u8> {
    field(2, field(1, "O"))
}

fn combined(principal: &[u8], copies: usize) -> Vec<u8> {
    [vec![8, 4], field(2, field(1, principal).repeat(copies))].concat()
}

fn nested(levels: usize) -> Vec<u8> {
    (0..levels).fold(member(), |principal, _| combined(&principal, 1))
}

fn with(change: impl FnOnce(&mut ConfigGroup)) -> ConfigGroup {
    let mut root = channel(V2);
    change(&mut root);
    root
}

fn policy_cases(kind: i32, policy: &[u8]) -> Cases {
    let set = |name| move |root: &mut ConfigGroup| set_policy(at(root, "Orderer"), name, kind, policy.into());
    vec![
        ("added", Case::update(channel(V2), set("P"))),
        ("evaluated", Case::update(with(set("Admins")), unrelated_change)),
    ]
}

fn signature_cases(policy: &[u8]) -> Cases {
    let set = |root: &mut ConfigGroup, path, name| set_policy(at(root, path), name, SIGNATURE, policy.into());
    let client = Case {
        after: None,
        ..Case::update(with(|root| set(root, "", "Writers")), |_| {})
    };
    // The policy is one of the alternatives that govern the group from which its organisation is removed.
    let with_organization = with(|root| {
        *at(root, "Application/X") = organization(&msp(&CA));
        set(root, "Application/X", "Admins");
    });
    let removed = Case::update(with_organization, |root| {
        at(root, "Application").groups.remove("X");
    });
    let mut cases = policy_cases(SIGNATURE, policy);
    cases.extend([("client", client), ("removed", removed)]);
    cases
}

fn group_cases() -> Cases {
    let name = |root: &mut ConfigGroup, path: &str| {
        set_policy(at(root, "Application"), "P", IMPLICIT, field(1, path));
    };
    let add_group = |root: &mut ConfigGroup| *at(root, "Application/X") = organization(&msp(&CA));
    vec![
        (
            "added",
            Case::update(channel(V2), |root| name(root, "/Channel/Application/O")),
        ),
        (
            "group-added",
            Case::update(with(|root| name(root, "/Channel/Application/X")), add_group),
        ),
    ]
}

fn reference_cases(path: &str) -> Cases {
    let govern = |root: &mut ConfigGroup| {
        let timeout = at(root, "Orderer").values.get_mut("BatchTimeout").unwrap();
        path.clone_into(&mut timeout.mod_policy);
    };
    let acls = field(1, [field(1, "peer/Propose"), field(2, field(1, path))].concat());
    vec![
        ("mod-policy", Case::update(channel(V2), govern)),
        ("evaluated", Case::update(with(govern), unrelated_change)),
        (
            "acl",
            Case::update(channel(V2), |root| {
                set_value(at(root, "Application"), "ACLs", acls);
            }),
        ),
    ]
}

/// Adds the last of `entries` groups, values and policies.
fn growth_to(entries: usize) -> Case {
    fn count(group: &ConfigGroup) -> usize {
        1 + group.values.len() + group.policies.len() + group.groups.values().map(count).sum::<usize>()
    }
    let add = |group: &mut ConfigGroup, name: &str| set_policy(group, name, IMPLICIT, field(1, "A"));
    let before = with(|root| {
        let missing = entries - 1 - count(root);
        let orderer = at(root, "Orderer");
        // One message per block, of up to 32 MiB.
        set_value(
            orderer,
            "BatchSize",
            vec![8, 1, 0x10, 0x80, 0x80, 0x80, 0x10, 0x18, 1],
        );
        for index in 0..missing {
            add(orderer, &format!("P{index}"));
        }
    });
    Case::update(before, |root| add(at(root, "Application"), "P"))
}

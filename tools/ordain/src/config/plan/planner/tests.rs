use std::time::SystemTime;

use client::config_edit::msp::set_msp;
use client::config_edit::settings::{CapabilityGroup, set_capabilities};
use client::genesis::{BatchSpec, ConsensusKind, MemberNode, assemble};
use configtx::intake;
use protos::ChannelId;

use super::*;
use crate::config::plan::describe;
use crate::config::plan::sequence::Sequence;
use crate::consenters::only_in;
use crate::lookup::channels::msp_settings;
use crate::testing::{BFT, MEMBERS, RAFT, file, generate, genesis};

/// The configs of a channel, newest first.
struct Channel(Vec<Arc<Bundle>>);

impl Channel {
    /// B has three nodes.
    fn new(kind: ConsensusKind, members: &[Member]) -> Self {
        let mut other = MEMBERS[1].clone();
        other.nodes.truncate(3);
        Self(vec![genesis(kind, &[members, &[other]].concat()).into()])
    }

    fn edit(&mut self, edit: impl FnOnce(Config) -> Result<Config, EditError>) {
        let mut draft = Draft::new(self.0[0].clone());
        draft.step(edit).unwrap();
        let sequence = Sequence::by_channel(draft.into_updates()).unwrap().remove(0);
        self.0
            .insert(0, sequence.pending(self.0[0].clone()).unwrap().remove(0).after);
    }

    /// Applies the plan, and returns its warnings and steps, or its error. In `flags`, `-10` is `--remove a:10`, `+10` is
    /// `--add a:10`, `!10` is a node that does not vote, and `10>20` is `--move a:10 --address a:20`. `10?20` is the old
    /// entry alone, without the record of the move.
    fn update(&mut self, member: &Member, flags: &str) -> Vec<String> {
        let named = |sign: char| -> Vec<Address> {
            let ports = flags.split(' ').filter_map(|word| word.strip_prefix(sign));
            ports
                .map(|port| port.parse().or_else(|_| format!("a:{port}").parse()).unwrap())
                .collect()
        };
        let current = self.0[0].clone();
        let mut silent = entries(&current);
        silent.retain(|entry| named('!').contains(&address(entry).parse().unwrap()));
        let former: Vec<_> = self.0.iter().flat_map(|old| only_in(old, &current)).collect();
        let moves = flags.split(' ').filter_map(|word| {
            let (from, to) = word.split_once(['>', '?'])?;
            Some(Move {
                from: vec![format!("a:{from}")],
                to: format!("a:{to}"),
                is_inferred: word.contains('?'),
            })
        });
        let context = Context {
            moves: &moves.collect::<Vec<_>>(),
            source: if flags.starts_with("file") {
                Source::MemberFile
            } else {
                Source::Directory
            },
            read_only: flags == "read-only",
            is_selection: flags == "selection",
            removed: &named('-'),
            added: &named('+'),
            silent: &silent,
            history: &self.0,
            former: &former,
            elsewhere: &[],
        };
        let mut draft = Draft::new(current.clone());
        let mut lines = match plan(&mut draft, &member.msp_id, Some(member), &context) {
            Ok(warnings) => warnings,
            Err(failure) => return vec![failure.to_string()],
        };
        for sequence in Sequence::by_channel(draft.into_updates()).unwrap() {
            for step in sequence.pending(current.clone()).unwrap() {
                let update = sequence.updates[step.index].data();
                intake::preview(&step.before, &update, 0, SystemTime::now()).unwrap();
                lines.extend(describe::warnings(&step.before, &step.after));
                lines.push(describe::step(&step.before, &step.after));
                self.0.insert(0, step.after);
            }
        }
        lines
    }

    #[track_caller]
    fn expect(&mut self, member: &Member, flags: &str, expected: &[&str]) {
        let lines = self.update(member, flags);
        let matches = std::iter::zip(&lines, expected).all(|(line, start)| line.starts_with(start));
        assert!(
            matches && lines.len() == expected.len(),
            "{lines:#?} is not {expected:#?}"
        );
    }

    fn endpoints(&self) -> String {
        orderer_org(&self.0[0], "A").map_or_else(String::new, |org| org.endpoints.join(" "))
    }
}

#[test]
fn steps_come_in_the_order_with_most_fault_tolerance() {
    let (add, remove) = ("adds consenter a:12 of A", "removes consenter a:10 of A");
    let group = ["adds Orderer/A", "removes Orderer/A"];
    let cases: &[(_, _, _, _, &[&str], _)] = &[
        (RAFT, "10 11", "11 10", "", &[], "a:10 a:11"),
        (BFT, "10 11", "10 11", "", &[], "a:10 a:11"),
        (RAFT, "10", "10 12", "", &[add], "a:10 a:12"),
        (BFT, "10 11", "11", "", &[remove], "a:11"),
        (RAFT, "10 11", "10 11", "-10", &[remove], "a:11"),
        (RAFT, "10", "12", "", &[add, remove], "a:12"),
        (RAFT, "10", "12", "!10", &[remove, add], "a:12"),
        (
            RAFT,
            "10 11",
            "12",
            "!11",
            &["removes consenter a:11", add, remove],
            "a:12",
        ),
        (
            BFT,
            "10",
            "12",
            "!10",
            &["adds consenter a:12 of A, removes consenter a:10 of A"],
            "a:12",
        ),
        (
            RAFT,
            "10",
            "10@20 12",
            "10>20",
            &["moves consenter a:10 of A to a:20 of A", add],
            "a:20 a:12",
        ),
        (
            BFT,
            "10",
            "10@20",
            "10>20",
            &["moves consenter a:10 of A to a:20 of A"],
            "a:20",
        ),
        (
            RAFT,
            "10",
            "12@10",
            "+10",
            &[remove, "adds consenter a:10"],
            "a:10",
        ),
        (
            BFT,
            "10",
            "12@10",
            "+10",
            &["changes the certificates of consenter a:10 of A"],
            "a:10",
        ),
        (RAFT, "", "", "", &[], ""),
        (RAFT, "", "12", "", &[group[0], add], "a:12"),
        (BFT, "", "12", "", &[group[0], add], "a:12"),
        (RAFT, "10", "", "", &[remove, group[1]], ""),
        (BFT, "10", "10", "-10", &[remove, group[1]], ""),
    ];
    for (kind, before, after, flags, steps, endpoints) in cases {
        let mut channel = Channel::new(*kind, &[file(before)]);
        let msp = msp_value(&channel.0[0], "A").cloned();
        channel.expect(&file(after), flags, steps);
        assert_eq!(channel.endpoints(), *endpoints, "{before} to {after}");
        assert_eq!(msp_value(&channel.0[0], "A"), msp.as_ref());
        channel.expect(&file(after), flags, &[]);
    }
}

#[test]
fn outdated_file_reverses_no_change_unless_named() {
    let cases: &[(_, _, _, _, &[&str])] = &[
        (
            "10 11 12",
            "",
            "the file lacks consenter a:12",
            "-12",
            &["removes consenter a:12"],
        ),
        (
            "10",
            "",
            "a:11 was removed earlier",
            "+11",
            &["adds consenter a:11"],
        ),
        (
            "10 11@21",
            "11>21",
            "the file would move consenter a:21 back",
            "+11",
            &["moves consenter a:21"],
        ),
        (
            "10 12@11",
            "+11",
            "consenter a:11 has a different key",
            "+11",
            &["removes", "adds"],
        ),
    ];
    for kind in [RAFT, BFT] {
        for (later, flags, objection, confirmation, steps) in cases {
            let old = file("10 11");
            let is_one_update = kind == BFT && steps.len() == 2;
            let steps = if is_one_update {
                &["changes the certificates"]
            } else {
                *steps
            };
            let mut channel = Channel::new(kind, std::slice::from_ref(&old));
            channel.update(&file(later), flags);
            channel.expect(&old, "", &[objection]);
            channel.expect(&old, confirmation, steps);
        }
    }
}

#[test]
fn unknown_history_allows_only_named_removals() {
    let mut channel = Channel::new(RAFT, &[file("10 11")]);
    channel.update(&file("10 11 12"), "");
    channel.0.truncate(1);
    channel.expect(&file("11 12"), "", &["the file lacks consenter a:10"]);
}

#[test]
fn unknown_history_warns_about_an_addition() {
    let mut channel = Channel::new(RAFT, &[file("10 11")]);
    channel.update(&file("10"), "");
    channel.0.truncate(1);
    channel.expect(
        &file("10 11"),
        "",
        &["a:11 may have been removed", "adds consenter a:11"],
    );
}

#[test]
fn selected_channel_allows_only_named_removals() {
    let mut channel = Channel::new(RAFT, &[file("10 11")]);
    channel.expect(&file("10"), "selection", &["the file lacks consenter a:11"]);
}

#[test]
fn removed_node_does_not_return_at_another_address() {
    for kind in [RAFT, BFT] {
        let mut channel = Channel::new(kind, &[file("10 11")]);
        channel.update(&file("10"), "");
        channel.expect(&file("10 11@21"), "", &["a:21 was removed earlier"]);
        channel.expect(&file("10 11@21"), "+21", &["adds consenter a:21"]);
    }
}

#[test]
fn first_node_gets_the_msp_of_the_channel() {
    let mut channel = Channel::new(RAFT, &[file("")]);
    let mut msp = msp_settings(&channel.0[0], "A").unwrap();
    msp.tls_root_certs.push(generate("c").tls_ca.remove(0).into());
    channel.edit(|config| set_msp(config, "A", &msp));
    let line = describe::step(&channel.0[1], &channel.0[0]);
    assert_eq!(line, "changes Application/A/MSP (adds TLS root CA)");
    channel.expect(&file("10"), "", &["adds Orderer/A", "adds consenter"]);
    assert_eq!(msp_settings(&channel.0[0], "A").unwrap(), msp);
}

#[test]
fn endpoints_that_were_set_by_hand_stay() {
    let mut channel = Channel::new(RAFT, &[file("10 11")]);
    let by_hand = ["proxy:443", "a:11"].map(|one| one.parse().unwrap());
    channel.edit(|config| set_endpoints(config, "A", &by_hand));
    channel.expect(&file("10 11"), "", &[]);
    channel.update(&file("10 12"), "");
    assert_eq!(channel.endpoints(), "proxy:443 a:12");
}

#[test]
fn file_cannot_touch_another_members_nodes() {
    let with = |node: MemberNode| {
        let mut member = file("10");
        member.nodes.push(node);
        member
    };
    let mut at_other_address = file("11").nodes.remove(0);
    at_other_address.address = "b:10".parse().unwrap();
    let mut with_other_key = MEMBERS[1].nodes[0].clone();
    with_other_key.address = "b:20".parse().unwrap();
    let mut with_other_cas = MEMBERS[1].clone();
    (with_other_cas.msp_id, with_other_cas.nodes) = ("A".to_owned(), Vec::new());
    for kind in [RAFT, BFT] {
        let mut channel = Channel::new(kind, &[file("10")]);
        for (member, error) in [
            (
                with(at_other_address.clone()),
                "node b:10 has the address or the key",
            ),
            (
                with(with_other_key.clone()),
                "node b:20 has the address or the key",
            ),
            (
                with(MEMBERS[1].nodes[4].clone()),
                "node b:14: its TLS certificate is not from",
            ),
            (
                with_other_cas.clone(),
                "the channel has a member A with other CAs",
            ),
        ] {
            channel.expect(&member, "", &[error]);
        }
    }
}

#[test]
fn claimed_consenter_stays_or_is_reported() {
    let mut channel = Channel::new(RAFT, &[file("10")]);
    let mut msp = msp_settings(&channel.0[0], "A").unwrap();
    msp.tls_root_certs.push(MEMBERS[1].tls_ca[0].clone().into());
    channel.edit(|config| set_msp(config, "A", &msp));
    let mut member = file("10");
    channel.expect(&member, "", &[]);
    member.nodes.push(MEMBERS[1].nodes[0].clone());
    member.nodes[1].address = "b:20".parse().unwrap();
    let lines = [
        "the plan changes consenter b:10 of A or B",
        "moves consenter b:10 of A or B",
    ];
    channel.expect(&member, "+b:20", &lines);
}

#[test]
fn read_only_member_gets_a_node_but_no_writers() {
    let mut channel = Channel::new(BFT, &[]);
    channel.expect(&file(""), "read-only", &["adds A (fingerprint of A: "]);
    channel.expect(
        &file("10"),
        "",
        &["A is read-only", "adds Orderer/A", "adds consenter a:10"],
    );
    assert!(is_read_only(&channel.0[0], "A"));
}

#[test]
fn differing_address_moves_a_node_only_on_request() {
    let (stays, moves) = ("consenter a:10 is listed as a:20", "moves consenter a:10");
    for kind in [RAFT, BFT] {
        for (flags, line, endpoints) in [
            ("", stays, "a:10 a:11"),
            ("file", stays, "a:10 a:11"),
            ("10>30", stays, "a:10 a:11"),
            ("30?20", stays, "a:10 a:11"),
            ("11>20", "the endpoint a:11 has moved", "a:10 a:11"),
            ("10>20", moves, "a:11 a:20"),
            ("30>20", moves, "a:11 a:20"),
            ("10?20", moves, "a:11 a:20"),
            ("10>20 -10", moves, "a:11 a:20"),
            ("10?20 -10", moves, "a:11 a:20"),
            ("file -10", stays, "a:10 a:11"),
            ("+20", moves, "a:11 a:20"),
            ("-10", "removes consenter a:10", "a:11"),
        ] {
            let mut channel = Channel::new(kind, &[file("10 11")]);
            channel.expect(&file("10@20 11"), flags, &[line]);
            assert_eq!(channel.endpoints(), endpoints, "{flags}");
        }
    }
}

#[test]
fn move_keeps_an_endpoint_that_was_set_by_hand() {
    let mut channel = Channel::new(RAFT, &[file("10")]);
    channel.edit(|config| set_endpoints(config, "A", &["proxy:443".parse().unwrap()]));
    channel.expect(&file("10@20"), "10>20", &["moves consenter a:10"]);
    channel.expect(&file("10@20"), "10>20", &[]);
    assert_eq!(channel.endpoints(), "proxy:443");
}

#[test]
fn node_that_has_left_its_address_moves_first() {
    let steps = ["moves consenter a:11", "moves consenter a:10"];
    Channel::new(RAFT, &[file("10 11")]).expect(&file("10@20 11@21"), "10>20 11>21 !11", &steps);
}

#[test]
fn one_of_two_bft_consenters_leaves_after_its_replacement_votes() {
    let block = assemble(
        &ChannelId::parse("trade").unwrap(),
        BFT,
        BatchSpec::default(),
        &[file("10 11 12 13")],
    );
    let mut channel = Channel(vec![Bundle::from_block(&block.unwrap()).unwrap().into()]);
    channel.update(&file("10 11"), "");
    channel.expect(
        &file("10 14"),
        "",
        &["adds consenter a:14", "removes consenter a:11"],
    );
}

#[test]
fn addition_beside_a_forwarded_port_must_be_named() {
    let (mut channel, member) = (Channel::new(RAFT, &[file("10")]), file("10@20 11@21"));
    for flags in ["", "-10"] {
        channel.expect(&member, flags, &["the other nodes may not reach a:21"]);
    }
    channel.expect(
        &member,
        "+21",
        &["consenter a:10 is listed", "adds consenter a:21"],
    );
}

#[test]
fn addition_must_agree_with_the_other_channels() {
    let context = Context {
        elsewhere: &entries(&Channel::new(RAFT, &[file("10")]).0[0]),
        ..Context::default()
    };
    let channel = Channel::new(RAFT, &[file("")]);
    let is_added = |nodes| compare(&channel.0[0], &file(nodes), &context).is_ok();
    assert_eq!(["10", "10@20"].map(is_added), [true, false]);
}

#[test]
fn old_entry_with_the_same_port_is_a_move_only_with_a_new_certificate() {
    let channel = Channel::new(BFT, &[file("10")]);
    for (host, certified, moves) in [("vpn", 0, 0), ("o0.a.test", 0, 0), ("o0.b.test", 1, 1)] {
        let (mut member, to) = (file("10"), format!("{host}:10"));
        member.nodes[0].address = to.parse().unwrap();
        member.nodes[0]
            .tls_certificate
            .clone_from(&MEMBERS[certified].nodes[0].tls_certificate);
        let context = Context {
            source: Source::Directory,
            moves: &[Move {
                from: vec!["a:10".to_owned()],
                to,
                is_inferred: true,
            }],
            ..Context::default()
        };
        assert_eq!(
            compare(&channel.0[0], &member, &context).unwrap().moving.len(),
            moves,
            "{host}"
        );
    }
}

#[test]
fn newcomer_gets_each_endpoint_with_its_consenter() {
    for (capability, nodes, expected) in [
        ("V2_0", "10", &["", "a:10"][..]),
        ("V2_0", "10 11", &["", "a:10", "a:10 a:11"]),
        ("V3_0", "10", &["a:10", "a:10"]),
        ("V3_0", "10 11", &["a:10", "a:10", "a:10 a:11"]),
    ] {
        let mut channel = Channel::new(RAFT, &[]);
        if capability != "V3_0" {
            channel.edit(|config| {
                set_capabilities(config, CapabilityGroup::Channel, &[capability.to_owned()].into())
            });
        }
        let lines = channel.update(&file(nodes), "");
        let published = |config: &Arc<Bundle>| Some(orderer_org(config, "A")?.endpoints.join(" "));
        let steps: Vec<_> = channel.0.iter().rev().filter_map(published).collect();
        assert_eq!(steps, expected, "{capability}: {lines:?}");
        let root = crate::config::plan::sequence::root(&channel.0[0]);
        let endpoints = &root.groups[keys::ORDERER].groups["A"].values[keys::ENDPOINTS];
        assert_eq!(endpoints.mod_policy, keys::ADMINS);
    }
}

#[test]
fn interrupted_admission_still_hands_over_the_endpoints() {
    for (nodes, expected) in [("10 11", "a:10 a:11"), ("10", "a:10")] {
        let mut channel = Channel::new(RAFT, &[]);
        channel.update(&file("10 11"), "");
        channel.0.remove(0);
        let policy = |channel: &Channel| {
            let root = root(&channel.0[0]);
            let endpoints = &root.groups[keys::ORDERER].groups["A"].values[keys::ENDPOINTS];
            endpoints.mod_policy.clone()
        };
        assert_eq!(policy(&channel), ORDERER_ADMINS);
        channel.update(&file(nodes), "");
        assert_eq!(channel.endpoints(), expected);
        assert_eq!(policy(&channel), keys::ADMINS);
    }
}

#[test]
fn endpoint_of_another_organisations_node_does_not_count_for_peers() {
    for (of_a, of_b, expected) in [
        ("a:10", "b:11", (0, 0)),
        ("a:10", "a:10 b:10", (1, 0)),
        ("b:10", "a:10", (1, 1)),
    ] {
        let mut channel = Channel::new(RAFT, &[file("10")]);
        let publish = |config, name, endpoints: &str| {
            let endpoints: Vec<_> = endpoints.split(' ').map(|one| one.parse().unwrap()).collect();
            set_endpoints(config, name, &endpoints)
        };
        channel.edit(|config| publish(publish(config, "A", of_a)?, "B", of_b));
        let mut impact = client::lockout::Impact::default();
        crate::peers::check(&channel.0[1], &channel.0[0], &mut impact);
        let foreign = impact
            .warnings
            .iter()
            .filter(|text| text.contains("TLS CAs of B"));
        assert_eq!((foreign.count(), impact.lockouts.len()), expected, "{impact:?}");
    }
}

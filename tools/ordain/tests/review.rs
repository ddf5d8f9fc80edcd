//! Tests what `ordain config sign` shows of files from a dishonest author.

mod program;

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::config_edit::policy::{set_acl, set_policy};
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::compute_update::compute_update;
use configtx::policy_rule::parse_policy;
use program::{ordain, stderr, succeed};
use prost::Message as _;
use protos::wire::common::signature_policy::{NOutOf, Type};
use protos::wire::common::{
    Config, ConfigUpdate, ConfigValue, Consortium, SignaturePolicy, SignaturePolicyEnvelope,
};
use serde_json::json;

const SIGN: &str = "config sign file --sign-as OrdererMSP=crypto/ordererOrganizations/example.com/users/Admin@example.com/msp";
const TAKEOVER: &str = "OR('Org1MSP.admin')";

struct Channel {
    folder: tempfile::TempDir,
    config: Bundle,
}

impl Channel {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        succeed(
            folder.path(),
            "crypto --orderer-org OrdererMSP:example.com --org Org1MSP:org1.test",
        );
        succeed(
            folder.path(),
            "genesis --channel mych --crypto crypto --output genesis.block",
        );
        let block = fs::read(folder.path().join("genesis.block")).unwrap();
        let config = Bundle::from_block(&prost::Message::decode(&block[..]).unwrap()).unwrap();
        Self { folder, config }
    }

    fn update(&self, edit: impl FnOnce(Config) -> Config) -> ConfigUpdate {
        compute_update("mych", self.config.config(), &edit(self.config.config().clone())).unwrap()
    }

    fn takeover(&self) -> ConfigUpdate {
        let rule = parse_policy("Signature", TAKEOVER).unwrap();
        self.update(|config| set_policy(config, "/Channel/Orderer/Admins", rule).unwrap())
    }

    /// Returns the content of an update file and of a plan.
    fn files(&self, update: &ConfigUpdate) -> [Vec<u8>; 2] {
        let single = UpdateEnvelope::new(self.config.channel_id().clone(), update).unsigned();
        let plan = json!({"plan": "updates/1", "steps": [STANDARD.encode(&single)]});
        [single.to_vec(), plan.to_string().into()]
    }

    /// Signs a file, and returns all that the command prints.
    fn sign(&self, content: &[u8], flags: &str) -> String {
        let path = self.folder.path().join("file");
        fs::write(&path, content).unwrap();
        let output = ordain(self.folder.path(), &format!("{SIGN} {flags}"));
        let printed = format!("{}{}", String::from_utf8_lossy(&output.stdout), stderr(&output));
        assert!(output.status.success(), "{printed}");
        assert_ne!(fs::read(path).unwrap(), content);
        printed
    }
}

#[test]
fn every_kind_of_file_is_shown_before_signing() {
    let channel = Channel::new();
    for content in channel.files(&channel.takeover()) {
        for flags in ["", "--yes", "--json"] {
            let verified = channel.sign(&content, &format!("--channel-config genesis.block {flags}"));
            assert!(
                verified.contains(&format!("MAJORITY Admins -> {TAKEOVER}")),
                "{verified}"
            );
            assert!(!verified.contains("UNVERIFIED"), "{verified}");
            let offline = channel.sign(&content, flags);
            assert!(
                offline.contains("UNVERIFIED") && offline.contains(TAKEOVER),
                "{offline}"
            );
        }
    }
}

#[test]
fn plan_saved_by_other_tools_is_recognised() {
    let channel = Channel::new();
    let [_, plan] = channel.files(&channel.takeover());
    let plan = serde_json::to_string_pretty(&serde_json::from_slice::<serde_json::Value>(&plan).unwrap());
    let plan = plan.unwrap().replace('\n', "\r\n");
    let marked = format!("\u{feff}{plan}");
    for saved in [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.into_bytes(),
    ] {
        assert!(channel.sign(&saved, "").contains(TAKEOVER));
        fs::write(channel.folder.path().join("file"), &saved[..100]).unwrap();
        let error = stderr(&ordain(channel.folder.path(), SIGN));
        assert!(error.contains("is not a valid plan"), "{error}");
    }
    for (damaged, cause) in [
        (
            format!("```json\r\n{plan}\r\n```\r\n"),
            "begins with a Markdown code fence",
        ),
        (
            plan.replace("  ", "\u{a0}"),
            "line 2 column 1, found a no-break space",
        ),
    ] {
        fs::write(channel.folder.path().join("file"), damaged).unwrap();
        let error = stderr(&ordain(channel.folder.path(), SIGN));
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn update_disguised_as_creation_request_is_shown_in_full() {
    let channel = Channel::new();
    let mut update = channel.takeover();
    let written = update.write_set.as_mut().unwrap();
    let consortium = ConfigValue {
        value: Consortium {
            name: "Sample".into(),
        }
        .encode_to_vec()
        .into(),
        ..ConfigValue::default()
    };
    written.values.insert("Consortium".into(), consortium);
    written.groups.entry("Application".into()).or_default();
    // Nodes ignore the content of the read set.
    let mut read = written.clone();
    let orderer = read.groups.get_mut("Orderer").unwrap();
    orderer.policies.get_mut("Admins").unwrap().version = 0;
    update.read_set = Some(read);
    let shown = channel.sign(&channel.files(&update)[0], "");
    assert!(
        shown.contains("new channel mych") && shown.contains(TAKEOVER),
        "{shown}"
    );
}

#[test]
fn offline_review_names_the_members_that_a_group_keeps() {
    let channel = Channel::new();
    let update = channel.update(|mut config| {
        let root = config.channel_group.as_mut().unwrap();
        root.groups.get_mut("Application").unwrap().groups.clear();
        config
    });
    let shown = channel.sign(&channel.files(&update)[0], "");
    assert!(shown.contains("+ deletes all groups\n"), "{shown}");
    assert!(
        shown.contains("+ deletes all policies except: Admins, "),
        "{shown}"
    );
}

#[test]
fn update_and_envelope_for_different_channels_are_not_signed() {
    let channel = Channel::new();
    let update = ConfigUpdate {
        channel_id: "production".into(),
        ..channel.takeover()
    };
    for content in channel.files(&update) {
        let path = channel.folder.path().join("file");
        fs::write(&path, &content).unwrap();
        let errors = stderr(&ordain(channel.folder.path(), SIGN));
        assert!(errors.contains("is for channel \"production\""), "{errors}");
        assert_eq!(fs::read(path).unwrap(), content);
    }
}

#[test]
fn rule_that_is_too_deep_to_show_is_not_signed() {
    let channel = Channel::new();
    let mut update = channel.takeover();
    let orderer = update
        .write_set
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Orderer")
        .unwrap();
    let policy = orderer
        .policies
        .get_mut("Admins")
        .unwrap()
        .policy
        .as_mut()
        .unwrap();
    let mut envelope = SignaturePolicyEnvelope::decode(policy.value.clone()).unwrap();
    for _ in 0..60 {
        let rules = Vec::from_iter(envelope.rule.take());
        envelope.rule = Some(SignaturePolicy {
            r#type: Some(Type::NOutOf(NOutOf { n: 1, rules })),
        });
    }
    policy.value = envelope.encode_to_vec().into();
    for content in channel.files(&update) {
        for flags in ["", "--channel-config genesis.block"] {
            let path = channel.folder.path().join("file");
            fs::write(&path, &content).unwrap();
            let errors = stderr(&ordain(channel.folder.path(), &format!("{SIGN} {flags}")));
            assert!(errors.contains("nested too deeply"), "{errors}");
            assert_eq!(fs::read(path).unwrap(), content);
        }
    }
}

#[test]
fn forced_recovery_is_announced_in_every_review() {
    let channel = Channel::new();
    let mut update = channel.takeover();
    configtx::forced_recovery::bind(&mut update, protos::BlockNumber(7), &[1; 32]);
    for content in channel.files(&update) {
        for flags in ["", "--channel-config genesis.block"] {
            let shown = channel.sign(&content, flags);
            assert!(shown.contains("continue after block 7"), "{shown}");
        }
    }
}

#[test]
fn text_from_the_file_cannot_hide_or_imitate_lines() {
    let channel = Channel::new();
    let padded = format!("a{}forged", " ".repeat(500));
    let long = "a".repeat(100_000);
    let names = [
        "a\nforged",
        "a\u{2028}forged",
        "\u{1b}[2J",
        "\u{202e}a",
        "policy Admins",
        &padded,
        &long,
    ];
    let update = channel.update(|config| {
        let add = |config, name: &&str| set_acl(config, name, Some("/Channel/Readers")).unwrap();
        names.iter().fold(config, add)
    });
    for content in channel.files(&update) {
        for flags in ["", "--channel-config genesis.block"] {
            let shown = channel.sign(&content, flags);
            for line in shown.lines() {
                let is_visible = line.chars().all(|one| matches!(one, ' '..='~' | '\u{fffd}'));
                let is_forged = line.contains(" forged") || line.starts_with("forged");
                assert!(is_visible && !is_forged && line.len() < 1000, "{line}");
            }
            assert!(!shown.contains("+ policy Admins"), "{shown}");
        }
    }
}

#[test]
fn review_that_floods_the_screen_ends_with_a_warning() {
    let channel = Channel::new();
    let update = channel.update(|config| {
        let add =
            |config, number: u32| set_acl(config, &number.to_string(), Some("/Channel/Readers")).unwrap();
        (0..500).fold(config, add)
    });
    let shown = channel.sign(&channel.files(&update)[0], "");
    assert!(shown.lines().last().unwrap().contains("lines long"), "{shown}");
}

#[test]
fn signer_with_a_self_made_certificate_is_not_named() {
    let channel = Channel::new();
    let folder = channel.folder.path();
    succeed(folder, "crypto --out own --key ed25519 --org Org1MSP:forged.test");
    let forged = "--sign-as Org1MSP=own/peerOrganizations/forged.test/users/Admin@forged.test/msp";
    channel.sign(&channel.files(&channel.takeover())[0], forged);
    let shown = succeed(folder, "config explain file --config genesis.block");
    assert!(
        shown.contains("1 other signature(s) ignored") && !shown.contains("forged.test"),
        "{shown}"
    );
}

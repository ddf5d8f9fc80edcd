//! Black-box tests of the `ordain` binary: created files, exit codes and stderr. No node is needed.

mod program;

use std::path::Path;

use configtx::Bundle;
use program::{ordain, stderr, succeed};
use prost::Message as _;
use protos::wire::common::Block;

fn bundle(path: &Path) -> Bundle {
    let bytes = std::fs::read(path).unwrap();
    Bundle::from_block(&Block::decode(&bytes[..]).unwrap()).unwrap()
}

#[test]
fn two_commands_create_identities_and_raft_channel() {
    let folder = tempfile::tempdir().unwrap();
    let orgs = "--orderer-org OrdererMSP:example.com:nodes=3 --org Org1MSP:org1.example.com:users=2";
    succeed(folder.path(), &format!("crypto {orgs}"));
    let genesis = "genesis --channel mych --crypto crypto --consensus etcdraft --batch-timeout 250ms";
    let printed = succeed(
        folder.path(),
        &format!("{genesis} --node orderer1.example.com=h1:9000"),
    );
    assert_eq!(printed, "mych.block\n");
    let bundle = bundle(&folder.path().join("mych.block"));
    bundle.check_supported().unwrap();
    let orderer = bundle.orderer();
    assert_eq!(orderer.consensus_type.kind, "etcdraft");
    assert_eq!(orderer.batch_timeout, std::time::Duration::from_millis(250));
}

#[test]
fn bft_rejects_ed25519_nodes_and_suggests_command() {
    let folder = tempfile::tempdir().unwrap();
    succeed(
        folder.path(),
        "crypto --key ed25519 --orderer-org OrdererMSP:example.com:nodes=4 --org Org1MSP:org1.example.com",
    );
    let genesis = "genesis --channel mych --crypto crypto --consensus bft";
    let refused = ordain(folder.path(), genesis);
    assert_eq!(refused.status.code(), Some(1));
    let text = stderr(&refused);
    assert!(
        text.contains("orderer0.example.com:7050 has an Ed25519 certificate"),
        "{text}"
    );
    let (_, command) = text.split_once("next: ordain ").expect("a command");
    succeed(folder.path(), command.trim());
    assert_eq!(succeed(folder.path(), genesis), "mych.block\n");
    let bundle = bundle(&folder.path().join("mych.block"));
    assert_eq!(bundle.orderer().consenters.len(), 4);
}

#[test]
fn bft_consenters_can_be_named_one_by_one() {
    let folder = tempfile::tempdir().unwrap();
    succeed(
        folder.path(),
        "crypto --key p256 --orderer-org O:ord.test --org A:a.test --output id",
    );
    let org = "id/ordererOrganizations/ord.test";
    let node = format!("{org}/orderers/orderer0.ord.test");
    let genesis = format!(
        "genesis --channel mych --orderer-org O={org}/msp --org A=id/peerOrganizations/a.test/msp --endpoint h:1 \
         --consensus bft --consenter h:1={node}/tls/server.crt"
    );
    let incomplete = ordain(folder.path(), &genesis);
    assert_eq!(incomplete.status.code(), Some(2));
    let text = stderr(&incomplete);
    assert!(text.contains("next: pass --identity h:1=MSPID:FILE"), "{text}");
    let identity = format!("--identity h:1=O:{node}/msp/signcerts/orderer0.ord.test-cert.pem");
    succeed(folder.path(), &format!("{genesis} {identity}"));
    let bundle = bundle(&folder.path().join("mych.block"));
    assert_eq!(bundle.orderer().consenters[0].msp_id, "O");
}

#[test]
fn network_init_creates_bft_network() {
    let folder = tempfile::tempdir().unwrap();
    let printed = succeed(folder.path(), "network init net --nodes 4 --consensus bft");
    assert!(printed.contains("channel mychannel, 4 nodes"), "{printed}");
    let bundle = bundle(&folder.path().join("net/genesis.block"));
    assert_eq!(bundle.orderer().consensus_type.kind, "BFT");
}

#[test]
fn solo_channel_is_created_from_msp_folders() {
    let folder = tempfile::tempdir().unwrap();
    succeed(
        folder.path(),
        "crypto --key p256 --orderer-org O:ord.test --org A:a.test --output id",
    );
    succeed(
        folder.path(),
        "genesis --channel mych --orderer-org O=id/ordererOrganizations/ord.test/msp --endpoint h:1 \
         --org A=id/peerOrganizations/a.test/msp --output out/first.block",
    );
    let bundle = bundle(&folder.path().join("out/first.block"));
    assert_eq!(bundle.orderer().consensus_type.kind, "solo");
}

#[test]
fn genesis_never_lists_several_nodes_for_solo() {
    let folder = tempfile::tempdir().unwrap();
    succeed(
        folder.path(),
        "crypto --orderer-org O:ord.test:nodes=3 --org A:a.test",
    );
    let made = |options: &str| {
        succeed(
            folder.path(),
            &format!("genesis --channel mych --crypto crypto {options}"),
        );
        let config = bundle(&folder.path().join("mych.block"));
        let orderer = config.orderer();
        format!(
            "{} {}",
            orderer.consensus_type.kind,
            orderer.organizations["O"].endpoints.len()
        )
    };
    let (first, second) = (
        "--node orderer0.ord.test=localhost:1",
        "--node orderer1.ord.test=localhost:2",
    );
    assert_eq!(made(""), "etcdraft 3");
    assert_eq!(made(&format!("{first} {second}")), "etcdraft 3");
    assert_eq!(made("--consensus bft"), "BFT 3");
    assert_eq!(made("--consensus solo"), "solo 1");
    assert_eq!(made(second), "solo 1");
    for options in [
        format!("--crypto crypto --consensus solo {first} {second}"),
        "--orderer-org O=crypto/ordererOrganizations/ord.test/msp --endpoint h:1 --endpoint h:2".to_owned(),
    ] {
        let refused = ordain(folder.path(), &format!("genesis --channel mych {options}"));
        assert_eq!(refused.status.code(), Some(2));
        assert!(
            stderr(&refused).contains("one node, but 2 were specified"),
            "{options}"
        );
    }
}

#[test]
fn genesis_gives_each_organisation_its_own_endpoints() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "crypto --orderer-org A:a --orderer-org B:b");
    let [(a, identity_a), (b, identity_b)] = [("A", "a"), ("B", "b")].map(|(id, host)| {
        let org = format!("crypto/ordererOrganizations/{host}");
        let node = format!("{org}/orderers/orderer0.{host}");
        (
            format!("--orderer-org {id}={org}/msp --consenter {host}:1={node}/tls/server.crt"),
            format!("--identity {host}:1={id}:{node}/msp/signcerts/orderer0.{host}-cert.pem"),
        )
    });
    let genesis = format!("genesis --channel mych {a} {b}");
    let bft = format!("--endpoint a:1 --endpoint b:1 {identity_a} {identity_b}");
    for (options, expected) in [
        ("--endpoint b:1 --endpoint a:1", ["a:1", "b:1"]),
        ("--endpoint a:2 --endpoint a:3", ["a:2 a:3", "b:1"]),
        ("--endpoint a:1 --endpoint B=proxy:1", ["a:1", "proxy:1"]),
        (&bft, ["a:1", "b:1"]),
    ] {
        succeed(folder.path(), &format!("{genesis} {options}"));
        let config = bundle(&folder.path().join("mych.block"));
        let found = ["A", "B"].map(|id| config.orderer().organizations[id].endpoints.join(" "));
        assert_eq!(found, expected, "{options}");
    }
    for (endpoint, expected) in [("proxy:1", "--endpoint MSPID=proxy:1"), ("C=a:1", "are: A, B")] {
        let refused = ordain(folder.path(), &format!("{genesis} --endpoint {endpoint}"));
        assert_eq!(refused.status.code(), Some(2));
        assert!(stderr(&refused).contains(expected), "{}", stderr(&refused));
    }
}

#[test]
fn user_of_the_only_organisation_writes_but_signs_no_blocks() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "crypto --orderer-org A:a:users=1");
    succeed(folder.path(), "genesis --channel mych --crypto crypto");
    let config = bundle(&folder.path().join("mych.block"));
    let msp = folder
        .path()
        .join("crypto/ordererOrganizations/a/users/User1@a/msp");
    let user = sdk::msp_folder::signing_identity(&msp, "A").unwrap();
    let satisfied = ["/Channel/Writers", "/Channel/Orderer/BlockValidation"].map(|path| {
        let signers = [config.identify(user.serialized()).unwrap()];
        config.policy(path).unwrap().evaluate_identities(&signers).is_ok()
    });
    assert_eq!(satisfied, [true, false]);
}

#[test]
fn genesis_refuses_two_cas_for_one_msp_id() {
    let folder = tempfile::tempdir().unwrap();
    let created = ordain(folder.path(), "crypto --orderer-org A:a --org A:a");
    assert!(stderr(&created).contains("no channel can contain both"));
    let (one, other) = (
        "A=crypto/ordererOrganizations/a/msp",
        "A=crypto/peerOrganizations/a/msp",
    );
    let genesis = format!("genesis --channel mych --endpoint h:1 --orderer-org {one}");
    for command in [
        "genesis --channel mych --crypto crypto",
        &format!("{genesis} --org {other}"),
        &format!("{genesis} --orderer-org {other}"),
    ] {
        let refused = ordain(folder.path(), command);
        assert!(
            stderr(&refused).contains("error: MSP id A is defined twice"),
            "{command}"
        );
        assert!(!folder.path().join("mych.block").exists());
    }
    succeed(folder.path(), &format!("{genesis} --org {one}"));
}

#[test]
fn genesis_warns_of_addresses_that_the_network_lacks() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "network init net --nodes 3");
    let made = ordain(folder.path(), "genesis --channel second --crypto net/crypto");
    let warnings = stderr(&made);
    assert!(
        warnings.contains("pass --node orderer3.example.com=HOST:PORT"),
        "{warnings}"
    );
}

#[test]
fn existing_identities_are_not_overwritten() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "crypto --org A:a.test");
    let output = ordain(folder.path(), "crypto --org A:a.test");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr(&output).contains("already exists"), "{}", stderr(&output));
}

#[test]
fn identities_are_generated_and_extended_from_file() {
    let folder = tempfile::tempdir().unwrap();
    let template = succeed(folder.path(), "crypto template");
    std::fs::write(folder.path().join("c.yaml"), &template).unwrap();
    let printed = succeed(folder.path(), "crypto generate --config c.yaml");
    assert_eq!(printed, "org1.example.com\norg2.example.com\n");
    let more = template.replace("Count: 1", "Count: 2") + "  - Domain: org3.example.com\n";
    std::fs::write(folder.path().join("c.yaml"), more).unwrap();
    assert_eq!(
        succeed(folder.path(), "crypto extend --config c.yaml"),
        "org3.example.com\n"
    );
    let peers = folder.path().join("crypto-config/peerOrganizations");
    assert!(
        peers
            .join("org2.example.com/peers/peer1.org2.example.com/msp/signcerts")
            .exists()
    );
    let refused = ordain(folder.path(), "crypto --config c.yaml");
    assert!(stderr(&refused).contains("extend"), "{}", stderr(&refused));
    succeed(folder.path(), "crypto --config c.yaml --replace");
    assert!(peers.join("org1.example.com.old/ca").exists());
}

#[test]
fn config_error_names_line_and_creates_nothing() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("c.yaml"),
        "PeerOrgs:\n  - Domain: a\n    Users: {Count: few}\n",
    )
    .unwrap();
    let output = ordain(folder.path(), "crypto generate --config c.yaml --output made");
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    assert!(
        text.contains("c.yaml:3: PeerOrgs[0].Users.Count") && text.contains("few"),
        "{text}"
    );
    assert!(!folder.path().join("made").exists());
    let output = ordain(folder.path(), "crypto extend --config missing.yaml");
    let text = stderr(&output);
    assert!(text.contains("missing.yaml") && text.contains("next: "), "{text}");
}

#[test]
fn empty_config_warns_and_creates_nothing() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("other.yaml"), "General: {ListenPort: 7050}\n").unwrap();
    for action in ["generate", "extend"] {
        let output = ordain(folder.path(), &format!("crypto {action} --config other.yaml"));
        let text = stderr(&output);
        assert_eq!(output.status.code(), Some(0), "{text}");
        assert!(text.starts_with("other.yaml: nothing to create"), "{text}");
    }
}

#[test]
fn missing_input_is_reported_with_hint() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, what, next) in [
        (
            "genesis --channel mych --crypto gone",
            "gone/organisations.json",
            "ordain crypto",
        ),
        ("deliver -c gone.json", "gone.json", "quickstart"),
        (
            "config set-batch --max-messages 5 --yes --sign-as A=gone -c gone.json",
            "gone.json",
            "check the path",
        ),
    ] {
        let output = ordain(folder.path(), arguments);
        let text = stderr(&output);
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(
            text.contains(what) && text.contains("next: ") && text.contains(next),
            "{text}"
        );
    }
}

#[test]
fn control_characters_in_an_error_are_escaped() {
    let folder = tempfile::tempdir().unwrap();
    let command = "deliver -c a\x1b[8m\u{202e}";
    let text = stderr(&ordain(folder.path(), command));
    assert!(
        text.contains(r"a\u{1b}[8m\u{202e}: ") && text.is_ascii() && !text.contains('\x1b'),
        "{text}"
    );
    let text = stderr(&ordain(folder.path(), &format!("{command} --json")));
    let json: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert!(
        json["error"].as_str().unwrap().contains("a\x1b[8m\u{202e}"),
        "{json}"
    );
}

#[test]
fn file_above_the_size_limit_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "network init net");
    let huge = std::fs::File::create(folder.path().join("huge")).unwrap();
    huge.set_len(1 << 40).unwrap();
    for command in [
        "broadcast huge -c net/connection.json",
        "channel join --block huge -c net/connection.json",
        "channel list --admin 127.0.0.1:1 --ca huge",
        "crypto generate --config huge",
        "genesis --config huge --profile A --channel a",
    ] {
        let text = stderr(&ordain(folder.path(), command));
        assert!(text.contains("exceeds the limit of"), "{command}: {text}");
    }
}

#[test]
fn mismatched_key_is_reported_with_hint() {
    let folder = tempfile::tempdir().unwrap();
    succeed(folder.path(), "crypto --org A:a.test:users=2");
    let users = "crypto/peerOrganizations/a.test/users";
    let (one, two) = (
        format!("{users}/User1@a.test/tls"),
        format!("{users}/User2@a.test/tls"),
    );
    let tls = format!("--ca {one}/ca.crt --client-cert {one}/client.crt --client-key {two}/client.key");
    let output = ordain(folder.path(), &format!("channel list --admin 127.0.0.1:1 {tls}"));
    assert_eq!(output.status.code(), Some(1));
    let text = stderr(&output);
    let expected = format!(
        "error: {one}/client.crt: client certificate and key are unusable: the key does not match the certificate\n  \
         next: specify a matching certificate and key\n"
    );
    assert_eq!(text, expected);
}

#[test]
fn invalid_command_line_exits_with_2() {
    let folder = tempfile::tempdir().unwrap();
    for (arguments, word) in [
        ("deliver --channel ch", "--msp-id"),
        ("deliver --from latest", "latest"),
        ("deliver --from 5 --to 3", "--from 5 is greater than --to 3"),
        ("deliver --json --format table", "--format"),
        ("broadcast --in-flight 0", "--in-flight"),
        ("broadcast --acknowledge soon", "soon"),
        ("broadcast --raw", "--raw"),
        ("bench -n 0", "0"),
        ("bench --streams many", "many"),
        ("bench --key rsa", "rsa"),
        ("bench --read --rate 5", "--rate"),
        ("bench --no-verify", "--read"),
        ("bench --patience soon", "soon"),
        ("genesis --channel UPPER", "UPPER"),
        ("crypto", "organisation"),
        ("crypto --key p256", "--org"),
        ("crypto --config c.yaml --org A:a.test", "--config"),
        ("crypto extend", "--config"),
        ("channel list", "--admin"),
        ("channel list --admin h:1 --server-name x", "--ca"),
        ("channel list --admin h:1 --ca x --client-cert y", "--client-key"),
        ("channel list --admin nowhere", "nowhere"),
        ("channel info UPPER --admin h:1", "UPPER"),
        ("channel join --admin h:1", "--block"),
        ("channel remove --admin h:1", "CHANNEL"),
        ("channel remove mych --admin h:1", "--yes"),
        ("channel fetch mych latest --admin h:1", "latest"),
        ("channel update mych --admin h:1", "--envelope"),
        ("completions tcsh", "tcsh"),
        ("dleiver", "dleiver"),
    ] {
        let output = ordain(folder.path(), arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments}: {}", stderr(&output));
        assert!(stderr(&output).contains(word), "{arguments}: {}", stderr(&output));
    }
}

#[test]
fn folder_as_connection_file_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("connection.json")).unwrap();
    let output = ordain(folder.path(), "status");
    assert!(!output.status.success());
    let printed = stderr(&output);
    assert!(
        printed.contains("connection.json") && printed.contains("Is a directory"),
        "{printed}"
    );
}

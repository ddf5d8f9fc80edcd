use std::fs;

use serde_json::json;

use super::*;

const USERS: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../tests/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users"
);

fn user_path(file: &str) -> String {
    format!("{USERS}/User1@org1.vec.test/{file}")
}

fn user_pem(file: &str) -> String {
    fs::read_to_string(user_path(file)).unwrap()
}

/// The folder must outlive the result, which refers to the profile.
fn read(name: &str, text: &str) -> (tempfile::TempDir, Result<ConnectionFile, ConnectionFileError>) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(name), text).unwrap();
    fs::write(folder.path().join("ca.pem"), user_pem("tls/ca.crt")).unwrap();
    let file = ConnectionFile::read(&folder.path().join(name));
    (folder, file)
}

fn addresses(file: &ConnectionFile) -> Vec<&str> {
    file.orderers
        .iter()
        .map(|orderer| orderer.address.as_str())
        .collect()
}

#[test]
fn json_profile_gives_channel_orderers_and_tls() {
    let profile = json!({
        "client": {"organization": "org1", "tlsCerts": {"client": {
            "cert": {"path": user_path("tls/client.crt")}, "key": {"pem": user_pem("tls/client.key")},
        }}},
        "channels": {"orders": {"orderers": ["b", "a"]}},
        "organizations": {"Org1": {"mspid": "Org1MSP"}, "Org2": {"mspid": "Org2MSP"}},
        "orderers": {
            "a": {"url": "grpcs://127.0.0.1:7050", "tlsCACerts": {"pem": [user_pem("tls/ca.crt")]}},
            "b": {"url": "grpc://127.0.0.1:8050"},
            "c": {"url": "grpcs://127.0.0.1:9050", "tlsCACerts": {"path": "absent.pem"}},
        },
    });
    let (_folder, file) = read("connection.json", &profile.to_string());
    let file = file.unwrap();
    assert_eq!(
        (file.channel.as_str(), file.identity.msp_id.as_str()),
        ("orders", "Org1MSP")
    );
    assert_eq!(addresses(&file), ["127.0.0.1:8050", "127.0.0.1:7050"]);
    let targets = file.targets().unwrap();
    assert!(targets[0].tls.is_none());
    assert!(targets[1].tls.as_ref().unwrap().certificate_hash().is_some());

    let all = ConnectionProfile::behind(&file)
        .unwrap()
        .connection_file(Some("other"))
        .unwrap();
    assert_eq!(all.orderers.len(), 3);
    assert!(all.targets().unwrap_err().to_string().contains("absent.pem"));
}

#[test]
fn yaml_profile_applies_defaults_and_relative_paths() {
    let profile = "---
channels: {_default: {}, one: {}, two: {}}
organizations:
  Org1: {mspid: Org1MSP, peers: [own]}
orderers:
  _default:
    grpcOptions: {ssl-target-name-override: not a name}
    tlsCACerts: {path: ca.pem}
  a: {url: '127.0.0.1:7050', grpcOptions: {ssl-target-name-override: a.test}}
peers:
  own: {url: '127.0.0.1:7051', grpcOptions: {allow-insecure: true}}
  other: {url: 'grpcs://127.0.0.1:9051'}
";
    let (_folder, file) = read("connection.yaml", profile);
    let file = file.unwrap();
    assert_eq!(
        (file.channel.as_str(), addresses(&file)),
        ("", vec!["127.0.0.1:7050"])
    );
    assert!(file.targets().unwrap()[0].tls.is_some());
    let profile = ConnectionProfile::behind(&file).unwrap();
    assert_eq!(profile.channels(), ["one", "two"]);
    assert_eq!(profile.peers().unwrap(), ["127.0.0.1:7051"]);
    assert_eq!(profile.node("orderers", "a").server_name().unwrap(), "a.test");
    assert!(!profile.node("peers", "own").uses_tls());
}

#[test]
fn identity_loads_from_each_form_of_user() {
    let certificate = "msp/signcerts/User1@org1.vec.test-cert.pem";
    let embedded =
        json!({"cert": {"pem": user_pem(certificate)}, "key": {"pem": user_pem("msp/keystore/priv_sk")}});
    let marked = |file| json!({"pem": format!("\u{feff}{}", user_pem(file))});
    let marked = json!({"cert": marked(certificate), "key": marked("msp/keystore/priv_sk")});
    for (mut organisation, user) in [
        (json!({"users": {"someone": embedded}}), "User1"),
        (json!({"users": {"someone": marked}}), "User1"),
        (
            json!({"signedCert": {"path": user_path(certificate)}, "adminPrivateKey": {"path": user_path("msp/keystore")}}),
            "User1",
        ),
        (
            json!({"users": {"a": {"cert": user_path(certificate), "private_key": user_path("msp/keystore/priv_sk")}}}),
            "User1",
        ),
        (json!({"cryptopath": "{username}@org1.vec.test/msp"}), "Admin"),
        (json!({"cryptoPath": "{username}@org1.vec.test/msp"}), "Admin"),
    ] {
        organisation["mspid"] = "Org1MSP".into();
        let profile = json!({
            "client": {"organization": "Org1MSP", "cryptoconfig": {"path": USERS}},
            "organizations": {"Org1": organisation},
        });
        let (_folder, file) = read("profile.json", &profile.to_string());
        let identity = file.unwrap().signing_identity().unwrap();
        assert_eq!(identity.msp_id(), "Org1MSP");
        assert!(identity.certificate().subject().contains(user));
    }
}

#[test]
fn incomplete_profiles_report_the_missing_part() {
    let (_folder, file) = read("p.json", r#"{"orderers": {"a": {"url": "grpcs://127.0.0.1:1"}}}"#);
    let file = file.unwrap();
    for (error, expected) in [
        (file.targets().unwrap_err(), "tlsCACerts"),
        (file.signing_identity().unwrap_err(), "--msp"),
        (
            read("p.json", r#"{"orderers": {"a": 7}}"#).1.unwrap_err(),
            "orderers.a.url",
        ),
        (read("p.yaml", "orderers: [").1.unwrap_err(), "p.yaml"),
    ] {
        let error = error.to_string();
        assert!(
            error.contains("connection profile") && error.contains(expected),
            "{error}"
        );
    }
}

#[test]
fn other_documents_are_not_parsed_as_profiles() {
    for text in [
        "",
        "7",
        "[]",
        "{",
        r#"{"channel": "a", "identity": {}, "orderers": {}}"#,
    ] {
        let error = read("connection.json", text).1.unwrap_err();
        assert!(
            matches!(error, ConnectionFileError::Parse { .. }),
            "{text}: {error}"
        );
    }
}

#[test]
fn only_set_variables_are_expanded() {
    let variable = |name: &str| (name == "A").then(|| "x".to_owned());
    assert_eq!(
        expand("${A}/${B}/${A}{username}${", variable),
        "x/${B}/x{username}${"
    );
}

#[test]
fn client_certificate_of_a_node_is_read_in_each_dialect() {
    let [certificate, key] = ["tls/client.crt", "tls/client.key"].map(user_path);
    let [certificate_pem, key_pem] = ["tls/client.crt", "tls/client.key"].map(user_pem);
    for mut node in [
        json!({"tlsCACerts": {"path": "ca.pem"}, "clientCert": {"path": certificate}, "clientKey": {"path": key}}),
        json!({"tlsCACerts": {"path": "ca.pem, ca.pem", "client": {"certfile": certificate, "keyfile": key}}}),
        json!({"tlscacerts": {"path": "ca.pem", "client": {"certPem": certificate_pem, "keyPem": key_pem}}}),
        json!({"grpcOptions": {"pemFile": "ca.pem", "clientCertFile": certificate, "clientKeyFile": key}}),
        json!({"grpcOptions": {"pem": user_pem("tls/ca.crt"), "clientCert": certificate_pem, "clientKey": key_pem}}),
    ] {
        node["url"] = "127.0.0.1:7050".into();
        let (_folder, file) = read("p.json", &json!({"orderers": {"a": node}}).to_string());
        let tls = file.unwrap().targets().unwrap().remove(0).tls.unwrap();
        assert!(tls.certificate_hash().is_some(), "{node}");
    }
}

#[test]
fn python_profile_gives_organisation_server_name_and_plaintext() {
    let profile = json!({
        "client": {"organization": "Org1"},
        "organizations": {"org1.test": {"mspid": "Org1MSP"}, "org2.test": {"mspid": "Org2MSP"}},
        "orderers": {"a": {
            "url": "127.0.0.1:7050", "tlsCACerts": {"path": ""},
            "grpcOptions": {"grpc.ssl_target_name_override": "a.test"},
        }},
    });
    let (_folder, file) = read("p.json", &profile.to_string());
    let file = file.unwrap();
    assert_eq!((file.identity.msp_id.as_str(), &file.tls), ("Org1MSP", &None));
    let profile = ConnectionProfile::behind(&file).unwrap();
    assert_eq!(profile.node("orderers", "a").server_name().unwrap(), "a.test");
}

#[test]
fn go_profile_applies_matchers_and_the_credential_store() {
    let profile = json!({
        "Client": {"credentialStore": {"path": ".", "cryptoStore": {"path": user_path("msp")}}},
        "organizations": {"Org1": {"mspID": "Org1MSP"}},
        "orderers": {"a.test": {"URL": "127.0.0.1:1"}},
        "entityMatchers": {"orderer": [
            {"pattern": "b.test", "urlSubstitutionExp": "127.0.0.1:2", "mappedHost": "a.test"},
            {"pattern": r"(\w*)a\.test", "urlSubstitutionExp": "127.0.0.1:3", "mappedHost": "a.test"},
        ]},
    });
    let (folder, file) = read("p.json", &profile.to_string());
    let certificate = user_pem("msp/signcerts/User1@org1.vec.test-cert.pem");
    fs::write(folder.path().join("ann@Org1MSP-cert.pem"), certificate).unwrap();
    let file = file.unwrap();
    assert_eq!(addresses(&file), ["127.0.0.1:3"]);
    assert_eq!(file.signing_identity().unwrap().msp_id(), "Org1MSP");
}

//! The check that config commands apply to the resulting config (`docs/operating/config.md`, "Lockouts").

use std::fs;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use identity::{Certificate, Signer};
use protos::der::{BIT_STRING, SEQUENCE, encode};
use serde_json::{Value, json};
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::consenters::Network;

const ORG: &str = "crypto/peerOrganizations/org1.example.com";
/// The same organisation with a new CA.
const NEW: &str = "new/peerOrganizations/org1.example.com";
const ADMIN: &str = "users/Admin@org1.example.com/msp";
const SET_MSP: &str = "ordain config set-org-msp Org1MSP --yes --org-msp";
const REVOKE: &str = "ordain config revoke Org1MSP --crl list.crl";
const WRITE_EDITED: &str = "ordain config diff edited.json --output update.pb";
const LISTS: &str = "/values/MSP/value/config/revocation_list";
const ECDSA_WITH_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";

fn network() -> Network {
    let mut network = Network::ordering(1, "--key p256");
    network.run(&format!(
        "ordain crypto --key p256 --out new --org Org1MSP:org1.example.com --org Org2MSP:org2.example.com
         ORG={ORG} NEW={NEW} ADMIN={ADMIN}; cp -r $ORG/msp edited; ordain config set-batch --timeout 50ms --yes"
    ));
    network
}

impl Network {
    fn first_file(&self, folder: &str) -> PathBuf {
        let mut files = fs::read_dir(self.folder.path().join(folder)).expect("a folder");
        files.next().expect("a file").expect("an entry").path()
    }

    fn certificate(&self, folder: &str) -> Certificate {
        Certificate::from_pem(&fs::read(self.first_file(folder)).expect("a file")).expect("a certificate")
    }

    fn ca(&self, org: &str) -> Certificate {
        self.certificate(&format!("{org}/msp/cacerts"))
    }

    /// Signs `content` with the CA key of `org`, and returns it as PEM.
    fn issue(&self, org: &str, label: &str, content: &[u8]) -> String {
        let key = fs::read_to_string(self.folder.path().join(org).join("ca/priv_sk")).expect("a file");
        let signature = Signer::from_pem(&key).expect("a key").sign(content);
        let signature = encode(BIT_STRING, &[&[0], &signature]);
        pem::encode(&pem::Pem::new(
            label,
            encode(SEQUENCE, &[content, ECDSA_WITH_SHA256, &signature]),
        ))
    }

    /// Writes `list.crl`, in which the CA of `org` revokes the identity in the folder `msp`.
    fn write_list(&self, org: &str, key_id: Option<&[u8]>, msp: &str) {
        let (ca, revoked) = (self.ca(org), self.certificate(&format!("{msp}/signcerts")));
        let time = encode(0x17, &[b"250101000000Z"]);
        let entry = encode(SEQUENCE, &[&encode(0x02, &[parse(&revoked).raw_serial()]), &time]);
        let (version, extensions) = key_id.map_or_else(Default::default, |id| {
            let value = encode(0x04, &[&encode(SEQUENCE, &[&encode(0x80, &[id])])]);
            let extension = encode(SEQUENCE, &[b"\x06\x03\x55\x1d\x23", &value]);
            (vec![2, 1, 1], encode(0xa0, &[&encode(SEQUENCE, &[&extension])]))
        });
        let (issuer, entries) = (
            parse(&ca).subject().as_raw().to_vec(),
            encode(SEQUENCE, &[&entry]),
        );
        let list = encode(
            SEQUENCE,
            &[
                &version,
                ECDSA_WITH_SHA256,
                &issuer,
                &time,
                &time,
                &entries,
                &extensions,
            ],
        );
        fs::write(
            self.folder.path().join("list.crl"),
            self.issue(org, "X509 CRL", &list),
        )
        .expect("a file");
    }

    /// Adds a user, and returns the content of a new `list.crl` that revokes the user.
    fn add_user_and_list(&mut self, user: &str) -> String {
        self.run(&format!("ordain network add-user {user}"));
        self.write_list(ORG, self.ca(ORG).subject_key_id(), &format!("users/{user}/msp"));
        fs::read_to_string(self.folder.path().join("list.crl")).expect("a file")
    }

    /// Has the CA of `ORG` issue `certificate` again, with `new` written over the bytes that start with `old`.
    fn reissue(&self, certificate: &Certificate, old: &[u8], new: &[u8]) -> String {
        let mut content = parse(certificate).tbs_certificate.as_ref().to_vec();
        let start = content
            .windows(old.len())
            .position(|bytes| bytes == old)
            .expect("the field");
        content[start..start + new.len()].copy_from_slice(new);
        self.issue(ORG, "CERTIFICATE", &content)
    }

    /// Writes `edited.json`: the current config with `value` at `pointer` in the group of `Org1MSP`.
    fn edit(&mut self, pointer: &str, value: Value) {
        self.run("ordain config fetch > edited.json");
        let path = self.folder.path().join("edited.json");
        let mut config: Value = serde_json::from_slice(&fs::read(&path).expect("a file")).expect("JSON");
        let pointer = format!("/channel_group/groups/Application/groups/Org1MSP{pointer}");
        *config.pointer_mut(&pointer).expect("the field") = value;
        fs::write(path, config.to_string()).expect("a file");
    }
}

fn parse(certificate: &Certificate) -> X509Certificate<'_> {
    X509Certificate::from_der(certificate.der())
        .expect("a certificate")
        .1
}

#[test]
fn every_command_refuses_a_lockout_until_confirmed() {
    let mut network = network();
    network.write_list(ORG, None, &format!("{ORG}/users/User1@org1.example.com/msp"));
    network.run(&format!(
        "{REVOKE} --output update.pb --allow-lockout; cp update.pb original.pb"
    ));
    let cause = "no authority key identifier";
    for command in [
        &format!("{REVOKE} --yes"),
        &format!("{REVOKE} --output refused.pb"),
        "ordain config sign update.pb",
        "ordain config sign update.pb --sign-as OrdererMSP=$ORDERERS",
        "(cd new; ordain config sign ../update.pb --sign-as OrdererMSP=../$ORDERERS)",
        "ordain config submit update.pb --yes",
        "ordain channel update mychannel --envelope update.pb",
    ] {
        network.assert_fails(command, cause);
    }
    network.assert_prints("ordain config explain update.pb", cause);
    network.run("cmp update.pb original.pb; test ! -e refused.pb; order");

    network.run("ordain config submit update.pb --yes --allow-lockout --msp-id OrdererMSP --msp $ORDERERS");
    network.assert_fails("ordain doctor --json", "organisation_locked_out");
    network.assert_fails("(cd orderer1; orderer doctor --json)", "organisation_locked_out");
    network.run("ordain config set-batch --max-messages 7 --yes --msp-id OrdererMSP --msp $ORDERERS");
}

#[test]
fn revocation_must_take_effect_and_leave_an_administrator() {
    let mut network = network();
    let (ca, revoke) = (network.ca(ORG), format!("{REVOKE} --yes"));
    let user = format!("{ORG}/users/User1@org1.example.com/msp");
    network.write_list(NEW, ca.subject_key_id(), &user);
    network.assert_fails(&revoke, "no CA of the organisation has validly signed it");
    network.write_list(ORG, Some(b"another key"), &user);
    network.assert_fails(&revoke, "is not the subject key identifier");
    network.write_list(ORG, ca.subject_key_id(), &format!("{ORG}/{ADMIN}"));
    network.assert_fails(&revoke, "no known administrator of Org1MSP remains");
    network.write_list(ORG, ca.subject_key_id(), &user);
    network.assert_prints(
        &format!("{REVOKE} --dry-run"),
        "CN=User1@org1.example.com) becomes invalid",
    );
    network.run(&format!("{revoke} --msp $ORG/$ADMIN"));
    network.assert_fails("echo hello | ordain broadcast", "revoked");
}

#[test]
fn list_must_name_the_ca_that_signed_it() {
    let mut network = network();
    let tls = network.certificate(&format!("{ORG}/msp/tlscacerts"));
    network.write_list(
        ORG,
        tls.subject_key_id(),
        &format!("{ORG}/users/User1@org1.example.com/msp"),
    );
    network.run("mkdir edited/crls; cp list.crl edited/crls");
    let cause = "is not the subject key identifier";
    for command in [
        &format!("{REVOKE} --yes"),
        &format!("{SET_MSP} edited"),
        "ordain config add-org application Copy --org-msp edited --yes",
    ] {
        network.assert_fails(command, cause);
    }
    network.assert_prints(
        "ordain genesis --channel second --orderer-org O=edited --endpoint localhost:1",
        cause,
    );
}

#[test]
fn every_list_in_an_msp_directory_takes_effect() {
    let mut network = network();
    let users = ["first", "second", "binary"];
    let [first, second, binary] = users.map(|user| network.add_user_and_list(user));
    network.edit(LISTS, json!([STANDARD.encode(format!("{first}{second}"))]));
    network.assert_fails(WRITE_EDITED, "only the first counts");

    let crls = network.folder.path().join("edited/crls");
    fs::create_dir(&crls).expect("a folder");
    fs::write(crls.join("both.pem"), format!("{first}{}", &second[..100])).expect("a file");
    network.assert_fails(&format!("{SET_MSP} edited"), "revocation");
    fs::write(crls.join("both.pem"), format!("Issuer\n{first}Issuer\n{second}")).expect("a file");
    fs::write(
        crls.join("binary.crl"),
        pem::parse(binary).expect("PEM").contents(),
    )
    .expect("a file");
    network.run(&format!("{SET_MSP} edited; order"));
    for user in users {
        network.assert_fails(
            &format!("echo hello | ordain broadcast --msp users/{user}/msp"),
            "revoked",
        );
    }
}

#[test]
fn revoked_administrator_is_never_listed() {
    let mut network = network();
    let list = network.add_user_and_list("alice");
    network.run(&format!(
        "for msp in edited $ORG/msp; do mkdir -p $msp/admincerts; cp users/alice/msp/signcerts/* $msp/admincerts/alice.pem; done
         {SET_MSP} edited"
    ));
    let admins = |network: &mut Network| {
        network
            .config()
            .msps()
            .msp("Org1MSP")
            .expect("an MSP")
            .admins()
            .len()
    };
    assert_eq!(admins(&mut network), 1);
    network.edit(LISTS, json!([STANDARD.encode(list)]));
    network.assert_fails(WRITE_EDITED, "as a listed administrator");

    network.run("ordain config revoke Org1MSP --user alice --yes; test ! -e $ORG/msp/admincerts/alice.pem");
    network.assert_prints(&format!("{SET_MSP} edited"), "the channel has revoked it");
    assert_eq!(admins(&mut network), 0);
    network.assert_prints(
        "cp -r $ORG/msp/crls edited; ordain config add-org application Copy --org-msp edited --yes",
        "in admincerts: it is revoked",
    );
}

#[test]
fn shared_ca_is_reported_but_cannot_prevent_a_revocation() {
    let mut network = network();
    network.add_user_and_list("alice");
    network.run("ordain config add-org application Copy --org-msp edited --yes");
    network.assert_prints(&format!("{REVOKE} --dry-run"), "Copy shares a CA with Org1MSP");
    let revoke = "ordain config revoke Org1MSP --user alice --yes";
    for command in [revoke, &format!("{REVOKE} --yes"), &format!("{REVOKE} --yes")] {
        network.assert_fails(command, "revoked certificates: Copy in mychannel");
    }
    network.assert_fails("echo hello | ordain broadcast --msp users/alice/msp", "revoked");
    network.run("ordain config revoke Copy --crl list.crl --yes --sign-as Copy=$ORG/$ADMIN");
    network.run(revoke);
}

#[test]
fn renewed_ca_must_not_undo_revocations() {
    let mut network = network();
    network.add_user_and_list("alice");
    network.run(&format!("{REVOKE} --yes"));
    let ca = network.ca(ORG);
    let renewed = network.reissue(&ca, ca.subject_key_id().expect("a key ID"), b"other");
    fs::write(network.first_file("edited/cacerts"), renewed).expect("a file");
    network.assert_fails(&format!("{SET_MSP} edited"), "would become valid again");
}

#[test]
fn revoking_a_quorum_of_nodes_is_refused() {
    let mut network = network();
    let orderers = "crypto/ordererOrganizations/example.com";
    network.write_list(orderers, network.ca(orderers).subject_key_id(), "orderer1/msp");
    let revoke = "ordain config revoke OrdererMSP --crl list.crl --yes";
    network.assert_fails(revoke, "only 0 nodes could sign blocks");
    let without_admin_listener = format!(
        "{revoke} --orderer $NODE4 --ca orderer1/tls/ca.crt --channel mychannel --msp-id OrdererMSP --msp $ORDERERS"
    );
    network.run("rm connection.json");
    network.assert_fails(&without_admin_listener, "only 0 nodes could sign blocks");
}

#[test]
fn renewed_ca_must_keep_its_start_date() {
    let mut network = network();
    let renew = |network: &Network, start: &[u8]| {
        let validity = b"\x30\x1e\x17\x0d";
        let renewed = network.reissue(&network.ca(ORG), validity, &[validity, start].concat());
        fs::write(network.first_file("edited/cacerts"), renewed).expect("a file");
    };
    let next_year = parse(&network.ca(ORG)).validity().not_before.to_datetime().year() + 1;
    renew(&network, format!("{:02}0101", next_year % 100).as_bytes());
    network.assert_fails(&format!("{SET_MSP} edited"), "its original start date");
    renew(&network, b"200101");
    let printed = network.run(&format!("{SET_MSP} edited; order"));
    assert!(!printed.contains("warning"), "{printed}");
}

#[test]
fn ca_is_replaced_in_two_steps_without_confirmation() {
    let mut network = network();
    network.assert_fails(
        &format!("{SET_MSP} $NEW/msp"),
        "CN=Admin@org1.example.com) becomes invalid",
    );
    network.run("cp $NEW/ca/*.pem edited/cacerts/new.pem");
    network.assert_prints(&format!("{SET_MSP} edited"), "every role is bound to another CA");
    network.assert_prints("ordain doctor --json || true", "ca_unusable");
    let printed = network.run(&format!(
        "sed -i /Certificate:/d edited/config.yaml; {SET_MSP} edited"
    ));
    assert!(!printed.contains("warning"), "{printed}");
    network.assert_prints(
        &format!("{SET_MSP} $NEW/msp --msp $NEW/$ADMIN"),
        "its identities become invalid",
    );
    network.run("order --msp $NEW/$ADMIN");
}

#[test]
fn replacing_all_tls_cas_in_one_step_is_refused() {
    let mut network = network();
    network.run("rm edited/tlscacerts/*; cp $NEW/msp/tlscacerts/* edited/tlscacerts");
    network.assert_fails(&format!("{SET_MSP} edited"), "no longer trusts");
}

#[test]
fn msp_changes_that_lock_out_unknown_identities_are_refused() {
    let mut network = network();
    for (pointer, value, cause) in [
        (
            "value/config/fabric_node_ous/peer_ou_identifier",
            Value::Null,
            "OU peer lose their role",
        ),
        (
            "value/config/crypto_config/signature_hash_family",
            json!("SHA3"),
            "no longer verify",
        ),
        ("value/config/tls_root_certs", json!([]), "no longer trusts"),
        (
            "mod_policy",
            json!("Admin"),
            "Org1MSP/Admin, which does not exist",
        ),
    ] {
        network.edit(&format!("/values/MSP/{pointer}"), value);
        network.assert_prints("ordain config diff edited.json", cause);
        network.assert_fails("ordain config diff edited.json --output update.pb", cause);
    }
}

#[test]
fn policies_that_lock_out_members_are_refused() {
    let mut network = network();
    let unsatisfiable = "the administrators cannot satisfy";
    for (policy, cause) in [
        ("Application/Admins 'ANY Admin'", unsatisfiable),
        ("Application/Admins --remove", "does not exist"),
        ("Application/Org1MSP/Admins \"OR('Org1MSP.peer')\"", unsatisfiable),
        (
            "Application/Org1MSP/Readers \"OR('Org1MSP.client')\"",
            "the peers of Org1MSP",
        ),
        (
            "Application/Writers \"AND('Org1MSP.client', 'Org1MSP.admin')\"",
            "the users of Org1MSP",
        ),
        (
            "Orderer/BlockValidation 'ANY Writer'",
            "the orderers of OrdererMSP",
        ),
    ] {
        network.assert_fails(
            &format!("ordain config set-policy /Channel/{policy} --yes"),
            cause,
        );
    }
    let both = "--yes --sign-as $ORG/$ADMIN --sign-as new/*/org2*/users/Admin*/msp";
    network.run(&format!(
        "ordain config add-org application Org2MSP --org-msp new/*/org2*/msp --yes
         ordain config set-policy /Channel/Application/Admins \"AND('Org1MSP.admin', 'Org2MSP.admin')\" {both}"
    ));
    network.assert_fails(
        &format!("ordain config remove-org application Org2MSP {both}"),
        unsatisfiable,
    );
}

#[test]
fn intake_check_runs_in_the_tools_despite_confirmation() {
    let mut network = network();
    let (root, other) = (
        network.ca(ORG),
        network.ca("new/peerOrganizations/org2.example.com"),
    );
    let intermediate = network.reissue(
        &other,
        parse(&other).issuer().as_raw(),
        parse(&root).subject().as_raw(),
    );
    fs::write(
        network.folder.path().join("edited/cacerts/issuing.pem"),
        intermediate,
    )
    .expect("a file");
    let genesis = "ordain genesis --channel second --orderer-org O=edited --endpoint localhost:1";
    for command in [
        genesis,
        &format!("{SET_MSP} edited --allow-lockout --output update.pb"),
    ] {
        network.assert_fails(command, "root_certs[1]");
    }
    network.edit("/values/MSP/value/config/signing_identity", json!({}));
    network.assert_fails(
        "ordain config diff edited.json --output update.pb",
        "could halt peers or orderers: signing_identity",
    );
    network.run("test ! -e update.pb; test ! -e second.block");

    network.run("mkdir edited/intermediatecerts; mv edited/cacerts/issuing.pem edited/intermediatecerts");
    network.assert_fails(&format!("{SET_MSP} edited"), "it gets an intermediate CA");
}

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use clap::Parser as _;
use tempfile::TempDir;

use super::administrators::describe_admissions;
use super::issued::{choose_successor, install_renewed};
use super::*;
use crate::Cli;

const NODE: &str = "orderer1.a.test";
const USER: &str = "User1@a.test";

fn member() -> (TempDir, Directory) {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("a");
    let words = "ordain network init-member --org A:a.test --nodes o1.a.test:7050".split(' ');
    crate::run(Cli::parse_from(words.chain(root.to_str())).command).unwrap();
    (parent, Directory::open(&root).unwrap())
}

fn user(directory: &Directory) -> Slot {
    let mut slots = directory.users().unwrap().into_iter().flatten();
    slots.find(|slot| slot.profile.name == USER).unwrap()
}

/// Issues a certificate with a new serial number, as an own CA does.
fn issue(directory: &Directory, key: &Path, days_ahead: u64) -> Arc<Certificate> {
    let slot = user(directory);
    let time = SystemTime::now() + Duration::from_hours(24 * days_ahead);
    let pem = slot.profile.issue(
        &directory.paths.root().join("ca"),
        &slot.request_for(key).unwrap(),
        time,
    );
    Certificate::from_pem(pem.unwrap().as_bytes()).unwrap().into()
}

/// Hands the user's directory over, and installs a renewal. Returns the old and the new certificate.
fn hand_over_and_renew(directory: &Directory) -> [Arc<Certificate>; 2] {
    let slot = user(directory);
    let pair = [slot.installed().unwrap().unwrap(), issue(directory, &slot.key, 0)];
    fs::rename(&slot.holder, directory.root.with_file_name("away")).unwrap();
    let file = directory.root.join("renewed.pem");
    fs::write(&file, pair[1].to_pem()).unwrap();
    install_renewed(directory, &Pool::read(vec![file]).unwrap()).unwrap();
    pair
}

fn copy_following_links(directory: &Directory) -> PathBuf {
    let copy = directory.root.with_file_name("copy");
    assert!(
        Command::new("cp")
            .arg("-rL")
            .args([&directory.root, &copy])
            .status()
            .unwrap()
            .success()
    );
    copy
}

#[test]
fn successor_is_newer_and_prefers_the_new_key() {
    let (_parent, directory) = member();
    let slot = user(&directory);
    let [older, current, newer] = [1, 2, 3].map(|days| Some(issue(&directory, &slot.key, days)));
    let rekeyed = Some(issue(&directory, &slot.next_key(), 1));
    for (case, installed, for_old_key, for_new_key, needs_old_key, expected) in [
        ("first", &None, &older, &None, false, &older),
        ("repeated", &current, &current, &None, false, &None),
        ("outdated", &current, &older, &None, false, &None),
        ("renewed", &current, &newer, &None, false, &newer),
        ("both keys", &current, &newer, &rekeyed, false, &rekeyed),
        ("expired node", &current, &newer, &rekeyed, true, &newer),
        ("only a new key", &current, &current, &rekeyed, true, &rekeyed),
    ] {
        let chosen = choose_successor(
            installed.as_deref(),
            for_old_key.clone(),
            for_new_key.clone(),
            needs_old_key,
        );
        assert_eq!(
            chosen,
            expected.clone().map(|one| (one, *expected == rekeyed)),
            "{case}"
        );
    }
}

#[test]
fn handed_over_user_is_selected_and_renewed() {
    let (_parent, directory) = member();
    let [_, new] = hand_over_and_renew(&directory);
    assert_eq!(directory.user_certificate("User1").unwrap(), *new);
    let select = |path: &str| slots::select(directory.slots().unwrap(), &[path.into()]);
    let selected = select("users/User1").unwrap();
    assert!(selected.len() == 2 && selected.iter().all(Slot::is_handed_over));
    assert!(select("users/nobody").is_err());
}

#[test]
fn revocation_of_one_version_names_the_other() {
    let (_parent, directory) = member();
    let [old, new] = hand_over_and_renew(&directory).map(|one| [directory.revoke(&one).unwrap()]);
    let warning = directory.valid_renewal(&user(&directory), &old).unwrap().unwrap();
    assert!(warning.ends_with("issued/ca/User1@a.test.cert"), "{warning}");
    let gaps = directory.record(&new).unwrap();
    assert!(
        matches!(&gaps[..], [gap] if gap.ends_with("ca.crt.old")),
        "{gaps:?}"
    );
    assert_eq!(directory.record(&[old, new].concat()).unwrap(), [""; 0]);
    assert!(
        directory
            .slots()
            .unwrap()
            .iter()
            .all(|slot| slot.profile.name != USER)
    );
}

#[test]
fn list_of_another_ca_is_not_saved() {
    let [(_one, own), (_other, namesake)] = [member(), member()];
    let list = namesake
        .revoke(&namesake.user_certificate(USER).unwrap())
        .unwrap();
    own.record(&[list]).unwrap();
    assert!(own.revocation_lists().unwrap().is_empty());
}

#[test]
fn revoked_identity_is_replaced_only_in_the_operators_files() {
    let (_parent, directory) = member();
    let paths = ["connection.json", "application.json"].map(|name| directory.root.join(name));
    fs::copy(&paths[0], &paths[1]).unwrap();
    directory.appoint("Admin@a.test").unwrap();
    directory
        .record(&[directory
            .revoke(&directory.user_certificate(USER).unwrap())
            .unwrap()])
        .unwrap();
    let signers = paths.map(|path| ConnectionFile::read(&path).unwrap().signing_identity().unwrap());
    assert_eq!(
        signers.each_ref().map(|one| one.certificate().common_name()),
        ["Admin@a.test", USER]
    );
}

#[test]
fn admitted_and_dropped_clients_are_named() {
    let (_parent, directory) = member();
    let [admin, user] = ["Admin", USER].map(|name| [Arc::new(directory.user_certificate(name).unwrap())]);
    assert_eq!(describe_admissions(&admin, &admin), "admits Admin@a.test");
    assert_eq!(
        describe_admissions(&user, &admin),
        "admits Admin@a.test; drops User1@a.test"
    );
}

#[test]
fn identical_copy_becomes_a_link_again() {
    let (_parent, directory) = member();
    let copy = Directory::open(&copy_following_links(&directory)).unwrap();
    let links = |one: &Directory| {
        [one.paths.node_msp(NODE), one.paths.node_tls(NODE)].map(|link| fs::read_link(link).unwrap())
    };
    assert_eq!(links(&copy), links(&directory));
}

#[test]
fn diverging_copy_is_refused_until_it_is_deleted() {
    let (_parent, directory) = member();
    let copy = copy_following_links(&directory);
    let tls = Directory::read(&copy).unwrap().paths.node_tls(NODE);
    fs::write(tls.join("server.key"), "only here").unwrap();
    let error = Directory::open(&copy).err().unwrap().to_string();
    assert!(error.contains("server.key differs"), "{error}");
    assert_eq!(fs::read(tls.join("server.key")).unwrap(), b"only here");
    fs::remove_dir_all(&tls).unwrap();
    Directory::open(&copy).unwrap();
    assert!(tls.is_symlink() && tls.is_dir());
}

#[test]
fn old_entry_beside_a_forwarded_port_is_no_move() {
    let (_parent, mut directory) = member();
    let old = OrdererAddresses {
        address: "o1.a.test:7050".to_owned(),
        ..OrdererAddresses::default()
    };
    directory.connection.orderers.push(old);
    for (listed, is_move) in [
        ("o2.a.test:7050", true),
        ("bastion:17050", false),
        ("localhost:7050", false),
    ] {
        directory.connection.orderers[0].address = listed.to_owned();
        assert_eq!(
            directory.moves().unwrap().iter().any(|one| !one.from.is_empty()),
            is_move,
            "{listed}"
        );
    }
}

#[test]
fn reordered_nodes_are_refused_but_forwarded_ports_are_not() {
    let same_host = "127.0.0.1:7050,127.0.0.1:7060,127.0.0.1:7070";
    let same_port = "o1.a.test:7050,o2.a.test:7050,o3.a.test:7050";
    for (created, listed, is_accepted) in [
        (same_host, same_host, true),
        (same_host, "127.0.0.1:7060,127.0.0.1:7050,127.0.0.1:7070", false),
        (same_host, "127.0.0.1:7060,127.0.0.1:7070,127.0.0.1:7050", false),
        (same_port, "o3.a.test:7050,o2.a.test:7050,o1.a.test:7050", false),
        (same_port, "o2.a.test:7050,o3.a.test:7050,o1.a.test:7050", false),
        (same_port, "localhost:7050,localhost:7060,localhost:7070", true),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("a");
        let words = "ordain network init-member --org A:a.test --nodes".split(' ');
        crate::run(Cli::parse_from(words.chain([created]).chain(root.to_str())).command).unwrap();
        let mut directory = Directory::open(&root).unwrap();
        for (node, address) in directory.connection.orderers.iter_mut().zip(listed.split(',')) {
            address.clone_into(&mut node.address);
        }
        assert_eq!(directory.nodes().is_ok(), is_accepted, "{listed}");
        assert_eq!(directory.omit_nodes(&[]).is_ok(), is_accepted, "{listed}");
    }
}

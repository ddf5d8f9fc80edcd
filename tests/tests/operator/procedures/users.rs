//! Users and their connection files, from `users.md`.

use std::fs;
use std::path::{Path, PathBuf};

use rand::RngExt as _;

use super::Procedure;
use crate::network::{FIRST_CHANNEL, Network, SYSTEM_CHANNEL, Site, User};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("add-user", &[], add_user),
    Procedure::new("revoke", &["ordain config revoke"], revoke),
    Procedure::new("revoke-by-channel", &[], revoke_by_channel),
    Procedure::new("replace-administrator", &[], replace_administrator),
    Procedure::new("refresh", &[], refresh),
];

fn add_user(network: &mut Network) {
    let site = network.any_member();
    add_user_of(network, site);
}

pub(super) fn add_user_of(network: &mut Network, site: usize) {
    let name = network.new_name("user");
    let role = if network.rng.random_ratio(1, 4) {
        "--admin"
    } else {
        ""
    };
    let directory = network.sites[site].directory.join("users").join(&name);
    if network.sites[site].is_from_cryptogen() {
        network.generate_user(site, &directory);
    } else {
        let csr = network.csr_flag(site);
        network.run(site, &format!("ordain network add-user {name} {role} {csr}"));
        network.sign_and_install(site);
    }
    let user = User {
        site,
        organisation: network.sites[site].clients.id.clone(),
        name,
        msp: directory.join("msp"),
        directory,
    };
    network.add_user(user, true);
}

/// Returns a user that no operator connects as. Adds a user if there is none.
pub(super) fn ordinary_user(network: &mut Network) -> usize {
    let is_ordinary = |user: &usize| {
        let User { site, directory, .. } = &network.users[*user];
        network.channels[0].may_write[user] && *directory != network.sites[*site].directory
    };
    let users: Vec<_> = (0..network.users.len()).filter(is_ordinary).collect();
    if users.is_empty() {
        add_user(network);
        return network.users.len() - 1;
    }
    network.any_of(&users)
}

fn user_to_revoke(network: &mut Network) -> usize {
    let user = ordinary_user(network);
    if network.pki.random() {
        network.list_as_administrator(user);
    }
    user
}

pub(super) fn revoke(network: &mut Network) {
    let user = user_to_revoke(network);
    let list = network.revocation_list(user);
    network.revoke_in_partners(user, &list);
    let site = network.users[user].site;
    let name = network.users[user].name.clone();
    if network.rng.random() {
        hand_over(network, user);
    }
    let source = if network.sites[site].is_from_cryptogen() {
        format!("--crl {list} {}", network.sites[site].clients.sign_as())
    } else if network.sites[site].own_ca.is_some() {
        format!("--crl {list}")
    } else {
        format!("--user {name}")
    };
    network.run_despite_outage(
        site,
        &format!(
            "ordain config revoke {} {source} --yes",
            network.users[user].organisation
        ),
    );
    network.expect_refusal(|user| user.name == name);
    network.check_no_policy_accepts(user);
}

/// Moves the user's directory to another machine.
fn hand_over(network: &mut Network, user: usize) {
    let directory = PathBuf::from(network.new_path("laptop"));
    let user = &mut network.users[user];
    fs::rename(&user.directory, &directory).expect("a directory");
    user.msp = directory.join("msp");
    user.directory = directory;
}

/// The administrator of a member's nodes or users leaves with its keys, which may be the only copy.
fn replace_administrator(network: &mut Network) {
    let site = network.any_member();
    let Site {
        orderers,
        clients,
        directory,
        own_ca,
        ..
    } = network.sites[site].clone();
    let organisation = if network.rng.random() { &orderers } else { &clients };
    let (id, leaver) = (&organisation.id, organisation.administrator());
    let holder = |name: &str| organisation.user_msp(name).parent().expect("a user").to_owned();
    let copy = PathBuf::from(network.new_path("leaver"));
    network.run(
        site,
        &format!("cp -rL {} {}", holder(&leaver).display(), copy.display()),
    );
    if network.rng.random() {
        fs::remove_file(holder(&leaver).join("msp/keystore/priv_sk")).expect("a key");
    }

    let (successor, csr) = (network.new_name("admin"), network.csr_flag(site));
    network.run(
        site,
        &format!("ordain network add-user {successor} --admin --org {id} {csr}"),
    );
    network.sign_and_install(site);
    let user = network.users.len();
    let former = User {
        msp: copy.join("msp"),
        ..organisation.user(&leaver, site, &directory)
    };
    network.is_settled = false;
    network.add_user(former, false);
    let mut source = format!("--user {leaver}");
    if *organisation == clients {
        let list = network.revocation_list(user);
        network.appoint_in_partners(user, &holder(&successor));
        network.revoke_in_partners(user, &list);
        if own_ca.is_some() {
            source = format!("--crl {list}");
        }
    }
    let signer = organisation.user_msp(&successor);
    network.run_despite_outage(
        site,
        &format!(
            "ordain config revoke {id} {source} --sign-as {id}={} --yes",
            signer.display()
        ),
    );
    assert_eq!(organisation.administrator(), successor);
    network.check_no_policy_accepts(user);
    check_listeners_refuse(network, site, &copy.join("tls"));
}

fn check_listeners_refuse(network: &mut Network, site: usize, tls: &Path) {
    for node in network.nodes_of(site) {
        let line = format!(
            "ordain channel list --admin {} --client-cert {1}/client.crt --client-key {1}/client.key",
            network.nodes[node].admin,
            tls.display()
        );
        network.until(|network| {
            let output = network.shell.query(&network.sites[site].directory, &line);
            let is_refused = output.stderr.contains("bad certificate");
            is_refused.then_some(()).ok_or_else(|| output.describe())
        });
    }
}

/// Passes a list from OpenSSL to each application channel, and to a system channel only if a refusal asks for that.
pub(super) fn revoke_by_channel(network: &mut Network) {
    let user = user_to_revoke(network);
    let list = network.revocation_list(user);
    network.revoke_in_partners(user, &list);
    let site = network.users[user].site;
    let name = network.users[user].name.clone();
    let organisation = network.sites[site].clients.clone();
    let edit = format!("revoke {} --crl {list}", organisation.id);
    for channel in network.application_channels() {
        network.update_own(site, &channel, &organisation, &edit);
    }
    network.expect_refusal(|user| user.name == name);
    network.check_no_policy_accepts(user);
    if network.has_system_channel {
        let request = network.new_path("request");
        let line = format!("ordain channel create copy --from {FIRST_CHANNEL} --request {request}");
        network.wait_until_all_vote();
        if !network
            .attempt(&network.sites[site].directory.clone(), &line)
            .status
            .success()
        {
            network.update_own(site, SYSTEM_CHANNEL, &organisation, &edit);
        }
    }
}

fn refresh(network: &mut Network) {
    let mut writers = network.channels[0].may_write.clone();
    writers.retain(|_, may| *may);
    let user = network.any_of(&writers.into_keys().collect::<Vec<_>>());
    network.run_in(
        &network.users[user].directory.clone(),
        "ordain config fetch --refresh",
    );
}

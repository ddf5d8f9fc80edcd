//! MSPs that only MSP directories can describe: with listed administrators, or with another organisation's CAs.

use std::fs;
use std::path::{Path, PathBuf};

use configtx::Bundle;
use identity::Certificate;
use prost::Message as _;
use protos::wire::common::Block;
use protos::wire::msp::SerializedIdentity;
use rand::RngExt as _;

use super::Procedure;
use super::organisations::admit_partner;
use super::users::ordinary_user;
use crate::network::{Network, Organisation, SUCCESSOR, certificate_in};

pub(super) const PROCEDURES: &[Procedure] = &[
    Procedure::new("list-administrator", &[], list_administrator).rarely(),
    Procedure::new("share-cas", &[], share_cas).rarely(),
];

/// Gives some new networks such MSPs, so that every procedure meets them.
pub(crate) fn vary_msps(network: &mut Network) {
    for procedure in PROCEDURES {
        if network.pki.random_ratio(1, 3) {
            network.shell.note(procedure.name);
            (procedure.run)(network);
            network.wait_until_all_vote();
        }
    }
}

fn list_administrator(network: &mut Network) {
    let user = ordinary_user(network);
    network.list_as_administrator(user);
}

/// Adds an organisation with the signing and TLS CAs of a member. It keeps them if the member replaces its CAs.
fn share_cas(network: &mut Network) {
    network.kinds.insert("shared CAs".to_owned());
    let site = network.any_member();
    let original = network.sites[site].clients.directory.clone();
    let copy = PathBuf::from(network.new_path("crypto"));
    let partner = Organisation {
        id: format!("{}MSP", network.new_name("affiliate")),
        directory: copy.join(original.file_name().expect("a domain")),
    };
    fs::create_dir_all(&partner.directory).expect("a directory");
    copy_identities(network, &original, &partner);
    admit_partner(network, partner);
}

fn copy_identities(network: &mut Network, original: &Path, partner: &Organisation) {
    let successor = if original.join(SUCCESSOR).exists() {
        SUCCESSOR
    } else {
        ""
    };
    // The directory of a user that was handed over has only broken links.
    let users = fs::read_dir(original.join("users")).expect("the users").flatten();
    let users = users.filter(|user| user.path().join("msp").exists());
    let users: Vec<_> = users
        .map(|user| format!("users/{}", user.file_name().display()))
        .collect();
    let line = format!(
        "cp -rL --parents msp {} {successor} {}",
        users.join(" "),
        partner.directory.display()
    );
    network.run_in(original, &line);
}

impl Network {
    /// Returns the file in `admincerts` that the user has, if it is listed.
    pub(crate) fn listed_certificate(&self, user: usize) -> PathBuf {
        let user = &self.users[user];
        let organisation = &self.sites[user.site].clients;
        organisation
            .directory
            .join(format!("msp/admincerts/{}.pem", user.name))
    }

    pub(super) fn list_as_administrator(&mut self, user: usize) {
        self.kinds.insert("listed administrator".to_owned());
        let file = self.listed_certificate(user);
        fs::create_dir_all(file.parent().expect("a directory")).expect("a directory");
        fs::write(file, self.certificate_of(user)).expect("a certificate");
        let site = self.users[user].site;
        let organisation = self.sites[site].clients.clone();
        let edit = format!("set-org-msp {} --org-msp {}", organisation.id, organisation.msp());
        for channel in self.all_channels() {
            self.update_own(site, &channel, &organisation, &edit);
        }
    }

    fn partners_with_ca_of(&self, user: usize) -> Vec<Organisation> {
        let certificate = Certificate::from_pem(&self.certificate_of(user)).expect("a certificate");
        let mut partners = self.partners.clone();
        partners.retain(|partner| {
            let folder = client::msp_folder::MspFolder::read(Path::new(&partner.msp()), &partner.id);
            let settings = folder.expect("an MSP directory").settings;
            let mut cas = settings.root_certs.iter().chain(&settings.intermediate_certs);
            cas.any(|ca| certificate.is_signed_by(&Certificate::from_pem(ca).expect("a CA")))
        });
        partners
    }

    /// The organisations that share the CA of `leaver` also share that administrator, and need its `successor`.
    pub(super) fn appoint_in_partners(&mut self, leaver: usize, successor: &Path) {
        for partner in self.partners_with_ca_of(leaver) {
            self.run_in(
                &partner.directory,
                &format!("cp -rL {} users", successor.display()),
            );
            let name = successor.file_name().expect("a name").as_encoded_bytes();
            fs::write(partner.directory.join(SUCCESSOR), name).expect("a file");
        }
    }

    /// Passes `list` to the organisations that share the user's CA. Each must learn that the user still has access.
    pub(super) fn revoke_in_partners(&mut self, user: usize, list: &str) {
        for partner in self.partners_with_ca_of(user) {
            let edit = format!("revoke {} --crl {list} {}", partner.id, partner.sign_as());
            for channel in self.all_channels() {
                let line = format!("ordain config {edit} --channel {channel} --yes");
                self.run_until_failure(0, &line, "still accept revoked certificates");
                self.wait_for_one_config(&channel);
            }
        }
    }

    /// Nodes refuse a revoked user's requests, but its signature could still count in another user's config update.
    pub(super) fn check_no_policy_accepts(&mut self, user: usize) {
        self.wait_until_all_vote();
        for channel in self.application_channels() {
            self.wait_for_one_config(&channel);
            let block = fs::read(self.config_block(&channel)).expect("a file");
            let config = Bundle::from_block(&Block::decode(&block[..]).expect("a block")).expect("a config");
            let identities = config.msps().msp_ids().filter_map(|msp_id| {
                let identity = SerializedIdentity {
                    mspid: msp_id.to_owned(),
                    id_bytes: self.certificate_of(user).into(),
                };
                config.identify(&identity.encode_to_vec()).ok()
            });
            let identities: Vec<_> = identities.collect();
            for policy in config.policies().iter() {
                assert!(
                    policy.evaluate_identities(&identities).is_err()
                        || policy.evaluate_identities(&[]).is_ok(),
                    "the revoked {identities:?} satisfy {policy:?} in {channel}"
                );
            }
        }
    }

    fn certificate_of(&self, user: usize) -> Vec<u8> {
        fs::read(certificate_in(&self.users[user].msp.join("signcerts"))).expect("a certificate")
    }
}

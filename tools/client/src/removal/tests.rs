use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use configtx::compute_update::compute_update;
use configtx::keys;
use configtx::policy_rule::parse_policy;
use configtx::validator::consenters::faults;
use configtx::validator::propose_config_update;
use identity::SigningIdentity;
use prost::Message as _;
use protos::wire::common::{ConfigGroup, ConfigPolicy};
use protos::wire::msp::{FabricMspConfig, MspConfig};
use protos::{ChannelId, der};
use sdk::msp_folder::signing_identity;

use super::*;
use crate::config_update::UpdateEnvelope;
use crate::crypto::{self, KeyType, OrgKind, OrgPaths, OrgSpec};
use crate::genesis::{BatchSpec, ConsensusKind, Member, MemberNode, assemble};
use crate::lockout::Impact;

const LEAVING: &str = "X";

/// A channel whose last member is [`LEAVING`].
struct Consortium {
    genesis: Bundle,
    admins: Vec<SigningIdentity>,
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

fn only_file(folder: PathBuf) -> Vec<String> {
    vec![read(
        &std::fs::read_dir(folder).unwrap().next().unwrap().unwrap().path(),
    )]
}

fn member(root: &Path, msp_id: &str, nodes: usize) -> (Member, OrgPaths) {
    let domain = format!("{}.test", msp_id.to_lowercase());
    let mut spec = OrgSpec::new(OrgKind::Orderer, &domain, KeyType::P256);
    for node in 0..nodes {
        spec = spec.with_node(&format!("o{node}"), &[]);
    }
    let paths = crypto::make(root, &[spec], SystemTime::now()).unwrap().remove(0);
    let certificate = |path: PathBuf| Certificate::from_pem(read(&path).as_bytes()).unwrap();
    let nodes = (0..nodes).map(|node| {
        let name = format!("o{node}.{domain}");
        MemberNode::new(
            format!("{name}:7050").parse().unwrap(),
            &certificate(paths.node_tls(&name).join("server.crt")),
            &certificate(paths.enrolment_certificate(&name)),
        )
    });
    let [ca, tls_ca] = ["msp/cacerts", "msp/tlscacerts"].map(|folder| only_file(paths.root().join(folder)));
    (Member::new(msp_id.to_owned(), ca, tls_ca, nodes.collect()), paths)
}

impl Consortium {
    fn new(kind: ConsensusKind, nodes: &[(&str, usize)]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let (mut members, mut admins) = (Vec::new(), Vec::new());
        for (msp_id, count) in nodes {
            let (member, paths) = member(root.path(), msp_id, *count);
            admins.push(signing_identity(&paths.user_msp(&paths.admin_name()), msp_id).unwrap());
            members.push(member);
        }
        let channel = ChannelId::parse("trade").unwrap();
        let batch = BatchSpec {
            absolute_max_bytes: 4 << 20,
            ..BatchSpec::default()
        };
        let block = assemble(&channel, kind, batch, &members).unwrap();
        Self {
            genesis: Bundle::from_block(&block).unwrap(),
            admins,
        }
    }

    fn with_three_leaving(kind: ConsensusKind) -> Self {
        Self::new(kind, &[("A", 2), ("B", 2), (LEAVING, 3)])
    }

    /// Returns the genesis config after the leaving member has changed both its groups.
    fn changed(&self, change: impl Fn(&mut ConfigGroup)) -> Bundle {
        let mut config = self.genesis.config().clone();
        for parent in config.channel_group.as_mut().unwrap().groups.values_mut() {
            change(parent.groups.get_mut(LEAVING).unwrap());
        }
        Bundle::new(self.genesis.channel_id().clone(), config).unwrap()
    }

    fn msp(&self, msp_id: &str) -> FabricMspConfig {
        let root = self.genesis.config().channel_group.as_ref().unwrap();
        settings(&root.groups[keys::ORDERER].groups[msp_id])
    }

    /// Plans against `planned`, has the first `signers` members sign, and applies the steps to `current`.
    fn remove(&self, planned: &Bundle, current: Bundle, signers: usize) -> Vec<Bundle> {
        let mut configs = vec![current];
        for (index, step) in steps(planned, LEAVING, Some(&self.genesis))
            .unwrap()
            .iter()
            .enumerate()
        {
            let current = &configs[index];
            let base = if index == 0 { planned } else { current };
            let update = compute_update("trade", base.config(), step).unwrap();
            let mut update = UpdateEnvelope::new(current.channel_id().clone(), &update);
            for admin in &self.admins[..signers] {
                update.sign(admin, rand::random());
            }
            let new = propose_config_update(current, update.data()).unwrap().bundle;
            // Fabric refuses a config with an invalid Raft consenter.
            assert_eq!(faults(&new, SystemTime::now()), []);
            assert_eq!(Impact::new(current, &new, &update, &[]).lockouts, [""; 0]);
            configs.push(new);
        }
        configs.split_off(1)
    }

    /// Asserts that A and B remove the third member, and that no step keeps anything of its groups.
    fn assert_removes(&self, change: impl Fn(&mut ConfigGroup)) {
        let later = self.changed(|group| {
            change(group);
            group.version += 1;
        });
        let configs = self.remove(&self.changed(&change), later, 2);
        let is_bft = self.genesis.orderer().is_bft();
        assert_eq!(configs.len(), if is_bft { 1 } else { 3 });
        for config in &configs {
            assert!(!config.msps().contains(LEAVING));
            assert!(config.config().encoded_len() < self.genesis.config().encoded_len());
        }
        let last = configs.last().unwrap();
        assert_eq!(last.msps().msp_ids().collect::<Vec<_>>(), ["A", "B"]);
        assert_eq!(entries(last), entries(&self.genesis)[..4]);
    }
}

fn settings(group: &ConfigGroup) -> FabricMspConfig {
    let msp = MspConfig::decode(group.values[keys::MSP].value.clone()).unwrap();
    FabricMspConfig::decode(msp.config).unwrap()
}

fn change_msp(group: &mut ConfigGroup, change: impl FnOnce(&mut FabricMspConfig)) {
    let mut settings = settings(group);
    change(&mut settings);
    let msp = MspConfig {
        config: settings.encode_to_vec().into(),
        ..MspConfig::default()
    };
    group.values.get_mut(keys::MSP).unwrap().value = msp.encode_to_vec().into();
}

fn set_rule(group: &mut ConfigGroup, name: &str, rule: &str) {
    let policy = ConfigPolicy {
        policy: Some(parse_policy("Signature", rule).unwrap()),
        mod_policy: "Missing".to_owned(),
        version: 0,
    };
    group.policies.insert(name.to_owned(), policy);
}

#[test]
fn removal_passes_whatever_the_member_did_to_its_groups() {
    for kind in [ConsensusKind::Etcdraft, ConsensusKind::Bft] {
        let consortium = Consortium::with_three_leaving(kind);
        let other = consortium.msp("B");
        consortium.assert_removes(|_| {});
        consortium.assert_removes(|group| {
            group.policies.clear();
            "Missing".clone_into(&mut group.mod_policy);
        });
        consortium.assert_removes(|group| set_rule(group, "Writers", "OR('A.member', 'B.member')"));
        consortium.assert_removes(|group| {
            for number in 0..1000 {
                set_rule(group, &format!("Padding{number}"), "OR('X.admin')");
            }
        });
        consortium.assert_removes(|group| change_msp(group, |msp| msp.tls_root_certs.clear()));
        consortium.assert_removes(|group| {
            change_msp(group, |msp| {
                let padded = [&msp.tls_root_certs[0][..], &[b'\n'; 10_000]].concat();
                msp.tls_root_certs = [vec![Bytes::from(padded)], other.tls_root_certs.clone()].concat();
            });
        });
        for name in [LEAVING, "B", "Renamed"] {
            consortium.assert_removes(|group| {
                change_msp(group, |msp| {
                    *msp = other.clone();
                    name.clone_into(&mut msp.name);
                });
            });
        }
    }
}

#[test]
fn removal_does_not_copy_the_padding_of_a_ca() {
    let consortium = Consortium::with_three_leaving(ConsensusKind::Etcdraft);
    consortium.assert_removes(|group| {
        change_msp(group, |msp| {
            let ca = Certificate::from_pem(&msp.tls_root_certs[0]).unwrap();
            let content = der::Reader::new(ca.der()).read(der::SEQUENCE).unwrap();
            let mut parts = der::Reader::new(content);
            let mut signed = parts.sequence().unwrap();
            let [algorithm, signature] = [parts.element().unwrap(), parts.element().unwrap()];
            let mut fields: Vec<_> = std::iter::from_fn(|| signed.element()).collect();
            // Go ignores data after the key, and nodes do not verify the signature of a TLS root.
            let key_info = der::Reader::new(fields[6]).read(der::SEQUENCE).unwrap();
            let key_info = der::encode(der::SEQUENCE, &[key_info, &vec![0; 100_000]]);
            fields[6] = &key_info;
            let padded = der::encode(der::SEQUENCE, &fields);
            let twin = der::encode(der::SEQUENCE, &[&padded, algorithm, signature]);
            msp.tls_root_certs
                .insert(0, crypto::pem_block("CERTIFICATE", &twin).into());
        });
    });
}

#[test]
fn single_raft_consenter_leaves_in_one_step() {
    let consortium = Consortium::new(ConsensusKind::Etcdraft, &[("A", 1), ("B", 1), (LEAVING, 1)]);
    let configs = consortium.remove(&consortium.genesis, consortium.changed(|_| {}), 2);
    assert_eq!(configs.len(), 1);
    assert_eq!(entries(&configs[0]), entries(&consortium.genesis)[..2]);
}

#[test]
fn interrupted_removal_is_planned_again() {
    let consortium = Consortium::with_three_leaving(ConsensusKind::Etcdraft);
    let mut configs = consortium.remove(&consortium.genesis, consortium.changed(|_| {}), 2);
    let interrupted = configs.remove(0);
    assert!(is_in_progress(&interrupted, LEAVING));
    let copy = Bundle::new(interrupted.channel_id().clone(), interrupted.config().clone()).unwrap();
    let last = consortium.remove(&interrupted, copy, 2).pop().unwrap();
    assert_eq!(last.msps().msp_ids().collect::<Vec<_>>(), ["A", "B"]);
    assert_eq!(entries(&last).len(), 4);
}

#[test]
fn member_that_is_needed_stays_until_the_last_step() {
    for nodes in [&[("A", 3), (LEAVING, 2)][..], &[("A", 1), ("B", 1), (LEAVING, 2)]] {
        let consortium = Consortium::new(ConsensusKind::Etcdraft, nodes);
        let configs = consortium.remove(&consortium.genesis, consortium.changed(|_| {}), nodes.len());
        let is_member: Vec<_> = configs
            .iter()
            .map(|config| config.msps().contains(LEAVING))
            .collect();
        assert_eq!(is_member, [true, true, false]);
    }
}

#[test]
fn removal_from_a_system_channel_includes_the_consortiums() {
    let consortium = Consortium::with_three_leaving(ConsensusKind::Etcdraft);
    let mut config = consortium.genesis.config().clone();
    let root = config.channel_group.as_mut().unwrap();
    let application = root.groups.remove(keys::APPLICATION).unwrap();
    let with_members = |names: &[&str]| {
        let mut group = ConfigGroup {
            groups: application.groups.clone(),
            ..ConfigGroup::default()
        };
        group.groups.retain(|name, _| names.contains(&name.as_str()));
        for org in group.groups.values_mut() {
            org.values.retain(|key, _| key == keys::MSP);
        }
        group
    };
    let all = root.groups.entry(keys::CONSORTIUMS.to_owned()).or_default();
    all.groups
        .insert("Shared".to_owned(), with_members(&["A", LEAVING]));
    all.groups.insert("Own".to_owned(), with_members(&[LEAVING]));
    let system = Bundle::new(consortium.genesis.channel_id().clone(), config).unwrap();
    let first = steps(&system, LEAVING, None).unwrap().remove(0);
    let consortiums = &first.channel_group.as_ref().unwrap().groups[keys::CONSORTIUMS];
    assert!(consortiums.groups.keys().eq(["Shared"]));
    assert_eq!(consortium_members(&first), [("Shared", "A", "A".to_owned())]);
}

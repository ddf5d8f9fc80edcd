//! Random edits of a config, valid or not. They write the consensus settings directly, so that no check of `client`
//! filters them.

use std::sync::Arc;

use client::config_edit::organisation::{Part, add_organisation};
use client::config_edit::policy::set_acl;
use configtx::consensus_metadata::{BFT, ETCDRAFT, SOLO};
use configtx::validator::consenters::entries;
use configtx::{Bundle, bft, genesis, keys};
use prost::Message;
use protos::wire::common::{Config, ConfigGroup, Consenter, OrdererAddresses, Orderers};
use protos::wire::etcdraft;
use protos::wire::msp::{FabricMspConfig, MspConfig, SigningIdentityInfo};
use protos::wire::orderer::smartbft::options::Rotation;
use protos::wire::orderer::{BatchSize, ConsensusType, smartbft};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::ENVELOPE_BYTES_MAX;
use super::consortium::Organisation;

pub(super) struct Editor<'a> {
    current: Arc<Bundle>,
    organisations: &'a [Organisation],
    pub(super) config: Config,
}

fn change<M: Message + Default>(group: &mut ConfigGroup, key: &str, change: impl FnOnce(&mut M)) {
    let value = group.values.entry(key.to_owned()).or_default();
    let mut message = M::decode(value.value.clone()).unwrap();
    change(&mut message);
    value.value = message.encode_to_vec().into();
    keys::ADMINS.clone_into(&mut value.mod_policy);
}

impl<'a> Editor<'a> {
    pub(super) fn new(current: Arc<Bundle>, organisations: &'a [Organisation]) -> Self {
        Self {
            config: current.config().clone(),
            current,
            organisations,
        }
    }

    pub(super) fn random_edit(&mut self, random: &mut StdRng) {
        match random.random_range(0..12) {
            0 => self.toggle_maintenance(),
            1 => self.migrate(),
            2 => self.admit(self.organisations.choose(random).unwrap()),
            3 | 4 => self.options(random),
            5..=7 => self.settings(random),
            _ => self.consenters(random),
        }
    }

    pub(super) fn toggle_maintenance(&mut self) {
        self.consensus(|consensus| consensus.state ^= 1);
    }

    pub(super) fn migrate(&mut self) {
        let all = self.all_entries();
        let mut list = entries(&self.current);
        for entry in &mut list {
            let own = all
                .iter()
                .find(|one| one.client_tls_cert == entry.client_tls_cert)
                .unwrap();
            entry.id = own.id;
            entry.msp_id.clone_from(&own.msp_id);
            entry.identity = own.identity.clone();
        }
        self.consensus(|consensus| {
            BFT.clone_into(&mut consensus.r#type);
            consensus.metadata = genesis::bft_options().encode_to_vec().into();
        });
        self.set_bft_consenters(list);
    }

    pub(super) fn admit(&mut self, Organisation { member, .. }: &Organisation) {
        for part in [Part::Orderer, Part::Application] {
            let group = member.group(part).unwrap();
            if let Ok(added) = add_organisation(self.config.clone(), part, &member.msp_id, group) {
                self.config = added;
            }
        }
    }

    pub(super) fn set_bft_consenters(&mut self, list: Vec<Consenter>) {
        let policy = self
            .orderer()
            .policies
            .entry(keys::BLOCK_VALIDATION.to_owned())
            .or_default();
        policy.policy = Some(bft::block_validation_policy(&list));
        change(self.orderer(), keys::ORDERERS, |value: &mut Orderers| {
            value.consenter_mapping = list;
        });
    }

    fn consenters(&mut self, random: &mut StdRng) {
        let mut list = entries(&self.current);
        let mut unused = self.all_entries();
        unused.retain(|one| {
            list.iter()
                .all(|used| used.client_tls_cert != one.client_tls_cert)
        });
        let has_foreign = random.random_bool(0.3);
        unused.retain(|one| has_foreign || self.current.msps().contains(&one.msp_id));
        let first = list[0].clone();
        let other = unused.choose(random).unwrap_or(&first).clone();
        let entry = list.last_mut().unwrap();
        match random.random_range(0..10) {
            0 => *entry = other,
            1 => entry.client_tls_cert = other.client_tls_cert,
            2 => entry.port += 100,
            3 => {
                entry.server_tls_cert = first.server_tls_cert;
                entry.id = first.id;
            }
            4 => {
                entry.identity = first.identity;
                entry.msp_id = first.msp_id;
            }
            5 | 6 => list.truncate(random.random_range(0..list.len())),
            _ => list.push(other),
        }
        if self.is_bft() {
            self.set_bft_consenters(list);
            return;
        }
        let list = list.into_iter().map(|entry| etcdraft::Consenter {
            host: entry.host,
            port: entry.port,
            client_tls_cert: entry.client_tls_cert,
            server_tls_cert: entry.server_tls_cert,
        });
        self.metadata(|metadata: &mut etcdraft::ConfigMetadata| metadata.consenters = list.collect());
    }

    fn options(&mut self, random: &mut StdRng) {
        let number = random.random_range(0..4_u32);
        let duration = (*["-1s", "1s", "1h", "soon"].choose(random).unwrap()).to_owned();
        if self.is_bft() {
            self.metadata(
                |options: &mut smartbft::Options| match random.random_range(0..4) {
                    0 => options.request_pool_size = number.into(),
                    1 => options.request_batch_max_count = number.into(),
                    2 => options.request_forward_timeout = duration,
                    _ => {
                        options.set_leader_rotation(Rotation::On);
                        options.decisions_per_leader = number.into();
                    }
                },
            );
            return;
        }
        self.metadata(|metadata: &mut etcdraft::ConfigMetadata| {
            let options = metadata.options.get_or_insert_default();
            if random.random() {
                options.election_tick = number;
            } else {
                options.tick_interval = duration;
            }
        });
    }

    fn settings(&mut self, random: &mut StdRng) {
        match random.random_range(0..8) {
            0 => self.consensus(|consensus| {
                (*[SOLO, ETCDRAFT, "custom"].choose(random).unwrap()).clone_into(&mut consensus.r#type);
            }),
            1 => change(self.orderer(), keys::BATCH_SIZE, |size: &mut BatchSize| {
                size.max_message_count = *[0, 7, ENVELOPE_BYTES_MAX + 1].choose(random).unwrap();
            }),
            2 => {
                let organisation = self.orderer().groups.values_mut().next().unwrap();
                change(
                    organisation,
                    keys::ENDPOINTS,
                    |endpoints: &mut OrdererAddresses| {
                        let ports = 1..=random.random_range(255..=280);
                        endpoints.addresses = ports.map(|port| format!("localhost:{port}")).collect();
                    },
                );
            }
            3 => {
                // The update fits alone, but not together with the config.
                let name = "a".repeat(ENVELOPE_BYTES_MAX as usize / 2);
                self.config = set_acl(self.config.clone(), &name, Some("/Channel/Readers")).unwrap();
            }
            4 => drop(self.orderer().policies.remove(keys::BLOCK_VALIDATION)),
            5 => "Missing".clone_into(
                &mut self
                    .orderer()
                    .values
                    .get_mut(keys::CONSENSUS_TYPE)
                    .unwrap()
                    .mod_policy,
            ),
            6 => {
                let organisation = self.orderer().groups.values_mut().next().unwrap();
                change(organisation, keys::MSP, |msp: &mut MspConfig| {
                    let mut settings = FabricMspConfig::decode(msp.config.clone()).unwrap();
                    settings.signing_identity = Some(SigningIdentityInfo::default());
                    msp.config = settings.encode_to_vec().into();
                });
                // Both groups of an organisation must have the same MSP.
                let (name, group) = self.orderer().groups.clone().pop_first().unwrap();
                let root = self.config.channel_group.as_mut().unwrap();
                let twin = root
                    .groups
                    .get_mut(keys::APPLICATION)
                    .unwrap()
                    .groups
                    .get_mut(&name)
                    .unwrap();
                twin.values
                    .insert(keys::MSP.to_owned(), group.values[keys::MSP].clone());
            }
            _ => self.consensus(|consensus| consensus.metadata.clear()),
        }
    }

    fn all_entries(&self) -> Vec<Consenter> {
        self.organisations
            .iter()
            .flat_map(Organisation::entries)
            .collect()
    }

    fn is_bft(&mut self) -> bool {
        self.orderer().values.contains_key(keys::ORDERERS)
    }

    fn orderer(&mut self) -> &mut ConfigGroup {
        let root = self.config.channel_group.as_mut().unwrap();
        root.groups.get_mut(keys::ORDERER).unwrap()
    }

    fn consensus(&mut self, edit: impl FnOnce(&mut ConsensusType)) {
        change(self.orderer(), keys::CONSENSUS_TYPE, edit);
    }

    fn metadata<M: Message + Default>(&mut self, edit: impl FnOnce(&mut M)) {
        self.consensus(|consensus| {
            let mut metadata = M::decode(consensus.metadata.clone()).unwrap();
            edit(&mut metadata);
            consensus.metadata = metadata.encode_to_vec().into();
        });
    }
}

//! Runs the procedures in `docs/operating/nodes.md`, `bft.md` and `recover.md`, and maintenance mode. Each step is retried
//! until it succeeds, because faults continue in the meantime. The caller sets the timeout.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::config_edit::EditError;
use client::config_edit::bft_consenter::{self, Enrolment};
use client::config_edit::consenter::{self, TlsCertificates};
use client::config_edit::options::set_options;
use client::config_edit::settings::set_maintenance;
use client::config_update::UpdateEnvelope;
use client::genesis::ConsensusKind;
use configtx::compute_update::compute_update;
use futures::future::join_all;
use identity::SigningIdentity;
use node_api::participation::{ChannelInfo, Relation};
use protos::wire::common::Config;
use protos::{ChannelId, SealedBlock};
use sdk::broadcast::{BroadcastOptions, submit_all};
use sdk::config_fetch::newest_config;
use sdk::envelope::EnvelopeSigner;
use sdk::participation::AdminClient;
use sdk::{Address, Connection, Target};
use tests::fixture::cluster::Cluster;
use tokio::time::{sleep, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Procedure {
    /// Adds a spare node to the consenters.
    Add(usize),
    /// Removes a consenter, which keeps following the channel.
    Remove(usize),
    /// Recovers a member whose disk was wiped.
    Rebuild(usize),
    /// Switches maintenance mode on and off.
    Maintain,
    /// Changes the consensus type from Raft to BFT.
    Migrate,
}

struct Node {
    target: Target,
    admin: AdminClient,
    address: Address,
    tls: TlsCertificates,
    enrolment: Enrolment,
}

pub(crate) struct Operator {
    nodes: Vec<Node>,
    channel: ChannelId,
    identity: Arc<SigningIdentity>,
    pub(crate) is_bft: bool,
    /// The newest config block seen so far. Nodes that report an older one are behind.
    config_block: SealedBlock,
    /// The current step, for the failure report.
    pub(crate) step: String,
}

impl Operator {
    pub(crate) fn new(cluster: &Cluster) -> Self {
        let read = |path| Bytes::from(std::fs::read(path).expect("a certificate"));
        let node = |index: usize| {
            let member = &cluster.members[index];
            let certificate = read(member.tls_files().certificate);
            Node {
                target: cluster.target(index),
                admin: cluster.admin(index),
                address: member.addresses().cluster.clone(),
                tls: TlsCertificates {
                    client: certificate.clone(),
                    server: certificate,
                },
                enrolment: Enrolment {
                    msp_id: "OrdererMSP".to_owned(),
                    certificate: read(cluster.node_certificate(index)),
                },
            }
        };
        Self {
            nodes: cluster.all().into_iter().map(node).collect(),
            channel: cluster.channel().clone(),
            identity: Arc::new(cluster.orderer_admin()),
            is_bft: cluster.spec().consensus == ConsensusKind::Bft,
            config_block: SealedBlock::seal(cluster.genesis()).expect("a genesis block"),
            step: String::new(),
        }
    }

    /// `members` are the consenters after the procedure.
    pub(crate) async fn run(&mut self, procedure: Procedure, members: &[usize]) {
        match procedure {
            Procedure::Add(node) => self.add(node).await,
            Procedure::Remove(node) => {
                self.remove(node).await;
                self.until(node, "become a follower", is_follower).await;
            }
            Procedure::Rebuild(node) if self.is_bft => self.join(node).await,
            Procedure::Rebuild(node) => {
                self.remove(node).await;
                self.join(node).await;
                self.add(node).await;
            }
            Procedure::Maintain => {
                self.change(|config| set_maintenance(config, true)).await;
                self.change(|config| set_maintenance(config, false)).await;
            }
            Procedure::Migrate => self.migrate(members).await,
        }
    }

    /// Lowers the timeouts of a BFT channel, so that an outage exceeds them.
    pub(crate) async fn shorten_timeouts(&mut self) {
        self.change(with_short_timeouts).await;
    }

    async fn migrate(&mut self, members: &[usize]) {
        let nodes = members.iter().map(|node| &self.nodes[*node]);
        let enrolments: Vec<_> = nodes
            .map(|node| (node.address.clone(), node.enrolment.clone()))
            .collect();
        self.change(|config| set_maintenance(config, true)).await;
        self.change(|config| with_short_timeouts(bft_consenter::move_to_bft(config, &enrolments)?))
            .await;
        self.is_bft = true;
        self.change(|config| set_maintenance(config, false)).await;
    }

    /// Waits until a node's channel info satisfies a condition.
    pub(crate) async fn until(&mut self, node: usize, goal: &str, condition: impl Fn(&ChannelInfo) -> bool) {
        loop {
            let info = timeout(REQUEST_TIMEOUT, self.nodes[node].admin.info(&self.channel)).await;
            if matches!(&info, Ok(Ok(info)) if condition(info)) {
                return;
            }
            self.step = format!("waiting for node {node} to {goal}: {info:?}");
            sleep(RETRY_DELAY).await;
        }
    }

    async fn join(&mut self, node: usize) {
        loop {
            let admin = &self.nodes[node].admin;
            let joined = timeout(REQUEST_TIMEOUT, admin.join(self.config_block.bytes().clone())).await;
            if matches!(joined, Ok(Ok(_)))
                || matches!(
                    timeout(REQUEST_TIMEOUT, admin.info(&self.channel)).await,
                    Ok(Ok(_))
                )
            {
                return;
            }
            self.step = format!("joining node {node}: {joined:?}");
            sleep(RETRY_DELAY).await;
        }
    }

    async fn add(&mut self, node: usize) {
        let newest = self.config_block.number().0;
        let has_caught_up = |info: &ChannelInfo| is_follower(info) && info.height > newest;
        self.until(node, "catch up as a follower", has_caught_up).await;
        let Node {
            address,
            tls,
            enrolment,
            ..
        } = &self.nodes[node];
        let (address, tls, enrolment) = (address.clone(), tls.clone(), enrolment.clone());
        if self.is_bft {
            self.change(|config| bft_consenter::add(config, &address, &tls, &enrolment))
                .await;
        } else {
            self.change(|config| consenter::add_consenter(config, &address, &tls))
                .await;
        }
    }

    async fn remove(&mut self, node: usize) {
        let address = self.nodes[node].address.clone();
        self.change(|config| consenter::remove_consenter(config, &address))
            .await;
    }

    /// Submits an update through the nodes in turn, until one of them has a new config block. This is the only source
    /// of config updates, so that block contains the update.
    async fn change(&mut self, edit: impl Fn(Config) -> Result<Config, EditError>) {
        let base = self.config_block.number();
        for attempt in 0_usize.. {
            let mut configs = self.fetch_configs().await;
            if let Some((_, _, block)) = configs.iter().find(|(_, _, block)| block.number() > base) {
                self.config_block = block.clone();
                return;
            }
            configs.retain(|(_, _, block)| block.number() == base);
            self.step = format!("looking for a node with config block {base}");
            if let Some(index) = attempt.checked_rem(configs.len()) {
                let (connection, config, _) = &configs[index];
                let edited = edit(config.clone()).expect("the edit should apply");
                let envelope = self.sign_update(config, &edited);
                let submit = submit_all(connection, BroadcastOptions::default(), [envelope]);
                let response = timeout(REQUEST_TIMEOUT, submit).await;
                self.step = format!("updating the config of block {base}: {response:?}");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn sign_update(&self, config: &Config, edited: &Config) -> Bytes {
        let update =
            compute_update(self.channel.as_str(), config, edited).expect("the edit should change the config");
        let mut envelope = UpdateEnvelope::new(self.channel.clone(), &update);
        envelope.sign(&self.identity, rand::random());
        envelope.seal(&self.identity, rand::random(), SystemTime::now())
    }

    /// Returns the current config of each node that responds.
    async fn fetch_configs(&self) -> Vec<(Connection, Config, SealedBlock)> {
        let signer = EnvelopeSigner::new(self.identity.clone(), self.channel.clone());
        let fetch = async |node: &Node| {
            let connection = node.target.connect().await.ok()?;
            let fetched = newest_config(&connection, &signer).await.ok()?;
            Some((connection, fetched.bundle.config().clone(), fetched.block))
        };
        let responses = join_all(
            self.nodes
                .iter()
                .map(|node| timeout(REQUEST_TIMEOUT, fetch(node))),
        )
        .await;
        responses.into_iter().flatten().flatten().collect()
    }
}

fn with_short_timeouts(config: Config) -> Result<Config, EditError> {
    let timeouts = [
        ("RequestAutoRemoveTimeout", "30s"),
        ("LeaderHeartbeatTimeout", "1s"),
        ("ViewChangeTimeout", "2s"),
        ("ViewChangeResendInterval", "500ms"),
    ];
    let changes = timeouts.map(|(name, value)| (name.to_owned(), value.to_owned()));
    set_options(config, &changes)
}

fn is_follower(info: &ChannelInfo) -> bool {
    info.consensus_relation == Relation::Follower
}

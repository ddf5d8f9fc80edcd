//! Fabric's peer, which belongs to the first site and follows every channel.
//!
//! Once the peer has restarted after it joined a channel, its gateway keeps the orderers that it reads at its first Submit.

use std::fs;
use std::path::Path;
use std::time::Duration;

use sdk::connection_file::IdentityFiles;
use serde_json::{Value, json};
use tests::fixture::gateway::Application;
use tests::fixture::process;

use super::{Version, write_json};
use crate::load::Submission;
use crate::network::{Network, Organisation};

const START_TIMEOUT: Duration = Duration::from_mins(2);
const LINES_SHOWN: usize = 12;

pub(super) struct Peer {
    address: String,
    version: Version,
    process: process::Node,
    /// Whether a command has asked for a restart after its step.
    is_restart_due: bool,
}

impl Peer {
    fn start(&mut self) {
        self.process.set_program(self.version.program("peer"));
        self.process.launch();
        self.process.wait_for("Started peer", START_TIMEOUT);
    }

    fn check_block(&self, channel: &str, number: u64) -> Result<(), String> {
        let is_running = self.process.is_running();
        let log = self.process.stderr();
        let panic = log.lines().find(|line| line.starts_with("panic:"));
        assert!(is_running, "the peer has crashed: {}", panic.unwrap_or_default());
        if log.contains(&format!("[{channel}] Committed block [{number}]")) {
            return Ok(());
        }
        let lines: Vec<_> = log.lines().filter(|line| line.contains(channel)).collect();
        Err(format!(
            "the peer does not commit block {number} of {channel}:\n{}",
            lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
        ))
    }
}

impl Network {
    pub(super) fn start_peer(&mut self) {
        let [address, chaincodes, operations] = [(); 3].map(|()| self.new_address());
        let organisation = self.sites[0].clients.clone();
        let identity = self.generate_server(&organisation, "peer", &address);
        // The peer keeps writing, so it is outside the files that a refused command must leave unchanged.
        let directory = self.root.join("peer");
        fs::rename(identity, &directory).expect("a directory");
        let mut settings = settings(&directory, &organisation.id, &address);
        settings["peer"]["chaincodeListenAddress"] = json!(chaincodes);
        settings["operations"] = json!({"listenAddress": operations});
        write_json(&directory.join("core.yaml"), &settings);
        let mut peer = Peer {
            address,
            version: self.fabric().version,
            process: process::Node::new(&directory)
                .within(&["sh", "-c", "exec \"$0\" node start"])
                // The peer would log each envelope of the clients as an invalid transaction.
                .with_variable(
                    "FABRIC_LOGGING_SPEC",
                    "info:committer,validation,protoutils=fatal",
                ),
            is_restart_due: false,
        };
        peer.start();
        self.fabric().peer = Some(peer);
    }

    /// Returns the command line with which an organisation's administrator runs `peer`.
    pub(super) fn peer_command(&mut self, organisation: &Organisation, arguments: &str) -> String {
        let program = self.fabric().version.program("peer");
        format!(
            "env FABRIC_CFG_PATH={} CORE_PEER_LOCALMSPID={} CORE_PEER_MSPCONFIGPATH={} {} {arguments}",
            self.root.join("peer").display(),
            organisation.id,
            organisation.user_msp("Admin").display(),
            program.display()
        )
    }

    pub(crate) fn join_peer(&mut self, genesis: &str) {
        let owner = self.sites[0].clients.clone();
        let line = self.peer_command(&owner, &format!("channel join --blockpath {genesis}"));
        self.run_in(&self.root.join("peer"), &line);
    }

    pub(crate) fn upgrade_peer(&mut self) {
        let peer = self.fabric().peer.as_mut().expect("a peer");
        if peer.version == Version::V2 {
            peer.version = Version::V3;
            self.restart_peer();
            self.shell.note("the peer runs Fabric 3");
        }
    }

    /// Restarts the peer once it has the newest config of every channel.
    pub(crate) fn restart_peer(&mut self) {
        self.end_outage();
        let configs = self.config_blocks();
        self.until(|network| {
            let peer = network.peer().expect("a peer");
            let mut configs = configs.iter();
            configs.try_for_each(|(channel, number)| peer.check_block(channel, *number))
        });
        self.shell.note("restart the peer");
        let peer = self.fabric().peer.as_mut().expect("a peer");
        peer.process.terminate();
        peer.process.wait_for_end(START_TIMEOUT);
        peer.start();
        peer.is_restart_due = false;
        // Applications continue immediately, which fixes the gateway's orderers. They may fail until the procedure ends.
        for channel in self.loaded_channels() {
            if let Err(error) = self.submit_through_gateway(channel) {
                self.shell.note(&error);
            }
        }
    }

    pub(crate) fn restart_peer_after_procedure(&mut self) {
        if let Some(peer) = self.fabric.as_mut().and_then(|fabric| fabric.peer.as_mut()) {
            peer.is_restart_due = true;
        }
    }

    /// Checks that an application can submit to every channel through the gateway of the peer, if there is one.
    pub(crate) fn check_gateway(&mut self) {
        let Some(peer) = self.peer() else {
            return;
        };
        if peer.is_restart_due {
            self.restart_peer();
        }
        for channel in self.loaded_channels() {
            // The gateway redials a restarted node only after a delay.
            self.until(|network| network.submit_through_gateway(channel));
        }
        self.shell.note("the gateway submits");
    }

    fn submit_through_gateway(&self, channel: usize) -> Result<(), String> {
        let (channel, owner) = (&self.channels[channel], &self.sites[0].clients);
        let application = Application {
            peer: self.peer_address().to_owned(),
            tls_ca: self.root.join("peer/tls/ca.crt"),
            identity: IdentityFiles {
                msp_id: owner.id.clone(),
                msp: owner.user_msp("User1"),
            },
        };
        let submission = Submission::begin(&channel.recorder);
        self.runtime
            .block_on(application.submit(&channel.name, &submission.data))
    }

    /// Waits until the peer, if there is one, has committed the newest envelope of the checks in every channel.
    pub(crate) fn check_peer(&mut self) {
        self.until(|network| {
            let Some(peer) = network.peer() else {
                return Ok(());
            };
            let mut channels = network.channels.iter();
            channels.try_for_each(|channel| peer.check_block(&channel.name, channel.checked_block()))
        });
    }

    pub(super) fn peer_address(&self) -> &str {
        &self.peer().expect("a peer").address
    }

    pub(crate) fn peer_log(&self) -> Option<String> {
        self.peer().map(|peer| peer.process.stderr())
    }

    fn peer(&self) -> Option<&Peer> {
        self.fabric.as_ref()?.peer.as_ref()
    }
}

/// Omits Docker, and retries sooner than by default, where the delay grows to an hour.
fn settings(directory: &Path, msp_id: &str, address: &str) -> Value {
    json!({
        "peer": {
            "id": "peer",
            "address": address,
            "listenAddress": address,
            "fileSystemPath": directory.join("data"),
            "localMspId": msp_id,
            "mspConfigPath": "msp",
            "BCCSP": {"Default": "SW", "SW": {"Hash": "SHA2", "Security": 256}},
            "tls": {
                "enabled": true,
                "cert": {"file": "tls/server.crt"},
                "key": {"file": "tls/server.key"},
                "rootcert": {"file": "tls/ca.crt"},
            },
            "discovery": {"enabled": true},
            "gateway": {"enabled": true},
            "gossip": {"orgLeader": true, "useLeaderElection": false},
            "deliveryclient": {"reConnectBackoffThreshold": "1s"},
            "handlers": {
                "endorsers": {"escc": {"name": "DefaultEndorsement"}},
                "validators": {"vscc": {"name": "DefaultValidation"}},
            },
        },
        "chaincode": {
            "system": {"_lifecycle": "enable", "cscc": "enable", "qscc": "enable"},
            "externalBuilders": [{"name": "unused", "path": directory}],
        },
        "ledger": {"snapshots": {"rootDir": directory.join("snapshots")}},
        "metrics": {"provider": "disabled"},
    })
}

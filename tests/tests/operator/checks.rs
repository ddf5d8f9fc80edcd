//! The outcomes that every procedure must have.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;
use tests::history::Outcome;

use crate::load::Submission;
use crate::network::{Channel, Network, Program};
use crate::shell::Job;

/// A newly started client. With these flags it retries after a failover, as an application's client does.
const BROADCAST: &str = "ordain broadcast /dev/stdin --in-flight 1 --acknowledge committed --position --json";

impl Network {
    /// Stopping every node in turn takes most of the time, so the caller chooses between that and one random node.
    pub(crate) fn check_outcomes(&mut self, stops_every_node: bool) {
        self.wait_until_all_vote();
        let loaded = self.loaded_channels();
        self.check_commits();
        self.check_gateway();
        self.check_refusals(&loaded);
        self.is_settled = true;
        self.check_proofs();
        self.check_doctor();
        // The peer cannot leave a channel while it runs.
        if self.fabric.is_none() {
            self.check_channel_creation();
        }
        if self.shape().tolerates_failure() {
            let chosen = self.nodes_to_stop();
            for node in (0..self.nodes.len()).filter(|node| stops_every_node || chosen.contains(node)) {
                self.stop_or_kill(node);
                self.check_commits();
                self.start(node);
                self.wait_until_all_vote();
            }
        }
        for node in self.nodes.iter().chain(&self.retired) {
            assert!(
                !node.process.stderr().contains("panicked"),
                "{} has panicked",
                node.address
            );
        }
    }

    /// Fabric reports `active` even if it does not vote, so each Fabric node must be needed for a quorum once.
    fn nodes_to_stop(&mut self) -> Vec<usize> {
        let node = self.any_node();
        if self.nodes[node].program == Program::Fabric {
            vec![node, (node + 1) % self.nodes.len()]
        } else {
            vec![node]
        }
    }

    /// Checks that the writers can submit to the channels under load, and that a peer commits their envelopes.
    pub(crate) fn check_commits(&mut self) {
        self.check_writers(&self.loaded_channels());
        self.check_peer();
    }

    /// Waits until the nodes are exactly the consenters of every channel, and `ordain status` reports no problem.
    pub(crate) fn wait_until_all_vote(&mut self) {
        self.end_outage();
        for site in self.members() {
            self.until(|network| network.check_votes(site));
        }
    }

    fn check_votes(&self, site: usize) -> Result<(), String> {
        let directory = &self.sites[site].directory;
        let status = self.shell.query(directory, "ordain status --json");
        if !status.status.success() && !status.json().is_ok_and(|status| is_only_in_maintenance(&status)) {
            return Err(self.shell.query(directory, "ordain status --once").describe());
        }
        let status = status.json()?;
        for node in self.nodes_of(site) {
            let address = &self.nodes[node].address;
            let report = items(&status["nodes"]).find(|report| report["node"] == **address);
            let channels = report.map_or(&Value::Null, |report| &report["channels"]);
            for name in self.all_channels() {
                let channel = items(channels).find(|channel| channel["name"] == *name);
                let votes = |channel| match self.nodes[node].program {
                    Program::Fabric => self.has_caught_up(channel, &name),
                    Program::Ordain | Program::TakenOver => self.votes(channel, &name),
                };
                if !channel.is_some_and(votes) {
                    return Err(format!(
                        "{address} does not vote with all nodes in {name}: {channels}"
                    ));
                }
            }
        }
        Ok(())
    }

    fn votes(&self, channel: &Value, name: &str) -> bool {
        let consensus = &channel["consensus"];
        let consenters =
            items(&consensus["addresses"]).filter_map(|address| Some(address.as_str()?.to_owned()));
        channel["ready"] == true
            && channel["consensusRelation"] == "consenter"
            && (consensus["type"] != "etcdraft") == self.is_bft(name)
            && consenters.collect::<BTreeSet<_>>() == self.addresses()
    }

    fn has_caught_up(&self, report: &Value, name: &str) -> bool {
        let channel = self.channels.iter().find(|channel| channel.name == name);
        report["ready"] == true
            && report["consensusRelation"] == "consenter"
            && report["height"].as_u64() > channel.map(Channel::checked_block)
    }

    pub(crate) fn check_writers(&mut self, channels: &[usize]) {
        let writers = self.users_of(channels, true);
        let jobs: Vec<_> = writers
            .iter()
            .map(|(channel, user)| self.start_client(*channel, *user, &self.users[*user].directory))
            .collect();
        let has_fabric_nodes = !self.nodes_with(Program::Fabric).is_empty();
        for ((channel, user), client) in writers.into_iter().zip(jobs) {
            let mut first = Some(client);
            let (submission, output) = self.until(|network| {
                let (submission, job) = first
                    .take()
                    .unwrap_or_else(|| network.start_client(channel, user, &network.users[user].directory));
                let output = job.finish();
                network.shell.record(&output);
                // A Fabric follower refuses envelopes between its leader's crash and the election.
                let is_unavailable =
                    !output.status.success() && output.stderr.contains("SERVICE_UNAVAILABLE");
                if has_fabric_nodes && is_unavailable {
                    return Err(output.describe());
                }
                Ok((submission, output))
            });
            assert!(
                output.status.success(),
                "a writer cannot submit: {}",
                output.describe()
            );
            submission.commit();
            let receipt = output.json().expect("a receipt");
            let position =
                ["block", "index"].map(|key| receipt["position"][key].as_u64().expect("a position"));
            self.channels[channel].positions.push(position.into());
            self.tallies.entry("ordain broadcast").or_default().succeeded += 1;
        }
    }

    pub(crate) fn check_refusals(&mut self, channels: &[usize]) {
        for (channel, user) in self.users_of(channels, false) {
            self.until(|network| {
                // The user's own connection file cannot be refreshed, so it may list only retired nodes.
                let (submission, job) = network.start_client(channel, user, &network.sites[0].directory);
                let output = job.finish();
                network.shell.record(&output);
                assert!(
                    !output.status.success(),
                    "a removed or revoked user can submit: {}",
                    output.describe()
                );
                if !output.stderr.contains("FORBIDDEN") {
                    return Err(output.describe());
                }
                submission.end(Outcome::Rejected);
                Ok(())
            });
        }
    }

    /// Returns pairs of a channel and a user.
    fn users_of(&self, channels: &[usize], may_write: bool) -> Vec<(usize, usize)> {
        let users = |channel: &usize| {
            let channel = *channel;
            let all = self.channels[channel].may_write.iter();
            all.filter(move |(_, may)| **may == may_write)
                .map(move |(user, _)| (channel, *user))
        };
        channels.iter().flat_map(users).collect()
    }

    /// Starts a client with the connection file in `directory`.
    fn start_client(&self, channel: usize, user: usize, directory: &Path) -> (Submission, Job) {
        let channel = &self.channels[channel];
        let user = &self.users[user];
        let line = format!(
            "{BROADCAST} --channel {} --msp-id {} --msp {}",
            channel.name,
            user.organisation,
            user.msp.display()
        );
        // An operator passes a new channel's genesis block on to its users.
        let genesis = self.sites[user.site].genesis(&channel.name);
        let copy = directory.join(Path::new(&genesis).file_name().expect("a name"));
        if !copy.exists() {
            std::fs::copy(genesis, copy).expect("a genesis block");
        }
        let submission = Submission::begin(&channel.recorder);
        let job = self.shell.start(directory, &line, &submission.data);
        (submission, job)
    }

    /// Verifies the proof that the previous check has written, and a new proof of an earlier envelope.
    pub(crate) fn check_proofs(&mut self) {
        for channel in self.loaded_channels() {
            let name = self.channels[channel].name.clone();
            let proof = format!("{}/{name}.proof", self.root.display());
            let verify = format!("ordain verify {proof} --genesis {}", self.sites[0].genesis(&name));
            if Path::new(&proof).exists() {
                self.run(0, &verify);
                std::fs::remove_file(&proof).expect("a proof");
            }
            let choices: Vec<_> = (0..self.channels[channel].positions.len()).collect();
            let chosen = self.any_of(&choices);
            let (block, index) = self.channels[channel].positions[chosen];
            let flag = self.fabric.as_ref().map_or("", |_| " --whole-block");
            self.run(
                0,
                &format!(
                    "ordain proof --channel {name} --block {block} --index {index} --output {proof}{flag}"
                ),
            );
            self.run(0, &verify);
        }
    }

    /// Asks all members concurrently, because `doctor` observes the nodes for a second.
    fn check_doctor(&mut self) {
        self.until(|network| {
            let start = |site: usize| {
                let directory = &network.sites[site].directory;
                (site, network.shell.start(directory, "ordain doctor --json", ""))
            };
            let jobs: Vec<_> = network.members_and_auditors().into_iter().map(start).collect();
            for (site, job) in jobs {
                let report = job.finish().json()?;
                if let Some(finding) =
                    items(&report["findings"]).find(|finding| finding["severity"] == "problem")
                {
                    return Err(format!("doctor reports to site {site}: {finding}"));
                }
            }
            Ok(())
        });
    }

    fn check_channel_creation(&mut self) {
        let source = self.any_of(&self.loaded_channels());
        let channel = self.create_channel(source);
        self.check_writers(&[channel]);
        self.check_refusals(&[channel]);
        self.discard_channel(channel);
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// `check_writers` fails if the mode outlasts a procedure.
fn is_only_in_maintenance(status: &Value) -> bool {
    let is_working = |node: &Value| {
        (node["state"] == "ready" || node["state"] == "external")
            && items(&node["reasons"]).all(|reason| reason["blocking"] == false)
    };
    let channels = items(&status["nodes"]).flat_map(|node| items(&node["channels"]));
    let reasons = channels.flat_map(|channel| items(&channel["reasons"]));
    let codes: BTreeSet<_> = reasons.filter_map(|reason| reason["code"].as_str()).collect();
    items(&status["nodes"]).all(is_working)
        && codes.contains("maintenance")
        && !codes.contains("member_missing")
}

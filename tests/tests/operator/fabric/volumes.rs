//! The takeover and the hand-back of one node, from `migrate.md`. After a refusal, the operator starts the previous
//! program and tries again.

use rand::RngExt as _;
use tests::fixture::binaries;
use tests::fixture::process::READY;

use super::Version;
use crate::network::{Network, Program, STOP_TIMEOUT};

impl Network {
    /// Takes effect at the node's next start.
    pub(crate) fn set_program(&mut self, node: usize, program: Program) {
        let path = if program == Program::Fabric {
            self.fabric().version.program("orderer")
        } else {
            binaries::orderer().to_owned()
        };
        let node = &mut self.nodes[node];
        self.shell
            .note(&format!("{} gets {}", node.address, path.display()));
        node.process.set_program(path);
        node.program = program;
    }

    pub(crate) fn take_over(&mut self, node: usize) {
        self.wait_until_all_vote();
        self.run_on(node, "orderer ledger take-over --dry-run");
        if self.rng.random() {
            self.run_on(node, "orderer ledger take-over --prepare");
        }
        let process = &mut self.nodes[node].process;
        process.set_variable("ORDERER_FILELEDGER_FABRICDATA", "take-over");
        self.switch(node, Program::TakenOver, Self::start_unless_refused);
    }

    pub(crate) fn hand_back(&mut self, node: usize) {
        self.wait_until_all_vote();
        let fabric = self.fabric();
        let is_upgraded = fabric.version == Version::V3 && fabric.design.version == Version::V2;
        let flag = if is_upgraded { "--fabric-version 3" } else { "" };
        let line = format!("orderer ledger hand-back {flag}");
        self.switch(node, Program::Fabric, |network, node| {
            let directory = network.nodes[node].directory.clone();
            network.attempt(&directory, &line).success()?;
            network.start(node);
            Ok(())
        });
    }

    /// Stops the node, and calls `convert_and_start`, which must leave it stopped if it fails.
    fn switch(
        &mut self,
        node: usize,
        program: Program,
        convert_and_start: impl Fn(&mut Self, usize) -> Result<(), String>,
    ) {
        let previous = self.nodes[node].program;
        let is_killed = self.rng.random_ratio(1, 4);
        self.until(|network| {
            if is_killed {
                network.kill(node);
            } else {
                network.stop(node);
            }
            network.set_program(node, program);
            convert_and_start(network, node).inspect_err(|refusal| {
                network.shell.note(refusal);
                network.set_program(node, previous);
                network.start(node);
                network.wait_until_all_vote();
                network.check_commits();
            })
        });
        self.wait_until_all_vote();
    }

    fn start_unless_refused(&mut self, node: usize) -> Result<(), String> {
        self.nodes[node].process.launch();
        let has_started = self.until(|network| {
            let process = &network.nodes[node].process;
            let has_ended = !process.is_running();
            let log = process.log();
            let is_ready = log.contains(READY);
            (has_ended || is_ready).then_some(is_ready).ok_or(log)
        });
        if has_started {
            return Ok(());
        }
        let process = &mut self.nodes[node].process;
        let log = process.log();
        assert_eq!(process.wait_for_end(STOP_TIMEOUT).code(), Some(2), "{log}");
        Err(log.lines().last().unwrap_or_default().to_owned())
    }
}

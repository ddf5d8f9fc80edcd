//! Restarts the peers when a command asks for it, and at no other time.

use rand::RngExt as _;

use crate::network::Network;
use crate::shell::Output;

/// The error of a command that has stopped before a step.
const STOP: &str = "must restart their Fabric peers before";
/// The warning of a step that no earlier restart can prepare.
const UNPREPARED: &str = "must restart their Fabric peers as soon as";
/// A command stops at most once per step, and no plan of these networks has more steps.
pub(crate) const STOPS_MAX: usize = 30;

impl Network {
    /// Schedules the restart that a command demands after its step.
    pub(crate) fn heed_warnings(&mut self, output: &Output) {
        if output.stderr.contains(UNPREPARED) {
            self.restart_peer_after_procedure();
        }
    }

    /// If a command has stopped for a restart, restarts the peer and returns the flag that lets the command continue.
    pub(crate) fn restart_if_asked(&mut self, output: &Output) -> Option<&'static str> {
        let mut errors = output
            .stderr
            .lines()
            .skip_while(|line| !line.starts_with("error"));
        if output.status.code() != Some(1) || !errors.any(|line| line.contains(STOP)) {
            return None;
        }
        assert!(
            output.stderr.contains("--peers-restarted"),
            "the error names no flag: {}",
            output.describe()
        );
        self.kinds.insert("stop for the peers".to_owned());
        if self.fabric.is_some() {
            self.restart_peer();
        } else if self.interruptions.random() {
            return Some("--no-peers");
        }
        Some("--peers-restarted")
    }
}

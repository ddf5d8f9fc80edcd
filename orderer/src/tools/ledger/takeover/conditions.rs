//! Checks that the other program would start with the node's settings.

use cli::Failure;
use client::diagnostics::{Code, Finding, Severity};

use super::{Caller, Takeover};
use crate::config::environment;
use crate::config::fabric_volume::{FabricVersion, keys_unknown_to_fabric};
use crate::multichannel::manager::retry_while_locked;
use crate::tools::config_check::dry_run::{all_listeners, conditions};
use crate::tools::config_check::resources::is_in_use;

impl Takeover<'_> {
    /// Fails if `orderer config check` would find a problem.
    pub(super) fn check_settings(&self) -> Result<(), Failure> {
        refuse(&self.problems())
    }

    /// Like [`check_settings`](Self::check_settings), for a copy that may run outside the node's container.
    pub(super) fn check_settings_except_addresses(&self) -> Result<(), Failure> {
        let is_address =
            |problem: &Finding| matches!(problem.code, Code::CannotListen | Code::AddressUnresolved);
        let (addresses, others): (Vec<_>, Vec<_>) = self.problems().into_iter().partition(is_address);
        for problem in addresses {
            self.warn(format!(
                "{}; this is expected outside the node's container",
                problem.what
            ));
        }
        refuse(&others)
    }

    fn problems(&self) -> Vec<Finding> {
        // A node has already logged these warnings.
        if self.caller == Caller::Command {
            cli::output::warn(&self.config.warnings);
        }
        let mut findings = conditions(self.config, &environment());
        findings.retain(|finding| finding.severity == Severity::Problem);
        findings
    }

    /// Fabric must have stopped. The system can release its ports shortly after its lock.
    pub(super) fn check_ports_are_free(&self) -> Result<(), Failure> {
        let mut listeners = all_listeners(self.config);
        listeners.retain(|listener| self.caller == Caller::Command || listener.name != "operations");
        let find_used = || {
            listeners
                .iter()
                .find(|one| is_in_use(one.listen))
                .map_or(Ok(()), Err)
        };
        retry_while_locked(find_used, |_| true).map_err(|used| {
            Failure::new(format!("the {} listener: {} is in use", used.name, used.listen))
                .hint("stop the process that listens there, or change the address, and try again")
        })
    }

    /// Warns of the keys in `orderer.yaml` that Fabric may refuse. Returns whether `target` certainly refuses one.
    pub(super) fn warn_of_unknown_keys(&self, target: Option<FabricVersion>) -> Result<bool, Failure> {
        let (file, mut refused) = (self.config.file.display(), Vec::new());
        for (key, version) in keys_unknown_to_fabric(&self.config.file)? {
            match (version, target) {
                (Some(version), Some(target)) if target.has(version) => {}
                (Some(version), _) if !target.is_some_and(|target| target.lacks(version)) => {
                    self.warn(format!(
                        "only Fabric {version} accepts {key} in {file}, not an older release or another major version"
                    ));
                }
                _ => refused.push(key),
            }
        }
        if !refused.is_empty() {
            self.warn(format!(
                "Fabric refuses these keys of {file}: {}; delete them, unless Fabric reads another file, such as the \
                 one in its image",
                refused.join(", ")
            ));
        }
        Ok(!refused.is_empty())
    }
}

fn refuse(problems: &[Finding]) -> Result<(), Failure> {
    if problems.is_empty() {
        return Ok(());
    }
    let causes: Vec<_> = problems.iter().map(|problem| problem.what.as_str()).collect();
    let next = problems.iter().find_map(|problem| problem.next.as_deref());
    Err(Failure::new(causes.join("; "))
        .hint(next.unwrap_or("correct the settings, which `orderer config check` shows, and try again")))
}

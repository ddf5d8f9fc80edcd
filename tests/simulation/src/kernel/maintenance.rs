//! Maintenance mode, which an operator switches on and off while clients submit.

use std::collections::BTreeMap;

use client::config_edit::settings::set_maintenance;
use configtx::maintenance::stops_clients;
use consensus::ticket::TicketId;
use protos::ConfigSeq;
use protos::wire::common::Config;

use super::participation::POLLS_PER_SUBMISSION;
use super::{Material, Micros, Protocol, Run, SimResult, World};

/// The interval at which the operator repeats the update that ends a maintenance.
const RETRY_INTERVAL: Micros = Micros::secs(2);
/// The per mille of the operator's turns in the fault phase that begin a maintenance. Every turn may end one.
const BEGIN_RATE: u64 = 500;

#[derive(Default)]
pub(super) struct Maintenance {
    /// The newest config that any node has had in maintenance mode.
    newest: Option<ConfigSeq>,
    /// The config that admitted each submission.
    pub(super) validated: BTreeMap<(Run, TicketId), ConfigSeq>,
    /// An operation has begun the maintenance, and ends it too.
    pub(super) is_planned: bool,
}

impl<P: Protocol> World<P> {
    pub(super) fn schedule_maintenance(&mut self) {
        if let Some(mean) = self.options.maintenance {
            self.repeat(Micros::secs(1), mean, Self::toggle_maintenance);
            self.schedule(self.options.fault_duration, Self::end_unplanned_maintenance);
        }
    }

    fn toggle_maintenance(&mut self) -> SimResult {
        let Some(node) = self.rng.try_pick(&self.honest_members()) else {
            return Ok(());
        };
        let is_on = self.is_in_maintenance(node);
        if is_on || self.rng.chance(BEGIN_RATE) {
            self.request_maintenance(node, !is_on)?;
        }
        Ok(())
    }

    /// Runs until the seed ends, because an update from the fault phase can begin a maintenance much later.
    fn end_unplanned_maintenance(&mut self) -> SimResult {
        self.schedule(RETRY_INTERVAL, Self::end_unplanned_maintenance);
        let mut nodes = self.members_in_unplanned_maintenance();
        nodes.retain(|node| self.quorum.is_empty() || self.quorum.contains(node));
        let node = self.rng.try_pick(&nodes);
        node.map_or(Ok(()), |node| self.request_maintenance(node, false))
    }

    pub(super) fn members_in_unplanned_maintenance(&self) -> Vec<usize> {
        let mut nodes = self.honest_members();
        nodes.retain(|node| !self.maintenance.is_planned && self.is_in_maintenance(*node));
        nodes
    }

    pub(super) fn is_in_maintenance(&self, node: usize) -> bool {
        self.state_of(node)
            .is_some_and(|state| stops_clients(P::rules(state).bundle().orderer()))
    }

    /// Runs before each event.
    pub(super) fn note_maintenance(&mut self, run: Run) {
        if self.is_in_maintenance(run.node) {
            let sequence = P::rules(self.state(run)).bundle().sequence();
            self.maintenance.newest = self.maintenance.newest.max(Some(sequence));
        }
    }

    /// Whether the channel has been in maintenance mode since a submission was validated.
    pub(super) fn has_met_maintenance(&self, run: Run, ticket: TicketId) -> bool {
        let validated = self.maintenance.validated.get(&(run, ticket));
        validated.is_some_and(|sequence| Some(*sequence) < self.maintenance.newest)
    }

    pub(super) fn request_maintenance(&mut self, node: usize, is_on: bool) -> SimResult {
        self.log(node, || format!("is asked for maintenance: {is_on}"));
        self.request_edit(node, |config| set_maintenance(config, is_on).ok())
    }

    pub(super) fn switch_maintenance(&mut self, node: usize, is_on: bool) -> SimResult {
        let failure = format!("node {node} does not switch maintenance to {is_on}");
        self.order_edit(node, &failure, |config| set_maintenance(config, is_on).ok())
    }

    /// Submits an update through `node` until `edit` no longer changes that node's config.
    pub fn order_edit(
        &mut self,
        node: usize,
        failure: &str,
        edit: impl Fn(Config) -> Option<Config>,
    ) -> SimResult {
        self.await_true(failure, |world, polls| {
            let is_done = world.state_of(node).is_some() && world.edited_config(node, &edit).is_none();
            if !is_done && (polls + 1) % POLLS_PER_SUBMISSION == 0 {
                world.request_edit(node, &edit)?;
            }
            Ok(is_done)
        })
    }

    /// Submits an update of the config that `node` has.
    pub fn request_edit(&mut self, node: usize, edit: impl Fn(Config) -> Option<Config>) -> SimResult {
        self.updates += 1;
        let update = self
            .edited_config(node, edit)
            .and_then(|(current, edited)| Material::get().update(current, &edited, self.updates));
        update.map_or(Ok(()), |update| P::submit_update(self, node, update))
    }

    /// Returns a node's config before and after `edit`, if they differ.
    fn edited_config(
        &self,
        node: usize,
        edit: impl Fn(Config) -> Option<Config>,
    ) -> Option<(&Config, Config)> {
        let current = P::rules(self.state_of(node)?).bundle().config();
        let edited = edit(current.clone()).filter(|edited| edited != current)?;
        Some((current, edited))
    }
}

//! Closed payment channels: the service `ordain.agent.v1.Arbitrator`, and metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use hoist_futures::hoist_futures;
use metrics::Gauge;
use metrics::family::Family;
use metrics::registry::Registry;
use services::arbitrator::{CloseKind, ClosedChannel, ContractOutcome, ContractResult};
use services::member::Member;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::streams::{check_first, until_stopped};
use crate::api::v1::{self, arbitrator_server::Arbitrator};
use crate::refusal::failed;

/// Names used in the API and in metric labels.
const KINDS: [(CloseKind, &str); 4] = [
    (CloseKind::Cooperative, "cooperative"),
    (CloseKind::Local, "local"),
    (CloseKind::Remote, "remote"),
    (CloseKind::OldState, "breach"),
];
const OUTCOMES: [(ContractOutcome, &str); 6] = [
    (ContractOutcome::Pending, "pending"),
    (ContractOutcome::PaidOut, "paid_out"),
    (ContractOutcome::Claimed, "claimed"),
    (ContractOutcome::Expired, "expired"),
    (ContractOutcome::Delivered, "delivered"),
    (ContractOutcome::Refunded, "refunded"),
];

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
    /// Terminates streaming calls on shutdown.
    pub(super) stop: CancellationToken,
}

#[tonic::async_trait]
#[hoist_futures]
impl Arbitrator for Service {
    type ReadClosedChannelsStream = BoxStream<'static, Result<v1::ClosedChannel, Status>>;

    async fn read_closed_channels(
        &self,
        request: Request<v1::ReadClosedChannelsRequest>,
    ) -> Result<Response<Self::ReadClosedChannelsStream>, Status> {
        let request = request.into_inner();
        let history = self.channels.get(&request.channel)?.member.arbitrator().history();
        check_first(request.first, history.totals().map_err(failed)?.next)?;
        let records = if request.follow {
            history.follow(request.first)
        } else {
            // Read everything in one pass, so that a record that is renumbered concurrently does not appear twice.
            let all = history.list(request.first, usize::MAX).map_err(failed)?;
            stream::iter(all).map(Ok).boxed()
        };
        let records = records.map_ok(closed_channel).map_err(failed).boxed();
        Ok(Response::new(until_stopped(records, &self.stop)))
    }
}

fn name<T: PartialEq>(names: &[(T, &str)], value: &T) -> String {
    let found = names.iter().find(|(known, _)| known == value);
    found.map_or_default(|(_, name)| (*name).to_owned())
}

fn closed_channel(closed: ClosedChannel) -> v1::ClosedChannel {
    let partner = hex::encode(&closed.partner);
    v1::ClosedChannel {
        number: closed.number,
        id: hex::encode(&closed.id),
        kind: name(&KINDS, &closed.kind()),
        // The history identifies an unnamed partner by its account.
        partner_name: Some(closed.partner_name)
            .filter(|name| *name != partner)
            .unwrap_or_default(),
        partner,
        is_requested: closed.is_requested,
        version: closed.version,
        first_version: closed.first_version,
        own_version: closed.own_version,
        block: closed.block,
        sent_at: closed.sent_at,
        is_resolved: closed.is_resolved,
        contracts: closed.contracts.into_iter().map(contract_result).collect(),
    }
}

fn contract_result(result: ContractResult) -> v1::ContractResult {
    let what = match (result.hash.is_empty(), result.is_incoming) {
        (true, _) => "balance",
        (false, true) => "incoming",
        (false, false) => "outgoing",
    };
    v1::ContractResult {
        what: what.to_owned(),
        outcome: name(&OUTCOMES, &result.outcome()),
        asset: result.asset,
        amount: result.amount,
        hash: hex::encode(&result.hash),
    }
}

/// These are gauges because they are read from the agent's records: a close can change its kind, and a restore can
/// decrease them.
pub(super) struct Gauges {
    channels: Family<Gauge>,
    contracts: Family<Gauge>,
}

impl Gauges {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            channels: registry.gauges(
                "ordain.agent.closed_payment_channels",
                "Closed payment channels, by kind: cooperative, local, remote or breach.",
                &["channel", "kind"],
            ),
            contracts: registry.gauges(
                "ordain.agent.resolved_contracts",
                "Balances and payments of resolved payment channels, by outcome.",
                &["channel", "outcome"],
            ),
        }
    }

    /// Updates the gauges. A gauge keeps its previous value if the new value cannot be read.
    pub(super) fn sample(&self, channel: &str, member: &Member) {
        let Ok(totals) = member.arbitrator().history().totals() else {
            return;
        };
        let count = |counts: &BTreeMap<i32, u64>, of: i32| counts.get(&of).copied().unwrap_or_default();
        for (kind, name) in KINDS {
            let gauge = self.channels.with(&[channel, name]);
            gauge.set_count(count(&totals.channels, kind.into()));
        }
        for (outcome, name) in OUTCOMES
            .into_iter()
            .filter(|(outcome, _)| *outcome != ContractOutcome::Pending)
        {
            let gauge = self.contracts.with(&[channel, name]);
            gauge.set_count(count(&totals.contracts, outcome.into()));
        }
    }
}

//! The service `ordain.agent.v1.Swaps`: payment channels that span two ordering channels.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::diagnostics::Finding;
use hoist_futures::hoist_futures;
use services::member::Payments;
use services::state::operations::{Key, Outcome, Paid};
use services::swaps::{Amount, Exchange, Holding, SwapChannelInfo, SwapError, SwapOpening, Swaps};
use tonic::{Request, Response, Status};

use super::channels::{Channel, Channels};
use super::contracts::millis;
use super::parse::id;
use super::{keys, names, once, outcomes, receipts};
use crate::api::v1::{self, Done, swaps_server};
use crate::finding::{self, Code};
use crate::format::short;
use crate::lookup;
use crate::refusal::failed;

type RpcResult<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
}

impl Service {
    fn swaps(&self) -> Result<&Swaps, Status> {
        let swaps = self.channels.swaps.as_ref();
        swaps.ok_or_else(|| failed("the agent is not following any channel"))
    }

    fn payments(&self) -> Vec<&Payments> {
        let channels = self.channels.running();
        channels.map(|(_, channel)| channel.member.payments()).collect()
    }

    /// Runs `operation` if the key is unused, and returns what it has stored with its success. `with` is the partner or
    /// the swap channel.
    async fn once<F: Future<Output = Result<(), Status>>>(
        &self,
        (name, arguments): (&str, &[u8]),
        with: &str,
        operation: impl FnOnce(Key) -> F,
    ) -> Result<Paid, Status> {
        let member = &self.channels.get(&self.channels.first)?.member;
        let check = || names::partner(&self.payments(), with).map(drop);
        let run = async |key| match operation(key).await {
            Ok(()) => Ok(Outcome::Done(None)),
            Err(status) if outcomes::has_failed(&status) => Err(status),
            Err(status) if outcomes::is_unknown(&status) => Ok(Outcome::Lost),
            Err(status) => Ok(Outcome::Undecided(status.message().to_owned())),
        };
        keys::run(member, (name, arguments), check, run).await?;
        once::result(member, name)
    }

    /// Finds the swap channel for an exchange with an unused key.
    fn select(&self, with: &str) -> Result<Bytes, Status> {
        let (swaps, channels) = (self.swaps()?, self.payments());
        let listed = names::apply(&channels, with, swaps.list().into_iter().map(to_api).collect())?;
        let reserved: Vec<_> = channels
            .iter()
            .flat_map(|payments| payments.partner_names())
            .collect();
        let found = lookup::find(listed, with, &reserved);
        if found.is_err() {
            swaps.check_caught_up().map_err(status)?;
        }
        let partner = found.as_ref().ok().and_then(|found| found.partner.parse().ok());
        swaps
            .check_lost(partner.or(names::partner(&channels, with)?))
            .map_err(status)?;
        id(&found
            .map_err(|failure| Status::not_found(failure.to_string()))?
            .id)
    }

    /// Adds a receipt from each of the two ordering channels that the swap channel `id` spans.
    fn with_receipts<T>(&self, response: Response<T>, id: &[u8]) -> Response<T> {
        let attach =
            |response, (_, channel): (_, &Channel)| receipts::attach_change(response, &channel.member, id);
        self.channels.running().fold(response, attach)
    }
}

#[tonic::async_trait]
#[hoist_futures]
impl swaps_server::Swaps for Service {
    async fn open_swap_channel(
        &self,
        request: Request<v1::OpenSwapChannelRequest>,
    ) -> RpcResult<v1::OpenSwapChannelResponse> {
        let request = request.into_inner();
        let arguments = once::arguments("swap", &request);
        let opening = SwapOpening {
            partner: request.partner.clone(),
            own: request.own.into_iter().map(read_amount).collect(),
            theirs: request.theirs.into_iter().map(read_amount).collect(),
            window: Duration::from_millis(request.window_ms),
        };
        let open = async |key| self.swaps()?.open_once(opening, key).await.map_err(status);
        let id = self
            .once((&request.key, &arguments), &request.partner, open)
            .await?
            .payee;
        let response = Response::new(v1::OpenSwapChannelResponse { id: hex::encode(&id) });
        Ok(self.with_receipts(response, &id))
    }

    async fn list_swap_channels(
        &self,
        request: Request<v1::ListSwapChannelsRequest>,
    ) -> RpcResult<v1::ListSwapChannelsResponse> {
        let listed = self.swaps()?.list().into_iter().map(to_api).collect();
        let channels = self.payments();
        let swap_channels = names::apply(&channels, &lookup::wanted_name(&request), listed)?;
        let partners = channels.iter().flat_map(|payments| payments.partner_names());
        let message = |swap_channels| v1::ListSwapChannelsResponse { swap_channels };
        Ok(lookup::list_response(swap_channels, partners.collect(), message))
    }

    async fn offer_exchange(&self, request: Request<v1::OfferExchangeRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        if request.valid_for_ms == 0 {
            return Err(Status::invalid_argument("valid_for_ms must be greater than 0"));
        }
        let arguments = once::arguments("offer", &request);
        let exchange = read_exchange(request.exchange)?;
        let valid_for = Duration::from_millis(request.valid_for_ms);
        let offer = async |key| {
            let id = self.select(&request.id)?;
            self.swaps()?
                .offer_once(id, exchange, valid_for, key)
                .await
                .map_err(status)
        };
        self.once((&request.key, &arguments), &request.id, offer).await?;
        Ok(Response::new(Done {}))
    }

    async fn accept_exchange(
        &self,
        request: Request<v1::AcceptExchangeRequest>,
    ) -> RpcResult<v1::AcceptExchangeResponse> {
        let request = request.into_inner();
        let arguments = once::arguments("accept", &request);
        let exchange = read_exchange(request.exchange)?;
        let accept = async |key| {
            let id = self.select(&request.id)?;
            self.swaps()?.accept_once(id, exchange, key).await.map_err(status)
        };
        let version = self
            .once((&request.key, &arguments), &request.id, accept)
            .await?
            .amount;
        Ok(Response::new(v1::AcceptExchangeResponse { version }))
    }

    async fn withdraw_offer(&self, request: Request<v1::SwapChannelRequest>) -> RpcResult<Done> {
        let withdrawn = self.swaps()?.withdraw(&id(&request.get_ref().id)?).await;
        if matches!(withdrawn, Ok(false)) {
            return Err(Status::not_found(
                "this member has no pending offer in the swap channel: the offer has expired, or the partner \
                 has accepted it",
            ));
        }
        done(withdrawn.map(drop))
    }

    async fn finish_swap_channel(&self, request: Request<v1::SwapChannelRequest>) -> RpcResult<Done> {
        let id = id(&request.get_ref().id)?;
        Ok(self.with_receipts(done(self.swaps()?.finish(&id).await)?, &id))
    }

    async fn close_swap_channel(&self, request: Request<v1::SwapChannelRequest>) -> RpcResult<Done> {
        done(self.swaps()?.close(&id(&request.get_ref().id)?).await)
    }
}

/// Returns warnings for blocked swap channels. Each is reported on the first of its ordering channels that the agent
/// follows.
pub(super) fn warnings(channels: &Channels, name: &str) -> Vec<Finding> {
    let all = channels.swaps.iter().flat_map(Swaps::list);
    let warnings = all.filter_map(|info| {
        let mut followed = info
            .holdings
            .iter()
            .filter(|holding| channels.get(&holding.channel).is_ok());
        followed.next().filter(|holding| holding.channel == name)?;
        let id = hex::encode(&info.id);
        let what = format!(
            "swap channel {} with {}: {}",
            short(&id),
            info.partner_name,
            info.trouble?
        );
        let next =
            "the swap channel resumes automatically once the cause is fixed; to close it unilaterally, run \
             ordain-agent swap close";
        Some(finding::warning(Code::SwapChannelBlocked, format!("channel {name}"), what, next))
    });
    warnings.collect()
}

fn done(result: Result<(), SwapError>) -> RpcResult<Done> {
    result.map(|()| Response::new(Done {})).map_err(status)
}

#[allow(clippy::needless_pass_by_value, reason = "used with `map_err`")]
fn status(error: SwapError) -> Status {
    let status = match error {
        SwapError::Unknown { .. } => Status::not_found(error.to_string()),
        SwapError::NoAsset { .. }
        | SwapError::AmbiguousAsset { .. }
        | SwapError::AmbiguousPartner { .. }
        | SwapError::NotTwoLedgers => Status::invalid_argument(error.to_string()),
        _ => failed(&error),
    };
    outcomes::swap_error(status, &error)
}

fn read_amount(amount: v1::SwapAmount) -> Amount {
    Amount {
        channel: amount.channel,
        asset: amount.asset,
        amount: amount.amount,
    }
}

fn read_exchange(exchange: Option<v1::SwapExchange>) -> Result<Exchange, Status> {
    let v1::SwapExchange { give, get } = exchange.unwrap_or_default();
    let both = give.map(read_amount).zip(get.map(read_amount));
    let (give, get) =
        both.ok_or_else(|| Status::invalid_argument("an exchange requires both `give` and `get`"))?;
    Ok(Exchange { give, get })
}

fn to_api(info: SwapChannelInfo) -> v1::SwapChannel {
    let amount = |amount: Amount| v1::SwapAmount {
        channel: amount.channel,
        asset: amount.asset,
        amount: amount.amount,
    };
    let exchange = |exchange: Exchange| v1::SwapExchange {
        give: Some(amount(exchange.give)),
        get: Some(amount(exchange.get)),
    };
    let balance = |holding: Holding| v1::SwapBalance {
        channel: holding.channel,
        asset: holding.asset,
        own: holding.own,
        theirs: holding.theirs,
        paid_in_ms: holding.paid_in.map(millis),
    };
    v1::SwapChannel {
        id: hex::encode(info.id),
        partner: info.partner.to_string(),
        partner_name: info.partner_name,
        stage: info.stage.to_string(),
        version: info.version,
        balances: info.holdings.map(balance).into(),
        own_offer: info.own_offer.map(exchange),
        partners_offer: info.partners_offer.map(exchange),
        trouble: info.trouble.unwrap_or_default(),
    }
}

//! The service `ordain.agent.v1.Agent`: validates each request and passes it to the channel's member.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use hoist_futures::hoist_futures;
use prost::Message as _;
use services::modules::{asset, setup, voter_delay};
use services::wire::asset::Total;
use services::wire::setup::Setup;
use services::wire::setup::asset::Source;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::channels::Channels;
use super::outcomes::payment_error;
use super::parse::{account, id};
use super::{checks, contracts, invoices, names, once, orders, pay, payments, receipts, status, streams};
use crate::api::v1::agent_server::Agent;
use crate::api::v1::{
    Asset, Balance, ChannelRequest, Done, GetSetupResponse, GetStatusRequest, GetStatusResponse,
    ListAssetsResponse, ListBalancesRequest, ListBalancesResponse, ListContractsResponse,
    ListFindingsResponse, ListOpenOrdersResponse, ListPaymentChannelsResponse, OpenPaymentChannelRequest,
    OpenPaymentChannelResponse, OpenSubChannelRequest, OpenSubChannelResponse, PayCheckedInvoiceRequest,
    PayInvoiceResponse, PayRequest, PayResponse, PaymentChannelRequest, ReadEventsRequest,
    ReadEventsResponse, ReadPaymentsRequest, ReadPaymentsResponse, ReadRecordsResponse, ReadStatementRequest,
    ReadStatementResponse, RequestPaymentRequest, RequestPaymentResponse, RunOnceRequest, SubChannelRequest,
    SubmitSetupRequest, TakeBackOrderRequest, TakeBackOrderResponse, WatchPaymentsResponse,
};
use crate::lookup;
use crate::refusal::{accept, failed};

/// State key of the pending setup.
const NEXT_SETUP: &[u8] = b"next";
/// Maximum number of messages per call that are processed concurrently. gRPC flow control holds back the rest.
const CONCURRENT_MESSAGES_MAX: usize = 16;

type RpcResult<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
    /// Terminates streaming calls on shutdown.
    pub(super) stop: CancellationToken,
}

impl Service {
    /// Ends the stream when the agent stops.
    fn stream<T: Send + 'static>(
        &self,
        stream: BoxStream<'static, Result<T, Status>>,
    ) -> Response<BoxStream<'static, Result<T, Status>>> {
        let stop = self.stop.clone().cancelled_owned();
        Response::new(stream.take_until(stop).boxed())
    }
}

#[tonic::async_trait]
#[hoist_futures]
impl Agent for Service {
    type ReadStatementStream = BoxStream<'static, Result<ReadStatementResponse, Status>>;
    type PayStream = BoxStream<'static, Result<PayResponse, Status>>;
    type WatchPaymentsStream = BoxStream<'static, Result<WatchPaymentsResponse, Status>>;
    type ReadPaymentsStream = BoxStream<'static, Result<ReadPaymentsResponse, Status>>;
    type ReadEventsStream = BoxStream<'static, Result<ReadEventsResponse, Status>>;
    type ReadRecordsStream = BoxStream<'static, Result<ReadRecordsResponse, Status>>;

    async fn get_status(&self, _request: Request<GetStatusRequest>) -> RpcResult<GetStatusResponse> {
        status::collect(&self.channels).map(Response::new)
    }

    async fn list_findings(&self, _request: Request<GetStatusRequest>) -> RpcResult<ListFindingsResponse> {
        Ok(Response::new(status::list_findings(&self.channels)))
    }

    async fn get_setup(&self, request: Request<ChannelRequest>) -> RpcResult<GetSetupResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        let replica = channel.member.replica();
        let read = replica.read(|state| {
            let next: Option<Setup> = state.read_of(setup::NAME, NEXT_SETUP);
            (setup::current(state), next)
        });
        let (now, next) = read.map_err(failed)?;
        Ok(Response::new(GetSetupResponse {
            setup: Some(now).filter(|setup| setup.sequence > 0),
            next,
            next_block: replica.position().borrow().height,
        }))
    }

    async fn submit_setup(&self, request: Request<SubmitSetupRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let channel = self.channels.get(&request.channel)?;
        let setup = request
            .setup
            .ok_or_else(|| Status::invalid_argument("the setup field is missing"))?;
        checks::setup(&channel.member, &setup)?;
        let next = Setup::decode(setup.body.clone()).unwrap_or_default();
        let delay = channel
            .member
            .replica()
            .read(|state| voter_delay::of_submission(state, &next));
        let mut response = done(channel.member.setup(setup).await)?;
        if let Ok(Some(delay)) = delay {
            response
                .metadata_mut()
                .insert(crate::api::VOTER_DELAY, delay.as_secs().into());
        }
        Ok(response)
    }

    async fn list_assets(&self, request: Request<ChannelRequest>) -> RpcResult<ListAssetsResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        let assets = channel.member.replica().read(|state| {
            let assets = setup::current(state).assets.into_iter();
            let with_total = assets.map(|asset| {
                let total: Option<Total> =
                    state.read_of(asset::NAME, format!("asset/{}", asset.name).as_bytes());
                (asset, total.unwrap_or_default().amount)
            });
            with_total.collect::<Vec<_>>()
        });
        let assets = assets.map_err(failed)?.into_iter();
        let assets = assets.map(|(asset, total)| {
            let (issuer, limit) = match asset.source {
                Some(Source::Issuer(issuer)) => (issuer.organisation, issuer.limit),
                Some(Source::Outside(_)) | None => (String::new(), 0),
            };
            Asset {
                name: asset.name,
                unit: asset.unit,
                issuer,
                limit,
                total,
            }
        });
        Ok(Response::new(ListAssetsResponse {
            assets: assets.collect(),
        }))
    }

    async fn run_once(&self, request: Request<RunOnceRequest>) -> RpcResult<Done> {
        once::run(&self.channels, request.into_inner()).await
    }

    async fn confirm_reconciled(&self, request: Request<ChannelRequest>) -> RpcResult<Done> {
        let member = &self.channels.get(&request.get_ref().channel)?.member;
        member.confirm_reconciled().await.map_err(failed)?;
        Ok(Response::new(Done {}))
    }

    async fn list_open_orders(&self, request: Request<ChannelRequest>) -> RpcResult<ListOpenOrdersResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        Ok(Response::new(orders::list(&channel.member)))
    }

    async fn take_back_order(
        &self,
        request: Request<TakeBackOrderRequest>,
    ) -> RpcResult<TakeBackOrderResponse> {
        let request = request.into_inner();
        let member = &self.channels.get(&request.channel)?.member;
        let is_taken_back = member.take_back(&request.id).await;
        Ok(Response::new(TakeBackOrderResponse { is_taken_back }))
    }

    async fn list_balances(&self, request: Request<ListBalancesRequest>) -> RpcResult<ListBalancesResponse> {
        let request = request.into_inner();
        let member = &self.channels.get(&request.channel)?.member;
        let account = match request.account.as_str() {
            "" => member.account(),
            named => names::account(member.payments(), "account", named)?,
        };
        let balances = member.balances(account).map_err(failed)?.into_iter();
        let balances = balances.map(|(asset, amount)| Balance { asset, amount });
        Ok(Response::new(ListBalancesResponse {
            balances: balances.collect(),
        }))
    }

    async fn read_statement(
        &self,
        request: Request<ReadStatementRequest>,
    ) -> RpcResult<Self::ReadStatementStream> {
        let request = request.into_inner();
        let member = self.channels.get(&request.channel)?.member.clone();
        let account = account(&request.account, member.account())?;
        let (from, until) = (request.from, request.until);
        let complete_from = member.replica().bookings_from().map_err(failed)?;
        let is_incomplete = member.may_lack_bookings(from).map_err(failed)?;
        // Reading a long statement is slow, so keep it off the async workers.
        let reading = tokio::task::spawn_blocking(move || member.statement(account, from, until));
        let bookings = reading.await.map_err(failed)?.map_err(failed)?;
        let mut response = self.stream(streams::statement(bookings, until));
        let headers = response.metadata_mut();
        headers.insert(crate::api::BOOKINGS_FROM, complete_from.into());
        if is_incomplete {
            headers.insert(crate::api::BOOKINGS_MISSING, 1.into());
        }
        Ok(response)
    }

    async fn open_payment_channel(
        &self,
        request: Request<OpenPaymentChannelRequest>,
    ) -> RpcResult<OpenPaymentChannelResponse> {
        payments::open(&self.channels, request.into_inner()).await
    }

    async fn pay(&self, request: Request<Streaming<PayRequest>>) -> RpcResult<Self::PayStream> {
        let channels = Arc::clone(&self.channels);
        let responses = request.into_inner().map(move |request| {
            let channels = Arc::clone(&channels);
            async move { pay::message(&channels, request?).await }
        });
        // Messages already read from the client get a response even during shutdown.
        Ok(Response::new(responses.buffered(CONCURRENT_MESSAGES_MAX).boxed()))
    }

    async fn finish_payment_channel(&self, request: Request<PaymentChannelRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let channel = self.channels.get(&request.channel)?;
        let id = id(&request.id)?;
        let payments = channel.member.payments();
        payments.finish(&id).await.map_err(payment_error)?;
        Ok(receipts::attach_change(
            Response::new(Done {}),
            &channel.member,
            &id,
        ))
    }

    async fn close_payment_channel(&self, request: Request<PaymentChannelRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let channel = self.channels.get(&request.channel)?;
        let id = id(&request.id)?;
        let payments = channel.member.payments();
        let closed = if request.from_backup {
            payments.close_from_backup(&id).await
        } else {
            payments.close(&id).await
        };
        closed.map_err(payment_error)?;
        Ok(receipts::attach_change(
            Response::new(Done {}),
            &channel.member,
            &id,
        ))
    }

    async fn list_payment_channels(
        &self,
        request: Request<ChannelRequest>,
    ) -> RpcResult<ListPaymentChannelsResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        let payments = channel.member.payments();
        let listed = names::apply(
            &[payments],
            &lookup::wanted_name(&request),
            payments::list(channel),
        )?;
        let message = |payment_channels| ListPaymentChannelsResponse { payment_channels };
        Ok(lookup::list_response(listed, payments.partner_names(), message))
    }

    async fn request_payment(
        &self,
        request: Request<RequestPaymentRequest>,
    ) -> RpcResult<RequestPaymentResponse> {
        let invoice = invoices::request(&self.channels, request.get_ref()).await;
        invoice.map(Response::new)
    }

    async fn pay_checked_invoice(
        &self,
        request: Request<PayCheckedInvoiceRequest>,
    ) -> RpcResult<PayInvoiceResponse> {
        invoices::pay_checked(&self.channels, request.get_ref()).await
    }

    async fn open_sub_channel(
        &self,
        request: Request<OpenSubChannelRequest>,
    ) -> RpcResult<OpenSubChannelResponse> {
        let opened = payments::open_sub(&self.channels, request.into_inner()).await;
        opened.map(Response::new)
    }

    async fn settle_sub_channel(&self, request: Request<SubChannelRequest>) -> RpcResult<Done> {
        let settled = payments::settle_sub(&self.channels, request.get_ref()).await;
        settled.map(Response::new)
    }

    async fn watch_payments(&self, request: Request<ChannelRequest>) -> RpcResult<Self::WatchPaymentsStream> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        Ok(self.stream(streams::payments(channel.member.payments().received())))
    }

    async fn read_payments(
        &self,
        request: Request<ReadPaymentsRequest>,
    ) -> RpcResult<Self::ReadPaymentsStream> {
        let request = request.into_inner();
        let channel = self.channels.get(&request.channel)?;
        let payments = channel.member.payments().clone();
        Ok(self.stream(streams::received(payments, request)))
    }

    async fn read_events(&self, request: Request<ReadEventsRequest>) -> RpcResult<Self::ReadEventsStream> {
        let request = request.into_inner();
        let channel = self.channels.get(&request.channel)?;
        Ok(self.stream(streams::events(channel.member.replica().clone(), request)))
    }

    async fn read_records(&self, request: Request<ChannelRequest>) -> RpcResult<Self::ReadRecordsStream> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        let now = channel.member.records().view().map_err(failed)?;
        // This stream is not cut off on shutdown, because an incomplete backup could be mistaken for a complete one.
        Ok(Response::new(streams::records(now)))
    }

    async fn list_contracts(&self, request: Request<ChannelRequest>) -> RpcResult<ListContractsResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        contracts::list(&channel.member).map(Response::new)
    }
}

/// Builds the response for a message that has been included in a block.
fn done<E: std::fmt::Display>(result: Result<services::Code, E>) -> RpcResult<Done> {
    accept(result.map_err(failed)?)?;
    Ok(Response::new(Done {}))
}

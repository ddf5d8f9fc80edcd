//! The service `ordain.agent.v1.Watcher`: watches payment channels that an application runs with its own protocol.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hoist_futures::hoist_futures;
use prost::Message as _;
use services::member::Member;
use services::modules::settlement::states::channel_id;
use services::replica::Position;
use services::swaps::{MultiLedgerWatcher, Swaps};
use services::watch::{
    LateRefutation, MultiLedgerState, PublishError, SignedState, WatchError, Watcher as _,
};
use services::wire::settlement::adjudicator_event::Kind;
use services::wire::settlement::{AdjudicatorEvent, Move};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::modules;
use super::parse::id;
use super::streams::until_stopped;
use crate::api::v1::watcher_server::Watcher;
use crate::api::v1::{
    ChannelRequest, CloseWatchedRequest, Done, ListWatchedMultiLedgerRequest, ListWatchedMultiLedgerResponse,
    MoveWatchedRequest, OpenWatchedRequest, PublishPreimageRequest, PublishStateRequest,
    ReadWatchedEventsRequest, StartWatchingMultiLedgerRequest, StartWatchingRequest, StartWatchingResponse,
    WatchedChannel, WatchedEvent, WatchedMultiLedgerChannel, WatchedRequest,
};
use crate::refusal::{accept, failed};

/// Maximum number of watched payment channels per ordering channel. Equals a guard's limit per organisation.
const WATCHED_MAX: usize = 100_000;

type RpcResult<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    channels: Arc<Channels>,
    /// Terminates streaming calls on shutdown.
    stop: CancellationToken,
    /// Notifies event streams when a channel is no longer watched.
    unwatched: watch::Sender<()>,
}

impl Service {
    pub(super) fn new(channels: Arc<Channels>, stop: CancellationToken) -> Self {
        Self {
            channels,
            stop,
            unwatched: watch::Sender::new(()),
        }
    }

    fn member(&self, channel: &str) -> Result<&Member, Status> {
        Ok(&self.channels.get(channel)?.member)
    }

    fn multi_ledger(&self) -> Result<MultiLedgerWatcher, Status> {
        let watcher = self.channels.swaps.as_ref().map(Swaps::watcher);
        watcher.ok_or_else(|| failed("the agent is not following any channel"))
    }

    /// Returns `None` unless `id` is a watched multi-ledger channel.
    fn multi_ledger_for(&self, id: &Bytes) -> Option<MultiLedgerWatcher> {
        self.multi_ledger().ok().filter(|watcher| watcher.is_watching(id))
    }
}

#[tonic::async_trait]
#[hoist_futures]
impl Watcher for Service {
    type ListWatchedStream = BoxStream<'static, Result<WatchedChannel, Status>>;
    type ReadWatchedEventsStream = BoxStream<'static, Result<WatchedEvent, Status>>;

    async fn start_watching(
        &self,
        request: Request<StartWatchingRequest>,
    ) -> RpcResult<StartWatchingResponse> {
        let request = request.into_inner();
        let watcher = self.member(&request.channel)?.watcher();
        let first = SignedState {
            params: request.params.ok_or_else(|| missing("params"))?,
            sub: request.sub,
            state: request.state,
        };
        let id = hex::encode(first.id());
        // The handles are dropped: calls identify the payment channel by id, and readers track their own position in
        // its events.
        let started = if first.sub.is_some() {
            let parent = channel_id(&first.params);
            watcher
                .start_watching_sub_channel(CancellationToken::new(), parent, first)
                .await
        } else if watcher.count() < WATCHED_MAX {
            watcher
                .start_watching_ledger_channel(CancellationToken::new(), first)
                .await
        } else {
            let text = format!(
                "reached the limit of {WATCHED_MAX} watched payment channels; stop watching closed channels"
            );
            return Err(Status::resource_exhausted(text));
        };
        started.map_err(|error| not_watched(&error))?;
        Ok(Response::new(StartWatchingResponse { id }))
    }

    async fn publish_state(&self, request: Request<PublishStateRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let id = id(&request.id)?;
        let state = request.state.ok_or_else(|| missing("state"))?;
        published(match self.multi_ledger_for(&id) {
            Some(watcher) => watcher.publish(CancellationToken::new(), id, state).await,
            None => {
                self.member(&request.channel)?
                    .watcher()
                    .publish(CancellationToken::new(), id, state)
                    .await
            }
        })
    }

    async fn publish_preimage(&self, request: Request<PublishPreimageRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let (watcher, id) = (self.member(&request.channel)?.watcher(), id(&request.id)?);
        let preimage = <[u8; 32]>::try_from(&request.preimage[..]).map_err(|_| {
            Status::invalid_argument(format!(
                "preimage has {} bytes, expected 32",
                request.preimage.len()
            ))
        })?;
        published(watcher.preimage(CancellationToken::new(), id, preimage).await)
    }

    async fn stop_watching(&self, request: Request<WatchedRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let id = id(&request.id)?;
        let stopped = match self.multi_ledger_for(&id) {
            Some(watcher) => watcher.stop_watching(CancellationToken::new(), id).await,
            None => {
                self.member(&request.channel)?
                    .watcher()
                    .stop_watching(CancellationToken::new(), id)
                    .await
            }
        };
        stopped.map_err(|error| not_watched(&error))?;
        self.unwatched.send_replace(());
        Ok(Response::new(Done {}))
    }

    async fn list_watched(&self, request: Request<ChannelRequest>) -> RpcResult<Self::ListWatchedStream> {
        let watcher = self.member(&request.get_ref().channel)?.watcher();
        let channels = stream::unfold((watcher, Bytes::new()), |(watcher, last)| async move {
            let kept = watcher.record_after(&last).await?;
            let id = channel_id(kept.params.as_ref()?);
            let channel = WatchedChannel {
                id: hex::encode(&id),
                params: kept.params,
                state: kept.ledger,
                subs: kept.subs,
            };
            Some((Ok(channel), (watcher, id)))
        });
        Ok(Response::new(until_stopped(channels.boxed(), &self.stop)))
    }

    async fn read_watched_events(
        &self,
        request: Request<ReadWatchedEventsRequest>,
    ) -> RpcResult<Self::ReadWatchedEventsStream> {
        let request = request.into_inner();
        let id = id(&request.id)?;
        if let Some(watcher) = self.multi_ledger_for(&id) {
            let events = watcher
                .events(id, request.first, request.follow)
                .flat_map(|found| {
                    let event = WatchedEvent {
                        number: found.number,
                        block: 0,
                        event: Some(found.event),
                    };
                    stream::iter([Ok(event)].into_iter().chain(found.late.map(too_late).map(Err)))
                });
            return Ok(Response::new(until_stopped(events.boxed(), &self.stop)));
        }
        let member = self.member(&request.channel)?.clone();
        let kept = member.watcher().record(&id).await;
        let kept = kept.ok_or_else(|| not_watched(&WatchError::Unknown))?;
        let reading = EventStream {
            is_sub: kept.params.is_some_and(|params| channel_id(&params) != id),
            id,
            next: request.first,
            follows: request.follow,
            late: None,
            position: member.replica().position(),
            unwatched: self.unwatched.subscribe(),
            member,
        };
        let events = stream::try_unfold(reading, EventStream::next).boxed();
        Ok(Response::new(until_stopped(events, &self.stop)))
    }

    async fn open_watched(&self, request: Request<OpenWatchedRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let (id, leader, follower) = (id(&request.id)?, request.leader, request.follower);
        let code = if let Some(watcher) = self.multi_ledger_for(&id) {
            let code = watcher
                .open(CancellationToken::new(), &id, leader, follower)
                .await;
            code.map_err(|error| not_watched(&error))
        } else {
            let code = self
                .member(&request.channel)?
                .open_watched(&id, leader, follower)
                .await;
            code.map_err(modules::status)
        };
        accept(code?)?;
        Ok(Response::new(Done {}))
    }

    async fn close_watched(&self, request: Request<CloseWatchedRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let id = id(&request.id)?;
        let code = if let Some(watcher) = self.multi_ledger_for(&id) {
            let code = watcher.close(CancellationToken::new(), &id, request.closer).await;
            code.map_err(|error| not_watched(&error))
        } else {
            let code = self
                .member(&request.channel)?
                .close_watched(&id, request.closer)
                .await;
            code.map_err(modules::status)
        };
        accept(code?)?;
        Ok(Response::new(Done {}))
    }

    async fn move_watched(&self, request: Request<MoveWatchedRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let signed = Move {
            id: id(&request.id)?,
            part: request.part,
            state: request.state,
            signature: request.signature,
        };
        let code = self.member(&request.channel)?.move_watched(signed).await;
        accept(code.map_err(modules::status)?)?;
        Ok(Response::new(Done {}))
    }

    async fn start_watching_multi_ledger(
        &self,
        request: Request<StartWatchingMultiLedgerRequest>,
    ) -> RpcResult<StartWatchingResponse> {
        let request = request.into_inner();
        let first = MultiLedgerState {
            params: request.params.ok_or_else(|| missing("params"))?,
            state: request.state,
            permit: request.permit,
        };
        let agreement = first.agreement().ok_or_else(|| {
            Status::invalid_argument(
                "params must have two accounts and two ledgers with funds on each, and be at most 384 bytes",
            )
        })?;
        let started = self
            .multi_ledger()?
            .start_watching_multi_ledger_channel(CancellationToken::new(), first)
            .await;
        started.map_err(|error| not_watched(&error))?;
        Ok(Response::new(StartWatchingResponse {
            id: hex::encode(agreement.id()),
        }))
    }

    async fn list_watched_multi_ledger(
        &self,
        _request: Request<ListWatchedMultiLedgerRequest>,
    ) -> RpcResult<ListWatchedMultiLedgerResponse> {
        let watched = self.multi_ledger()?.list().into_iter();
        let channels = watched.map(|(id, watched)| WatchedMultiLedgerChannel {
            id: hex::encode(id),
            params: Some(watched.params),
            state: watched.state,
        });
        Ok(Response::new(ListWatchedMultiLedgerResponse {
            channels: channels.collect(),
        }))
    }
}

struct EventStream {
    member: Member,
    id: Bytes,
    is_sub: bool,
    next: u64,
    follows: bool,
    /// If set, the stream ends with this error after the event that was sent last.
    late: Option<LateRefutation>,
    position: watch::Receiver<Position>,
    unwatched: watch::Receiver<()>,
}

impl EventStream {
    async fn is_watched(&self) -> bool {
        self.member.watcher().record(&self.id).await.is_some()
    }

    fn late_refutation(&self) -> Option<LateRefutation> {
        self.member.watcher().late_refutation(&self.id)
    }

    async fn next(mut self) -> Result<Option<(WatchedEvent, Self)>, Status> {
        if let Some(late) = self.late {
            return Err(too_late(late));
        }
        loop {
            let found = self.member.replica().events_about(&self.id, self.next, 1);
            if let Some((number, event)) = found.map_err(failed)?.pop() {
                self.next = number + 1;
                // Skip other events, because the same index also lists revealed preimages by their hashes.
                if event.kind != "AdjudicatorEvent" {
                    continue;
                }
                let decoded = AdjudicatorEvent::decode(event.data).map_err(failed)?;
                if matches!(decoded.kind, Some(Kind::Progressed(_) | Kind::Concluded(_))) {
                    self.late = self.late_refutation().filter(|late| late.event == number);
                }
                let event = WatchedEvent {
                    number,
                    block: event.block,
                    event: Some(decoded),
                };
                return Ok(Some((event, self)));
            }
            // A sub-channel has no event after the dispute window.
            if self.is_sub
                && let Some(late) = self.late_refutation()
            {
                return Err(too_late(late));
            }
            if !self.follows || !self.is_watched().await {
                return Ok(None);
            }
            let changed = tokio::select! {
                changed = self.position.changed() => changed,
                changed = self.unwatched.changed() => changed,
            };
            changed.map_err(|_| Status::unavailable("the agent is stopping"))?;
        }
    }
}

fn too_late(late: LateRefutation) -> Status {
    Status::data_loss(late.to_string())
}

fn missing(field: &str) -> Status {
    Status::invalid_argument(format!("{field} is missing"))
}

fn not_watched(error: &WatchError) -> Status {
    let text = error.to_string();
    match error {
        WatchError::AlreadyWatching => Status::already_exists(
            "the channel is already being watched; use PublishState to publish newer states",
        ),
        WatchError::Unknown | WatchError::UnknownParent => Status::not_found(text),
        WatchError::MultiLedger | WatchError::ParentIsSub | WatchError::Virtual | WatchError::NotComplete => {
            Status::invalid_argument(text)
        }
        _ => failed(text),
    }
}

fn published(result: Result<(), PublishError>) -> RpcResult<Done> {
    let Err(error) = result else {
        return Ok(Response::new(Done {}));
    };
    let text = error.to_string();
    Err(match error {
        PublishError::Stale => Status::out_of_range(text),
        PublishError::Conflict => Status::aborted(text),
        PublishError::NotComplete => Status::invalid_argument(text),
        PublishError::Closed => not_watched(&WatchError::Unknown),
        PublishError::Failed(_) | PublishError::Cancelled => failed(text),
    })
}

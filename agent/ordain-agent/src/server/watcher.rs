//! The service `ordain.agent.v1.Watcher`: payment channels of an application's own protocol.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use prost::Message as _;
use services::member::Member;
use services::modules::settlement::states::channel_id;
use services::replica::Position;
use services::watch::{Ct, PublishError, SignedState, WatchError, Watcher as _};
use services::wire::settlement::AdjudicatorEvent;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::modules;
use super::service::id;
use super::streams::until_stopped;
use crate::api::v1::watcher_server::Watcher;
use crate::api::v1::{
    ChannelRequest, CloseWatchedRequest, Done, OpenWatchedRequest, PublishPreimageRequest,
    PublishStateRequest, ReadWatchedEventsRequest, StartWatchingRequest, StartWatchingResponse,
    WatchedChannel, WatchedEvent, WatchedRequest,
};
use crate::refusal::{accept, failed};

/// Most payment channels of applications on one ordering channel: as many as a guard takes of one organisation.
const WATCHED_MAX: usize = 100_000;

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    channels: Arc<Channels>,
    /// Ends endless calls.
    stop: CancellationToken,
    /// Tells those who follow events that something is not watched any more.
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
}

#[tonic::async_trait]
impl Watcher for Service {
    type ListWatchedStream = BoxStream<'static, Result<WatchedChannel, Status>>;
    type ReadWatchedEventsStream = BoxStream<'static, Result<WatchedEvent, Status>>;

    async fn start_watching(&self, request: Request<StartWatchingRequest>) -> Answer<StartWatchingResponse> {
        let request = request.into_inner();
        let watcher = self.member(&request.channel)?.watcher();
        let first = SignedState {
            params: request.params.ok_or_else(|| missing("params"))?,
            sub: request.sub,
            state: request.state,
        };
        let id = hex::encode(first.id());
        // The handles are dropped: calls name the payment channel, and readers keep their own place among its events.
        let started = if first.sub.is_some() {
            let parent = channel_id(&first.params);
            watcher.start_watching_sub_channel(Ct::new(), parent, first).await
        } else if watcher.count() < WATCHED_MAX {
            watcher.start_watching_ledger_channel(Ct::new(), first).await
        } else {
            let text =
                format!("{WATCHED_MAX} payment channels are watched; stop watching those that are over");
            return Err(Status::resource_exhausted(text));
        };
        started.map_err(|error| not_watched(&error))?;
        Ok(Response::new(StartWatchingResponse { id }))
    }

    async fn publish_state(&self, request: Request<PublishStateRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let (watcher, id) = (self.member(&request.channel)?.watcher(), id(&request.id)?);
        let state = request.state.ok_or_else(|| missing("state"))?;
        published(watcher.publish(Ct::new(), id, state).await)
    }

    async fn publish_preimage(&self, request: Request<PublishPreimageRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let (watcher, id) = (self.member(&request.channel)?.watcher(), id(&request.id)?);
        let preimage = <[u8; 32]>::try_from(&request.preimage[..]).map_err(|_| {
            Status::invalid_argument(format!(
                "preimage has {} bytes, and not 32",
                request.preimage.len()
            ))
        })?;
        published(watcher.preimage(Ct::new(), id, preimage).await)
    }

    async fn stop_watching(&self, request: Request<WatchedRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let (watcher, id) = (self.member(&request.channel)?.watcher(), id(&request.id)?);
        let stopped = watcher.stop_watching(Ct::new(), id).await;
        stopped.map_err(|error| not_watched(&error))?;
        self.unwatched.send_replace(());
        Ok(Response::new(Done {}))
    }

    async fn list_watched(&self, request: Request<ChannelRequest>) -> Answer<Self::ListWatchedStream> {
        let watcher = self.member(&request.get_ref().channel)?.watcher();
        let channels = stream::unfold((watcher, Bytes::new()), |(watcher, last)| async move {
            let kept = watcher.kept_after(&last).await?;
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
    ) -> Answer<Self::ReadWatchedEventsStream> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?.clone();
        let reading = EventStream {
            id: id(&request.id)?,
            next: request.first,
            follows: request.follow,
            position: member.replica().position(),
            unwatched: self.unwatched.subscribe(),
            member,
        };
        if !reading.is_watched().await {
            return Err(not_watched(&WatchError::Unknown));
        }
        let events = stream::try_unfold(reading, EventStream::next).boxed();
        Ok(Response::new(until_stopped(events, &self.stop)))
    }

    async fn open_watched(&self, request: Request<OpenWatchedRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let (member, id) = (self.member(&request.channel)?, id(&request.id)?);
        let code = member.open_watched(&id, request.leader, request.follower).await;
        accept(code.map_err(modules::status)?)?;
        Ok(Response::new(Done {}))
    }

    async fn close_watched(&self, request: Request<CloseWatchedRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let (member, id) = (self.member(&request.channel)?, id(&request.id)?);
        let code = member.close_watched(&id, request.closer).await;
        accept(code.map_err(modules::status)?)?;
        Ok(Response::new(Done {}))
    }
}

struct EventStream {
    member: Member,
    id: Bytes,
    next: u64,
    follows: bool,
    position: watch::Receiver<Position>,
    unwatched: watch::Receiver<()>,
}

impl EventStream {
    async fn is_watched(&self) -> bool {
        self.member.watcher().kept(&self.id).await.is_some()
    }

    async fn next(mut self) -> Result<Option<(WatchedEvent, Self)>, Status> {
        loop {
            let found = self.member.replica().events_about(&self.id, self.next, 1);
            if let Some((number, event)) = found.map_err(failed)?.pop() {
                self.next = number + 1;
                // Revealed preimages are found by their hashes in the same index.
                if event.kind != "AdjudicatorEvent" {
                    continue;
                }
                let event = WatchedEvent {
                    number,
                    block: event.block,
                    event: Some(AdjudicatorEvent::decode(event.data).map_err(failed)?),
                };
                return Ok(Some((event, self)));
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

fn missing(field: &str) -> Status {
    Status::invalid_argument(format!("{field} is missing"))
}

fn not_watched(error: &WatchError) -> Status {
    let text = error.to_string();
    match error {
        WatchError::AlreadyWatching => {
            Status::already_exists("it is watched already; PublishState takes newer states")
        }
        WatchError::Unknown | WatchError::UnknownParent => Status::not_found(text),
        WatchError::MultiLedger | WatchError::ParentIsSub | WatchError::Virtual | WatchError::NotComplete => {
            Status::invalid_argument(text)
        }
        _ => failed(text),
    }
}

fn published(result: Result<(), PublishError>) -> Answer<Done> {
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

//! An application that signs with the member's key in its own protocol, and has the agent watch its channels.

use bytes::Bytes;
use prost::Message as _;
use services::ChannelTag;
use services::account::Purpose;
use services::modules::settlement::nim;
use services::modules::settlement::states::{self, Id, channel_id};
use services::modules::swap_channel::{self, Agreement};
use services::wire::settlement::adjudicator_event::Kind;
use services::wire::settlement::{Close, Closer, Params, Part, Signed};

use tonic::Status;

use super::{Done, User, channel};
use crate::api::v1;
use crate::scenarios::books::RATE;
use crate::scenarios::chain::{EURO, FRANC};
use crate::scenarios::network::{MEMBER, PARTNER, key};

/// Signs for the partner as the leader, and for the application as the follower.
pub(in crate::scenarios) fn sign(tag: &ChannelTag, purpose: Purpose, body: impl Into<Bytes>) -> Signed {
    let body = body.into();
    let [leader, follower] = [PARTNER, MEMBER].map(|org| key(org).sign(purpose, tag, &body));
    Signed {
        body,
        leader,
        follower,
    }
}

impl User {
    pub(in crate::scenarios) async fn watch(self, params: Params) -> Done {
        let (id, signed) = (
            channel_id(&params),
            sign(&self.network.tag(), states::OPEN, params.encode_to_vec()),
        );
        let start = v1::StartWatchingRequest {
            channel: channel(),
            params: Some(params.clone()),
            ..Default::default()
        };
        self.api.run("Watcher/StartWatching", &start).await?;
        self.books.lock().watched.insert(id.clone(), Some(params));
        self.open_watched(&id, signed).await?;
        let request = v1::PublishPreimageRequest {
            channel: channel(),
            id: hex::encode(&id),
            preimage: id,
        };
        self.api.run("Watcher/PublishPreimage", &request).await
    }

    pub(in crate::scenarios) async fn watch_swap(self, agreement: Agreement) -> Done {
        let params = Some(prost::Message::decode(agreement.body().clone()).unwrap());
        let start = v1::StartWatchingMultiLedgerRequest {
            params,
            ..Default::default()
        };
        self.api.run("Watcher/StartWatchingMultiLedger", &start).await?;
        let signed = sign(&self.network.tag(), swap_channel::OPEN, agreement.body().clone());
        self.books.lock().watched.insert(agreement.id().clone(), None);
        self.open_watched(agreement.id(), signed).await
    }

    async fn open_watched(&self, id: &Id, Signed { leader, follower, .. }: Signed) -> Done {
        self.api
            .run(
                "Watcher/OpenWatched",
                &v1::OpenWatchedRequest {
                    channel: channel(),
                    id: hex::encode(id),
                    leader,
                    follower,
                },
            )
            .await
    }

    pub(in crate::scenarios) async fn publish_payment(self, (id, state): (Id, Signed), amount: u64) -> Done {
        self.publish(&id, state).await?;
        let mut books = self.books.lock();
        books.asset(EURO).uncertain -= amount;
        books.asset(EURO).income += amount;
        Ok(())
    }

    pub(in crate::scenarios) async fn publish_exchange(self, (id, state): (Id, Signed)) -> Done {
        self.publish(&id, state.clone()).await?;
        let mut books = self.books.lock();
        books.asset(FRANC).uncertain -= RATE;
        books.asset(FRANC).income += RATE;
        books.published_exchanges.push(state);
        Ok(())
    }

    async fn publish(&self, id: &Id, state: Signed) -> Done {
        let request = v1::PublishStateRequest {
            channel: channel(),
            id: hex::encode(id),
            state: Some(state),
        };
        self.api.run("Watcher/PublishState", &request).await
    }

    /// Takes the next step towards the payout of a watched channel.
    pub(in crate::scenarios) async fn close_watched(self, id: Id, params: Option<Params>) -> Done {
        let (tag, name) = (self.network.tag(), hex::encode(&id));
        let signed = match params {
            None => sign(&tag, swap_channel::CLOSE, id),
            Some(params) => match self.last_event(&id).await? {
                None => return Ok(()),
                Some(Kind::Opened(_)) => sign(&tag, states::CLOSE, Close { id }.encode_to_vec()),
                Some(Kind::Concluded(_) | Kind::LockDecided(_)) => return self.stop_watching(&id).await,
                Some(_) => return self.win(&params).await,
            },
        };
        let closer = Some(Closer {
            part: Part::Follower.into(),
            signature: signed.follower,
        });
        self.api
            .run(
                "Watcher/CloseWatched",
                &v1::CloseWatchedRequest {
                    channel: channel(),
                    id: name,
                    closer,
                },
            )
            .await
    }

    /// Takes the last stone, if the payment channel is a game.
    async fn win(&self, params: &Params) -> Done {
        let Some(next) = nim::take(&params.first_state(), 1) else {
            return Ok(());
        };
        let signed = sign(&self.network.tag(), states::MOVE, next.encode_to_vec());
        let request = v1::MoveWatchedRequest {
            channel: channel(),
            id: hex::encode(next.id),
            part: Part::Follower.into(),
            state: signed.body,
            signature: signed.follower,
        };
        self.api.run("Watcher/MoveWatched", &request).await
    }

    async fn last_event(&self, id: &Id) -> Result<Option<Kind>, Status> {
        let mut request = v1::ReadWatchedEventsRequest {
            channel: channel(),
            id: hex::encode(id),
            ..Default::default()
        };
        let mut last = None;
        loop {
            let read: v1::WatchedEvent = self.api.call("Watcher/ReadWatchedEvents", &request).await?;
            let Some(event) = read.event else {
                return Ok(last);
            };
            last = event.kind;
            request.first = read.number + 1;
        }
    }

    async fn stop_watching(&self, id: &Id) -> Done {
        let request = v1::WatchedRequest {
            channel: channel(),
            id: hex::encode(id),
        };
        self.api.run("Watcher/StopWatching", &request).await?;
        self.books.lock().watched.remove(id);
        Ok(())
    }
}

//! Remote guards: agents that watch this agent's payment channels while it is offline.
//!
//! ```text
//! Watcher ──states, preimages──> frames over a caller-supplied connection ──> serve ──> the guard's own watcher
//!    ^─────── events: from this agent's replica, because a guard is trusted to refute but not to report events
//! ```
//!
//! A frame consists of a 4-byte big-endian length and a `Request` or `Answer` from `guard.proto`. Keys are never sent.

mod client;
mod refusal;
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use futures::stream::BoxStream;
use hoist_futures::hoist_futures;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::codec::{Framed, LengthDelimitedCodec};
use tokio_util::sync::CancellationToken;

use super::late::LateCheck;
use super::relay::{self, Relay};
use super::{
    AdjudicatorEvent, AdjudicatorSub, EventSubscriber, PaymentChannelId, PublishError, Publisher,
    SignedState, StatesPub, Transaction, WatchError,
};
use crate::wire::guard::request::Kind;
use crate::wire::guard::{Cursor, Request, Watched};
use crate::wire::swaps::SwapMessage;
use client::{GuardClient, GuardReply};
use state::fold::{Writes, key};
use state::modules::settlement::states::{channel_id, sub_id};
use state::store::Store;
use state::wire::settlement::ShownSub;

pub use server::{refuse, serve};

/// Maximum size of a request or response.
const FRAME_BYTES_MAX: usize = 4 << 20;
const CURSORS: &[u8] = b"guard/";
/// How long to wait for the guard's record before reporting the event that follows a dispute window. The record shows
/// whether a refutation was late.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);

/// A client's publishing and subscription handles.
type Handles = (StatesPub, AdjudicatorSub);

/// A watcher that runs in another agent. Cheap to clone.
///
/// While that agent is unreachable, calls wait until they are cancelled.
#[derive(Clone)]
pub struct Watcher(Arc<Shared>);

struct Shared {
    name: String,
    line: GuardClient,
    store: Store,
    events: Arc<dyn EventSubscriber>,
    /// Tokens that are cancelled to close a client's handles.
    open: Mutex<BTreeMap<PaymentChannelId, CancellationToken>>,
}

fn framed<S: AsyncRead + AsyncWrite>(stream: S) -> Framed<S, LengthDelimitedCodec> {
    LengthDelimitedCodec::builder()
        .max_frame_length(FRAME_BYTES_MAX)
        .new_framed(stream)
}

impl Watcher {
    /// `connect` opens a connection to the guard called `name`, and is called again after a disconnect. `events` come
    /// from this agent's own replica, and client cursors are kept in `store`. Must be called within a runtime.
    pub fn new<C, F, S>(name: &str, store: Store, events: impl EventSubscriber + 'static, connect: C) -> Self
    where
        C: Fn() -> F + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        Self(Arc::new(Shared {
            name: name.to_owned(),
            line: GuardClient::new(name, connect),
            store,
            events: Arc::new(events),
            open: Mutex::default(),
        }))
    }

    /// Returns the guard's configured name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the reason why the last request to the guard failed, if it did.
    pub fn trouble(&self) -> Option<String> {
        self.0.line.last_error()
    }

    /// Returns the guard's record of the payment channel `id`, or the parent's record if `id` is a sub-channel.
    pub(crate) async fn record(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<Option<Watched>, WatchError> {
        refusal::watched(self.request(&ct, Kind::Read(id), None).await?.response)
    }

    /// Returns the guard's record of the next payment channel after `id`. To list all records, start with an empty ID.
    /// A member that has lost its own records can recover its latest states this way.
    pub async fn record_after(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<Option<Watched>, WatchError> {
        let responded = self.request(&ct, Kind::ReadAfter(id), None).await?;
        refusal::watched(responded.response)
    }

    /// Sends a swap channel's state. The response has no kind if the guard watches no swap channels.
    pub(crate) async fn watch_swap(&self, message: &SwapMessage) -> Result<SwapMessage, WatchError> {
        // The guard ignores the read, which keeps an empty response from counting as a confirmation.
        let request = Request {
            kind: Some(Kind::Read(message.id.clone())),
            swap: message.encode_to_vec().into(),
            ..Request::default()
        };
        let reply = self
            .0
            .line
            .request(&CancellationToken::new(), &request)
            .await
            .unwrap_or_default();
        let swap = reply.response.swap.clone();
        refusal::watched(reply.response)?;
        Ok(SwapMessage::decode(swap).unwrap_or_default())
    }

    /// Returns a receiver that changes whenever a connection to the guard ends from now on. The change precedes all
    /// responses on later connections.
    pub(crate) fn disconnects(&self) -> watch::Receiver<()> {
        let mut disconnects = self.0.line.disconnects.clone();
        disconnects.mark_unchanged();
        disconnects
    }

    async fn request(
        &self,
        ct: &CancellationToken,
        kind: Kind,
        parent: Option<PaymentChannelId>,
    ) -> Result<GuardReply, WatchError> {
        let request = Request {
            kind: Some(kind),
            parent: parent.unwrap_or_default(),
            ..Request::default()
        };
        let responded = self.0.line.request(ct, &request).await;
        responded.ok_or(WatchError::Cancelled)
    }

    async fn start(
        &self,
        ct: CancellationToken,
        parent: Option<PaymentChannelId>,
        first: SignedState,
    ) -> Result<Handles, WatchError> {
        let id = first.id();
        let events = self.0.events.subscribe(ct.clone(), id.clone()).await?;
        let start = Kind::Start(to_watched(&first, first.state.clone()));
        let reply = self.request(&ct, start, parent).await?;
        match refusal::watched(reply.response) {
            Ok(_) => {}
            Err(WatchError::AlreadyWatching) if reply.is_repeated => {} // an earlier attempt of this request succeeded
            Err(error) => return Err(error),
        }
        let forget = Writes::from([(self.record_key(&id), None)]);
        self.0.store.write(forget).await?;
        let of = SignedState { state: None, ..first };
        Ok(self.ends(of, Cursor::default(), events))
    }

    fn record_key(&self, id: &PaymentChannelId) -> Vec<u8> {
        key(&[CURSORS, self.0.name.as_bytes(), &[0], id])
    }

    fn late_check(&self, of: &SignedState) -> LateCheck {
        let guard = self.clone();
        let family = channel_id(&of.params);
        LateCheck {
            events: Arc::clone(&self.0.events),
            id: of.id(),
            family: family.clone(),
            record: Box::new(move || {
                let (guard, id) = (guard.clone(), family.clone());
                async move {
                    timeout(RECORD_TIMEOUT, guard.record(CancellationToken::new(), id))
                        .await
                        .ok()?
                        .ok()?
                }
                .boxed()
            }),
        }
    }

    /// Creates new handles for a client, replacing its earlier ones.
    fn ends(
        &self,
        target: SignedState,
        cursor: Cursor,
        events: BoxStream<'static, AdjudicatorEvent>,
    ) -> Handles {
        let id = target.id();
        let over = CancellationToken::new();
        let old = self.0.open.lock().insert(id.clone(), over.clone());
        if let Some(old) = old {
            old.cancel();
        }
        let relay = Relay::new(
            self.0.store.clone(),
            self.record_key(&id),
            cursor,
            self.late_check(&target).reports(events),
            over.clone(),
        );
        let publishing = PublishHandle {
            watcher: self.clone(),
            target,
            over,
        };
        (StatesPub::new(publishing), relay.into_sub())
    }
}

#[async_trait]
#[hoist_futures]
impl super::Watcher for Watcher {
    async fn start_watching_ledger_channel(
        &self,
        ct: CancellationToken,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        self.start(ct, None, state).await
    }

    async fn start_watching_sub_channel(
        &self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        state: SignedState,
    ) -> Result<Handles, WatchError> {
        self.start(ct, Some(parent), state).await
    }

    async fn stop_watching(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<(), WatchError> {
        let reply = self.request(&ct, Kind::Stop(id.clone()), None).await?;
        match refusal::watched(reply.response) {
            Ok(_) => {}
            Err(WatchError::Unknown) if reply.is_repeated => {} // an earlier attempt of this request succeeded
            Err(WatchError::Unknown) if self.0.open.lock().contains_key(&id) => {} // the guard has seen it end
            Err(error) => return Err(error),
        }
        let over = self.0.open.lock().remove(&id);
        if let Some(over) = over {
            over.cancel();
        }
        let forget = Writes::from([(self.record_key(&id), None)]);
        Ok(self.0.store.write(forget).await?)
    }

    async fn resume(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<Handles, WatchError> {
        let kept = self.record(ct.clone(), id.clone()).await?;
        let kept = kept.ok_or(WatchError::Unknown)?;
        let of = find(kept, &id).ok_or(WatchError::Unknown)?;
        let cursor = relay::cursor(&self.0.store, &self.record_key(&id))?;
        let events = self.0.events.subscribe_from(ct, id, cursor.next).await?;
        Ok(self.ends(of, cursor, events))
    }
}

/// Returns the state of `id` from a guard's record, or `None` if `id` is not watched.
fn find(kept: Watched, id: &PaymentChannelId) -> Option<SignedState> {
    let params = kept.params?;
    let channel = channel_id(&params);
    let sub = if channel == *id {
        None
    } else if kept.archived.contains(id) {
        return None;
    } else {
        let mut subs = kept.subs.into_iter().filter_map(|shown| shown.sub);
        Some(subs.find(|sub| sub_id(&channel, sub) == *id)?)
    };
    Some(SignedState {
        params,
        sub,
        state: None,
    })
}

/// Builds a record containing `state` for the payment channel or sub-channel identified by `of`.
fn to_watched(of: &SignedState, state: Option<Transaction>) -> Watched {
    let mut watched = Watched {
        params: Some(of.params.clone()),
        ..Watched::default()
    };
    match of.sub.clone() {
        None => watched.ledger = state,
        sub => watched.subs.push(ShownSub { sub, state }),
    }
    watched
}

/// A client's handle for publishing states.
struct PublishHandle {
    watcher: Watcher,
    /// The payment channel or sub-channel; its state is not used.
    target: SignedState,
    /// Cancelled when this handle is closed.
    over: CancellationToken,
}

impl PublishHandle {
    async fn add(&self, ct: CancellationToken, watched: Watched) -> Result<(), PublishError> {
        if self.over.is_cancelled() {
            return Err(PublishError::Closed);
        }
        let asked = self.watcher.request(&ct, Kind::Add(watched), None).await;
        refusal::published(asked.map_err(|_| PublishError::Cancelled)?.response)
    }
}

#[async_trait]
#[hoist_futures]
impl Publisher for PublishHandle {
    async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError> {
        self.add(ct, to_watched(&self.target, Some(state))).await
    }

    async fn preimage(&self, ct: CancellationToken, preimage: [u8; 32]) -> Result<(), PublishError> {
        let watched = Watched {
            params: Some(self.target.params.clone()),
            preimages: vec![bytes::Bytes::copy_from_slice(&preimage)],
            ..Watched::default()
        };
        self.add(ct, watched).await
    }
}

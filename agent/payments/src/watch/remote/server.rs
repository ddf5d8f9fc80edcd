//! Serves another organisation that this agent guards.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{RwLock, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{FRAME_BYTES_MAX, framed};
use crate::migration::SharedRecords;
use crate::watch::local::Watcher;
use crate::watch::{PaymentChannelId, PublishError, SignedState, WatchError, Watcher as _};
use crate::wire::guard::request::Kind;
use crate::wire::guard::{Answer, Refusal, Request, Watched};
use state::account::Account;
use state::modules::settlement::states::{channel_id, sub_id};

/// Maximum number of concurrent requests per connection. Concurrent requests share disk syncs.
const MAX_BATCH_SIZE: usize = 64;
/// Maximum number of payment channels per organisation, so that no organisation can crowd out another.
const GUARDED_MAX: usize = 100_000;
/// How long a refused client's connection stays open.
const REFUSAL_TIME: Duration = Duration::from_mins(1);

/// An agent that this agent guards.
#[derive(Clone)]
struct Client {
    guard: Watcher,
    organisation: String,
    account: Account,
    shared: SharedRecords,
    guarded_max: usize,
    /// Shared by the start requests in flight. A stop request waits for them, or it could overtake its own start.
    starting: Arc<RwLock<()>>,
}

impl Client {
    fn is_party_to(&self, watched: &Watched) -> bool {
        watched
            .params
            .as_ref()
            .is_some_and(|params| params.part_of(self.account).is_some())
    }

    async fn stop(&self, id: PaymentChannelId) -> Result<(), WatchError> {
        drop(self.starting.write().await);
        self.shared.convert(&id).await?;
        self.guard.stop_watching(CancellationToken::new(), id).await
    }

    /// Returns `None` unless this agent watches swap channels.
    async fn watch_swap(&self, message: Bytes) -> Option<Bytes> {
        let (respond, response) = oneshot::channel();
        let request = (self.organisation.clone(), self.account, message, respond);
        self.guard.swaps().requests.get()?.send(request).await.ok()?;
        let swap = response.await.ok()?;
        Some(
            Answer {
                swap,
                ..Answer::default()
            }
            .encode_to_vec()
            .into(),
        )
    }
}

/// Watches the payment channels of `account` until the connection closes. `owner` is the MSP ID of its organisation, whose
/// other accounts cannot read, change or delete the records. The caller must authenticate the client and check that it
/// may use this guard.
pub async fn serve<S>(stream: S, owner: &str, account: Account, guard: &Watcher) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    serve_with_limit(stream, owner, account, guard, GUARDED_MAX).await
}

pub(super) async fn serve_with_limit<S>(
    stream: S,
    owner: &str,
    account: Account,
    guard: &Watcher,
    guarded_max: usize,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    let shared = SharedRecords::new(guard, owner, account);
    shared.convert_all().await.map_err(io::Error::other)?;
    let client = Client {
        guard: guard.of(owner).of_account(account).with_quota(),
        organisation: owner.to_owned(),
        account,
        shared,
        guarded_max,
        starting: Arc::default(),
    };
    let (responses, requests) = framed(stream).split::<Bytes>();
    let responded = requests.map(|frame| {
        let client = client.clone();
        async move { io::Result::Ok(respond(&client, frame?.freeze()).await) }
    });
    responded.buffered(MAX_BATCH_SIZE).forward(responses).await
}

/// Responds to each request with the reason why this agent does not act as a guard for the client. Closes the
/// connection after a timeout, because the reason may no longer apply by then.
pub async fn refuse<S>(stream: S, reason: &str) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite,
{
    let (responses, requests) = framed(stream).split::<Bytes>();
    let response = Bytes::from(refused(Refusal::failed(reason)).encode_to_vec());
    let responded = requests.map(|frame| frame.map(|_| response.clone()));
    timeout(REFUSAL_TIME, responded.forward(responses))
        .await
        .unwrap_or(Ok(()))
}

async fn respond(client: &Client, request: Bytes) -> Bytes {
    // Decoding a slice copies the fields, so that a small record does not keep a large frame in memory.
    let done = match Request::decode(&request[..]) {
        Ok(Request { swap, .. }) if !swap.is_empty() => {
            return client.watch_swap(swap).await.unwrap_or_default();
        }
        Ok(Request {
            kind: Some(kind),
            parent,
            ..
        }) => take(client, kind, parent).await,
        _ => Err(Refusal::failed(
            "the guard does not support this request; upgrade the guard's agent",
        )),
    };
    let response = match done {
        Ok(watched) => Answer {
            watched,
            ..Answer::default()
        },
        Err(refusal) => refused(refusal),
    };
    let encoded = response.encode_to_vec();
    if encoded.len() <= FRAME_BYTES_MAX {
        return encoded.into();
    }
    let text = "cannot send the guard's record of this payment channel: it exceeds 4 MiB";
    refused(Refusal::failed(text)).encode_to_vec().into()
}

fn refused(refusal: Refusal) -> Answer {
    Answer {
        refusal: Some(refusal),
        ..Answer::default()
    }
}

async fn take(client: &Client, kind: Kind, parent: Bytes) -> Result<Option<Watched>, Refusal> {
    let guard = &client.guard;
    match kind {
        Kind::Start(watched) | Kind::Add(watched) if !client.is_party_to(&watched) => {
            let text =
                "the guard accepts only payment channels that belong to the requesting agent's own account";
            return Err(Refusal::failed(text));
        }
        Kind::Start(watched) => start(client, watched, parent).await?,
        Kind::Add(watched) => add(guard, watched).await?,
        Kind::Stop(id) => client.stop(id).await?,
        Kind::Read(id) => return Ok(guard.record(&id).await),
        Kind::ReadAfter(id) => return Ok(guard.record_after(&id).await),
    }
    Ok(None)
}

async fn start(client: &Client, mut watched: Watched, parent: Bytes) -> Result<(), Refusal> {
    let _starting = client.starting.read().await;
    let guard = &client.guard;
    let max = client.guarded_max;
    let (sub, state) = match watched.subs.pop() {
        Some(shown) => (shown.sub, shown.state),
        None => (None, watched.ledger),
    };
    let first = SignedState {
        params: watched.params.unwrap_or_default(),
        sub,
        state,
    };
    // An agent starts watching all its payment channels again after each restart, so existing channels are exempt from
    // the limit.
    let is_here = guard.record(&channel_id(&first.params)).await.is_some();
    if !is_here && guard.count() >= max {
        let text = format!(
            "the guard has reached its limit of {max} payment channels for this organisation; configure another guard"
        );
        return Err(Refusal::failed(text));
    }
    // The handles are dropped, because the client creates its own.
    if parent.is_empty() {
        guard
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await?;
    } else {
        guard
            .start_watching_sub_channel(CancellationToken::new(), parent, first)
            .await?;
    }
    Ok(())
}

async fn add(guard: &Watcher, watched: Watched) -> Result<(), PublishError> {
    let id = channel_id(&watched.params.unwrap_or_default());
    for preimage in watched.preimages {
        let preimage: Result<[u8; 32], _> = preimage.as_ref().try_into();
        let preimage = preimage.map_err(|_| PublishError::NotComplete)?;
        guard
            .preimage(CancellationToken::new(), id.clone(), preimage)
            .await?;
    }
    if let Some(state) = watched.ledger {
        guard.publish(CancellationToken::new(), id.clone(), state).await?;
    }
    for shown in watched.subs {
        let sub = sub_id(&id, &shown.sub.unwrap_or_default());
        let state = shown.state.ok_or(PublishError::NotComplete)?;
        guard.publish(CancellationToken::new(), sub, state).await?;
    }
    Ok(())
}

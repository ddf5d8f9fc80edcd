//! Guards of 0.2.0 accept swap channels only over partner connections, and any member can relay their handshakes.
//! Requests and responses therefore use only a connection that this agent has dialled to the guard's address.

use std::time::Duration;

use prost::Message as _;
use sdk::Backoff;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio::time::timeout;

use crate::Payments;
use crate::links::Dialler;
use crate::swaps::{unwrap_message, wrap_message};
use crate::wire::payments::PairMessage;
use crate::wire::swaps::SwapMessage;
use crate::wire::swaps::swap_message::Kind;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Backoff between checks whether a guard has been upgraded.
const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

/// One dialled connection. It ends when another connection of the same account replaces it.
pub(crate) struct OldGuardLink {
    requests: mpsc::WeakSender<Vec<PairMessage>>,
    responses: mpsc::Receiver<SwapMessage>,
}

impl OldGuardLink {
    /// Hands a connection to its dialler. The returned function must get each message received on that connection.
    pub(crate) fn attach(
        requests: mpsc::WeakSender<Vec<PairMessage>>,
        dialler: oneshot::Sender<Self>,
    ) -> impl Fn(&PairMessage) {
        let (sender, responses) = mpsc::channel(1);
        let _ = dialler.send(Self { requests, responses }); // the swap channel may have been closed
        move |message| {
            if let Some(Ok(response)) = unwrap_message(message).map(SwapMessage::decode)
                && matches!(response.kind, Some(Kind::Watching(_) | Kind::Refusal(_)))
            {
                let _ = sender.try_send(response); // only one request is in flight
            }
        }
    }

    async fn dial(member: &Payments, address: &str) -> Option<Self> {
        let (links, address) = (member.0.links.clone(), address.parse().ok()?);
        let (dialler, link) = oneshot::channel();
        let serving = async move { drop(links.dial(&address, Dialler::OldGuard(dialler)).await) };
        member.0.task_group.spawn(serving);
        link.await.ok()
    }
}

#[derive(Default)]
pub(crate) struct OldGuard(Mutex<Option<OldGuardLink>>);

impl OldGuard {
    /// Returns `None` if the guard does not respond. The next request then dials again.
    pub(crate) async fn request(
        &self,
        member: &Payments,
        address: &str,
        request: &SwapMessage,
    ) -> Option<Kind> {
        let mut idle = self.0.lock().await;
        let mut link = match idle.take().filter(|link| link.requests.strong_count() > 0) {
            Some(link) => link,
            None => OldGuardLink::dial(member, address).await?,
        };
        let message = wrap_message(request.encode_to_vec().into());
        link.requests.upgrade()?.try_send(vec![message]).ok()?;
        let response = timeout(RESPONSE_TIMEOUT, link.responses.recv()).await.ok()?;
        let response = response.filter(|response| response.id == request.id)?;
        *idle = Some(link);
        response.kind
    }
}

impl Payments {
    /// Returns the guards that do not bind their handshake to the TLS session, because they run 0.2.0 or older.
    pub fn unbound_guards(&self) -> Vec<String> {
        let links = &self.0.links;
        let names = self
            .0
            .guards
            .elsewhere
            .iter()
            .map(|guard| guard.name().to_owned());
        names
            .filter(|name| links.has_tls() && links.guard(name).is_some_and(|guard| !guard.is_bound))
            .collect()
    }

    /// Keeps `unbound_guards` current while no payment needs the guard.
    pub(crate) async fn check_guard_version(self, name: String) {
        let (links, mut backoff) = (&self.0.links, CHECK_BACKOFF);
        while let Ok(address) = name.parse()
            && links.has_tls()
            && links.guard(&name).is_none_or(|guard| !guard.is_bound)
        {
            drop(links.dial_guard(&address).await);
            backoff.wait().await;
        }
    }
}

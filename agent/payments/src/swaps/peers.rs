//! Messages to and from partners, over the connections of either ordering channel.
//!
//! Each message carries the full current state, and is sent on every change and once per second. No acknowledgements
//! are needed, and message loss, reconnects and restarts need no special handling.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::calls::now_ms;
use super::view::View;
use super::{Entry, POLL_INTERVAL, SwapLedger, Swaps};
use crate::Payments;
use crate::arbitrator::WeakArbitrator;
use crate::wire::payments::PairMessage;
use crate::wire::swaps::SwapMessage;
use crate::wire::swaps::swap_message::Kind;
use state::account::{Account, ChannelTag};
use state::modules::settlement::states::Id;
use state::modules::swap_channel::Agreement;

/// The id of a [`PairMessage`] that carries a [`SwapMessage`].
const CARRIER: &[u8] = b"swap";
/// Maximum message size. The largest message holds the params and two states.
pub(super) const MESSAGE_BYTES_MAX: usize = 2048;

/// An encoded [`SwapMessage`], with the ordering channel and peer account that identify its connection.
type RoutedMessage = (ChannelTag, Account, Bytes);

/// Connects the `Payments` of one ordering channel to the swap channels.
#[derive(Default)]
pub(crate) struct Hook {
    inbox: OnceLock<mpsc::Sender<RoutedMessage>>,
    /// Set once the member's arbitrator runs.
    pub(crate) arbitrator: watch::Sender<WeakArbitrator>,
    /// The shortest dispute window in beats, or 0 if there are no swap channels.
    shortest_window: AtomicU64,
}

impl Hook {
    /// Returns false if the hook is already connected.
    pub(super) fn connect(&self, inbox: mpsc::Sender<RoutedMessage>) -> bool {
        self.inbox.set(inbox).is_ok()
    }

    /// Forwards a message if it concerns swap channels.
    pub(crate) fn take(&self, ledger: &ChannelTag, from: Account, message: &PairMessage) {
        if let Some(inbox) = self.inbox.get()
            && let Some(message) = unwrap_message(message)
        {
            // If the queue is full, the message is handled when it is resent.
            let _ = inbox.try_send((*ledger, from, message));
        }
    }

    /// Returns the shortest dispute window, which determines how fresh the replica must be.
    pub(crate) fn shortest_window(&self) -> Option<u64> {
        Some(self.shortest_window.load(Ordering::Relaxed)).filter(|window| *window > 0)
    }
}

pub(super) fn encode(id: &Id, kind: Kind) -> Bytes {
    let message = SwapMessage {
        id: id.clone(),
        kind: Some(kind),
    };
    message.encode_to_vec().into()
}

pub(crate) fn wrap_message(sub: Bytes) -> PairMessage {
    PairMessage {
        id: Bytes::from_static(CARRIER),
        sub,
        kind: None,
    }
}

/// Returns a copy of the encoded [`SwapMessage`], so that the enclosing frame can be freed.
pub(crate) fn unwrap_message(message: &PairMessage) -> Option<Bytes> {
    (message.id == CARRIER && message.sub.len() <= MESSAGE_BYTES_MAX)
        .then(|| Bytes::copy_from_slice(&message.sub))
}

impl SwapLedger {
    fn send_to(&self, to: Account, messages: Vec<Bytes>) {
        let messages = messages.into_iter().map(wrap_message).collect();
        self.payments.0.links.send(to, messages);
    }
}

impl Swaps {
    pub(super) async fn receive(self, mut inbox: mpsc::Receiver<RoutedMessage>) {
        while let Some((tag, from, bytes)) = inbox.recv().await {
            let SwapMessage { id, kind } = SwapMessage::decode(bytes).unwrap_or_default();
            if let (Some(ledger), Some(kind)) = (self.ledger(&tag), kind)
                && let Some(response) = self.take(ledger, from, &id, kind).await
            {
                ledger.send_to(from, vec![encode(&id, response)]);
            }
        }
    }

    /// Handles a message and returns the response, if any.
    async fn take(&self, ledger: &SwapLedger, from: Account, id: &Id, kind: Kind) -> Option<Kind> {
        match kind {
            Kind::Update(update) if self.follow(id).is_err() => {
                let declined = self.offered(ledger, from, update.params?).await.err();
                declined.map(Kind::Decline)
            }
            kind => {
                self.change_or_log(id, |entry| entry.take(from, kind)).await;
                None
            }
        }
    }

    /// Signs pending states in this member's swap channels and sends updates to partners.
    pub(super) async fn negotiate(self) {
        let mut wakeups = self.wakeups();
        let mut sent = BTreeSet::new();
        let mut repeat_at = Instant::now();
        loop {
            if Instant::now() >= repeat_at {
                repeat_at = Instant::now() + POLL_INTERVAL;
                sent.clear();
                self.take_up_unknown().await;
                self.forget_closed().await;
                self.note_windows();
                self.skip_numbers_of_old_copy().await;
            }
            for entry in self.entries() {
                let id = entry.channel.agreement.id();
                self.change_or_log(id, |entry| self.advance(entry)).await;
            }
            sent = self.send_all(&sent);
            wakeups.next().await;
        }
    }

    fn advance(&self, entry: &mut Entry) {
        let is_current = self.check_gates(&entry.channel.agreement).is_ok();
        // In stored records, an ID may belong to both the agent and an application.
        let is_own = !self.watcher().is_watching(entry.channel.agreement.id());
        // A state signed while no guard is reachable could stay known only to this agent for a long time.
        let can_sign = is_current && is_own && !self.awaits_guards(entry) && self.have_guards_reported(entry);
        let channel = &mut entry.channel;
        let views = self.views(&channel.agreement);
        if channel.record.pending.is_none()
            && (now_ms() > channel.record.offer_until_ms || self.lacks_guards(channel))
        {
            channel.record.offer = None;
        }
        channel.advance(&self.0.key, entry.partner_update.as_ref(), &views, can_sign);
        entry.is_funded = View::are_funded(&views);
        entry.is_closed = is_current && View::are_closed(&views) && entry.is_resolved == [true; 2];
    }

    /// The records of all ordering channels are in one directory, so evidence of an old copy applies to each.
    async fn skip_numbers_of_old_copy(&self) {
        let members = || self.0.ledgers.iter().map(|ledger| &ledger.payments);
        let is_restored = |entry: &Entry| entry.channel.record.is_restored;
        if members().any(Payments::has_skipped_numbers) || self.entries().iter().any(is_restored) {
            join_all(members().map(Payments::skip_numbers_or_log)).await;
        }
    }

    fn note_windows(&self) {
        let entries = self.entries();
        for ledger in &self.0.ledgers {
            let agreements = entries.iter().map(|entry| &entry.channel.agreement);
            let all = agreements.flat_map(Agreement::ledgers);
            let here = all.filter(|terms| terms.channel == ledger.tag().0[..]);
            let shortest = here.map(|terms| terms.window).min().unwrap_or(0);
            ledger
                .payments
                .0
                .swaps
                .shortest_window
                .store(shortest, Ordering::Relaxed);
        }
    }

    /// Returns a ledger over which `account` is connected.
    pub(super) fn link_to(&self, agreement: &Agreement, account: Account) -> Option<&SwapLedger> {
        let mut ledgers = self.ledgers_of(agreement).into_iter().flatten();
        ledgers.find(|ledger| ledger.payments.0.links.is_connected(account))
    }

    /// Sends the messages that are not in `sent`, and returns all current messages.
    fn send_all(&self, sent: &BTreeSet<RoutedMessage>) -> BTreeSet<RoutedMessage> {
        let entries = self.entries();
        let all: BTreeSet<_> = entries.iter().filter_map(|entry| self.update(entry)).collect();
        let mut batches: BTreeMap<_, Vec<Bytes>> = BTreeMap::new();
        for (tag, to, message) in all.difference(sent) {
            batches.entry((tag, *to)).or_default().push(message.clone());
        }
        for ((tag, to), messages) in batches {
            if let Some(ledger) = self.ledger(tag) {
                ledger.send_to(to, messages);
            }
        }
        all
    }

    fn update(&self, entry: &Entry) -> Option<RoutedMessage> {
        let channel = &entry.channel;
        let ledger = self.link_to(&channel.agreement, channel.partner())?;
        let update = encode(channel.agreement.id(), Kind::Update(channel.update()));
        // If the partner received a signature before a guard had the state, the partner could register that state on
        // only one ledger.
        (!self.awaits_guards(entry)).then(|| (*ledger.tag(), channel.partner(), update))
    }
}

impl Entry {
    /// Records a message if its sender is authorized to send it.
    fn take(&mut self, from: Account, kind: Kind) {
        let is_partner = from == self.channel.partner();
        match kind {
            Kind::Update(update) if is_partner => self.partner_update = Some(update),
            Kind::Decline(reason) if is_partner && self.channel.signed_params().is_none() => {
                self.channel.record.is_closing = true;
                self.failure = Some(format!("the partner declined: {reason}"));
            }
            _ => {}
        }
    }
}

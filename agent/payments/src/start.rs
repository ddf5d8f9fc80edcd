//! Startup: determines which payment channels are still open before communicating with other members.
//!
//! The replica may be days behind, and payments are worthless in a payment channel that has since been closed.

use tokio::sync::mpsc;

use super::Payments;
use super::closing::wait_for_state;
use super::links::PeerEvent;
use super::task::Command;
use crate::watch::duties::has_ended;
use crate::wire::payments::Pair as Record;
use state::modules::settlement::channels_of;
use state::modules::settlement::states::{channel_id, other};
use state::store::StoreError;
use state::wire::settlement::Params;

/// The policy for open payment channels that belong to the member's account but have no local record, and that
/// no application watches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnknownChannels {
    /// Close them, because their records may have been lost, for example in a restore.
    #[default]
    Close,
    /// Neither close nor guard them, because they belong to another application that signs with the same key.
    Leave,
}

impl Payments {
    /// Catches up with the ordering channel, then starts everything that depends on it.
    pub(super) async fn begin(self, peer_events: mpsc::Receiver<PeerEvent>) {
        if self.lacks_guards() {
            tracing::warn!("{}", crate::PaymentError::TooFewGuards);
        }
        self.gate().synced().await;
        // Later changes arrive as events.
        let next_event = self.0.replica.position().borrow().next_event;
        while let Err(error) = self.sync_status().await {
            wait_for_state(&error).await;
        }
        self.forget_offers();
        self.0.is_ready.send_replace(true);
        self.0.task_group.spawn(self.clone().log_gate());
        self.0.task_group.spawn(self.clone().follow(next_event));
        self.0.task_group.spawn(self.clone().receive(peer_events));
        self.0.task_group.spawn(self.clone().keep_routes());
        self.0.task_group.spawn(self.clone().run_cleanup());
    }

    /// Returns once the agent has processed the payment channel events that it missed while offline.
    pub async fn ready(&self) {
        let mut is_ready = self.0.is_ready.subscribe();
        let mut gate = self.gate().changes();
        // Waiting cannot fail, because `self` keeps both senders alive.
        while !*is_ready.borrow_and_update() && !self.awaits_setup() {
            tokio::select! {
                _ = is_ready.changed() => {}
                _ = gate.changed() => {}
            }
        }
    }

    /// Sends each payment channel its status on the ordering channel.
    async fn sync_status(&self) -> Result<(), StoreError> {
        self.find_lost().await?;
        let own = self.0.key.account();
        for params in self.0.replica.read(|state| channels_of(state, own))? {
            self.adopt_opened(params).await?;
        }
        for id in self.ids() {
            let Ok(params) = self
                .handle(&id)
                .map(|handle| handle.family.borrow().params.clone())
            else {
                continue;
            };
            match self.in_state(&id)? {
                Some(channel) if channel.dispute.is_some() => self.stop(&id).await,
                Some(_) => self.send_command(&id, Command::Opened).await,
                None if self.0.replica.read(|state| has_ended(state, &id, &params))? => {
                    self.send_command(&id, Command::Gone).await;
                }
                None => {}
            }
        }
        Ok(())
    }

    /// Adds a payment channel that is open but has no record. This happens after a restore, or if the partner opens a
    /// channel that this member declined. The payment channel is closed without signing any state.
    pub(super) async fn adopt_opened(&self, params: Params) -> Result<(), StoreError> {
        let Some(part) = params.part_of(self.0.key.account()) else {
            return Ok(());
        };
        let id = channel_id(&params);
        if self.handle(&id).is_ok() {
            return Ok(());
        }
        // A pending acceptance finishes first, so that its task receives the event of the opening.
        let _adding = self.0.adding.write().await;
        if self.0.unknown_channels == UnknownChannels::Leave || !self.reserve(&id) {
            let id = hex::encode(&id);
            tracing::info!("ignoring payment channel {id}: the agent has no record of it");
            self.store_seen();
            return Ok(());
        }
        let partner = params.account(other(part));
        let record = Record {
            part: part.into(),
            partner: partner.map_or_default(|partner| self.name_of(partner)),
            is_over: true,
            // A payment channel that was opened before this start may have been used.
            is_restored: !*self.0.is_ready.borrow(),
            params: Some(params),
            ..Record::default()
        };
        if record.is_restored {
            self.skip_numbers().await?;
        }
        if self.store_if_new(&id, record).await? {
            tracing::warn!(
                "closing payment channel {}: the agent has no record of it",
                hex::encode(&id)
            );
        }
        Ok(())
    }
}

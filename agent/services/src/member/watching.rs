//! Watches payment channels that an application runs with its own protocol.

use bytes::Bytes;
use prost::Message as _;

use super::{Member, MessageError};
use payments::watch::local::Watcher;
use payments::watch::{PaymentChannelId, duties};
use payments::wire::guard::Watched;
use state::fold::Code;
use state::modules::settlement;
use state::modules::settlement::states::channel_id;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Closer, Move, Open, Register, SettlementMessage, Signed};

impl Member {
    /// Returns the watcher for applications. The watcher refutes old states of the payment channels registered with it
    /// and ensures their payout, even after a restart. These channels are kept separate from the member's own channels
    /// and from those of guarded members, and are not shared with remote guards.
    pub fn watcher(&self) -> Watcher {
        self.0.payments.watcher_for_applications()
    }

    /// Opens a payment channel that [the watcher](Self::watcher) is watching, using both signatures over its params.
    /// The member's account signs nothing.
    pub async fn open_watched(
        &self,
        id: &PaymentChannelId,
        leader: Bytes,
        follower: Bytes,
    ) -> Result<Code, MessageError> {
        let body = self.watched(id).await?.params.unwrap_or_default();
        let params = Some(Signed {
            body: body.encode_to_vec().into(),
            leader,
            follower,
        });
        self.submit_settlement(Kind::Open(Open { params })).await
    }

    /// Closes a watched payment channel with the watcher's latest states. A final state needs no `closer`.
    pub async fn close_watched(
        &self,
        id: &PaymentChannelId,
        closer: Option<Closer>,
    ) -> Result<Code, MessageError> {
        let register = Register {
            closer,
            ..duties::register(&self.watched(id).await?, id.clone())
        };
        self.submit_settlement(Kind::Register(register)).await
    }

    /// Submits an app move for a watched payment channel to the ordering channel, after its dispute window has ended.
    pub async fn move_watched(&self, signed: Move) -> Result<Code, MessageError> {
        self.watched(&signed.id).await?;
        self.submit_settlement(Kind::Move(signed)).await
    }

    async fn watched(&self, id: &PaymentChannelId) -> Result<Watched, MessageError> {
        let kept = self.watcher().record(id).await;
        // For a sub-channel, the watcher returns its parent's record.
        let is_it = |kept: &Watched| {
            kept.params
                .as_ref()
                .is_some_and(|params| channel_id(params) == *id)
        };
        kept.filter(is_it).ok_or(MessageError::NotWatched)
    }

    async fn submit_settlement(&self, kind: Kind) -> Result<Code, MessageError> {
        let message = SettlementMessage { kind: Some(kind) }.encode_to_vec();
        self.submit_bounded(settlement::NAME, &message).await
    }
}

//! The rule of [`WithoutGuard::Wait`] for a member that lists too few independent guards: it takes on no new risk. It
//! does not wait for guards that it does not have, so its channels still pay, finish and close.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{COMPARISON_TIMEOUT, GuardStatus, GuardedMember as _, WithoutGuard};
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::{Decline, Offer};
use crate::{PaymentError, Payments};
use state::account::Account;
use state::modules::settlement::states::{Id, channel_id};
use state::wire::settlement::Params;

/// How long an opening waits for the partner's report, for which the partner may first have to reach its guards.
const INQUIRY_TIMEOUT: Duration = COMPARISON_TIMEOUT.saturating_mul(2);

impl Payments {
    /// Whether the member accepts no payment from any partner, because it lists too few guards.
    pub fn lacks_guards(&self) -> bool {
        lacks_guards(&[self], None)
    }

    /// Fails if the partner reports too few guards. It would decline a signed offer too, but the outcome would then be
    /// undecided, because the partner keeps the signature. The inquiry is an unsigned offer, which every agent declines.
    pub(crate) async fn check_partners_guards(&self, partner: Account) -> Result<(), PaymentError> {
        let params = Params {
            nonce: Bytes::copy_from_slice(&rand::random::<[u8; 16]>()),
            ..Params::default()
        };
        let (id, (report, reported)) = (channel_id(&params), oneshot::channel());
        self.0.inquiries.lock().insert(id.clone(), report);
        let offer = Offer {
            params: Some(params),
            signature: Bytes::new(),
        };
        self.send_to(partner, &id, Kind::Offer(Box::new(offer)));
        let lacks_guards = timeout(INQUIRY_TIMEOUT, reported).await;
        self.0.inquiries.lock().remove(&id);
        if lacks_guards == Ok(Ok(true)) {
            let partner = self.name_of(partner);
            return Err(PaymentError::PartnerLacksGuards { partner });
        }
        Ok(())
    }

    /// Responds to the inquiry of [`check_partners_guards`](Self::check_partners_guards).
    pub(crate) fn report_guards(&self, to: Account, id: Id) {
        let payments = self.clone();
        self.0.task_group.spawn(async move {
            let decline = Decline {
                reason: "the offer is not signed".to_owned(),
                lacks_guards: check_guards(&[&payments], to).await.is_err(),
            };
            payments.send_to(to, &id, Kind::Decline(decline));
        });
    }

    /// Connects to the guards that have not been tried yet, to learn their accounts.
    async fn identify_guards(&self) {
        let guards = self.0.guards.remote.iter();
        let untried = guards.filter(|guard| self.guard_account(guard).is_none() && guard.trouble().is_none());
        let reads = untried.map(|guard| guard.record(CancellationToken::new(), Id::new()));
        drop(timeout(COMPARISON_TIMEOUT, join_all(reads)).await);
    }
}

/// Checks that a new channel with `partner` would have enough guards. A swap channel has two `members`.
pub(crate) async fn check_guards(members: &[&Payments], partner: Account) -> Result<(), PaymentError> {
    if members
        .iter()
        .any(|member| member.0.guards.without == WithoutGuard::Wait)
    {
        join_all(members.iter().map(|member| member.identify_guards())).await;
    }
    if lacks_guards(members, Some(partner)) {
        return Err(PaymentError::TooFewGuards);
    }
    Ok(())
}

/// Whether the guards of all `members` together are too few for the settings of one of them.
pub(crate) fn lacks_guards(members: &[&Payments], partner: Option<Account>) -> bool {
    let mut all = Vec::new();
    for member in members {
        let parties = [Some(member.0.key.account()), partner];
        for guard in &member.0.guards.remote {
            if partner.is_some_and(|partner| member.0.links.is_partners_guard(guard.name(), partner)) {
                continue;
            }
            let mut status = GuardStatus::default();
            status.identify(member.guard_account(guard), parties);
            all.push(status);
        }
    }
    members.iter().any(|member| {
        member.0.guards.without == WithoutGuard::Wait
            && GuardStatus::are_too_few(&all, member.required_confirmations())
    })
}

//! Reports the status of swap channels from the user's perspective. Amounts are labelled as the member's or the
//! partner's, and channels and assets are identified by name.

use std::fmt;
use std::time::Duration;

use super::channel::Channel;
use super::view::View;
use super::{Entry, SwapError, SwapLedger, Swaps};
use crate::wire::swaps::Offer;
use state::account::Account;
use state::modules::settlement::states::{Id, other};
use state::modules::setup;
use state::wire::settlement::{Part, Signed};

/// An amount of an asset on one ordering channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amount {
    /// Name of the ordering channel. May be empty in a request if only one channel has the asset.
    pub channel: String,
    pub asset: String,
    pub amount: u64,
}

/// An exchange from this member's perspective.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    pub give: Amount,
    pub get: Amount,
}

/// The balances of a swap channel on one ordering channel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// Name of the ordering channel, or its tag if this agent does not follow it.
    pub channel: String,
    pub asset: String,
    pub own: u64,
    pub theirs: u64,
    /// In a dispute, the time until the payout, assuming that the channel's clock keeps its pace. Zero after the
    /// payout.
    pub paid_in: Option<Duration>,
}

/// The lifecycle stage of a swap channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// One of the ordering channels does not hold its deposits yet.
    Opening,
    Open,
    /// The members are closing the swap channel cooperatively.
    Finishing,
    /// A dispute has started or is about to start.
    Closing,
    /// Restored from a backup. The swap channel is closed once the partner or a guard has sent the latest state.
    Restored,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Opening => "opening",
            Self::Open => "open",
            Self::Finishing => "finishing",
            Self::Closing => "closing",
            Self::Restored => "restored",
        })
    }
}

/// A swap channel that has not been paid out on both ordering channels yet.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SwapChannelInfo {
    pub id: Id,
    pub partner: Account,
    /// The partner's configured name, or its account if no name is configured.
    pub partner_name: String,
    pub stage: Stage,
    /// Version of the latest state signed by both members.
    pub version: u64,
    pub holdings: [Holding; 2],
    pub own_offer: Option<Exchange>,
    /// The amounts that this member would give and receive by accepting the partner's offer.
    pub partners_offer: Option<Exchange>,
    /// The problem that blocks progress, if any.
    pub trouble: Option<String>,
}

impl Entry {
    pub(super) fn stage(&self) -> Stage {
        let record = &self.channel.record;
        if self.channel.state().r#final {
            Stage::Finishing
        } else if record.is_closing {
            Stage::Closing
        } else if record.is_restored {
            Stage::Restored
        } else if !self.is_funded {
            Stage::Opening
        } else if record.is_finishing || self.channel.last_signed().r#final {
            Stage::Finishing
        } else {
            Stage::Open
        }
    }

    /// Returns the partner's offer if it can be accepted.
    pub(super) fn partners_offer(&self) -> Option<Offer> {
        let offer = self.partner_update.as_ref()?.offer;
        offer.filter(|offer| self.stage() == Stage::Open && self.channel.after(offer).is_some())
    }
}

impl Amount {
    /// Returns the index of this amount's asset in `assets`, a list of channel and asset names.
    pub(super) fn index_in(&self, assets: &[(String, String)]) -> Result<usize, SwapError> {
        let is_match = |ledger_index: &usize| {
            let (channel, asset) = &assets[*ledger_index];
            *asset == self.asset && (self.channel.is_empty() || *channel == self.channel)
        };
        let mut matching = (0..assets.len()).filter(is_match);
        match (matching.next(), matching.next()) {
            (Some(ledger_index), None) => Ok(ledger_index),
            (Some(_), Some(_)) => Err(SwapError::AmbiguousAsset {
                asset: self.asset.clone(),
            }),
            (None, _) => {
                let known = assets.iter().map(|(channel, asset)| format!("{channel}/{asset}"));
                let asset = format!("{}/{}", self.channel, self.asset);
                Err(SwapError::NoAsset {
                    asset: asset.trim_start_matches('/').to_owned(),
                    known: known.collect::<Vec<_>>().join(", "),
                })
            }
        }
    }
}

impl SwapLedger {
    fn time_left(&self, view: &View) -> Option<Duration> {
        let beats = (view.dispute()?.last + 1).saturating_sub(view.beat);
        let interval = self.payments.0.replica.read(setup::current).ok()?.interval_ms;
        let millis = if view.is_closed() {
            0
        } else {
            beats.saturating_mul(interval)
        };
        Some(Duration::from_millis(millis))
    }
}

impl Swaps {
    /// Returns this member's swap channels, ordered by ID.
    pub fn list(&self) -> Vec<SwapChannelInfo> {
        self.entries().iter().map(|entry| self.describe(entry)).collect()
    }

    /// Returns the params and the latest fully signed state (`None` for version 0), for applications that submit them
    /// to the ledgers directly.
    pub fn newest(&self, id: &Id) -> Result<(bytes::Bytes, Option<Signed>), SwapError> {
        let watched = self.follow(id)?.borrow().channel.watched();
        Ok((watched.params, watched.newest))
    }

    fn describe(&self, entry: &Entry) -> SwapChannelInfo {
        let channel = &entry.channel;
        let stage = entry.stage();
        let own_offer = channel.record.offer.filter(|_| stage == Stage::Open);
        SwapChannelInfo {
            id: channel.agreement.id().clone(),
            partner: channel.partner(),
            partner_name: self.partner_name(channel),
            stage,
            version: channel.state().version,
            holdings: [0, 1].map(|ledger_index| self.holding(channel, ledger_index)),
            own_offer: own_offer.map(|offer| self.exchange(channel, &offer)),
            partners_offer: entry.partners_offer().map(|offer| self.exchange(channel, &offer)),
            trouble: self.problem(entry),
        }
    }

    /// Each ordering channel has its own settings, so a name counts only if it means no other member on the swap
    /// channel's ledgers.
    pub(super) fn partner_name(&self, channel: &Channel) -> String {
        let account = channel.partner();
        let is_unambiguous = |name: &str| {
            let mut ledgers = self.ledgers_of(&channel.agreement).into_iter().flatten();
            !ledgers.any(|ledger| ledger.payments.is_name_of_other(name, account))
        };
        let ledgers = self.0.ledgers.iter();
        let mut names = ledgers.map(|ledger| ledger.payments.name_of(account));
        let found = names.find(|name| *name != account.to_string() && is_unambiguous(name));
        found.unwrap_or_else(|| account.to_string())
    }

    /// Lets the name in a record of an earlier version count, unless the name has an account already.
    pub(super) fn note_recorded_name(&self, channel: &Channel) {
        let name = &channel.record.partner;
        let ledgers = || self.ledgers_of(&channel.agreement).into_iter().flatten();
        if ledgers().all(|ledger| !ledger.payments.0.partners.is_verified(name)) {
            for ledger in ledgers() {
                ledger.payments.0.partners.note_recorded(name, channel.partner());
            }
        }
    }

    /// Returns the channel name and asset name for each of the two ledgers.
    pub(super) fn assets(&self, channel: &Channel) -> [(String, String); 2] {
        let ledgers = self.ledgers_of(&channel.agreement);
        [0, 1].map(|ledger_index| {
            let terms = &channel.agreement.ledgers()[ledger_index];
            let name = ledgers[ledger_index]
                .map_or_else(|| hex::encode(&terms.channel), |ledger| ledger.name.clone());
            (name, terms.asset.clone())
        })
    }

    /// Returns the balances on one ledger, using the ledger's state if that is newer or paid out.
    fn holding(&self, channel: &Channel, ledger_index: usize) -> Holding {
        let ledger = self.ledgers_of(&channel.agreement)[ledger_index];
        let view = ledger.and_then(|ledger| ledger.view(channel.agreement.id()));
        let registered = channel
            .agreement
            .state_or_first(view.as_ref().and_then(View::registered));
        let counts =
            registered.version > channel.state().version || view.as_ref().is_some_and(View::is_closed);
        let balances = if counts { registered } else { channel.state() }.balances;
        let of = |part| {
            balances
                .as_ref()
                .map_or(0, |balances| balances.of(part)[ledger_index])
        };
        let (name, asset) = self.assets(channel)[ledger_index].clone();
        Holding {
            channel: name,
            asset,
            own: of(channel.part),
            theirs: of(other(channel.part)),
            paid_in: ledger
                .zip(view)
                .and_then(|(ledger, view)| ledger.time_left(&view)),
        }
    }

    fn exchange(&self, channel: &Channel, offer: &Offer) -> Exchange {
        let assets = self.assets(channel);
        let paid_by = |payer: Part| {
            let ledger_index = usize::from((offer.leader_pays_on == 1) == (payer == Part::Leader));
            let (channel, asset) = assets[ledger_index].clone();
            let amount = [offer.leader_pays, offer.follower_pays][payer as usize];
            Amount {
                channel,
                asset,
                amount,
            }
        };
        Exchange {
            give: paid_by(channel.part),
            get: paid_by(other(channel.part)),
        }
    }

    fn problem(&self, entry: &Entry) -> Option<String> {
        let channel = &entry.channel;
        let gate_error = self
            .check_gates(&channel.agreement)
            .err()
            .map(|error| error.to_string());
        if gate_error.is_some() || channel.record.is_closing {
            return entry.failure.clone().or(gate_error);
        }
        if self.watcher().is_watching(channel.agreement.id()) {
            return Some(crate::waiting::APPLICATION_OWNS.to_owned());
        }
        if self.lacks_guards(channel) {
            return Some(crate::PaymentError::TooFewGuards.to_string());
        }
        if self.awaits_guards(entry) {
            return Some(match entry.guard_refusals.iter().flatten().next() {
                Some(reason) => format!("a guard rejected the state: {reason}"),
                None => {
                    "too few guards other than the partner are connected and have the newest state".to_owned()
                }
            });
        }
        if self.link_to(&channel.agreement, channel.partner()).is_none() {
            return Some("the partner is not connected".to_owned());
        }
        let is_pending = channel.record.pending.is_some() || channel.signed_params().is_none();
        is_pending.then(|| "the partner has not responded to the state that this member signed".to_owned())
    }
}

//! How swap channels stand, in the terms of their user: own and the partner's, channels and assets by name.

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

/// Money of one ordering channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Amount {
    /// Name of the ordering channel. In a request it may be empty where only one has the asset.
    pub channel: String,
    pub asset: String,
    pub amount: u64,
}

/// An exchange, as this member sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    pub give: Amount,
    pub get: Amount,
}

/// How the money of one ordering channel is divided.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holding {
    /// Its name, or its tag if this agent does not follow it.
    pub channel: String,
    pub asset: String,
    pub own: u64,
    pub theirs: u64,
    /// In a dispute: how long it takes until the money is paid out, if the channel's clock keeps its pace. Zero when that is done.
    pub paid_in: Option<Duration>,
}

/// How far a swap channel has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// One of the ordering channels does not hold its money yet.
    Opening,
    Open,
    /// The members end it together.
    Finishing,
    /// It is in a dispute, or will be.
    Closing,
    /// From a backup: it is closed once the partner or a guard has shown the newest state.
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

/// A swap channel that is not paid out on both ordering channels.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SwapChannelInfo {
    pub id: Id,
    pub partner: Account,
    /// As the settings name it, or else its account.
    pub partner_name: String,
    pub stage: Stage,
    /// Of the newest state that both have signed.
    pub version: u64,
    pub holdings: [Holding; 2],
    pub own_offer: Option<Exchange>,
    /// What this member would give and get by accepting.
    pub partners_offer: Option<Exchange>,
    /// What keeps it from going on.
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

    /// One that can be accepted.
    pub(super) fn partners_offer(&self) -> Option<Offer> {
        let offer = self.heard.as_ref()?.offer;
        offer.filter(|offer| self.stage() == Stage::Open && self.channel.after(offer).is_some())
    }
}

impl Amount {
    /// Which of these assets, each with the name of its channel, it means.
    pub(super) fn place_among(&self, assets: &[(String, String)]) -> Result<usize, SwapError> {
        let is_meant = |place: &usize| {
            let (channel, asset) = &assets[*place];
            *asset == self.asset && (self.channel.is_empty() || *channel == self.channel)
        };
        let mut meant = (0..assets.len()).filter(is_meant);
        match (meant.next(), meant.next()) {
            (Some(place), None) => Ok(place),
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
    /// This member's swap channels, by id.
    pub fn list(&self) -> Vec<SwapChannelInfo> {
        self.entries().iter().map(|entry| self.describe(entry)).collect()
    }

    /// The params, and the newest state with both signatures unless that is version 0: what a program of one's own shows to the ledgers.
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
            holdings: [0, 1].map(|place| self.holding(channel, place)),
            own_offer: own_offer.map(|offer| self.exchange(channel, &offer)),
            partners_offer: entry.partners_offer().map(|offer| self.exchange(channel, &offer)),
            trouble: self.trouble(entry),
        }
    }

    pub(super) fn partner_name(&self, channel: &Channel) -> String {
        let (account, recorded) = (channel.partner(), &channel.record.partner);
        let ledgers = self.0.ledgers.iter();
        let mut names = ledgers
            .map(|ledger| ledger.payments.name_of(account))
            .chain([recorded.clone()]);
        let found = names.find(|name| !name.is_empty() && *name != account.to_string());
        found.unwrap_or_else(|| account.to_string())
    }

    /// The channel and the asset of both ledgers, by name.
    pub(super) fn assets(&self, channel: &Channel) -> [(String, String); 2] {
        let ledgers = self.ledgers_of(&channel.agreement);
        [0, 1].map(|place| {
            let terms = &channel.agreement.ledgers()[place];
            let name =
                ledgers[place].map_or_else(|| hex::encode(&terms.channel), |ledger| ledger.name.clone());
            (name, terms.asset.clone())
        })
    }

    /// By the state that the ledger has, where that is newer or paid out.
    fn holding(&self, channel: &Channel, place: usize) -> Holding {
        let ledger = self.ledgers_of(&channel.agreement)[place];
        let view = ledger.and_then(|ledger| ledger.view(channel.agreement.id()));
        let registered = channel
            .agreement
            .state_or_first(view.as_ref().and_then(View::registered));
        let counts =
            registered.version > channel.state().version || view.as_ref().is_some_and(View::is_closed);
        let balances = if counts { registered } else { channel.state() }.balances;
        let of = |part| balances.as_ref().map_or(0, |balances| balances.of(part)[place]);
        let (name, asset) = self.assets(channel)[place].clone();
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
            let place = usize::from((offer.leader_pays_on == 1) == (payer == Part::Leader));
            let (channel, asset) = assets[place].clone();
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

    fn trouble(&self, entry: &Entry) -> Option<String> {
        let channel = &entry.channel;
        let doubt = self
            .check_gates(&channel.agreement)
            .err()
            .map(|error| error.to_string());
        if doubt.is_some() || channel.record.is_closing {
            return entry.failure.clone().or(doubt);
        }
        if !self.is_guarded(entry) {
            return Some(match &entry.guard_refusal {
                Some(reason) => format!("a guard refuses: {reason}"),
                None => "no guard other than the partner is connected and has the newest state".to_owned(),
            });
        }
        if self.link_to(&channel.agreement, channel.partner()).is_none() {
            return Some("the partner is not connected".to_owned());
        }
        let is_unanswered = channel.record.pending.is_some() || channel.signed_params().is_none();
        is_unanswered.then(|| "the partner has not answered what this member has signed".to_owned())
    }
}

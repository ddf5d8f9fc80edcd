//! The status of payment channels.

use std::sync::Arc;

use prost::Message as _;

use super::{ChannelHandle, Family, Payments};
use state::account::Account;
use state::modules::settlement::payment_channel;
use state::modules::settlement::states::{Id, other, sub_id};
use state::wire::settlement::{Balances, Lock, Sub, SubState};

/// The status of a payment channel.
#[derive(Clone, Debug)]
pub struct PaymentChannelInfo {
    pub id: Id,
    pub partner: Account,
    /// The partner's name in the current settings, or else its account.
    pub partner_name: String,
    pub assets: Vec<AssetBalance>,
    /// The sub-channels with their balances.
    pub subs: Vec<SubInfo>,
    /// `opening`, `open`, `closing` or `closed`; `restored` until its state is verified to be the latest.
    pub stage: String,
    /// In a dispute, the last beat at which a newer state can be registered.
    pub until: Option<u64>,
}

/// The status of a sub-channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubInfo {
    pub id: Id,
    pub assets: Vec<AssetBalance>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssetBalance {
    pub asset: String,
    pub own: u64,
    pub theirs: u64,
    /// The amount locked by pending multi-hop payments.
    pub locked: u64,
}

impl Payments {
    /// Lists all payment channels that are not permanently closed.
    pub fn list(&self) -> Vec<PaymentChannelInfo> {
        let handles = self.0.handles.lock().clone();
        let describe = |(id, handle): (Id, Arc<ChannelHandle>)| self.describe(id, &handle);
        handles.into_iter().map(describe).collect()
    }

    fn describe(&self, id: Id, handle: &ChannelHandle) -> PaymentChannelInfo {
        let family = Arc::clone(&handle.family.borrow());
        let state = family.state();
        let is_over = family.is_over || state.r#final;
        let channel = self.0.replica.read(|state| payment_channel(state, &id));
        let is_readable = channel.is_ok();
        let channel = channel.ok().flatten();
        let dispute = channel.as_ref().and_then(|channel| channel.dispute.as_ref());
        let shown = match (&channel, dispute) {
            (_, None) if family.is_unchecked => "restored",
            (None, _) if is_over && is_readable => "closed",
            _ if is_over => "closing",
            (None, _) => "opening",
            (Some(_), Some(_)) => "closing",
            (Some(_), None) => "open",
        };
        let subs = state.subs.iter().map(|sub| SubInfo {
            id: sub_id(&id, sub),
            assets: shares(&family, newest(&family, sub).as_ref(), &[]),
        });
        PaymentChannelInfo {
            partner: handle.partner,
            partner_name: self.name_of(handle.partner),
            assets: shares(&family, state.balances.as_ref(), &state.locks),
            subs: subs.collect(),
            stage: shown.to_owned(),
            until: dispute.map(|dispute| dispute.end),
            id,
        }
    }
}

/// Returns the newest balances of a sub-channel.
fn newest(family: &Family, sub: &Sub) -> Option<Balances> {
    let mut shown = family.subs.iter();
    let shown = shown.find(|shown| shown.sub.as_ref() == Some(sub));
    let signed = shown.and_then(|shown| shown.state.as_ref());
    let state = signed.and_then(|signed| SubState::decode(signed.body.clone()).ok());
    state.map_or_else(|| sub.first.clone(), |state| state.balances)
}

fn shares(family: &Family, balances: Option<&Balances>, locks: &[Lock]) -> Vec<AssetBalance> {
    let Some(balances) = balances else {
        return Vec::new();
    };
    let (own, theirs) = (balances.of(family.part), balances.of(other(family.part)));
    let both = std::iter::zip(own, theirs).zip(&family.params.assets);
    let shares = both.enumerate().map(|(index, ((own, theirs), asset))| {
        let locked = locks.iter().filter(|lock| lock.asset as usize == index);
        AssetBalance {
            asset: asset.clone(),
            own: *own,
            theirs: *theirs,
            locked: locked.map(|lock| lock.amount).sum(),
        }
    });
    shares.collect()
}

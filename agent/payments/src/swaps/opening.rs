//! Adds swap channels that this member opens, that another member offers, or that exist on a ledger but not in the
//! records.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use prost::Message as _;
use tokio::sync::watch;

use super::calls::until;
use super::channel::Channel;
use super::view::View;
use super::{Amount, Entry, SwapError, SwapLedger, Swaps};
use crate::PaymentError;
use crate::arbitrator::swap::half_params;
use crate::guarded::check_guards;
use crate::wire::swaps::Record;
use state::account::Account;
use state::fold::beats;
use state::modules::settlement::states::Id;
use state::modules::setup;
use state::modules::swap_channel::{self, Agreement, OPEN};
use state::operations::random_key;
use state::wire::settlement::{Balances, Part, Signed};
use state::wire::setup::Setup;
use state::wire::swap_channel::{Ledger, Params};

/// Maximum number of swap channels opened with this member by one organisation, and in total. Each costs two reads per
/// block.
const CHANNELS_MAX: [usize; 2] = [100, 500];
/// Maximum number of this account's swap channels to list from a ledger.
const LISTED_MAX: usize = 10_000;

/// Terms of a new swap channel. The deposits must specify two assets from two different ordering channels.
#[derive(Clone, Debug)]
pub struct SwapOpening {
    /// The other member's account, or its configured name on either ordering channel.
    pub partner: String,
    /// This member's deposits.
    pub own: Vec<Amount>,
    /// The partner's deposits.
    pub theirs: Vec<Amount>,
    /// Dispute window.
    pub window: Duration,
}

impl SwapLedger {
    pub(super) fn is_ready(&self) -> bool {
        self.payments.ready().now_or_never().is_some()
    }

    /// Returns the setup that applies to the next block.
    fn setup(&self) -> Result<Setup, SwapError> {
        let replica = &self.payments.0.replica;
        let height = replica.position().borrow().height;
        Ok(replica.read(|state| setup::for_block(state, height))?)
    }

    /// Checks this ledger's half like a payment channel: the window must be valid, and both members must be able to
    /// cover their deposits.
    fn check(&self, agreement: &Agreement, ledger_index: usize) -> Result<(), SwapError> {
        if !swap_channel::is_in_force(&self.setup()?) {
            let channel = self.name.clone();
            return Err(SwapError::NoModule { channel });
        }
        let half = half_params(agreement, ledger_index);
        self.payments.check_window(&half)?;
        self.payments
            .validate_window(&half)
            .map_err(PaymentError::Window)?;
        Ok(self.payments.compare_deposits(&half)?)
    }
}

impl Swaps {
    /// Opens a swap channel and returns its ID once both ordering channels hold the deposits. The opening continues
    /// even if the caller stops waiting.
    pub async fn open(&self, opening: &SwapOpening) -> Result<Id, SwapError> {
        let agreement = self.agreement(opening, &random_key())?;
        self.propose(opening, agreement).await
    }

    /// Like [`open`](Self::open). The ID is derived from `key`, so that a repetition finds the first swap channel.
    pub(super) async fn open_as(&self, opening: &SwapOpening, key: &str) -> Result<Id, SwapError> {
        let behind = || PaymentError::Unresolved(PaymentError::NotCurrent.to_string());
        let agreement = match self.agreement(opening, key) {
            // The setups may be older than an earlier opening.
            Err(_) if !self.0.ledgers.iter().all(SwapLedger::is_ready) => return Err(behind().into()),
            agreement => agreement?,
        };
        if let Ok(entry) = self.follow(agreement.id()) {
            return self.until_opened(&agreement, entry).await;
        }
        for ledger in self.ledgers_of(&agreement).into_iter().flatten() {
            ledger.payments.current().await.map_err(|_| behind())?;
        }
        let views = self.views(&agreement);
        if views
            .iter()
            .any(|view| view.as_ref().is_none_or(|view| view.channel.is_some()))
        {
            return self.opening_result(&agreement, None);
        }
        self.propose(opening, agreement).await
    }

    async fn propose(&self, opening: &SwapOpening, agreement: Agreement) -> Result<Id, SwapError> {
        if self
            .link_to(&agreement, agreement.account(Part::Follower))
            .is_none()
        {
            let name = opening.partner.clone();
            return Err(PaymentError::NoPartner { name }.into());
        }
        check_guards(&self.members_of(&agreement), agreement.account(Part::Follower)).await?;
        for (ledger_index, ledger) in self.ledgers_of(&agreement).into_iter().flatten().enumerate() {
            ledger.payments.current().await?;
            ledger.check(&agreement, ledger_index)?;
        }
        let unsigned = Signed {
            body: agreement.body().clone(),
            ..Signed::default()
        };
        let record = Record {
            params: Some(agreement.countersign(&self.0.key, OPEN, unsigned)),
            partner: opening.partner.clone(),
            ..Record::default()
        };
        let channel = Channel::new(&self.0.key, record).ok_or(SwapError::NotTwoLedgers)?;
        let (swaps, id) = (self.clone(), agreement.id().clone());
        let entry = self.detached(async move {
            swaps.add(channel).await?;
            swaps.follow(&id)
        });
        self.until_opened(&agreement, entry.await?).await
    }

    async fn until_opened(
        &self,
        agreement: &Agreement,
        entry: watch::Receiver<Entry>,
    ) -> Result<Id, SwapError> {
        let entry = until(entry, |entry| entry.is_funded || entry.channel.has_stopped()).await?;
        self.opening_result(agreement, entry.failure)
    }

    /// An opening has succeeded if both ledgers have held the deposits, even if the swap channel has ended since.
    fn opening_result(&self, agreement: &Agreement, failure: Option<String>) -> Result<Id, SwapError> {
        let views = self.views(agreement);
        let was_funded = |view: &Option<View>| {
            let channel = view.as_ref().and_then(|view| view.channel.as_ref());
            channel.is_some_and(|channel| !channel.is_cancelled())
        };
        match failure {
            _ if views.iter().all(was_funded) => Ok(agreement.id().clone()),
            None if View::are_closed(&views) => Err(SwapError::Cancelled),
            reason => Err(SwapError::NotOpened(
                reason.unwrap_or_else(|| "a member closed the swap channel".to_owned()),
            )),
        }
    }

    fn agreement(&self, opening: &SwapOpening, key: &str) -> Result<Agreement, SwapError> {
        let (mut assets, mut terms) = (Vec::new(), Vec::new());
        for ledger in &self.0.ledgers {
            let setup = ledger.setup()?;
            for asset in &setup.assets {
                assets.push((ledger.name.clone(), asset.name.clone()));
                terms.push(Ledger {
                    channel: Bytes::copy_from_slice(&ledger.tag().0),
                    asset: asset.name.clone(),
                    window: beats(&setup, opening.window),
                });
            }
        }
        let (mut ledgers, mut first) = (Vec::new(), Balances::default());
        for (part, deposits) in [(Part::Leader, &opening.own), (Part::Follower, &opening.theirs)] {
            for deposit in deposits {
                let ledger = &terms[deposit.index_in(&assets)?];
                let ledger_index = ledgers.iter().position(|known| known == ledger);
                let ledger_index = ledger_index.unwrap_or_else(|| {
                    ledgers.push(ledger.clone());
                    first.leader.push(0);
                    first.follower.push(0);
                    ledgers.len() - 1
                });
                let sum = &mut first.of_mut(part)[ledger_index];
                *sum = sum.saturating_add(deposit.amount);
            }
        }
        let named = |ledger: &&SwapLedger| {
            ledgers
                .first()
                .is_some_and(|first| first.channel == ledger.tag().0[..])
        };
        let home = self
            .0
            .ledgers
            .iter()
            .find(named)
            .ok_or(SwapError::NotTwoLedgers)?;
        let params = Params {
            leader: self.0.key.account().to_bytes(),
            follower: self.resolve(&opening.partner, &ledgers)?.to_bytes(),
            ledgers,
            first: Some(first),
            nonce: home.payments.nonce(key),
        };
        Agreement::read(&params.encode_to_vec().into()).ok_or(SwapError::NotTwoLedgers)
    }

    fn resolve(&self, partner: &str, terms: &[Ledger]) -> Result<Account, SwapError> {
        if terms.len() != 2 {
            return Err(SwapError::NotTwoLedgers);
        }
        let is_named = |ledger: &&SwapLedger| terms.iter().any(|terms| terms.channel == ledger.tag().0[..]);
        let ledgers = || self.0.ledgers.iter().filter(is_named);
        let account = ledgers().find_map(|ledger| ledger.payments.resolve(partner));
        let name = partner.to_owned();
        let Some(account) = account else {
            return Err(PaymentError::NoPartner { name }.into());
        };
        if ledgers().any(|ledger| ledger.payments.is_name_of_other(partner, account)) {
            return Err(SwapError::AmbiguousPartner { name });
        }
        Ok(account)
    }

    /// Signs the params offered by another member. The error contains the reason for declining.
    pub(super) async fn offered(
        &self,
        link: &SwapLedger,
        from: Account,
        params: Signed,
    ) -> Result<(), String> {
        let is_between_us = |agreement: &Agreement| {
            agreement.account(Part::Leader) == from
                && agreement.account(Part::Follower) == self.0.key.account()
                && agreement.is_signed_by(Part::Leader, OPEN, &params.body, &params.leader)
        };
        let Some(agreement) = Agreement::read(&params.body).filter(is_between_us) else {
            return Ok(());
        };
        let [Some(first), Some(second)] = self.ledgers_of(&agreement) else {
            return Err("the member's agent does not follow both ordering channels".to_owned());
        };
        // A swap channel that already exists on a ledger is not new, and this member may have signed states for it.
        let is_new = |ledger: &&SwapLedger| {
            ledger.is_current()
                && ledger
                    .view(agreement.id())
                    .is_some_and(|view| view.channel.is_none())
        };
        if ![first, second].iter().all(is_new) {
            return Ok(());
        }
        let organisation = link.payments.0.links.organisation(from);
        for (ledger_index, ledger) in [first, second].into_iter().enumerate() {
            self.validate_limits(ledger, &agreement, ledger_index, &organisation)?;
            ledger
                .check(&agreement, ledger_index)
                .map_err(|error| error.to_string())?;
        }
        let guarded = check_guards(&self.members_of(&agreement), from).await;
        guarded.map_err(|error| error.to_string())?;
        let record = Record {
            params: Some(agreement.countersign(&self.0.key, OPEN, params)),
            partner: link.payments.name_of(from),
            organisation,
            ..Record::default()
        };
        let channel = Channel::new(&self.0.key, record).ok_or("the terms are invalid for a swap channel")?;
        self.add(channel).await.map_err(|error| error.to_string())
    }

    /// Checks the limits on automatically accepted deposits for one ledger, as for payment channels.
    fn validate_limits(
        &self,
        ledger: &SwapLedger,
        agreement: &Agreement,
        ledger_index: usize,
        organisation: &str,
    ) -> Result<(), String> {
        let terms = &ledger.payments.0.terms;
        let (asset, amount) = (
            &agreement.ledgers()[ledger_index].asset,
            agreement.first().follower[ledger_index],
        );
        let allowed = terms.accept.get(asset).copied().unwrap_or(0);
        if amount > allowed {
            return Err(format!(
                "the partner's agent deposits at most {allowed} {asset} automatically, but {amount} was requested \
                 (Channel.Accept)"
            ));
        }
        let deposit = |channel: &Channel| {
            let mut ledgers = channel.agreement.ledgers().iter();
            let ledger_index =
                ledgers.position(|other| other.channel == ledger.tag().0[..] && other.asset == *asset);
            ledger_index.map_or(0, |ledger_index| channel.agreement.first().follower[ledger_index])
        };
        let mut all: Vec<_> = self.entries().into_iter().map(|entry| entry.channel).collect();
        all.retain(|channel| channel.part == Part::Follower);
        let mut of_one = all.clone();
        of_one.retain(|channel| {
            channel.record.organisation == organisation
                || channel.partner() == agreement.account(Part::Leader)
        });
        for (at, (who, channels)) in [("this organisation has", of_one), ("other members have", all)]
            .into_iter()
            .enumerate()
        {
            let (count_max, limit) = (CHANNELS_MAX[at], terms.deposits_max(asset)[at]);
            if channels.len() >= count_max {
                return Err(format!(
                    "the partner's agent has reached its limit of {count_max} swap channels that {who} opened; close \
                     some of those channels"
                ));
            }
            let has = channels.iter().map(deposit).fold(0, u64::saturating_add);
            if amount > 0 && has.saturating_add(amount) > limit {
                return Err(format!(
                    "the partner's agent cannot deposit {amount} {asset}: its limit is {limit} for all swap \
                     channels that {who} opened, and it has deposited {has} so far; request a smaller deposit, \
                     or close one of those channels"
                ));
            }
        }
        Ok(())
    }

    /// Adds swap channels that hold this account's funds but have no record, such as those opened after a backup was
    /// taken.
    pub(super) async fn take_up_unknown(&self) {
        for params in self
            .0
            .ledgers
            .iter()
            .flat_map(|ledger| self.unknown_on(ledger))
            .collect::<Vec<_>>()
        {
            let record = Record {
                params: Some(Signed {
                    body: params,
                    ..Signed::default()
                }),
                is_restored: true,
                ..Record::default()
            };
            let Some(channel) = Channel::new(&self.0.key, record) else {
                continue;
            };
            let id = hex::encode(channel.agreement.id());
            match self.add(channel).await {
                Ok(()) => {
                    tracing::warn!("swap channel {id}: the agent has no record of it and will close it");
                }
                Err(error) => tracing::error!("{error}"),
            }
        }
    }

    pub(super) fn unknown_on(&self, ledger: &SwapLedger) -> Vec<Bytes> {
        if !ledger.is_current() {
            return Vec::new();
        }
        let read = ledger.payments.0.replica.read(|state| {
            let ids = swap_channel::ids_of(state, self.0.key.account(), LISTED_MAX);
            let is_unknown = |id: &&Id| self.follow(id).is_err() && !self.watcher().is_watching(id);
            let unknown = ids.iter().filter(is_unknown);
            let found = unknown.filter_map(|id| swap_channel::find(state, id));
            found.map(|channel| channel.params).collect()
        });
        read.inspect_err(|error| tracing::warn!("{error}"))
            .unwrap_or_default()
    }
}

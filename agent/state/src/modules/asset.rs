//! The `asset` module: account balances.
//!
//! | key | record |
//! |---|---|
//! | `acct/{account}/{asset}` | balance |
//! | `acct/{account}/next` | the account's next order number |
//! | `asset/{name}` | [`Total`]: the amount in circulation, and the next issue and redemption numbers |
//! | `held/{module}/{asset}` | funds that a module has taken from accounts and not returned |
//! | `rejected/{tx id}` | an `Issue` that was rejected without using up a number |
//! | `redeemed/{asset}/{number}` | [`Redeemed`] of an external asset, for the voters who sign its payment |
//!
//! Funds move only through the functions in this file, so for each asset the balances and the modules' holdings add up
//! to its total. Source: `docs/spec/services.md` §1.4.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use protos::TxId;

use super::quota::Quota;
use super::sums::{each_record, last_part};
use super::{OrgPrincipal, RulesVersion, batch, custody, rejections, resolution, setup};
use crate::account::{Account, ChannelTag, Claim, Purpose};
use crate::interface::{BlockCtx, Code, Message, Module, Source, SourceError, StateTx, key, record_key};
use crate::wire::asset::asset_message::Kind;
use crate::wire::asset::{AssetMessage, Booked, Issue, Order, Redeemed, Redemption, Total, Transfer};
use crate::wire::setup::asset::Source as Backing;
use crate::wire::setup::{Asset, Setup};

pub const NAME: &str = "asset";
/// The signature purpose for a transfer order.
pub const TRANSFER: Purpose = Purpose {
    module: NAME,
    kind: "transfer",
};
/// The signature purpose for a redemption order.
pub const REDEEM: Purpose = Purpose {
    module: NAME,
    kind: "redeem",
};

/// This key shares a prefix with an account's balances, so no asset may have this name.
pub(super) const NEXT: &str = "next";
const TEXT_BYTES_MAX: usize = 64;
const ADDRESS_DIGITS: usize = 40;
/// Maximum number of redemptions that are summed.
const SUMMED_MAX: u64 = 1000;
/// Quota for records of rejected issuances. Each record results from a mistake by the organisation itself, so an honest
/// organisation stays far below this limit.
const REJECTED_ISSUES: Quota = Quota {
    kind: "rejected",
    max: 100_000,
};

#[derive(Clone, Copy, Debug)]
pub struct Assets;

impl Module for Assets {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let result = match read(message, block.rules) {
            Some(Kind::Issue(issue)) => self::issue(state, &issue, message, block),
            Some(Kind::Transfer(order)) => transfer(state, &order, block),
            Some(Kind::Redeem(order)) => redeem(state, &order, block),
            None => Err(Code::Bad),
        };
        result.err().unwrap_or(Code::Ok)
    }

    fn claims(&self, _state: &StateTx<'_>, message: &Message, channel: &ChannelTag) -> Vec<Claim> {
        let (purpose, order) = match read(message, RulesVersion::V1) {
            Some(Kind::Transfer(order)) => (TRANSFER, order),
            Some(Kind::Redeem(order)) => (REDEEM, order),
            Some(Kind::Issue(_)) | None => match batch::order_in(NAME, &message.data) {
                Some(order) => (batch::BATCH, order),
                None => return Vec::new(),
            },
        };
        let account = Account::from_bytes(&order.account).ok();
        let claim =
            account.and_then(|account| Claim::new(purpose, channel, account, &order.body, &order.signature));
        claim.into_iter().collect()
    }
}

fn read(message: &Message, rules: RulesVersion) -> Option<Kind> {
    rules.read::<AssetMessage>(&message.data)?.kind
}

fn issue(
    state: &mut StateTx<'_>,
    issue: &Issue,
    message: &Message,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let account = Account::from_bytes(&issue.account).map_err(|_| Code::Bad)?;
    let Some(Backing::Issuer(issuer)) = &known(block, &issue.asset)?.source else {
        return Err(Code::Denied);
    };
    if issue.amount == 0 {
        return Err(Code::Bad);
    }
    let mut total = total(state, &issue.asset);
    if issue.number != total.next_issue || was_rejected(state, message) {
        return Err(Code::OldNumber);
    }
    total.amount = total
        .amount
        .checked_add(issue.amount)
        .ok_or(Code::InsufficientFunds)?;
    if total.amount > issuer.limit {
        return Err(Code::InsufficientFunds);
    }
    let issuer = OrgPrincipal::of(&issuer.organisation, block.rules);
    if message.claimed_organisation().as_deref() != Some(issuer.organisation) {
        return Err(Code::Denied);
    }
    message.organisation(block.config).ok_or(Code::BadSignature)?;
    if !issuer.is_sender(message, block) {
        return Err(Code::Denied);
    }
    total.next_issue += 1;
    state.write(&key(&[b"asset/", issue.asset.as_bytes()]), &total);
    let entry = Entry::new("issue", None, "");
    book(state, account, &issue.asset, Change::In(issue.amount), &entry)
}

/// Makes the rejection of an `Issue` final. Only the issuer can consume an issue number. If a later setup could make
/// the sender the issuer, the envelope is recorded instead.
pub(super) fn void_issue(state: &mut StateTx<'_>, issue: &Issue, message: &Message, block: &BlockCtx<'_>) {
    let mut total = total(state, &issue.asset);
    if issue.number < total.next_issue || was_rejected(state, message) {
        return;
    }
    if let Ok(asset) = known(block, &issue.asset) {
        let Some(Backing::Issuer(issuer)) = &asset.source else {
            return;
        };
        let issuer = OrgPrincipal::of(&issuer.organisation, block.rules);
        if message.organisation(block.config) != Some(issuer.organisation) {
            return;
        }
        let next = rejections::next_after(issue.number, total.next_issue);
        if let Some(next) = next.filter(|_| issuer.is_sender(message, block)) {
            total.next_issue = next;
            return state.write(&key(&[b"asset/", issue.asset.as_bytes()]), &total);
        }
    }
    if REJECTED_ISSUES.charge(state, message, block).is_ok() {
        state.write(&rejected_key(message), &());
    }
}

fn was_rejected(state: &StateTx<'_>, message: &Message) -> bool {
    state.read::<()>(&rejected_key(message)).is_some()
}

fn rejected_key(message: &Message) -> Vec<u8> {
    let header = message.signature_header();
    let tx_id = TxId::compute(&header.nonce, &header.creator);
    key(&[b"rejected/", &tx_id.as_bytes()[..]])
}

fn transfer(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let account = Account::from_bytes(&order.account).map_err(|_| Code::Bad)?;
    let transfer: Transfer = block.rules.read(&order.body).ok_or(Code::Bad)?;
    let to = Account::from_bytes(&transfer.to).map_err(|_| Code::Bad)?;
    known(block, &transfer.asset)?;
    if transfer.amount == 0 || transfer.note.len() > TEXT_BYTES_MAX {
        return Err(Code::Bad);
    }
    count_order(state, account, transfer.number)?;
    let (asset, amount) = (&transfer.asset, transfer.amount);
    let entry = |other| Entry::new("transfer", Some(other), &transfer.note);
    book(state, account, asset, Change::Out(amount), &entry(to))?;
    book(state, to, asset, Change::In(amount), &entry(account))?;
    check_order(order, TRANSFER, block)
}

fn redeem(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let account = Account::from_bytes(&order.account).map_err(|_| Code::Bad)?;
    let redemption: Redemption = block.rules.read(&order.body).ok_or(Code::Bad)?;
    let asset = known(block, &redemption.asset)?;
    let smallest = smallest_redemption(block.setup, &redemption.asset);
    if redemption.amount < smallest || !fits(asset, &redemption.to) {
        return Err(Code::Bad);
    }
    count_order(state, account, redemption.number)?;
    let entry = Entry::new("redeem", None, &redemption.to);
    let (name, amount) = (&redemption.asset, redemption.amount);
    book(state, account, name, Change::Out(amount), &entry)?;
    let mut total = total(state, name);
    let event = Redeemed {
        asset: name.clone(),
        number: total.next_redemption,
        amount,
        to: redemption.to.clone(),
        account: order.account.clone(),
    };
    total.amount = total.amount.checked_sub(amount).ok_or(Code::Bad)?;
    total.next_redemption += 1;
    state.write(&key(&[b"asset/", name.as_bytes()]), &total);
    if matches!(asset.source, Some(Backing::Outside(_))) {
        state.write(&redeemed_key(name, event.number), &event);
    }
    state.tell("Redeemed", &event);
    check_order(order, REDEEM, block)
}

/// Verifies the account's signature on an order of any module. Call this last, since it is the slowest check. An
/// invalid signature discards the earlier writes.
pub fn check_order(order: &Order, purpose: Purpose, block: &BlockCtx<'_>) -> Result<(), Code> {
    let account = Account::from_bytes(&order.account).map_err(|_| Code::Bad)?;
    let is_signed = block.is_signed(purpose, account, &order.body, &order.signature);
    is_signed.then_some(()).ok_or(Code::BadSignature)
}

/// Looks up an asset in the active setup.
pub(super) fn known<'a>(block: &'a BlockCtx<'_>, name: &str) -> Result<&'a Asset, Code> {
    let mut assets = block.setup.assets.iter();
    assets.find(|asset| asset.name == name).ok_or(Code::Unknown)
}

/// Whether the setup names this organisation as the issuer of an asset, with any role.
pub(crate) fn is_issuer(setup: &Setup, name: &str, organisation: &str) -> bool {
    let found = setup.assets.iter().find(|asset| asset.name == name);
    matches!(found.and_then(|asset| asset.source.as_ref()), Some(Backing::Issuer(issuer))
        if OrgPrincipal::of(&issuer.organisation, RulesVersion::of(setup)).organisation == organisation)
}

/// Returns the minimum amount that can be redeemed. A minimum exists because each payment has a cost.
pub fn smallest_redemption(setup: &Setup, asset: &str) -> u64 {
    let mut named = setup.modules.iter().filter_map(setup::smallest_redemption_in);
    let named = named.find(|(name, _)| *name == asset);
    named.map_or(1, |(_, amount)| amount.max(1))
}

/// Whether `to` is a valid destination for the issuer or the external contract.
fn fits(asset: &Asset, to: &str) -> bool {
    match &asset.source {
        Some(Backing::Outside(_)) => {
            let digits = to.strip_prefix("0x").unwrap_or_default();
            digits.len() == ADDRESS_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
        }
        _ => (1..=TEXT_BYTES_MAX).contains(&to.len()),
    }
}

/// Consumes the order number of an account, for any module. Only the next number is accepted, so each order is applied
/// once.
pub fn count_order(state: &mut StateTx<'_>, account: Account, number: u64) -> Result<(), Code> {
    let next = next_order(state, account);
    if number != next {
        return Err(Code::OldNumber);
    }
    set_next_order(state, account, next.checked_add(1).ok_or(Code::Bad)?);
    Ok(())
}

pub(crate) fn set_next_order(state: &mut StateTx<'_>, account: Account, next: u64) {
    let key = balance_key(account, NEXT);
    state.within(NAME, |state| state.write(&key, &next));
}

/// Returns an account's next order number.
pub fn next_order(state: &StateTx<'_>, account: Account) -> u64 {
    state
        .read_of(NAME, &balance_key(account, NEXT))
        .unwrap_or_default()
}

/// Returns the key under which a block's writes hold an account's next order number.
pub(crate) fn next_order_record(account: Account) -> Vec<u8> {
    record_key(NAME, &balance_key(account, NEXT))
}

/// Whether an account has a balance or has signed an order.
pub fn is_known(state: &StateTx<'_>, account: Account) -> bool {
    let records = key(&[b"acct/", &account.0, b"/"]);
    !state.list_of::<u64>(NAME, &records, 1).is_empty()
}

pub fn balance(state: &StateTx<'_>, account: Account, asset: &str) -> u64 {
    state
        .read_of(NAME, &balance_key(account, asset))
        .unwrap_or_default()
}

/// Looks up a redemption of an external asset by number.
pub fn redeemed(state: &StateTx<'_>, asset: &str, number: u64) -> Option<Redeemed> {
    state.read_of(NAME, &redeemed_key(asset, number))
}

fn redeemed_key(asset: &str, number: u64) -> Vec<u8> {
    key(&[b"redeemed/", asset.as_bytes(), b"/", &number.to_be_bytes()])
}

fn total(state: &StateTx<'_>, asset: &str) -> Total {
    let key = key(&[b"asset/", asset.as_bytes()]);
    state.read_of(NAME, &key).unwrap_or_default()
}

fn balance_key(account: Account, asset: &str) -> Vec<u8> {
    key(&[b"acct/", &account.0, b"/", asset.as_bytes()])
}

fn held_key(module: &str, asset: &str) -> Vec<u8> {
    key(&[b"held/", module.as_bytes(), b"/", asset.as_bytes()])
}

/// Returns, for each asset, the amount in circulation and the sum held by accounts and modules. A difference indicates
/// a bug in the rules.
pub fn sums(source: &dyn Source) -> Result<BTreeMap<String, (u64, u64)>, SourceError> {
    let mut sums: BTreeMap<String, (u64, u64)> = BTreeMap::new();
    each_record(source, NAME, b"asset/", |key, value| {
        let total = Total::decode(value).unwrap_or_default();
        sums.insert(last_part(key), (total.amount, 0));
    })?;
    for prefix in [&b"acct/"[..], b"held/"] {
        each_record(source, NAME, prefix, |key, value| {
            if let Some((_, found)) = sums.get_mut(&last_part(key)) {
                *found = found.saturating_add(u64::decode(value).unwrap_or_default());
            }
        })?;
    }
    Ok(sums)
}

/// Returns the amount that an asset's external contract must hold: the amount in circulation plus the unpaid
/// redemptions.
pub fn owed(state: &StateTx<'_>, asset: &str, unpaid: &[u64]) -> u64 {
    let amounts = unpaid
        .iter()
        .filter_map(|number| Some(redeemed(state, asset, *number)?.amount));
    amounts.fold(in_circulation(state, asset), u64::saturating_add)
}

/// Returns the amount of an asset on the channel.
pub(super) fn in_circulation(state: &StateTx<'_>, asset: &str) -> u64 {
    total(state, asset).amount
}

/// Returns the number of an asset's next `Issue`.
pub fn next_issue(state: &StateTx<'_>, asset: &str) -> u64 {
    total(state, asset).next_issue
}

/// Returns the number of an asset's next redemption.
pub fn next_redemption(state: &StateTx<'_>, asset: &str) -> u64 {
    total(state, asset).next_redemption
}

/// Returns the redeemed amount that the external contract may not have paid yet. If there are many redemptions, only
/// the oldest are summed.
pub(super) fn unpaid(state: &StateTx<'_>, asset: &str) -> u64 {
    let paid = resolution::paid(state, asset);
    let unpaid = paid..next_redemption(state, asset).min(paid.saturating_add(SUMMED_MAX));
    let amounts = unpaid.filter_map(|number| Some(redeemed(state, asset, number)?.amount));
    amounts.fold(0, u64::saturating_add)
}

/// Returns the amount that a module has taken from accounts and not returned.
pub fn held(state: &StateTx<'_>, module: &str, asset: &str) -> u64 {
    state.read_of(NAME, &held_key(module, asset)).unwrap_or_default()
}

/// Moves funds from an account into the custody of the current module.
pub fn take(state: &mut StateTx<'_>, account: Account, asset: &str, amount: u64) -> Result<(), Code> {
    let module = state.module();
    custody::check_stays(state, module)?;
    state.within(NAME, |state| {
        let held = held(state, module, asset);
        let held = held.checked_add(amount).ok_or(Code::Bad)?;
        let entry = Entry::new(module, None, "");
        book(state, account, asset, Change::Out(amount), &entry)?;
        state.write(&held_key(module, asset), &held);
        Ok(())
    })
}

/// Moves funds from the custody of the current module to an account.
pub fn give(state: &mut StateTx<'_>, account: Account, asset: &str, amount: u64) -> Result<(), Code> {
    let module = state.module();
    state.within(NAME, |state| {
        let held = held(state, module, asset);
        let held = held.checked_sub(amount).ok_or(Code::InsufficientFunds)?;
        let entry = Entry::new(module, None, "");
        book(state, account, asset, Change::In(amount), &entry)?;
        state.write(&held_key(module, asset), &held);
        Ok(())
    })
}

/// Credits a deposit in an asset's external contract, which increases the amount in circulation. Only voters may
/// trigger this.
pub(super) fn deposit(
    state: &mut StateTx<'_>,
    account: Account,
    asset: &str,
    amount: u64,
    note: &str,
) -> Result<(), Code> {
    custody::check_stays(state, state.module())?;
    state.within(NAME, |state| {
        let mut total = total(state, asset);
        total.amount = total.amount.checked_add(amount).ok_or(Code::Bad)?;
        state.write(&key(&[b"asset/", asset.as_bytes()]), &total);
        let entry = Entry::new("deposit", None, note);
        book(state, account, asset, Change::In(amount), &entry)
    })
}

/// A change to a balance.
#[derive(Clone, Copy, Debug)]
enum Change {
    In(u64),
    Out(u64),
}

/// The description of a balance change in an account statement.
struct Entry<'a> {
    reason: &'a str,
    other: Option<Account>,
    note: &'a str,
}

impl<'a> Entry<'a> {
    fn new(reason: &'a str, other: Option<Account>, note: &'a str) -> Self {
        Self { reason, other, note }
    }
}

fn book(
    state: &mut StateTx<'_>,
    account: Account,
    asset: &str,
    change: Change,
    entry: &Entry<'_>,
) -> Result<(), Code> {
    let before = balance(state, account, asset);
    let (after, taken, given) = match change {
        Change::In(amount) => (before.checked_add(amount).ok_or(Code::Bad)?, 0, amount),
        Change::Out(amount) => (
            before.checked_sub(amount).ok_or(Code::InsufficientFunds)?,
            amount,
            0,
        ),
    };
    if after == before {
        return Ok(());
    }
    let key = balance_key(account, asset);
    if after == 0 {
        state.remove(&key);
    } else {
        state.write(&key, &after);
    }
    let booked = Booked {
        account: account.to_bytes(),
        asset: asset.to_owned(),
        taken,
        given,
        balance: after,
        reason: entry.reason.to_owned(),
        other: entry.other.map_or_else(Bytes::new, Account::to_bytes),
        note: entry.note.to_owned(),
    };
    state.tell("Booked", &booked);
    Ok(())
}

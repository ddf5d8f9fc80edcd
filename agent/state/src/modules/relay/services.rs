//! Service prices and offers.

use bytes::Bytes;

use super::{NAME, OFFER, SET_SERVICE, decode_signed, decode_signed_extended, staked};
use crate::account::Account;
use crate::interface::{BlockCtx, Code, Message, StateTx, key};
use crate::modules::quota::Quota;
use crate::modules::{RulesVersion, asset};
use crate::wire::asset::Order;
use crate::wire::relay::{Offer, SampledService, Service, SetService};

/// Maximum difficulty that a service can have. It limits the payout variance that an owner can impose on suppliers.
pub const DIFFICULTY_MAX: u64 = 10_000;
const NAME_BYTES_MAX: usize = 32;
const ADDRESS_BYTES_MAX: usize = 256;
/// Maximum number of offers scanned to find staked suppliers.
const SCANNED_MAX: usize = 10_000;
/// Service names are stored permanently, so their number is limited.
const NAMES: Quota = Quota {
    kind: "services",
    max: 1000,
};

pub(super) fn set(
    state: &mut StateTx<'_>,
    order: &Order,
    message: &Message,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let (owner, set) =
        decode_signed_extended::<SetService, SampledService>(&order.account, &order.body, block.rules)?;
    if !is_name(&set.service) || set.price == 0 || set.bond == 0 || set.difficulty > DIFFICULTY_MAX {
        return Err(Code::Bad);
    }
    asset::known(block, &set.asset)?;
    asset::count_order(state, owner, set.number)?;
    match service(state, &set.service) {
        Some(existing) if existing.owner != order.account => return Err(Code::Denied),
        Some(_) => {}
        None => NAMES.charge(state, message, block)?,
    }
    let service = Service {
        owner: order.account.clone(),
        asset: set.asset,
        price: set.price,
        bond: set.bond,
    };
    state.write(&service_key(&set.service), &service);
    if set.difficulty > 1 {
        state.write(&difficulty_key(&set.service), &set.difficulty);
    } else if difficulty(state, &set.service) > 1 {
        state.remove(&difficulty_key(&set.service));
    }
    asset::check_order(order, SET_SERVICE, block)
}

pub(super) fn offer(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (supplier, offer): (Account, Offer) = decode_signed(&order.account, &order.body, block.rules)?;
    if !is_address(&offer.address) {
        return Err(Code::Bad);
    }
    asset::count_order(state, supplier, offer.number)?;
    let service = service(state, &offer.service).ok_or(Code::Unknown)?;
    let is_new = !offer.address.is_empty() && !is_offered(state, &offer.service, &order.account);
    let has_bond = staked(state, supplier, &service.asset).free() >= service.bond;
    if is_new && !has_bond && block.rules > RulesVersion::V1 {
        return Err(Code::InsufficientFunds);
    }
    let key = offer_key(&offer.service, &order.account);
    if offer.address.is_empty() {
        state.remove(&key);
    } else {
        state.write(&key, &offer.address);
    }
    asset::check_order(order, OFFER, block)
}

/// Validates a service name using the same rules as for asset names, so that the name is easy to type and unambiguous
/// in keys.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// An empty address is valid and withdraws the offer.
fn is_address(address: &str) -> bool {
    address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic())
}

fn service_key(name: &str) -> Vec<u8> {
    key(&[b"service/", name.as_bytes()])
}

fn difficulty_key(name: &str) -> Vec<u8> {
    key(&[b"difficulty/", name.as_bytes()])
}

/// Returns the difficulty of a service: on average one relay in this many counts, if the application accepts sampling.
pub fn difficulty(state: &StateTx<'_>, name: &str) -> u64 {
    state.read_of(NAME, &difficulty_key(name)).unwrap_or(1)
}

fn offer_key(service: &str, supplier: &[u8]) -> Vec<u8> {
    key(&[b"offer/", service.as_bytes(), b"/", supplier])
}

/// Looks up a service by name.
pub fn service(state: &StateTx<'_>, name: &str) -> Option<Service> {
    state.read_of(NAME, &service_key(name))
}

/// Returns up to `max` services with their names.
pub fn services(state: &StateTx<'_>, max: usize) -> Vec<(String, Service)> {
    let services = state.list_of::<Service>(NAME, &service_key(""), max);
    let read = |(name, service): (Vec<u8>, Service)| Some((String::from_utf8(name).ok()?, service));
    services.into_iter().filter_map(read).collect()
}

/// Whether a supplier offers a service.
pub(super) fn is_offered(state: &StateTx<'_>, service: &str, supplier: &Bytes) -> bool {
    let address: Option<String> = state.read_of(NAME, &offer_key(service, supplier));
    address.is_some()
}

/// Returns the URL at which applications reach a supplier of a service.
pub fn offer_of(state: &StateTx<'_>, service: &str, supplier: Account) -> Option<String> {
    state.read_of(NAME, &offer_key(service, &supplier.0))
}

/// Returns the suppliers that could serve another session, in account order, starting at `first` and wrapping around. A
/// random `first` prevents suppliers whose accounts sort first from hiding the others. Offers are free, so suppliers
/// whose stake does not cover a bond are skipped.
pub fn offers_from(state: &StateTx<'_>, name: &str, first: Account, max: usize) -> Vec<(Account, String)> {
    let Some(service) = service(state, name) else {
        return Vec::new();
    };
    let prefix = offer_key(name, &[]);
    let behind = state.list_from::<String>(NAME, &prefix, &first.0, SCANNED_MAX);
    let before = state.list_of::<String>(NAME, &prefix, SCANNED_MAX - behind.len());
    let before = before
        .into_iter()
        .take_while(|(supplier, _)| supplier[..] < first.0[..]);
    let read = |(supplier, address): (Vec<u8>, String)| {
        let supplier = Account::from_bytes(&supplier).ok()?;
        let has_bond = staked(state, supplier, &service.asset).total >= service.bond;
        has_bond.then_some((supplier, address))
    };
    behind
        .into_iter()
        .chain(before)
        .filter_map(read)
        .take(max)
        .collect()
}

/// Returns up to `max` suppliers of a service, with their URLs.
pub fn offers(state: &StateTx<'_>, service: &str, max: usize) -> Vec<(Account, String)> {
    let offers = state.list_of::<String>(NAME, &offer_key(service, &[]), max);
    let read = |(supplier, address): (Vec<u8>, String)| Some((Account::from_bytes(&supplier).ok()?, address));
    offers.into_iter().filter_map(read).collect()
}

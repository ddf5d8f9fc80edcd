//! Resolves the names of partners. A name means the account that answers at its address in the settings.
//!
//! | source of the account | counts |
//! |---|---|
//! | the last handshake at the address | always |
//! | the record `partner/{name}` | until the first handshake since the start, if the address is unchanged |
//! | the name in a channel's record, if the name has no record of its own | until the address first answers, and only while that account has neither connected since the start nor has another name |

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;

use super::{PaymentError, Payments};
use state::account::Account;
use state::fold::{Writes, key};
use state::store::{Store, StoreError};
use state::tasks::TaskGroup;

const RECORDS: &[u8] = b"partner/";

/// The stored record of a name.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(string, tag = "1")]
    address: String,
    /// Empty until the address first answers.
    #[prost(bytes = "bytes", tag = "2")]
    account: Bytes,
}

/// The partners in the settings, by name.
pub(super) struct Partners(BTreeMap<String, Partner>);

struct Partner {
    answered: watch::Receiver<Option<Account>>,
    stored: Option<Account>,
    /// The name's record has another address, so all other records may describe a former owner.
    has_moved: bool,
    inherited: Mutex<Inherited>,
}

/// The account that the records of payment and swap channels list under a name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Inherited {
    Nothing,
    Account(Account),
    /// The records disagree, or their account has connected without answering at the name's address.
    Unreliable,
}

impl Partner {
    fn verified(&self) -> Option<Account> {
        self.answered.borrow().or(self.stored)
    }
}

impl Partners {
    /// Reads the stored accounts, and keeps them up to date. Nothing is stored for a name without an address.
    pub(super) fn start(
        answers: BTreeMap<String, watch::Receiver<Option<Account>>>,
        addresses: &BTreeMap<String, String>,
        store: &Store,
        tasks: &TaskGroup,
    ) -> Result<Self, StoreError> {
        let mut partners = BTreeMap::new();
        for (name, answered) in answers {
            let (record_key, address) = (key(&[RECORDS, name.as_bytes()]), addresses.get(&name));
            let record: Option<Record> = store.read(&record_key)?;
            let current = record.as_ref().filter(|record| Some(&record.address) == address);
            let stored = current.and_then(|record| Account::from_bytes(&record.account).ok());
            let has_moved = record.is_some() && current.is_none();
            if let Some(address) = address.cloned() {
                let storing = store_answers(store.clone(), record_key, record, address, answered.clone());
                tasks.spawn(storing);
            }
            let partner = Partner {
                answered,
                stored,
                has_moved,
                inherited: Mutex::new(Inherited::Nothing),
            };
            partners.insert(name, partner);
        }
        Ok(Self(partners))
    }

    /// Notes the partner's name in the record of a payment or swap channel.
    pub(super) fn note_recorded(&self, name: &str, account: Account) {
        if let Some(partner) = self.0.get(name) {
            let mut inherited = partner.inherited.lock();
            *inherited = match *inherited {
                Inherited::Nothing => Inherited::Account(account),
                same if same == Inherited::Account(account) => same,
                _ => Inherited::Unreliable,
            };
        }
    }

    /// A member that is online keeps a name only by answering at the name's address.
    pub(super) fn note_connected(&self, account: Account) {
        for partner in self.0.values() {
            let mut inherited = partner.inherited.lock();
            if *inherited == Inherited::Account(account) {
                *inherited = Inherited::Unreliable;
            }
        }
    }

    /// Whether an agent has answered at the address of this name.
    pub(super) fn is_verified(&self, name: &str) -> bool {
        self.0
            .get(name)
            .is_some_and(|partner| partner.verified().is_some())
    }

    fn verified_name(&self, account: Account) -> Option<&String> {
        let mut partners = self.0.iter();
        let found = partners.find(|(_, partner)| partner.verified() == Some(account));
        found.map(|(name, _)| name)
    }
}

/// Stores each new account that answers at `address`. A new name is stored before it has an account, so that a change
/// of its address is noticed even if the first address never answers.
async fn store_answers(
    store: Store,
    record_key: Vec<u8>,
    mut stored: Option<Record>,
    address: String,
    mut answered: watch::Receiver<Option<Account>>,
) {
    loop {
        let account = *answered.borrow_and_update();
        let record = Record {
            address: address.clone(),
            account: account.map_or_default(Account::to_bytes),
        };
        if stored.is_none() || (account.is_some() && stored.as_ref() != Some(&record)) {
            let writes = Writes::from([(record_key.clone(), Some(record.encode_to_vec()))]);
            match store.write(writes).await {
                Ok(()) => stored = Some(record),
                Err(error) => {
                    tracing::error!("cannot store the account of the partner at {address}: {error}");
                }
            }
        }
        if answered.changed().await.is_err() {
            return;
        }
    }
}

impl Payments {
    /// Returns the account of the member with this name in the settings. Available once an agent has answered at the
    /// name's address, also after a restart.
    pub fn account_of(&self, name: &str) -> Option<Account> {
        let partner = self.0.partners.0.get(name)?;
        partner.verified().or_else(|| {
            let Inherited::Account(account) = *partner.inherited.lock() else {
                return None;
            };
            // A new connection is noted only once the agent has caught up.
            let is_online = self.0.links.is_connected(account);
            let has_other_name = self.0.partners.verified_name(account).is_some();
            (!partner.has_moved && !is_online && !has_other_name).then_some(account)
        })
    }

    /// Returns whether `name` means a member other than `account`, or has a new address that has not answered yet.
    pub fn is_name_of_other(&self, name: &str, account: Account) -> bool {
        let has_moved = || {
            self.0
                .partners
                .0
                .get(name)
                .is_some_and(|partner| partner.has_moved)
        };
        self.account_of(name)
            .map_or_else(has_moved, |named| named != account)
    }

    /// Returns the account that `text` means, which is a partner's name or an account.
    pub fn resolve(&self, text: &str) -> Option<Account> {
        if self.is_partner_name(text) {
            self.account_of(text)
        } else {
            text.parse().ok()
        }
    }

    /// Returns a name that means this account, or else the account itself.
    pub fn name_of(&self, account: Account) -> String {
        let partners = &self.0.partners;
        let inherited = || {
            let mut all = partners.0.iter();
            let found = all.find(|(name, partner)| {
                let is_recorded = *partner.inherited.lock() == Inherited::Account(account);
                is_recorded && self.account_of(name) == Some(account)
            });
            found.map(|(name, _)| name)
        };
        let name = partners.verified_name(account).or_else(inherited);
        name.map_or_else(|| account.to_string(), String::clone)
    }

    /// Returns whether the settings list a partner with this name.
    pub fn is_partner_name(&self, name: &str) -> bool {
        self.0.partners.0.contains_key(name)
    }

    /// Returns the names of the partners in the settings.
    pub fn partner_names(&self) -> Vec<String> {
        self.0.partners.0.keys().cloned().collect()
    }

    /// Returns whether the member with this account is connected, is a partner in the settings, or has a payment
    /// channel with the local member.
    pub fn has_met(&self, account: Account) -> bool {
        let has_channel = || {
            let handles = self.0.handles.lock();
            handles.values().any(|handle| handle.partner == account)
        };
        self.0.links.is_connected(account)
            || self.0.partners.verified_name(account).is_some()
            || has_channel()
    }

    /// Looks up a connected member by its configured name or its account.
    pub(super) fn partner(&self, name: &str) -> Result<Account, PaymentError> {
        let account = self.resolve(name);
        let connected = account.filter(|account| self.0.links.is_connected(*account));
        connected.ok_or_else(|| PaymentError::NoPartner {
            name: name.to_owned(),
        })
    }
}

//! Determines the asset in which prices, stakes and limits are denominated. The owner of a service can change the
//! service's asset at any time, and an amount that the operator chose for one asset must not apply to another.
//!
//! An amount either specifies its asset (`eur=5000`) or is a bare number. Bare numbers are bound to the first asset
//! seen for their service. The binding never changes, and is stored in the member's own records so that backups include
//! it.
//!
//! | key | value |
//! |---|---|
//! | `relay/asset/buyer/{service}`, `relay/asset/supplier/{service}` | name of the asset |

use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use services::fold::Writes;
use services::store::Store;
use tokio::time::sleep;

use crate::channel::{Channel, ChannelError};

/// Delay before a binding that could not be stored is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// An amount as operators write it: `eur=5000` or `5000`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    /// `None` for a bare number.
    pub asset: Option<String>,
    pub value: u64,
}

/// The error returned when a string is not a valid [`Amount`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected ASSET=AMOUNT, where AMOUNT is an integer in the asset's unit, such as eur=250 for 2.50 if the \
     unit is 0.01"
)]
pub struct AmountError;

/// Amounts that apply to the same service specify two different assets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the amounts specify both {0} and {1}, but a service must be paid in a single asset")]
pub struct MixedAssets(String, String);

impl FromStr for Amount {
    type Err = AmountError;

    fn from_str(text: &str) -> Result<Self, AmountError> {
        let (asset, value) = match text.split_once('=') {
            Some((asset, value)) => (Some(asset.trim()), value),
            None => (None, text),
        };
        if asset.is_some_and(str::is_empty) {
            return Err(AmountError);
        }
        Ok(Self {
            asset: asset.map(str::to_owned),
            value: value.trim().parse().map_err(|_| AmountError)?,
        })
    }
}

impl Amount {
    /// Returns the asset that the amounts specify, or `None` if all amounts are bare numbers.
    pub fn common_asset<'a>(
        amounts: impl IntoIterator<Item = &'a Self>,
    ) -> Result<Option<String>, MixedAssets> {
        let mut named = amounts.into_iter().filter_map(|amount| amount.asset.clone());
        let Some(first) = named.next() else {
            return Ok(None);
        };
        match named.find(|other| *other != first) {
            Some(other) => Err(MixedAssets(first, other)),
            None => Ok(Some(first)),
        }
    }
}

/// A member's role in a service. Each role has its own binding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Buyer,
    Supplier,
}

/// The asset in which a member buys or sells one service. Cheap to clone.
#[derive(Clone)]
pub struct ServiceAsset(Arc<Shared>);

struct Shared {
    records: Store,
    key: Vec<u8>,
    service: String,
    named: Option<String>,
    bound: OnceLock<String>,
}

impl ServiceAsset {
    /// Reads the stored binding. `named` is the asset that the operator specified, which takes precedence over the
    /// binding.
    pub fn open(
        records: &Store,
        role: Role,
        service: &str,
        named: Option<String>,
    ) -> Result<Self, ChannelError> {
        let asset = Self::new(records, role, service, named);
        asset.load()?;
        Ok(asset)
    }

    /// Like [`open`](Self::open), but the binding is read by [`load`](Self::load).
    pub(crate) fn new(records: &Store, role: Role, service: &str, named: Option<String>) -> Self {
        let role = match role {
            Role::Buyer => "buyer",
            Role::Supplier => "supplier",
        };
        Self(Arc::new(Shared {
            records: records.clone(),
            key: format!("relay/asset/{role}/{service}").into_bytes(),
            service: service.to_owned(),
            named,
            bound: OnceLock::new(),
        }))
    }

    /// Reads the stored binding, if there is one.
    pub(crate) fn load(&self) -> Result<(), ChannelError> {
        let Shared {
            records, key, bound, ..
        } = &*self.0;
        let stored = records.get(key)?;
        let stored = stored.map(String::from_utf8).transpose();
        if let Some(asset) = stored.map_err(|error| records.unreadable(key, &error))? {
            bound.get_or_init(|| asset);
        }
        Ok(())
    }

    /// Returns the asset that the operator specified, or else the bound asset. Returns `None` if no asset was specified
    /// and the service has not been seen yet.
    pub fn chosen(&self) -> Option<&str> {
        self.0.named.as_deref().or_else(|| self.bound())
    }

    /// Whether the operator's amounts apply to this asset.
    pub fn allows(&self, asset: &str) -> bool {
        self.chosen() == Some(asset)
    }

    /// Returns the asset that bare numbers are bound to.
    pub(crate) fn bound(&self) -> Option<&str> {
        self.0.bound.get().map(String::as_str)
    }

    /// Stores the binding if none exists yet, using the operator's asset or else the service's current asset. Waits for
    /// the replica to catch up before reading the service, because the state has outdated assets during a replay.
    pub(crate) async fn try_bind(&self, channel: &dyn Channel) -> Result<(), ChannelError> {
        let Shared { service, named, .. } = &*self.0;
        if self.bound().is_some() {
            return Ok(());
        }
        let asset = if named.is_some() {
            named.clone()
        } else {
            channel.caught_up().await;
            channel.service(service)?.map(|service| service.asset)
        };
        let Some(asset) = asset else {
            return Ok(());
        };
        let record = (self.0.key.clone(), Some(asset.clone().into_bytes()));
        self.0.records.write(Writes::from([record])).await?;
        tracing::info!("using asset {asset} for amounts of service {service} that do not specify an asset");
        self.0.bound.get_or_init(|| asset);
        Ok(())
    }

    /// Retries until the binding is stored.
    pub(crate) async fn bind(&self, channel: &dyn Channel) {
        loop {
            let height = channel.now().height;
            match self.try_bind(channel).await {
                Ok(()) if self.bound().is_some() => return,
                Ok(()) => channel.beyond(height).await,
                Err(error) => {
                    tracing::warn!(
                        "cannot store the asset of the service {}: {error}",
                        self.0.service
                    );
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use services::member::mark_restored;

    use super::*;
    use crate::testing::{SERVICE, TestChannel};

    fn store() -> (tempfile::TempDir, Store) {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("own.redb")).unwrap();
        (folder, store)
    }

    async fn bound(store: &Store, channel: &TestChannel, role: Role, named: Option<&str>) -> ServiceAsset {
        let asset = ServiceAsset::open(store, role, SERVICE, named.map(str::to_owned)).unwrap();
        asset.bind(channel).await;
        asset
    }

    #[test]
    fn amounts_parse_with_and_without_an_asset() {
        let parsed = |text: &str| text.parse().map(|Amount { asset, value }| (asset, value));
        assert_eq!(parsed("250"), Ok((None, 250)));
        assert_eq!(parsed(" eur = 0"), Ok((Some("eur".to_owned()), 0)));
        for text in ["", "=3", "eur=", "eur", "2.50", "eur=-1", "eur=gold=3"] {
            assert_eq!(parsed(text), Err(AmountError), "{text}");
        }
    }

    #[tokio::test]
    async fn binding_survives_an_asset_change_and_a_restore() {
        let (channel, (_folder, store)) = (TestChannel::new(), store());
        assert!(bound(&store, &channel, Role::Buyer, None).await.allows("eur"));
        channel.set_asset("gold");
        mark_restored(&store).await.unwrap();
        assert_eq!(
            bound(&store, &channel, Role::Buyer, None).await.chosen(),
            Some("eur")
        );
        assert!(bound(&store, &channel, Role::Supplier, None).await.allows("gold"));
    }

    #[tokio::test]
    async fn named_asset_takes_precedence_without_changing_the_binding() {
        let (channel, (_folder, store)) = (TestChannel::new(), store());
        bound(&store, &channel, Role::Buyer, None).await;
        let named = bound(&store, &channel, Role::Buyer, Some("gold")).await;
        assert!(named.allows("gold") && !named.allows("eur"));
        assert!(bound(&store, &channel, Role::Buyer, None).await.allows("eur"));
    }

    #[tokio::test]
    async fn asset_seen_during_a_replay_is_not_bound() {
        let (channel, (_folder, store)) = (TestChannel::new(), store());
        channel.set_replaying(true);
        channel.set_asset("gold");
        let asset = ServiceAsset::open(&store, Role::Buyer, SERVICE, None).unwrap();
        let mut binding = Box::pin(asset.bind(&*channel));
        assert!((&mut binding).now_or_never().is_none());
        assert!(!asset.allows("gold"));
        channel.set_asset("eur");
        channel.set_replaying(false);
        binding.await;
        assert!(asset.allows("eur"));
    }
}

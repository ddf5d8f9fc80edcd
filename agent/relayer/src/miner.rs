//! The relay miner, which starts and stops its three components in the right order.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use services::member::Member;
use tokio_util::sync::CancellationToken;

use crate::asset::Amount;
use crate::channel::{Channel, MemberChannel};
use crate::contracts::{Miner, RelayerProxy, RelayerSessionsManager, StartStop};
use crate::error::RelayError;
use crate::meter::RelayMeter;
use crate::mining::DifficultyMiner;
use crate::proxy::Admission;
use crate::sessions::{LoggedSessions, RelayerSessionsManagerSettings, SessionsParts};

/// Serves requests and claims the payment for them.
pub struct RelayMiner {
    proxy: Arc<dyn RelayerProxy>,
    miner: Arc<dyn Miner>,
    sessions: Arc<dyn RelayerSessionsManager>,
}

impl RelayMiner {
    /// Creates a relay miner from a proxy that serves requests, a miner that selects relays, and a manager that stores,
    /// claims and proves them.
    pub fn new(
        proxy: Arc<dyn RelayerProxy>,
        miner: Arc<dyn Miner>,
        sessions: Arc<dyn RelayerSessionsManager>,
    ) -> Self {
        Self {
            proxy,
            miner,
            sessions,
        }
    }

    /// Creates a miner for a program that runs its own servers, which pass each request to the returned [`Admission`].
    /// Served relays are stored in `folder`.
    ///
    /// `prices` contains the minimum price of each service.
    pub fn of_member(
        member: &Member,
        folder: &Path,
        prices: BTreeMap<String, Amount>,
    ) -> (Self, Arc<Admission>) {
        let channel: Arc<dyn Channel> = Arc::new(MemberChannel::new(member));
        let key = member.key().clone();
        let meter = RelayMeter::new(Arc::clone(&channel), key.account());
        let admission = Admission::new(Arc::clone(&channel), key.clone(), meter.clone(), prices);
        let admission = Arc::new(admission);
        let mining = DifficultyMiner::new(key.clone(), *channel.tag(), meter.clone());
        let parts = SessionsParts {
            channel,
            key,
            records: member.records().clone(),
            folder: folder.to_owned(),
            meter,
        };
        let sessions = LoggedSessions::new(parts, RelayerSessionsManagerSettings::default());
        let proxy = Arc::clone(&admission) as _;
        let miner = Self::new(proxy, Arc::new(mining), Arc::new(sessions));
        (miner, admission)
    }
}

#[async_trait]
impl StartStop for RelayMiner {
    /// Starts the manager first, so that previously served requests are loaded before new ones arrive.
    async fn start(&self, ct: CancellationToken) -> Result<(), RelayError> {
        self.sessions.start(ct.clone()).await?;
        let served = self.proxy.served_relays();
        self.sessions
            .insert_relays(self.miner.mined_relays(CancellationToken::new(), served));
        let started = self.proxy.start(ct.clone()).await;
        if started.is_err() {
            // Report the proxy's error rather than a failure to stop.
            drop(self.sessions.stop(ct).await);
        }
        started
    }

    /// Stops the proxy first, so that every served relay is stored.
    async fn stop(&self, ct: CancellationToken) -> Result<(), RelayError> {
        let proxy = self.proxy.stop(ct.clone()).await;
        let sessions = self.sessions.stop(ct).await;
        joined([proxy, sessions])
    }
}

/// Combines errors into one.
pub(crate) fn joined(results: impl IntoIterator<Item = Result<(), RelayError>>) -> Result<(), RelayError> {
    let mut errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
    match errors.len() {
        0 => Ok(()),
        1 => Err(errors.remove(0)),
        _ => Err(RelayError::Several(errors)),
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;
    use futures::stream;
    use parking_lot::Mutex;

    use super::*;
    use crate::contracts::{MinedRelaysObservable, RelaysObservable};

    type Calls = Arc<Mutex<Vec<String>>>;

    struct Part {
        calls: Calls,
        name: &'static str,
        fails: bool,
    }

    impl Part {
        fn called(&self, what: &str) -> Result<(), RelayError> {
            self.calls.lock().push(format!("{what} {}", self.name));
            if self.fails {
                return Err(RelayError::File(self.name.to_owned()));
            }
            Ok(())
        }
    }

    #[async_trait]
    impl StartStop for Part {
        async fn start(&self, _ct: CancellationToken) -> Result<(), RelayError> {
            self.called("start")
        }

        async fn stop(&self, _ct: CancellationToken) -> Result<(), RelayError> {
            self.called("stop")
        }
    }

    impl RelayerProxy for Part {
        fn served_relays(&self) -> RelaysObservable {
            RelaysObservable(stream::empty().boxed())
        }
    }

    impl RelayerSessionsManager for Part {
        fn insert_relays(&self, _mined: MinedRelaysObservable) {
            self.calls.lock().push("insert".to_owned());
        }
    }

    impl Miner for Part {
        fn mined_relays(&self, _ct: CancellationToken, _served: RelaysObservable) -> MinedRelaysObservable {
            MinedRelaysObservable(stream::empty().boxed())
        }
    }

    /// Creates a miner whose proxy fails if `fails` is set.
    fn miner(calls: &Calls, fails: bool) -> RelayMiner {
        let part = |name, fails| {
            let calls = Arc::clone(calls);
            Arc::new(Part { calls, name, fails })
        };
        RelayMiner::new(
            part("proxy", fails),
            part("miner", false),
            part("sessions", false),
        )
    }

    #[tokio::test]
    async fn manager_starts_before_the_proxy_and_stops_after_it() {
        let calls = Calls::default();
        let miner = miner(&calls, false);
        miner.start(CancellationToken::new()).await.unwrap();
        miner.stop(CancellationToken::new()).await.unwrap();
        let expected = [
            "start sessions",
            "insert",
            "start proxy",
            "stop proxy",
            "stop sessions",
        ];
        assert_eq!(*calls.lock(), expected);
    }

    #[tokio::test]
    async fn failed_proxy_start_leaves_nothing_running() {
        let calls = Calls::default();
        let miner = miner(&calls, true);
        let failed = miner.start(CancellationToken::new()).await.unwrap_err();
        assert_eq!(failed, RelayError::File("proxy".to_owned()));
        assert_eq!(
            *calls.lock(),
            ["start sessions", "insert", "start proxy", "stop sessions"]
        );
    }
}

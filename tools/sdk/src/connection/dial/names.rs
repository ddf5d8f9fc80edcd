//! Runs at most one lookup per name, because each occupies a thread, and remembers the last result.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Enough for two silent name servers at 5 s each, with the several search domains of a Kubernetes pod.
const LOOKUP_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a result is remembered: longer than the delays between a caller's attempts.
const RETENTION: Duration = Duration::from_mins(10);
/// The number of names that are remembered, limited because other organisations choose them. Further names are looked
/// up each time.
const NAMES_MAX: usize = 4096;
const ADDRESSES_MAX: usize = 32;

static LOOKUPS: Mutex<BTreeMap<String, Lookup>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
pub(super) struct Lookup {
    started_at: Instant,
    result: watch::Receiver<Option<io::Result<Vec<SocketAddr>>>>,
    /// The result of the preceding lookup.
    previous: Vec<SocketAddr>,
}

pub(super) fn look_up(name: &str) -> Lookup {
    let query = (name.to_owned(), 0);
    look_up_with(name, move || {
        Ok(query.to_socket_addrs()?.take(ADDRESSES_MAX).collect())
    })
}

/// Joins the running lookup of `name`, or else starts `resolve`.
pub(super) fn look_up_with(
    name: &str,
    resolve: impl FnOnce() -> io::Result<Vec<SocketAddr>> + Send + 'static,
) -> Lookup {
    let mut lookups = LOOKUPS.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    lookups.retain(|_, lookup| now - lookup.started_at < RETENTION);
    if let Some(running) = lookups.get(name).filter(|lookup| lookup.is_running()) {
        return running.clone();
    }
    let previous = lookups.remove(name).and_then(|ended| ended.result().ok());
    let (sender, result) = watch::channel(None);
    tokio::task::spawn_blocking(move || sender.send_replace(Some(resolve())));
    let lookup = Lookup {
        started_at: now,
        result,
        previous: previous.unwrap_or_default(),
    };
    if lookups.len() < NAMES_MAX {
        lookups.insert(name.to_owned(), lookup.clone());
    }
    lookup
}

impl Lookup {
    pub(super) async fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let mut result = self.result.clone();
        drop(tokio::time::timeout(LOOKUP_TIMEOUT, result.wait_for(Option::is_some)).await);
        self.result()
    }

    pub(super) fn previous_while_running(&self) -> &[SocketAddr] {
        if self.is_running() { &self.previous } else { &[] }
    }

    /// Whether a result is still to come. None comes after the runtime has shut down, which drops the sender.
    fn is_running(&self) -> bool {
        self.result.has_changed().is_ok() && self.result.borrow().is_none()
    }

    fn result(&self) -> io::Result<Vec<SocketAddr>> {
        match &*self.result.borrow() {
            Some(Ok(addresses)) => Ok(addresses.clone()),
            Some(Err(error)) => Err(io::Error::new(error.kind(), error.to_string())),
            None => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the name lookup has not finished; check this host's name servers",
            )),
        }
    }
}

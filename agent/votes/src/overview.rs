//! Lists resolutions and their status for display.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::events::Events;
use state::fold::StateTx;
use state::modules::resolution::{self, ID_BYTES, Now, OpenResolution, Types, done_in};
use state::replica::Replica;
use state::store::StoreError;
use state::wire::resolution::Waiting;

/// This agent's view of a resolution.
#[derive(Clone, Debug, PartialEq)]
pub struct ResolutionInfo {
    pub id: Bytes,
    /// The resolution type. Empty if the resolution is not open and this agent does not vote for it.
    pub kind: String,
    /// The resolution body. Empty whenever `kind` is.
    pub body: Bytes,
    /// Whether this agent votes for the resolution.
    pub is_wanted: bool,
    /// Number of the newest attempt; 0 if there was none.
    pub attempt: u64,
    pub stage: Stage,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Stage {
    /// No votes have been cast yet.
    New,
    /// Open for votes.
    Open(Box<OpenResolution>),
    /// The newest attempt has failed or expired.
    Over {
        /// The reason why execution failed. Empty if the attempt expired with too few votes.
        failure: String,
        /// Minimum time until the next attempt can open.
        next: Duration,
    },
    Done {
        block: u64,
    },
}

/// See [`Listeners::find`](super::Listeners::find).
pub(super) fn find(
    (replica, types, events): (&Replica, &Types, &Events),
    digits: &str,
    max: usize,
) -> Result<Vec<ResolutionInfo>, StoreError> {
    let begins = begins(digits);
    let mut own: BTreeMap<Bytes, Waiting> = BTreeMap::new();
    for begin in &begins {
        own.extend(events.with(begin, max)?);
    }
    let config = Arc::clone(&replica.position().borrow().config);
    replica.read(|state| {
        let now = Now::new(state, &config, types);
        let open = begins
            .iter()
            .flat_map(|begin| resolution::open_with(state, begin, max));
        let mut ids: BTreeSet<Bytes> = open.map(Bytes::from).chain(own.keys().cloned()).collect();
        let whole = begins.iter().filter(|begin| begin.len() == ID_BYTES);
        ids.extend(whole.map(|id| Bytes::copy_from_slice(id)));
        let found = ids.into_iter().filter_map(|id| {
            let event = own.remove(&id);
            info(state, &now, id, event)
        });
        found.take(max).collect()
    })
}

/// Converts hexadecimal digits to byte prefixes. An odd number of digits yields sixteen prefixes.
fn begins(digits: &str) -> Vec<Vec<u8>> {
    if digits.len().is_multiple_of(2) {
        return hex::decode(digits).into_iter().collect();
    }
    let all = "0123456789abcdef".chars();
    let all = all.map(|last| hex::decode(format!("{digits}{last}")));
    all.flatten().collect()
}

/// Returns `None` if the resolution is unknown.
fn info(state: &StateTx<'_>, now: &Now<'_>, id: Bytes, event: Option<Waiting>) -> Option<ResolutionInfo> {
    let attempt = resolution::attempt(state, &id);
    let reached = if let Some(open) = now.open(id.to_vec()) {
        Stage::Open(Box::new(open))
    } else if let Some(block) = done_in(state, &id) {
        Stage::Done { block }
    } else if attempt.number > 0 {
        Stage::Over {
            failure: attempt.failure,
            next: now.until(attempt.next_from),
        }
    } else if event.is_some() {
        Stage::New
    } else {
        return None;
    };
    let is_wanted = event.as_ref().is_some_and(|event| !event.is_taken_back);
    let (kind, body) = match (&reached, event) {
        (Stage::Open(open), _) => (open.resolution.r#type.clone(), open.resolution.body.clone()),
        (_, Some(event)) => (event.r#type, event.body),
        (_, None) => (String::new(), Bytes::new()),
    };
    Some(ResolutionInfo {
        id,
        kind,
        body,
        is_wanted,
        attempt: attempt.number,
        stage: reached,
    })
}

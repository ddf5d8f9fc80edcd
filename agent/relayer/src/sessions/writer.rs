//! Writes relays to disk, with one sync per batch. After an error, no request is admitted until a retry succeeds.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use prost::Message as _;
use services::modules::relay::{LEAF_BYTES_MAX, Sampler};
use services::wire::relay::{Request, SessionTerms};
use smst::Spec;
use tokio::task::coop::consume_budget;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::stage::{Stage, TreeRecord};
use super::tree::{SessionTree, TreeError};
use super::{SessionsManager, StepError};
use crate::contracts::{MinedRelay, MinedRelaysObservable};
use crate::meter::SessionId;

/// Maximum number of relays per sync.
const GROUP_MAX: usize = 10_000;
/// Delay after a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Trees that accept relays.
pub(super) type Active = BTreeMap<SessionId, ActiveTree>;

pub(super) struct ActiveTree {
    pub(super) tree: Box<dyn SessionTree>,
    /// The weight of each leaf.
    weight: u64,
    sampler: Option<Sampler>,
}

impl SessionsManager {
    /// Writes relays until the stream ends, or the manager stops and all received relays are written.
    pub(super) async fn write_loop(self: Arc<Self>, mined: MinedRelaysObservable) {
        let mut mined = mined.0.fuse();
        let mut unwritten = Vec::new();
        let mut retry_at = Instant::now();
        let mut pause = None;
        loop {
            let next = tokio::select! {
                biased;
                () = sleep_until(retry_at), if !unwritten.is_empty() => {
                    unwritten = self.write(unwritten).await;
                    retry_at = Instant::now() + RETRY_DELAY;
                    if unwritten.is_empty() {
                        drop(pause.take());
                    }
                    continue;
                }
                next = mined.next() => next,
                () = self.stopping.cancelled() => None,
            };
            let Some(first) = next else {
                break;
            };
            let mut group = vec![first];
            let until = Instant::now() + self.settings.group_time;
            while group.len() < GROUP_MAX
                && let Ok(Some(next)) = timeout_at(until, mined.next()).await
            {
                group.push(next);
            }
            unwritten.extend(self.write(group).await);
            if !unwritten.is_empty() {
                pause.get_or_insert_with(|| self.meter.pause());
            }
        }
        let lost = self.write(unwritten).await.len();
        if lost > 0 {
            tracing::error!("{lost} served requests will not be paid, because they could not be stored");
        }
    }

    /// Returns the relays that must be written again.
    async fn write(&self, group: Vec<MinedRelay>) -> Vec<MinedRelay> {
        let mut active = self.active.lock().await;
        let mut added: BTreeMap<SessionId, u64> = BTreeMap::new();
        let mut failed = BTreeSet::new();
        let mut unwritten = Vec::new();
        for mined in group {
            consume_budget().await; // yield to requests: a batch can have thousands of relays after a slow sync
            let Some((id, number)) = identify(&mined) else {
                tracing::warn!("a served request will not be paid: its relay is malformed or too large");
                continue;
            };
            if failed.contains(&id) {
                unwritten.push(mined);
                continue;
            }
            match self.add(&mut active, id, number, &mined).await {
                Ok(true) => *added.entry(id).or_default() += 1,
                Ok(false) => {}
                Err(error @ StepError::TooLate) => {
                    tracing::warn!("a served request will not be paid: {error}");
                }
                Err(error) => {
                    tracing::error!("cannot store served requests (will retry): {error}");
                    failed.insert(id);
                    unwritten.push(mined);
                }
            }
        }
        self.sync(&mut active, added).await;
        unwritten
    }

    /// Adds a relay. Returns false if the relay does not meet the difficulty.
    async fn add(
        &self,
        active: &mut Active,
        id: SessionId,
        number: u64,
        mined: &MinedRelay,
    ) -> Result<bool, StepError> {
        let ActiveTree {
            tree,
            weight,
            sampler,
        } = match active.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.begin(id).await?),
        };
        // Not every miner checks the difficulty, and a leaf that does not meet it would forfeit the bond.
        if sampler.is_some_and(|sampler| !sampler.counts(&mined.relay)) {
            if let Some(session) = self.meter.find(&id) {
                self.meter.skip(&session, number);
            }
            return Ok(false);
        }
        tree.update(&mined.hash, &mined.bytes, *weight)?;
        Ok(true)
    }

    pub(super) fn activate(
        &self,
        tree: Box<dyn SessionTree>,
        terms: SessionTerms,
    ) -> Result<ActiveTree, StepError> {
        if tree.get_trie_spec() != Spec::SUM_TREE {
            return Err(TreeError::UnsupportedSpec(tree.get_trie_spec()).into());
        }
        let header = tree.get_session_header();
        Ok(ActiveTree {
            weight: terms.weight(header),
            sampler: self.sampler(&header.id, terms),
            tree,
        })
    }

    /// Creates the tree for the first relay of a session.
    async fn begin(&self, id: SessionId) -> Result<ActiveTree, StepError> {
        let known = self.known.lock().get(&id).cloned();
        let is_known = known.is_some();
        let record = match known {
            Some(record) if record.stage() == Stage::Active => record,
            Some(_) => return Err(StepError::TooLate),
            None => TreeRecord {
                terms: Some(self.channel.terms(&id)?),
                header: Some(self.channel.session(&id)?.ok_or(StepError::TooLate)?),
                ..TreeRecord::default()
            },
        };
        let (header, terms) = (record.header.clone().unwrap_or_default(), record.terms());
        // Store the record before creating the tree, because a tree without a record is treated as a leftover.
        self.save_record(id, record).await?;
        let trees = Arc::clone(&self.trees);
        let opening = self.blocking(move || {
            let tree = if is_known {
                trees.resume(&header, &mut |_| {})
            } else {
                trees.create(&header)
            };
            Ok(tree?)
        });
        self.activate(opening.await?, terms)
    }

    /// Returns when all added relays are durable.
    async fn sync(&self, active: &mut Active, mut added: BTreeMap<SessionId, u64>) {
        let mut pause = None;
        loop {
            added.retain(|id, _| active.contains_key(id));
            if added.is_empty() {
                return;
            }
            let trees = added.keys().filter_map(|id| active.remove_entry(id));
            let syncing = trees.map(|(id, mut tree)| async move {
                let synced = spawn_blocking(move || (tree.tree.sync(), tree)).await;
                (id, synced)
            });
            let all: Vec<_> = syncing.collect();
            for (id, synced) in join_all(all).await {
                let Ok((synced, tree)) = synced else {
                    continue; // the program is shutting down
                };
                active.insert(id, tree);
                match synced {
                    Ok(()) => self.meter.written(&id, added.remove(&id).unwrap_or_default()),
                    Err(error) => {
                        tracing::error!("cannot write served requests to disk (will retry): {error}");
                        pause.get_or_insert_with(|| self.meter.pause());
                    }
                }
            }
            if !added.is_empty() && self.over.run_until_cancelled(sleep(RETRY_DELAY)).await.is_none() {
                return;
            }
        }
    }
}

/// Returns a relay's session and request number, or `None` if the relay cannot become a leaf.
fn identify(mined: &MinedRelay) -> Option<(SessionId, u64)> {
    let request = Request::decode(mined.relay.request.clone()).ok()?;
    let id = request.session[..].try_into().ok()?;
    let fits_leaf = mined.bytes.len() <= LEAF_BYTES_MAX;
    fits_leaf.then_some((id, request.number))
}

//! States a recent height of the channel with each envelope, so that no member orders a late copy again
//! (`docs/spec/bft.md` §3.2).
//!
//! Any height that the channel had before the envelope was first sent is safe. Its age matters only because members
//! reject a height that precedes the blocks that they remember.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use configtx::bft;
use protos::Height;
use protos::envelope::{Opened, height_prefix};
use protos::wire::common::Status;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::{Orderer, Orderers};
use crate::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};
use crate::envelope::EnvelopeSigner;

/// Age of a survey at which an envelope starts the next one.
const REFRESH_AGE: Duration = Duration::from_millis(250);
/// Age of a survey at which envelopes wait for the next one.
const AGE_MAX: Duration = Duration::from_millis(1500);
/// How long the last height is used while surveys fail. Later envelopes state no height.
const FALLBACK_TIME: Duration = Duration::from_mins(1);
/// Time without surveys after correct orderers have denied read access.
const DENIED_DELAY: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the remaining orderers to respond, because the first ones may be faulty or lagging.
const GRACE_TIME: Duration = Duration::from_millis(300);

/// The heights of the channels that a group submits to.
#[derive(Clone, Debug, Default)]
pub(super) struct Heights(Arc<[Arc<ChannelHeight>]>);

#[derive(Debug)]
struct ChannelHeight {
    signer: EnvelopeSigner,
    orderers: Orderers,
    surveys: watch::Sender<Surveys>,
    /// Locked during a survey.
    running: Arc<Mutex<()>>,
}

#[derive(Debug, Default)]
struct Surveys {
    ended_at: Option<Instant>,
    is_denied: bool,
    /// The result of the last successful survey, and its time.
    height: Option<(Height, Instant)>,
}

impl Surveys {
    fn is_newer_than(&self, age: Duration) -> bool {
        let age = if self.is_denied { DENIED_DELAY } else { age };
        self.ended_at.is_some_and(|at| at.elapsed() < age)
    }

    fn record(&mut self, found: Option<Height>) {
        let now = Instant::now();
        let known = self.height.filter(|(_, at)| now - *at < FALLBACK_TIME);
        self.height = known.max(found.map(|height| (height, now)));
        self.ended_at = Some(now);
    }
}

impl Heights {
    pub(super) fn new(orderers: &Orderers, signers: impl IntoIterator<Item = EnvelopeSigner>) -> Self {
        let channel = |signer| {
            Arc::new(ChannelHeight {
                signer,
                orderers: Arc::clone(orderers),
                surveys: watch::Sender::default(),
                running: Arc::default(),
            })
        };
        Self(signers.into_iter().map(channel).collect())
    }

    /// Returns the message that carries `envelope` to the orderers.
    pub(super) async fn state(&self, envelope: Bytes, consenters: usize) -> Bytes {
        if let Some(channel) = self.channel_of(&envelope)
            && let Some(height) = channel.recent(consenters).await
        {
            return [height_prefix(height), envelope].concat().into();
        }
        envelope
    }

    /// Returns a recent height of the first channel that a correct orderer has reached.
    pub(super) async fn reached(&self, consenters: usize) -> Option<Height> {
        let can_outvote =
            |channel: &&Arc<ChannelHeight>| channel.orderers.len() > 2 * bft::faulty_max(consenters);
        self.0.first().filter(can_outvote)?.recent(consenters).await
    }

    fn channel_of(&self, envelope: &Bytes) -> Option<&Arc<ChannelHeight>> {
        let name = Opened::open(envelope.clone()).ok()?.channel_header.channel_id;
        self.0.iter().find(|one| one.signer.channel().as_str() == name)
    }
}

impl ChannelHeight {
    async fn recent(self: &Arc<Self>, consenters: usize) -> Option<Height> {
        if !self.surveys.borrow().is_newer_than(REFRESH_AGE)
            && let Ok(running) = Arc::clone(&self.running).try_lock_owned()
        {
            let channel = Arc::clone(self);
            tokio::spawn(async move {
                let found = channel.survey(consenters).await;
                channel.surveys.send_modify(|surveys| surveys.record(found));
                drop(running);
            });
        }
        if !self.surveys.borrow().is_newer_than(AGE_MAX) {
            drop(self.running.lock().await);
        }
        self.surveys.borrow().height.map(|(height, _)| height)
    }

    async fn survey(&self, consenters: usize) -> Option<Height> {
        let listed = self.orderers.len();
        let (report, reports) = mpsc::channel(listed.max(1));
        let denials = Arc::new(AtomicUsize::new(0));
        for orderer in self.orderers.iter() {
            let denials = Arc::clone(&denials);
            let (orderer, signer, report) = (Arc::clone(orderer), self.signer.clone(), report.clone());
            // The request outlives the survey, so that a distant orderer can finish connecting.
            tokio::spawn(async move {
                match timeout(REQUEST_TIMEOUT, ask(&orderer, signer)).await {
                    Ok(Some(Ok(height))) => {
                        let _ = report.try_send(height); // the survey may have ended
                    }
                    Ok(Some(Err(DeliverError::Refused { status }))) => {
                        denials.fetch_add(usize::from(status == Status::Forbidden as i32), Ordering::Relaxed);
                    }
                    _ => {
                        drop(report);
                        orderer.forget_connection().await;
                    }
                }
            });
        }
        drop(report);
        // In a short list, one faulty orderer could otherwise lower the height until all members reject it.
        let faulty = bft::faulty_max(consenters).min(listed.saturating_sub(1) / 2);
        let height = attested(reports, listed, faulty).await;
        let is_denied = height.is_none() && denials.load(Ordering::Relaxed) > faulty;
        self.surveys.send_modify(|surveys| surveys.is_denied = is_denied);
        height
    }
}

async fn ask(orderer: &Orderer, signer: EnvelopeSigner) -> Option<Result<Height, DeliverError>> {
    let reader = BlockReader::new(orderer.connection().await.ok()?, signer, DeliverService::Orderer);
    let seek = Seek {
        headers_only: true,
        best_effort: true,
        ..Seek::one(Position::Newest)
    };
    let newest = reader.one(seek, REQUEST_TIMEOUT).await;
    Some(newest.map(|block| Height(block.number().0.saturating_add(1))))
}

/// Returns the greatest height that more than `faulty` orderers have reached.
async fn attested(mut reports: mpsc::Receiver<Height>, listed: usize, faulty: usize) -> Option<Height> {
    let (mut heights, mut deadline) = (Vec::new(), Instant::now() + REQUEST_TIMEOUT);
    while let Ok(Some(height)) = timeout_at(deadline, reports.recv()).await {
        heights.push(height);
        heights.sort_unstable_by(|one, other| other.cmp(one));
        if heights.len() + faulty >= listed && heights.first() == heights.get(faulty) {
            break;
        }
        if heights.len() > faulty {
            deadline = deadline.min(Instant::now() + GRACE_TIME);
        }
    }
    heights.get(faulty).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_faulty_orderer_neither_raises_nor_lowers_the_height() {
        let cases: [(&[u64], _); 4] = [
            (&[u64::MAX, 9, 9, 9], Some(9)),
            (&[0, 2, 9, 9], Some(9)),
            (&[9, 10, 9], Some(9)),
            (&[u64::MAX], None),
        ];
        for (heights, expected) in cases {
            let (report, reports) = mpsc::channel(4);
            for height in heights {
                report.try_send(Height(*height)).unwrap();
            }
            assert_eq!(attested(reports, 4, 1).await, expected.map(Height), "{heights:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn last_height_outlasts_only_brief_failures() {
        let mut surveys = Surveys::default();
        surveys.record(Some(Height(7)));
        surveys.record(None);
        assert_eq!(surveys.height.unwrap().0, Height(7));
        tokio::time::advance(FALLBACK_TIME).await;
        surveys.record(None);
        assert_eq!(surveys.height, None);
    }
}

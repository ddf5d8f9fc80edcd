//! The live state of a channel, as a snapshot and as an event stream.

use std::convert::Infallible;
use std::time::Duration;

use axum::Json;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt as _, stream};
use serde::Serialize;
use tokio::sync::watch;

use crate::app::App;
use crate::live::{IndexProgress, LiveState};
use crate::quorum::Quorum;
use crate::refusal::Refusal;
use crate::view::block::BlockLine;

/// Minimum interval between events. Changes within one interval are merged.
const EVENT_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Serialize)]
struct Snapshot<'a> {
    newest: Option<&'a BlockLine>,
    index: &'a IndexProgress,
    resets: u64,
    quorum: Quorum,
    /// Set while no node serves the channel.
    problem: Option<serde_json::Value>,
}

/// The page polls this, because a stream per tab would use up the six connections that browsers allow per host.
pub(crate) fn snapshot(app: &App) -> Response {
    let live = app.live.borrow().clone();
    let snapshot = Snapshot {
        newest: live.newest.as_deref(),
        index: &live.index,
        resets: live.resets,
        quorum: if live.is_stalled() {
            Quorum::Lost
        } else {
            live.quorum
        },
        problem: live.error.as_ref().map(Refusal::to_json),
    };
    Json(snapshot).into_response()
}

/// Sends the newest block and the progress of the index whenever they change, and `reset` when the chain was replaced.
pub(crate) fn events(app: &App) -> impl IntoResponse + use<> {
    let sent = EventCursor {
        live: app.live.subscribe(),
        has_started: false,
        resets: app.live.borrow().resets,
        block: None,
        index: IndexProgress::default(),
    };
    let events = stream::unfold(sent, async |mut sent: EventCursor| {
        let events = sent.next().await?;
        Some((stream::iter(events.into_iter().map(Ok::<_, Infallible>)), sent))
    });
    // Proxies would buffer the events otherwise.
    let unbuffered = [("x-accel-buffering", "no")];
    (
        unbuffered,
        Sse::new(events.flatten()).keep_alive(KeepAlive::default()),
    )
}

/// State last sent to a client.
struct EventCursor {
    live: watch::Receiver<LiveState>,
    has_started: bool,
    resets: u64,
    block: Option<u64>,
    index: IndexProgress,
}

impl EventCursor {
    /// Waits for a change. Returns `None` when the channel is closed.
    async fn next(&mut self) -> Option<Vec<Event>> {
        loop {
            if self.has_started {
                tokio::time::sleep(EVENT_INTERVAL).await;
                self.live.changed().await.ok()?;
            }
            self.has_started = true;
            let events = self.events();
            if !events.is_empty() {
                return Some(events);
            }
        }
    }

    fn events(&mut self) -> Vec<Event> {
        let live = self.live.borrow_and_update().clone();
        let mut events = Vec::new();
        if live.resets != self.resets {
            (self.resets, self.block) = (live.resets, None);
            events.extend(event("reset", &live.resets));
        }
        if let Some(block) = live.newest.filter(|block| self.block != Some(block.number)) {
            self.block = Some(block.number);
            events.extend(event("block", &*block));
        }
        if live.index != self.index {
            events.extend(event("index", &live.index));
            self.index = live.index;
        }
        events
    }
}

fn event(name: &str, content: &impl Serialize) -> Option<Event> {
    Event::default().event(name).json_data(content).ok()
}

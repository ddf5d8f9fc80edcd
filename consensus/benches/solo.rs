//! Measures the per-envelope cost of a solo chain, excluding filters, signatures and disk I/O.
//!
//! Run with `cargo bench -p consensus`. Append `-- 5` for five times as many envelopes.
#![expect(clippy::disallowed_methods, reason = "benchmarks must read the clock")]

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use blockcutter::Receiver;
use consensus::solo::SoloConsenter;
use consensus::solo::core::{Action, Event, SoloCore};
use consensus::ticket::TicketId;
use consensus::{Consenter, ConsenterMetadata, ConsenterSupport};
use futures::StreamExt;
use protos::{ConfigSeq, Height};
use support::{CALL_LEN, Tip, report, run_on_one_thread, scaled, submission};

mod support;

const ENVELOPES: usize = 1_000_000;

fn cutter(envelopes: usize) {
    let envelope = submission(0).envelope;
    let mut receiver = Receiver::new(Tip::new(false).batch_config().limits);
    let started = Instant::now();
    for _ in 0..envelopes {
        drop(receiver.ordered(envelope.clone()));
    }
    report("cutter", envelopes, started);
}

fn core(envelopes: usize) {
    let (submission, rules) = (submission(0), Tip::new(false));
    let mut core = SoloCore::new(Height(1), ConfigSeq(0), rules.batch_config());
    let mut actions = Vec::new();
    let started = Instant::now();
    for ticket in 1..=envelopes as u64 {
        let event = Event::Submitted {
            ticket: TicketId(ticket),
            submission: submission.clone(),
        };
        core.step(event, &rules, &mut actions);
        let written = actions.drain(..).find_map(|action| match action {
            Action::WriteBlock { number, .. } => Some(number),
            _ => None,
        });
        if let Some(number) = written {
            core.step(Event::Written { number }, &rules, &mut actions);
            actions.clear();
        }
    }
    report("core", envelopes, started);
}

/// Submits `call_len` envelopes per call from one caller, and either awaits or drops the tickets.
async fn chain(what: &str, envelopes: usize, call_len: usize, wait: bool) {
    let (submission, support) = (submission(0), Arc::new(Tip::new(false)));
    let chain = SoloConsenter::default()
        .handle_chain(
            Arc::clone(&support) as Arc<dyn ConsenterSupport>,
            ConsenterMetadata::default(),
        )
        .expect("no metadata");
    chain.start();
    let started = Instant::now();
    let mut waiting = Vec::new();
    for _ in 0..envelopes / call_len {
        let submissions = vec![submission.clone(); call_len];
        let tickets = chain.enqueue_all(submissions).await.expect("a running chain");
        if wait {
            waiting.push(tickets);
        }
    }
    chain.halt().await;
    for tickets in waiting {
        assert!(tickets.all(|outcome| async move { outcome.is_ok() }).await);
    }
    report(what, envelopes, started);
    let ordered = support.ordered.load(Ordering::Relaxed);
    assert_eq!(ordered, envelopes / call_len * call_len);
}

fn main() {
    let envelopes = scaled(ENVELOPES);
    cutter(envelopes);
    core(envelopes);
    run_on_one_thread(async {
        chain("chain, 64 a call, tickets dropped", envelopes, CALL_LEN, false).await;
        chain("chain, 64 a call, tickets awaited", envelopes, CALL_LEN, true).await;
        chain("chain, 1 a call, tickets dropped", envelopes, 1, false).await;
    });
}

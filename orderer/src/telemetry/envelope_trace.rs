//! The trace of one sampled envelope.

use std::time::SystemTime;

use protos::BlockNumber;

use super::parent::TraceParent;
use super::span::{Attribute, Ids, Period, Span};

/// The timestamps recorded for an envelope so far.
#[derive(Clone, Debug)]
pub struct EnvelopeTrace {
    ids: Ids,
    received: SystemTime,
    checked: Option<SystemTime>,
    enqueued: Option<SystemTime>,
}

impl EnvelopeTrace {
    pub(super) fn begin(received: SystemTime, parent: Option<TraceParent>) -> Self {
        Self {
            ids: Ids::new(parent),
            received,
            checked: None,
            enqueued: None,
        }
    }

    /// Records the end of validation.
    pub fn checked(&mut self) {
        self.checked = Some(SystemTime::now());
    }

    /// Records that the chain has accepted the envelope.
    pub fn enqueued(&mut self) {
        self.enqueued = Some(SystemTime::now());
    }

    pub(super) fn ids(&self) -> &Ids {
        &self.ids
    }

    /// The spans of an envelope that was refused or lost.
    pub(super) fn failed(&self, channel: &str, reason: &str, now: SystemTime) -> Vec<Span> {
        let mut spans = self.intake_spans(channel, now);
        if let Some(root) = spans.first_mut() {
            root.error = Some(reason.to_owned());
        }
        spans
    }

    /// Returns the spans of an envelope in block `number`. `written` is `None` if the block was evicted.
    pub(super) fn spans(
        &self,
        channel: &str,
        number: BlockNumber,
        written: Option<Period>,
        now: SystemTime,
    ) -> Vec<Span> {
        let mut spans = self.intake_spans(channel, now);
        if let (Some(enqueued), Some(written)) = (self.enqueued, written) {
            let consensus = Period {
                begin: enqueued.min(written.begin),
                end: written.begin,
            };
            spans.push(self.ids.child("consensus", consensus, channel));
            spans.push(self.ids.child("write", written, channel));
        }
        for span in &mut spans {
            let is_block_span = matches!(span.name, "broadcast" | "consensus" | "write");
            if is_block_span {
                span.attributes
                    .push(("ordain.block", Attribute::Number(number.0)));
            }
        }
        spans
    }

    /// Returns the root span, followed by the spans for the steps before the chain accepts the envelope.
    fn intake_spans(&self, channel: &str, now: SystemTime) -> Vec<Span> {
        let whole = Period {
            begin: self.received,
            end: now,
        };
        let mut spans = vec![self.ids.root("broadcast", whole, channel)];
        let checked = self.checked.unwrap_or(now);
        let checks = Period {
            begin: self.received,
            end: checked,
        };
        spans.push(self.ids.child("validate", checks, channel));
        if let Some(enqueued) = self.enqueued {
            let order = Period {
                begin: checked,
                end: enqueued,
            };
            spans.push(self.ids.child("order", order, channel));
        }
        spans
    }
}

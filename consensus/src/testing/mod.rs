//! Test helpers: named envelopes, test vector files and log capture.

use std::fmt::{Debug, Write};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use prost::Message;
use protos::wire::common;
use protos::{ConfigSeq, Envelope};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use crate::chain::{Submission, SubmissionKind};
use crate::saving::{Saver, Unordered};
use crate::wal::{LogWrite, Save, SavedEnvelope, SavedEnvelopes};

pub(crate) mod chains;
pub(crate) mod spawn;

/// Reads a file from the ECDSA test vectors.
pub(crate) fn vector(path: &str) -> Bytes {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/vectors/ecdsa");
    let path = std::path::Path::new(root).join(path);
    Bytes::from(std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display())))
}

/// Returns an envelope that contains `name`. Its size is `bytes`, or the length of the name if that is greater.
pub(crate) fn envelope(name: &str, bytes: usize) -> Envelope {
    let wire = common::Envelope {
        payload: vec![0; bytes.saturating_sub(name.len())].into(),
        signature: Bytes::copy_from_slice(name.as_bytes()),
    };
    Envelope::from_received(wire.encode_to_vec().into()).unwrap()
}

/// Returns the name stored in a block entry.
pub(crate) fn name(entry: &Bytes) -> String {
    let wire = common::Envelope::decode(entry.clone()).unwrap();
    String::from_utf8(wire.signature.to_vec()).unwrap()
}

pub(crate) fn normal(name: &str, bytes: usize, config_seq: u64) -> Submission {
    Submission {
        envelope: envelope(name, bytes),
        kind: SubmissionKind::Normal,
        config_seq: ConfigSeq(config_seq),
        needs_save: false,
    }
}

/// Returns the submission as from a client at level `accepted`.
pub(crate) fn accepted(submission: Submission) -> Submission {
    Submission {
        needs_save: true,
        ..submission
    }
}

/// Brings `log` up to date with `core`, as a save that is synced immediately.
pub(crate) fn save(saver: &mut Saver, core: &impl Unordered, log: &mut SavedEnvelopes) {
    if let Some(write) = saver.save(core) {
        log.apply(&write);
        saver.written();
    }
}

/// Returns the write with which a chain saves one submission at the genesis block.
pub(crate) fn saving(submission: &Submission) -> LogWrite {
    let saved = SavedEnvelopes {
        envelopes: vec![SavedEnvelope::new(1, submission).cloned()],
        ..SavedEnvelopes::default()
    };
    LogWrite {
        save: Some(Box::new(Save::replacing(saved))),
        ..LogWrite::default()
    }
}

/// Returns an idempotent submission whose nonce is `name`.
pub(crate) fn copy(name: &str, absent_below: u64) -> Submission {
    let signature = Bytes::copy_from_slice(name.as_bytes());
    let signer = common::SignatureHeader {
        creator: "client".into(),
        nonce: signature.clone(),
    };
    let header = Some(common::Header {
        channel_header: Bytes::from_static(b"\x08\x03"),
        signature_header: signer.encode_to_vec().into(),
    });
    let payload = common::Payload {
        header,
        data: Bytes::new(),
    }
    .encode_to_vec()
    .into();
    let envelope =
        Envelope::from_received(common::Envelope { payload, signature }.encode_to_vec().into()).unwrap();
    Submission {
        envelope: envelope.into_idempotent(protos::Height(absent_below)),
        ..normal(name, 0, 0)
    }
}

pub(crate) fn config(name: &str, config_seq: u64) -> Submission {
    Submission {
        kind: SubmissionKind::Config,
        ..normal(name, name.len(), config_seq)
    }
}

/// Runs `log` and returns the target of each logged event, with its level, message and fields in console format.
pub(crate) fn logged(log: impl FnOnce()) -> Vec<(&'static str, String)> {
    let page = Page::default();
    tracing::subscriber::with_default(page.clone(), log);
    std::mem::take(&mut *page.0.lock().unwrap())
}

#[derive(Clone, Default)]
struct Page(Arc<Mutex<Vec<(&'static str, String)>>>);

impl Subscriber for Page {
    /// Like the console, enables only events and not `enabled!` hints.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = Text::default();
        event.record(&mut text);
        let metadata = event.metadata();
        let line = format!("{} {}{}", metadata.level(), text.message, text.fields);
        self.0.lock().unwrap().push((metadata.target(), line));
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.message = format!("{value:?}");
        } else {
            write!(self.fields, " {}={value:?}", field.name()).unwrap();
        }
    }
}

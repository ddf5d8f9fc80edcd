//! Compares the calls and messages that scenarios have exercised with those in the `.proto` files.

use std::collections::BTreeSet;
use std::fs;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_reflect::DescriptorPool;
use services::Message;
use services::wire::guard::{Answer, Request};
use services::wire::payments::pair_message::Kind;
use services::wire::payments::{Frame, PairMessage};

/// The variants of the protocols' messages: a name such as `asset.AssetMessage/issue`, and a field number.
static VARIANTS: LazyLock<Vec<(String, u32)>> = LazyLock::new(|| {
    let folders = ["state", "payments"].map(|name| format!("{}/../{name}/proto", env!("CARGO_MANIFEST_DIR")));
    let files = folders
        .into_iter()
        .flat_map(|folder| fs::read_dir(folder).unwrap());
    files
        .flat_map(|file| variants(&fs::read_to_string(file.unwrap().path()).unwrap()))
        .collect()
});

/// The names of the calls that succeeded, and of the messages that were sent or ordered. Clones share their content.
#[derive(Clone, Default)]
pub(super) struct Coverage(Arc<Mutex<BTreeSet<String>>>);

impl Coverage {
    pub(super) fn note(&self, name: &str) {
        self.0.lock().insert(name.to_owned());
    }

    pub(super) fn note_envelope(&self, envelope: &Bytes) {
        let message = Message::read(envelope.clone()).unwrap();
        self.note_fields(&format!("{}.", message.module), &message.data);
    }

    /// Notes the frames that the dialling agent and the accepting agent wrote to one connection.
    pub(super) fn note_connection(&self, [dialled, accepted]: &[Vec<Bytes>; 2]) {
        let decode = |frame: &Bytes| Frame::decode(frame.clone()).unwrap_or_default();
        if dialled
            .first()
            .and_then(|frame| decode(frame).hello)
            .is_some_and(|hello| hello.asks_for_guard)
        {
            for request in dialled.iter().skip(2) {
                self.note_fields("guard.Request/", request);
                self.note_fields(
                    "swaps.SwapMessage/",
                    &Request::decode(request.clone()).unwrap_or_default().swap,
                );
            }
            for answer in accepted.iter().skip(2) {
                self.note_fields(
                    "swaps.SwapMessage/",
                    &Answer::decode(answer.clone()).unwrap_or_default().swap,
                );
            }
            return;
        }
        for message in dialled
            .iter()
            .chain(accepted)
            .flat_map(|frame| decode(frame).messages)
        {
            self.note_pair_message(&message);
        }
    }

    fn note_pair_message(&self, message: &PairMessage) {
        self.note_fields("payments.PairMessage/", &message.encode_to_vec());
        match &message.kind {
            None => self.note_fields("swaps.SwapMessage/", &message.sub),
            Some(Kind::Propose(propose)) => {
                for request in &propose.changes {
                    self.note_fields("payments.Request/", &request.encode_to_vec());
                }
            }
            Some(_) => {}
        }
    }

    fn note_fields(&self, prefix: &str, mut message: &[u8]) {
        while let Ok((field, kind)) = decode_key(&mut message)
            && skip_field(kind, field, &mut message, DecodeContext::default()).is_ok()
        {
            if let Some((name, _)) = VARIANTS
                .iter()
                .find(|(name, number)| *number == field && name.starts_with(prefix))
            {
                self.note(name);
            }
        }
    }

    pub(super) fn missing(&self) -> BTreeSet<String> {
        let mut all: BTreeSet<_> = VARIANTS.iter().map(|(name, _)| name.clone()).collect();
        for service in DescriptorPool::decode(crate::api::DESCRIPTORS)
            .unwrap()
            .services()
        {
            all.extend(
                service
                    .methods()
                    .map(|method| format!("{}/{}", service.name(), method.name())),
            );
        }
        &all - &self.0.lock()
    }
}

/// Lists the `oneof` fields of the messages and requests in a `.proto` file.
fn variants(proto: &str) -> Vec<(String, u32)> {
    let (mut package, mut message, mut is_variant, mut found) = ("", "", false, Vec::new());
    for line in proto.lines() {
        match line.trim_end_matches(';').split_whitespace().collect::<Vec<_>>()[..] {
            ["package", name] => package = name.trim_start_matches("ordain."),
            // These continue the `oneof` of `RelayMessage` and `AssetMessage`.
            ["message", name, "{"] => {
                (message, is_variant) = (name, ["CommitMessage", "BatchMessage"].contains(&name));
            }
            ["oneof", ..] => is_variant = message.ends_with("Message") || message == "Request",
            ["}"] => is_variant = false,
            [_, field, "=", number] if is_variant => {
                found.push((format!("{package}.{message}/{field}"), number.parse().unwrap()));
            }
            _ => {}
        }
    }
    found
}

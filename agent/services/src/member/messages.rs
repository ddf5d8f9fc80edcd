//! Messages and records of custom modules, as raw bytes.

use bytes::{Buf, BufMut};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, skip_field};
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use super::Member;
use super::orders::RESULT_TIMEOUT;
use state::fold::state::{Record, after_prefix};
use state::fold::{Code, Source as _, record_key};
use state::modules::{Rules, setup};
use state::store::{Store, StoreError, View};
use state::wire::setup::Setup;

/// Maximum size of an application's message. The resulting envelope is within the size that every channel with agents
/// must accept.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum number of pending application messages. They are held in memory and on disk, and are resent repeatedly.
const OPEN_MAX: usize = 1000;
/// Envelope overhead, allowing for a long certificate.
const ENVELOPE_BYTES: usize = 4 << 10;
/// Prefix of the submission keys of application messages.
const KEYS: &[u8] = b"application/";

/// An error that prevented a message from receiving a result code. After [`Open`](Self::Open) or
/// [`Store`](Self::Store), the message may still be ordered; after any other error it will not be.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// A raw message to a built-in module would act for the organisation while bypassing the agent's checks and limits.
    #[error(
        "`{0}` is a built-in module and does not accept raw messages; use the agent's dedicated API for this module"
    )]
    BuiltIn(String),
    #[error("the channel's setup has no module `{0}`; `ordain-agent setup show` lists its modules")]
    NotInSetup(String),
    #[error(
        "this binary does not include the version of `{0}` that the channel's setup requires; install a \
         binary that includes that version"
    )]
    NotInProgram(String),
    #[error("message size of {bytes} bytes exceeds the channel's limit of {max} bytes")]
    TooLarge { bytes: usize, max: usize },
    #[error(
        "{OPEN_MAX} application messages are already pending; wait for their results, then send the message again"
    )]
    TooMany,
    #[error("no orderer accepted the message, so the agent cancelled it; try again later")]
    TakenBack,
    #[error(
        "the message is not in a block yet, and the agent is still retrying; it may still take effect, so check \
         the module's records before you repeat it"
    )]
    Open,
    #[error("the payment channel is not being watched; start watching it first")]
    NotWatched,
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Member {
    /// Submits a message to a custom module on behalf of this member's organisation, and returns the result code once
    /// the message has been applied to the state. The message is persisted before it is sent. If an identical message
    /// is already pending, this call waits for that message instead.
    pub async fn submit_message(&self, module: &str, data: &[u8]) -> Result<Code, MessageError> {
        check_module(&self.0.rules, &self.next_setup()?, module)?;
        self.submit_bounded(module, data).await
    }

    /// Submits a message, enforcing the limits for applications.
    pub(super) async fn submit_bounded(&self, module: &str, data: &[u8]) -> Result<Code, MessageError> {
        let (bytes, max) = (data.len(), self.message_bytes_max());
        if bytes > max {
            return Err(MessageError::TooLarge { bytes, max });
        }
        let submitter = &self.0.submitter;
        let hash = Sha256::digest(data);
        let key = [KEYS, module.as_bytes(), b"/", &hash[..]].concat();
        let open = submitter.open().into_iter();
        let others = open.filter(|open| open.key.starts_with(KEYS) && open.key != key);
        if others.count() >= OPEN_MAX {
            return Err(MessageError::TooMany);
        }
        match timeout(RESULT_TIMEOUT, submitter.submit(&key, module, &Encoded(data))).await {
            Ok(code) => Ok(code?),
            Err(_) if submitter.take_back(&key).await => Err(MessageError::TakenBack),
            Err(_) => Err(MessageError::Open),
        }
    }

    /// Returns the size limit. A message that the orderers reject for its size would be resent forever.
    pub(super) fn message_bytes_max(&self) -> usize {
        MESSAGE_BYTES_MAX.min(self.orderable_bytes_max())
    }

    /// Returns the size of the largest message that the orderers accept.
    pub(super) fn orderable_bytes_max(&self) -> usize {
        let position = self.0.replica.position();
        let envelope = position.borrow().config.orderer().batch_size.absolute_max_bytes;
        (envelope as usize).saturating_sub(ENVELOPE_BYTES)
    }

    /// Returns whether a module with this name is active for the next block, or was active earlier and left records.
    pub fn has_module(&self, module: &str) -> Result<bool, StoreError> {
        let is_listed = self
            .next_setup()?
            .modules
            .iter()
            .any(|listed| listed.name == module);
        Ok(is_listed || self.module_records(module, b"", b"")?.read()?.is_some())
    }

    fn next_setup(&self) -> Result<Setup, StoreError> {
        let next = self.0.replica.position().borrow().height;
        self.0.replica.read(|state| setup::for_block(state, next))
    }

    /// Returns an encoded record of any module.
    pub fn module_record(&self, module: &str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.state.get(&record_key(module, key))
    }

    /// Returns a snapshot of any module's records whose keys start with `prefix` and are at least `first`.
    pub fn module_records(
        &self,
        module: &str,
        prefix: &[u8],
        first: &[u8],
    ) -> Result<ModuleRecords, StoreError> {
        Ok(ModuleRecords {
            view: self.0.state.view()?,
            store: self.0.state.clone(),
            area: record_key(module, b"").len(),
            next: record_key(module, prefix.max(first)),
            end: after_prefix(&record_key(module, prefix)),
        })
    }
}

/// A module's records as of one block, in key order.
pub struct ModuleRecords {
    view: View,
    store: Store,
    /// Length of the prefix before the module's own keys.
    area: usize,
    next: Vec<u8>,
    end: Vec<u8>,
}

impl ModuleRecords {
    fn read(&mut self) -> Result<Option<Record>, StoreError> {
        let found = self.view.scan(&self.next, &self.end, 1);
        let Some((key, value)) = found.map_err(|error| self.store.error(error.to_string()))?.pop() else {
            return Ok(None);
        };
        self.next = [&key[..], &[0]].concat();
        Ok(Some((key[self.area..].to_vec(), value)))
    }
}

impl Iterator for ModuleRecords {
    type Item = Result<Record, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}

/// Checks that `module` is a custom module of this binary. Rejects apps, other setup entries, and names that the fold
/// would interpret as a different module.
fn check_module(rules: &Rules, setup: &Setup, module: &str) -> Result<(), MessageError> {
    let named = |setup: &Setup| {
        let found = setup.modules.iter().find(|listed| listed.name == module);
        found.map(|listed| listed.version)
    };
    if Rules::default().find(module, 1).is_some() || named(&setup::defaults()).is_some() {
        return Err(MessageError::BuiltIn(module.to_owned()));
    }
    let version = named(setup).ok_or_else(|| MessageError::NotInSetup(module.to_owned()))?;
    let found = rules.find(module, version).map(drop);
    found.ok_or_else(|| MessageError::NotInProgram(module.to_owned()))
}

/// Wraps encoded bytes for the submitter, which expects a message.
pub(super) struct Encoded<'a>(pub(super) &'a [u8]);

impl prost::Message for Encoded<'_> {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        buf.put_slice(self.0);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        skip_field(wire_type, tag, buf, ctx)
    }

    fn encoded_len(&self) -> usize {
        self.0.len()
    }

    fn clear(&mut self) {
        self.0 = &[];
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::wire::setup::Module as Listed;
    use state::{BlockCtx, Message, Module, StateTx};

    struct Named(&'static str);

    impl Module for Named {
        fn name(&self) -> &'static str {
            self.0
        }

        fn apply(&self, _: &mut StateTx<'_>, _: &Message, _: &BlockCtx<'_>) -> Code {
            Code::Ok
        }
    }

    #[test]
    fn only_custom_modules_in_the_setup_accept_messages() {
        let rules = ["notes", "unlisted", "old", "asset"].map(Named).into_iter();
        let rules = rules.fold(Rules::default(), Rules::with);
        let mut setup = setup::defaults();
        let listed = [
            ("notes", 1),
            ("old", 2),
            ("settlement/chess", 1),
            ("swap_channel", 1),
        ];
        setup.modules.extend(listed.map(|(name, version)| Listed {
            name: name.to_owned(),
            version,
        }));
        let check = |module: &str| check_module(&rules, &setup, module);
        check("notes").unwrap();
        for module in [
            "setup",
            "clock",
            "asset",
            "settlement",
            "resolution",
            "relay",
            "swap_channel",
        ] {
            assert!(matches!(check(module), Err(MessageError::BuiltIn(_))), "{module}");
        }
        for module in ["", "unlisted", "Asset", &format!("asset {}", "00".repeat(32))] {
            assert!(
                matches!(check(module), Err(MessageError::NotInSetup(_))),
                "{module}"
            );
        }
        for module in ["old", "settlement/chess"] {
            assert!(
                matches!(check(module), Err(MessageError::NotInProgram(_))),
                "{module}"
            );
        }
    }
}

//! Messages and records of an application's own modules, as bytes.

use bytes::{Buf, BufMut};
use prost::DecodeError;
use prost::encoding::{DecodeContext, WireType, skip_field};
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use super::Member;
use super::orders::ANSWER_TIME_MAX;
use state::fold::state::{Record, after_prefix};
use state::fold::{Code, Source as _, record_key};
use state::modules::{Rules, setup};
use state::store::{Store, StoreError, View};
use state::wire::setup::Setup;

/// Size of the largest message of an application. Its envelope is within what every channel of agents has to take.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Messages of applications that may be in no block yet: they lie in memory and on disk, and are sent again and again.
const OPEN_MAX: usize = 1000;
/// What an envelope needs beside the message, with a long certificate.
const ENVELOPE_BYTES: usize = 4 << 10;
/// Beginning of the keys under which they are submitted.
const KEYS: &[u8] = b"application/";

/// Why a message has no code. Only after [`Open`](Self::Open) and [`Store`](Self::Store) can it still come into a block.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// Such a message would speak for the organisation, past the agent's checks and limits.
    #[error("`{0}` comes with the agent, and takes no messages this way; use the agent's calls for it")]
    BuiltIn(String),
    #[error("the channel's setup has no module `{0}`; `ordain-agent setup show` lists its modules")]
    NotInSetup(String),
    #[error(
        "this program lacks the version of `{0}` that the channel's setup names; install one that has it"
    )]
    NotInProgram(String),
    #[error("the message has {bytes} bytes, and at most {max} are possible on this channel")]
    TooLarge { bytes: usize, max: usize },
    #[error(
        "{OPEN_MAX} messages of applications are in no block yet; wait for their codes, and send it again"
    )]
    TooMany,
    #[error("no orderer has taken it, and the agent has taken it back; try again later")]
    TakenBack,
    #[error(
        "it is in no block yet, and the agent goes on sending it; send the same message again to wait for its code"
    )]
    Open,
    #[error("no such payment channel is watched; start watching it first")]
    NotWatched,
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl Member {
    /// Has a message for a module of the application's own ordered, in the name of this member's organisation, and returns its code.
    /// The state has its effects by then. It is on disk before it is sent; the same message again joins one that is in no block yet.
    pub async fn submit_message(&self, module: &str, data: &[u8]) -> Result<Code, MessageError> {
        check_module(&self.0.rules, &self.next_setup()?, module)?;
        self.submit_bounded(module, data).await
    }

    /// Within the limits for applications.
    pub(super) async fn submit_bounded(&self, module: &str, data: &[u8]) -> Result<Code, MessageError> {
        let (bytes, max) = (data.len(), self.message_bytes_max());
        if bytes > max {
            return Err(MessageError::TooLarge { bytes, max });
        }
        let submitter = &self.0.submitter;
        let hash = Sha256::digest(data);
        let key = [KEYS, module.as_bytes(), b"/", &hash[..]].concat();
        let open = submitter.open().into_iter();
        let others = open.filter(|(open, _)| open.starts_with(KEYS) && *open != key);
        if others.count() >= OPEN_MAX {
            return Err(MessageError::TooMany);
        }
        match timeout(ANSWER_TIME_MAX, submitter.submit(&key, module, &Encoded(data))).await {
            Ok(code) => Ok(code?),
            Err(_) if submitter.take_back(&key).await => Err(MessageError::TakenBack),
            Err(_) => Err(MessageError::Open),
        }
    }

    /// What the orderers refuse for its size would be sent for ever.
    fn message_bytes_max(&self) -> usize {
        let position = self.0.replica.position();
        let envelope = position.borrow().config.orderer().batch_size.absolute_max_bytes;
        MESSAGE_BYTES_MAX.min((envelope as usize).saturating_sub(ENVELOPE_BYTES))
    }

    /// Whether the next block goes by a module of this name, or an earlier one has and left records.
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

    /// A record of any module, encoded.
    pub fn module_record(&self, module: &str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.state.get(&record_key(module, key))
    }

    /// The state of any module as it is now, for its records whose keys begin with `prefix` and are `first` or higher.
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

/// Records of a module as one block has left them, in the order of their keys.
pub struct ModuleRecords {
    view: View,
    store: Store,
    /// Length of what stands before the module's own keys.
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

/// Only a module that the program has added passes: no app or other entry of the setup, and no name that the fold reads as another one.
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

/// Bytes for the submitter, which takes messages.
struct Encoded<'a>(&'a [u8]);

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
    fn only_a_module_that_the_program_has_added_and_the_setup_names_takes_messages() {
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

//! The fold: a deterministic function that applies blocks to the state.
//!
//! ```text
//! block ──> messages in order ──> modules: result codes, writes ──> clock ──> due entries ──> Folded
//! ```
//!
//! This module does not access a clock, a disk or the network. The caller provides the state as a [`Source`] and stores
//! the result in one atomic write. Source: `docs/spec/services.md` §1 and §7.

mod batch;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use sha2::{Digest as _, Sha256};

use crate::account::{ChannelTag, Claim};
use crate::interface::state::{MessageEffects, due_until, module_of, read_due, scan};
use crate::modules::batch::order_in as batch_in;
use crate::modules::{Clock, Rules, RulesVersion, asset, clock, rejections, setup};
use crate::wire::clock::Digest;
use crate::wire::setup::Setup;

pub(crate) use crate::interface::try_sign;
pub use crate::interface::{BlockCtx, Code, Event, Message, Module, beats, sign};
pub use crate::interface::{Source, SourceError, StateTx, Writes, key, record_key, state};

/// Maximum number of due entries that run at the end of one block. The rest run in later blocks.
const DUE_MAX: usize = 1000;

/// A parsed block, the input of the fold.
#[derive(Debug)]
pub struct BlockIn {
    pub number: u64,
    /// The messages with their positions in the block. Other envelopes are omitted.
    pub messages: Vec<(usize, Message)>,
    /// The signatures that have already been verified.
    checked: Arc<Verdicts>,
}

/// Verification results of account signatures.
type Verdicts = BTreeMap<Claim, bool>;

/// The result of applying a block.
#[derive(Debug, Default)]
pub struct Folded {
    /// Must be stored atomically.
    pub writes: Writes,
    /// The result code of each message, with its position in the block.
    pub codes: Vec<(usize, Code)>,
    /// The events in order, each with the position of its message, or `None` if it was emitted at the end of the block.
    pub events: Vec<(Option<usize>, Event)>,
    /// The new beat, if the block advanced the clock.
    pub new_beat: Option<u64>,
}

/// Why a block cannot be applied. None of its changes were stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FoldError {
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The channel has switched to rules that this program does not support.
    #[error(
        "from block {block} onwards, the channel uses version {version} of the rules for `{module}`, which \
         this agent does not support; install a newer version to resume from this block"
    )]
    NoRules {
        module: String,
        version: u32,
        block: u64,
    },
}

/// The fold of one channel.
#[derive(Clone)]
pub struct Fold {
    channel: ChannelTag,
    rules: Rules,
}

/// The block that is being applied.
struct Run<'a> {
    source: &'a dyn Source,
    fault: RefCell<Option<SourceError>>,
    folded: Folded,
}

/// Gets each message with its result, and the block's writes so far.
type Observer<'a> = dyn FnMut(&Message, Code, &Writes) + 'a;

/// The modules of a setup, by name.
type Modules = BTreeMap<&'static str, Arc<dyn Module>>;

impl Fold {
    /// Creates the fold for the channel with this tag.
    pub fn new(channel: ChannelTag, rules: Rules) -> Self {
        Self { channel, rules }
    }

    pub fn channel(&self) -> &ChannelTag {
        &self.channel
    }

    /// Parses the entries of a block.
    pub fn read(number: u64, entries: impl IntoIterator<Item = Bytes>) -> BlockIn {
        let entries = entries.into_iter().enumerate();
        let messages = entries.filter_map(|(tx_index, entry)| Some((tx_index, Message::read(entry)?)));
        BlockIn {
            number,
            messages: messages.collect(),
            checked: Arc::default(),
        }
    }

    /// Verifies the signatures of upcoming blocks in one batch, which is faster. Covers only signatures whose keys can
    /// be determined from the current state. [`fold`](Self::fold) verifies the rest.
    pub fn check<'a>(&self, source: &dyn Source, blocks: impl IntoIterator<Item = &'a mut BlockIn>) {
        // A disk error is ignored here, because the fold will encounter and report it too.
        let (none, fault) = (Writes::new(), RefCell::default());
        let setup = setup::current(&StateTx::new(source, &none, &fault, setup::NAME));
        let Ok(modules) = self.modules(&setup, 0) else {
            return;
        };
        let mut blocks: Vec<_> = blocks.into_iter().collect();
        let mut claims = Vec::new();
        for (_, message) in blocks.iter_mut().flat_map(|block| &mut block.messages) {
            if let Some(module) = modules.get(message.module.as_str()) {
                let state = StateTx::new(source, &none, &fault, module.name());
                let found = claims_of(&**module, &state, message, &self.channel);
                message.is_checked = !found.is_empty();
                claims.extend(found);
            }
        }
        let checked = Arc::new(verify_claims(claims));
        for block in blocks {
            block.checked = Arc::clone(&checked);
        }
    }

    /// Applies the next block, using the config that was active before it.
    pub fn fold(&self, source: &dyn Source, block: &BlockIn, config: &Bundle) -> Result<Folded, FoldError> {
        self.fold_observed(source, block, config, &mut |_, _, _| {})
    }

    /// Like [`fold`](Self::fold). Calls `observe` after each message, and after each item of a batch.
    pub(crate) fn fold_observed(
        &self,
        source: &dyn Source,
        block: &BlockIn,
        config: &Bundle,
        observe: &mut Observer<'_>,
    ) -> Result<Folded, FoldError> {
        let mut run = Run {
            source,
            fault: RefCell::default(),
            folded: Folded::default(),
        };
        let setup = run.step("setup", |state| setup::in_force(state, block.number))?;
        let modules = self.modules(&setup, block.number)?;
        let checked = run.check_signatures(&self.channel, &modules, block)?;
        let beat = run.step("clock", |state| clock::beat(state))?;
        let ctx = BlockCtx {
            number: block.number,
            beat,
            channel: self.channel,
            setup: &setup,
            rules: RulesVersion::of(&setup),
            config,
            checked: [&*block.checked, &checked],
            types: self.rules.types(),
        };
        for (tx_index, message) in &block.messages {
            match (ctx.rules, message.channel) {
                // The first release does not recognise this as a message.
                (RulesVersion::V1, Some(_)) => continue,
                (RulesVersion::V1, None) => {}
                (_, channel) if channel == Some(self.channel) => {}
                _ => message.forget_organisation(),
            }
            let batch = batch_in(&message.module, &message.data).filter(|_| ctx.rules >= RulesVersion::V4);
            let code = match (batch, modules.get(message.module.as_str())) {
                (Some(batch), _) => run.apply_batch(&modules, (*tx_index, message), &batch, &ctx, observe)?,
                (None, Some(module)) => run.apply(&**module, *tx_index, message, &ctx)?,
                (None, None) => Code::Unknown,
            };
            run.folded.codes.push((*tx_index, code));
            if code != Code::Ok && ctx.rules >= RulesVersion::V3 {
                run.guarded(asset::NAME, |state| rejections::make_final(state, message, &ctx))?;
            }
            observe(message, code, &run.folded.writes);
        }
        for module in modules.values() {
            run.guarded(module.name(), |state| module.end_of_block(state, &ctx))?;
        }
        if run.step("clock", |state| Clock::advance(state, &ctx))? {
            run.folded.new_beat = Some(beat + 1);
        }
        let beat = run.folded.new_beat.unwrap_or(beat);
        run.run_due(beat, &modules, &ctx)?;
        Ok(run.folded)
    }

    /// Returns the modules of a setup by name, always including `setup`.
    fn modules(&self, setup: &Setup, block: u64) -> Result<Modules, FoldError> {
        let listed = setup
            .modules
            .iter()
            .filter(|listed| !setup::is_amount(setup, listed));
        let listed = listed.map(|module| (module.name.as_str(), module.version));
        let named = || std::iter::once((setup::NAME, 1)).chain(listed.clone());
        if let Some((module, version)) = named().find(|(name, version)| !self.rules.has(name, *version)) {
            return Err(FoldError::NoRules {
                module: module.to_owned(),
                version,
                block,
            });
        }
        let found = named().filter_map(|(name, version)| self.rules.find(name, version));
        Ok(found.map(|module| (module.name(), Arc::clone(module))).collect())
    }

    /// Returns an error if this binary does not support the rules that a setup requires. The error includes the first
    /// block that needs those rules, so that the problem can be reported in advance.
    pub fn missing(&self, setup: &Setup) -> Option<FoldError> {
        self.modules(setup, setup.from_block).err()
    }
}

impl Run<'_> {
    fn step<T>(&mut self, module: &str, act: impl FnOnce(&mut StateTx<'_>) -> T) -> Result<T, FoldError> {
        let mut state = StateTx::new(self.source, &self.folded.writes, &self.fault, module);
        let result = act(&mut state);
        let done = state.done();
        self.check_store()?;
        self.record_effects(None, done);
        Ok(result)
    }

    /// Runs `act` and keeps its changes, unless it panics.
    fn guarded(&mut self, module: &str, act: impl FnOnce(&mut StateTx<'_>)) -> Result<(), FoldError> {
        let mut state = StateTx::new(self.source, &self.folded.writes, &self.fault, module);
        let acted = catch_unwind(AssertUnwindSafe(|| act(&mut state)));
        let done = state.done();
        self.check_store()?;
        match acted {
            Ok(()) => self.record_effects(None, done),
            Err(_) => self.emit_failure(None, module),
        }
        Ok(())
    }

    fn apply(
        &mut self,
        module: &dyn Module,
        tx_index: usize,
        message: &Message,
        block: &BlockCtx<'_>,
    ) -> Result<Code, FoldError> {
        let mut state = StateTx::new(self.source, &self.folded.writes, &self.fault, module.name());
        let result = catch_unwind(AssertUnwindSafe(|| module.apply(&mut state, message, block)));
        let done = state.done();
        self.check_store()?;
        let code = result.unwrap_or(Code::Panic);
        match code {
            Code::Ok => self.record_effects(Some(tx_index), done),
            Code::Panic => self.emit_failure(Some(tx_index), module.name()),
            _ => {}
        }
        Ok(code)
    }

    /// Runs the entries that are due by `beat`.
    fn run_due(&mut self, beat: u64, modules: &Modules, block: &BlockCtx<'_>) -> Result<(), FoldError> {
        let (from, to) = due_until(beat);
        let due = scan(self.source, &[&self.folded.writes], (&from, &to), DUE_MAX)?;
        for (entry, _) in due {
            let Some((beat, name, key)) = read_due(&entry) else {
                continue;
            };
            self.folded.writes.insert(entry.clone(), None);
            if let Some(module) = modules.get(name) {
                let block = BlockCtx { beat, ..*block };
                self.guarded(name, |state| module.due(state, key, &block))?;
            }
        }
        Ok(())
    }

    fn record_effects(&mut self, tx_index: Option<usize>, done: MessageEffects) {
        self.folded.writes.extend(done.writes);
        let events = done.events.into_iter().map(|event| (tx_index, event));
        self.folded.events.extend(events);
    }

    fn emit_failure(&mut self, tx_index: Option<usize>, module: &str) {
        let event = Event {
            module: module.to_owned(),
            kind: "HookFailed".to_owned(),
            data: Bytes::new(),
        };
        self.folded.events.push((tx_index, event));
    }

    fn check_store(&self) -> Result<(), FoldError> {
        self.fault.take().map_or(Ok(()), |error| Err(error.into()))
    }

    /// Verifies the block's remaining account signatures.
    fn check_signatures(
        &self,
        channel: &ChannelTag,
        modules: &Modules,
        block: &BlockIn,
    ) -> Result<Verdicts, FoldError> {
        let mut claims = Vec::new();
        for (_, message) in block.messages.iter().filter(|(_, message)| !message.is_checked) {
            if let Some(module) = modules.get(message.module.as_str()) {
                let state = StateTx::new(self.source, &self.folded.writes, &self.fault, module.name());
                claims.extend(claims_of(&**module, &state, message, channel));
            }
        }
        self.check_store()?;
        Ok(verify_claims(claims))
    }
}

/// Returns the signatures that a message will need. The list is empty if its module panics.
fn claims_of(
    module: &dyn Module,
    state: &StateTx<'_>,
    message: &Message,
    channel: &ChannelTag,
) -> Vec<Claim> {
    let claimed = catch_unwind(AssertUnwindSafe(|| module.claims(state, message, channel)));
    claimed.unwrap_or_default()
}

fn verify_claims(mut claims: Vec<Claim>) -> Verdicts {
    // Group the claims by account, which makes verification cheaper.
    claims.sort_unstable();
    claims.dedup();
    let verdicts = Claim::verify_each(&claims);
    claims.into_iter().zip(verdicts).collect()
}

/// Computes the module digests after a block. Each covers all writes of its module since the first block.
pub fn digests(before: &[Digest], number: u64, writes: &Writes) -> Vec<Digest> {
    let mut changed: BTreeMap<&str, Sha256> = BTreeMap::new();
    for (key, value) in writes {
        let Some(module) = module_of(key) else {
            continue;
        };
        let hash = changed.entry(module).or_insert_with(|| {
            let old = before.iter().find(|digest| digest.module == module);
            let old = old.map_or_else(Bytes::new, |digest| digest.digest.clone());
            Sha256::new().chain_update(old).chain_update(number.to_be_bytes())
        });
        for part in [Some(key), value.as_ref()] {
            let length = part.map_or(u64::MAX, |part| part.len() as u64);
            hash.update(length.to_be_bytes());
            hash.update(part.map_or(&[][..], |part| &part[..]));
        }
    }
    let mut digests: BTreeMap<_, _> = before
        .iter()
        .map(|digest| (digest.module.clone(), digest.digest.clone()))
        .collect();
    for (module, hash) in changed {
        let digest = Bytes::copy_from_slice(&hash.finalize());
        digests.insert(module.to_owned(), digest);
    }
    let digests = digests.into_iter();
    digests
        .map(|(module, digest)| Digest { module, digest })
        .collect()
}

//! From blocks to state: a function that every agent computes alike.
//!
//! ```text
//! block ──> messages in order ──> modules: a code each, writes ──> clock ──> due entries ──> Folded
//! ```
//!
//! Nothing here reads a clock, a disk or a network. Whoever drives it reads the state from a [`Source`] and keeps what comes
//! back as one write. Source: `docs/spec/services.md` §1 and §7.

mod message;
mod module;
pub mod state;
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
use crate::modules::{Clock, Rules, RulesVersion, asset, clock, rejections, setup};
use crate::wire::clock::Digest;
use crate::wire::setup::Setup;

pub(crate) use message::try_sign;
pub use message::{Message, sign};
pub use module::{BlockCtx, Code, Module, beats};
use state::{MessageEffects, due_until, module_of, read_due, scan};
pub use state::{Source, SourceError, StateTx, Writes, key, record_key};

/// Due entries that run at the end of one block; the rest follow in the next ones.
const DUE_MAX: usize = 1000;

/// Something that a module tells whoever follows the channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub module: String,
    /// Name of the message in `data`, in the module's package.
    pub kind: String,
    /// Encoded.
    pub data: Bytes,
}

/// A block as the fold needs it.
#[derive(Debug)]
pub struct BlockIn {
    pub number: u64,
    /// The messages in it, by their place in the block. Other envelopes are left out.
    pub messages: Vec<(usize, Message)>,
    /// What is known of their signatures.
    checked: Arc<Verdicts>,
}

/// Signatures by accounts, and whether they are good.
type Verdicts = BTreeMap<Claim, bool>;

/// What a block comes to.
#[derive(Debug, Default)]
pub struct Folded {
    /// To be kept as one.
    pub writes: Writes,
    /// Of each message, by its place in the block.
    pub codes: Vec<(usize, Code)>,
    /// In their order, with the place of the message that they come from; none for what came at the end of the block.
    pub events: Vec<(Option<usize>, Event)>,
    /// The beat that its end has made.
    pub new_beat: Option<u64>,
}

/// Why a block cannot be folded. Nothing of it was kept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FoldError {
    #[error(transparent)]
    Source(#[from] SourceError),
    /// The channel has moved on to rules that this program does not have.
    #[error(
        "from block {block} on the channel goes by version {version} of the rules for `{module}`, which this program does \
         not have; install a newer one, which goes on where this one has stopped"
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

/// The block under way.
struct Run<'a> {
    source: &'a dyn Source,
    fault: RefCell<Option<SourceError>>,
    folded: Folded,
}

/// Those of a setup, by name.
type Modules = BTreeMap<&'static str, Arc<dyn Module>>;

impl Fold {
    /// For the channel with this tag, by these rules.
    pub fn new(channel: ChannelTag, rules: Rules) -> Self {
        Self { channel, rules }
    }

    pub fn channel(&self) -> &ChannelTag {
        &self.channel
    }

    /// Reads a block with these entries.
    pub fn read(number: u64, entries: impl IntoIterator<Item = Bytes>) -> BlockIn {
        let entries = entries.into_iter().enumerate();
        let messages = entries.filter_map(|(place, entry)| Some((place, Message::read(entry)?)));
        BlockIn {
            number,
            messages: messages.collect(),
            checked: Arc::default(),
        }
    }

    /// Checks signatures of some blocks that come next, as far as the state before them tells by which keys: many together take
    /// less time. [`fold`](Self::fold) checks the rest.
    pub fn check<'a>(&self, source: &dyn Source, blocks: impl IntoIterator<Item = &'a mut BlockIn>) {
        // A disk that fails here fails the fold too, which tells.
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
        let checked = Arc::new(judge(claims));
        for block in blocks {
            block.checked = Arc::clone(&checked);
        }
    }

    /// Folds the next block under the config that was in force before it.
    pub fn fold(&self, source: &dyn Source, block: &BlockIn, config: &Bundle) -> Result<Folded, FoldError> {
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
        for (place, message) in &block.messages {
            match (ctx.rules, message.channel) {
                // The first release takes it for none.
                (RulesVersion::V1, Some(_)) => continue,
                (RulesVersion::V1, None) => {}
                (_, channel) if channel == Some(self.channel) => {}
                _ => message.forget_organisation(),
            }
            let code = match modules.get(message.module.as_str()) {
                Some(module) => run.apply(&**module, *place, message, &ctx)?,
                None => Code::Unknown,
            };
            run.folded.codes.push((*place, code));
            if code != Code::Ok && ctx.rules >= RulesVersion::V3 {
                run.guarded(asset::NAME, |state| rejections::make_final(state, message, &ctx))?;
            }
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

    /// The modules of a setup by name. `setup` is always one of them.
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

    /// What of a setup this program lacks, with the first block that needs it: to be said before that block comes.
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
        self.keep(None, done);
        Ok(result)
    }

    /// Keeps what is done, unless the module fails.
    fn guarded(&mut self, module: &str, act: impl FnOnce(&mut StateTx<'_>)) -> Result<(), FoldError> {
        let mut state = StateTx::new(self.source, &self.folded.writes, &self.fault, module);
        let acted = catch_unwind(AssertUnwindSafe(|| act(&mut state)));
        let done = state.done();
        self.check_store()?;
        match acted {
            Ok(()) => self.keep(None, done),
            Err(_) => self.tell_failure(None, module),
        }
        Ok(())
    }

    fn apply(
        &mut self,
        module: &dyn Module,
        place: usize,
        message: &Message,
        block: &BlockCtx<'_>,
    ) -> Result<Code, FoldError> {
        let mut state = StateTx::new(self.source, &self.folded.writes, &self.fault, module.name());
        let judged = catch_unwind(AssertUnwindSafe(|| module.apply(&mut state, message, block)));
        let done = state.done();
        self.check_store()?;
        let code = judged.unwrap_or(Code::Panic);
        match code {
            Code::Ok => self.keep(Some(place), done),
            Code::Panic => self.tell_failure(Some(place), module.name()),
            _ => {}
        }
        Ok(code)
    }

    /// Runs what is due up to `beat`.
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

    fn keep(&mut self, place: Option<usize>, done: MessageEffects) {
        self.folded.writes.extend(done.writes);
        let events = done.events.into_iter().map(|event| (place, event));
        self.folded.events.extend(events);
    }

    fn tell_failure(&mut self, place: Option<usize>, module: &str) {
        let event = Event {
            module: module.to_owned(),
            kind: "HookFailed".to_owned(),
            data: Bytes::new(),
        };
        self.folded.events.push((place, event));
    }

    fn check_store(&self) -> Result<(), FoldError> {
        self.fault.take().map_or(Ok(()), |error| Err(error.into()))
    }

    /// Checks the accounts' signatures of a block that were not checked before.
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
        Ok(judge(claims))
    }
}

/// The signatures that a message will ask for. None if its module fails.
fn claims_of(
    module: &dyn Module,
    state: &StateTx<'_>,
    message: &Message,
    channel: &ChannelTag,
) -> Vec<Claim> {
    let claimed = catch_unwind(AssertUnwindSafe(|| module.claims(state, message, channel)));
    claimed.unwrap_or_default()
}

fn judge(mut claims: Vec<Claim>) -> Verdicts {
    // Those of one account together, which costs less.
    claims.sort_unstable();
    claims.dedup();
    let verdicts = Claim::verify_each(&claims);
    claims.into_iter().zip(verdicts).collect()
}

/// The digests of the modules after a block: each covers what its module has written since the first block.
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

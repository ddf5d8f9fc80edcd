//! Fuzzes module messages in blocks. No module may panic, and `Chain::send` checks that no funds are created or lost.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use prost::Message as _;
use protos::{SealedBlock, block_file};
use state::fold::{Fold, sign};
use state::modules::{Rules, RulesVersion, asset, relay, resolution, settlement, setup, swap_channel};
use state::testing::{Chain, ORGS, signer};
use state::wire::setup::{SetupMessage, setup_message};
use state::{BlockCtx, ChannelTag, Code, Message, Module, StateTx};

use crate::{Step, select, vectors};

/// A module message. The step's name selects the module, and its number selects the sending organisation.
const MESSAGE: u64 = 0;
/// A setup, which the administrators sign after the mutation.
const SETUP: u64 = 1;
const END_OF_BLOCK: u64 = 2;
/// The channel tag, which many messages contain.
const TAG: u64 = 3;
/// A block entry, unchanged.
const ENTRY: u64 = 4;

/// Longer chains are truncated, because each input replays all its blocks.
const SEED_STEPS_MAX: usize = 60;
const SEED_BYTES_MAX: usize = 16 << 10;

static RULES: LazyLock<Rules> = LazyLock::new(|| {
    let built_in = Rules::default();
    let names = [
        asset::NAME,
        relay::NAME,
        resolution::NAME,
        settlement::NAME,
        swap_channel::NAME,
    ];
    let modules = names.map(|name| SignedByAccounts(Arc::clone(built_in.find(name, 1).unwrap())));
    modules.into_iter().fold(built_in, Rules::with)
});

/// Treats the account signatures of a message as valid, as if the accounts had signed it after the mutation.
struct SignedByAccounts(Arc<dyn Module>);

thread_local! {
    static EMPTY: Chain = Chain::bare(RULES.clone());
}

pub fn run(steps: &[Step]) {
    let (mut chain, mut entries) = (EMPTY.with(Chain::clone), Vec::new());
    for step in steps {
        match step.kind {
            MESSAGE => {
                let (signer, rules) = (signer(select::<&str>(&ORGS, step.number)), chain.rules());
                entries.push(
                    sign(
                        &signer,
                        chain.fold.channel(),
                        rules,
                        &step.name,
                        step.data.clone(),
                    )
                    .bytes,
                );
            }
            SETUP => entries.push(signed_setup(&chain, step.data.clone())),
            END_OF_BLOCK => {
                // An agent halts at a setup whose rules it does not support.
                let next = chain.read(|state| setup::for_block(state, chain.height));
                if chain.fold.missing(&next).is_some() {
                    return;
                }
                chain.send(std::mem::take(&mut entries));
            }
            TAG => {
                if let (Ok(tag), 1) = (step.data[..].try_into(), chain.height) {
                    chain.fold = Fold::new(ChannelTag(tag), RULES.clone());
                }
            }
            _ => entries.push(step.data.clone()),
        }
    }
}

fn signed_setup(chain: &Chain, body: Bytes) -> Bytes {
    let (envelope, rules) = (chain.signed_body(body), chain.rules());
    if rules == RulesVersion::V1 {
        return envelope;
    }
    let message = Message::read(envelope).unwrap().data;
    sign(&signer("bank"), chain.fold.channel(), rules, setup::NAME, message).bytes
}

/// Builds seeds from the chains that the agent's unit tests wrote to the `FUZZ_CHAINS` directory.
pub fn seeds() -> Vec<Vec<Step>> {
    let folder =
        PathBuf::from(std::env::var_os("FUZZ_CHAINS").expect("FUZZ_CHAINS is set by tests/fuzz/run"));
    let chains = vectors::files(folder, ".blocks");
    chains.iter().map(|path| seed(path)).collect()
}

fn seed(path: &Path) -> Vec<Step> {
    let genesis = SealedBlock::from_bytes(vectors::read(path.with_file_name("genesis.block"))).unwrap();
    let (mut steps, mut rest) = (vec![Step::new(TAG, genesis.hash().to_vec())], vectors::read(path));
    let mut bytes = 0;
    while let Some(length) = block_file::number(&mut rest) {
        let block = SealedBlock::from_bytes(rest.split_to(length as usize)).unwrap();
        let entries = block.decode().unwrap().data.unwrap_or_default().data;
        let messages: Vec<_> = entries.into_iter().map(step_of).collect();
        bytes += messages.iter().map(|step| step.data.len()).sum::<usize>();
        if steps.len() + messages.len() > SEED_STEPS_MAX || bytes > SEED_BYTES_MAX {
            break;
        }
        steps.extend(messages);
        steps.push(Step::new(END_OF_BLOCK, ""));
    }
    steps
}

fn step_of(entry: Bytes) -> Step {
    let Some(message) = Message::read(entry.clone()) else {
        return Step::new(ENTRY, entry);
    };
    if message.module == setup::NAME
        && let Ok(decoded) = SetupMessage::decode(message.data.clone())
        && let Some(setup_message::Kind::Setup(signed)) = decoded.kind
    {
        return Step::new(SETUP, signed.body);
    }
    let sender = message.claimed_organisation();
    let index = ORGS.iter().position(|org| Some(*org) == sender.as_deref());
    let step = Step::new(MESSAGE, message.data).name(&message.module);
    step.number(index.unwrap_or(0) as u64)
}

impl Module for SignedByAccounts {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn has_app(&self, name: &str, version: u32) -> bool {
        self.0.has_app(name, version)
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let claims = self.0.claims(state, message, &block.channel);
        let valid: BTreeMap<_, _> = claims.into_iter().map(|claim| (claim, true)).collect();
        let checked = [&valid, &valid];
        self.0.apply(state, message, &BlockCtx { checked, ..*block })
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        self.0.due(state, key, block);
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        self.0.end_of_block(state, block);
    }
}

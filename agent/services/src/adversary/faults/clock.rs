//! Beats that start too early, and windows that end too early.

use super::{Fault, without_roles};
use crate::adversary::alarms::{ALARM, Alarms};
use state::fold::{BlockCtx, Code, Message, Module, StateTx, key};
use state::modules::{Clock, clock, setup};
use state::wire::clock::Tick;
use state::wire::setup::Setup;

pub(super) struct FaultyClock(pub(super) Fault);

impl Module for FaultyClock {
    fn name(&self) -> &'static str {
        clock::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        if self.0 == Fault::AnyCertificate {
            let setup = &without_roles(block);
            return Clock.apply(state, message, &BlockCtx { setup, ..*block });
        }
        Clock.apply(state, message, block)
    }

    /// Adds the missing ticks wherever the fault would start a beat.
    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        let tickers = setup::tickers(block.setup, block.config);
        let ticked = state.list::<Tick>(b"ticked/", usize::MAX);
        let is_ticker = |name: &[u8]| tickers.iter().any(|ticker| ticker.as_bytes() == name);
        let count = match self.0 {
            Fault::FewerTicks => 1 + ticked.iter().filter(|(name, _)| is_ticker(name)).count(),
            Fault::RemovedTick => ticked.len(),
            _ => return,
        };
        if count > tickers.len() / 2 {
            for name in tickers {
                state.write(&key(&[b"ticked/", name.as_bytes()]), &Tick::default());
            }
        }
    }
}

pub(super) struct FaultyAlarms(pub(super) Fault);

impl Module for FaultyAlarms {
    fn name(&self) -> &'static str {
        ALARM
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let (mut setup, mut beat): (Setup, _) = (block.setup.clone(), block.beat);
        match self.0 {
            Fault::ShortWindow => setup.interval_ms *= 2,
            Fault::DueEarly => beat = beat.saturating_sub(1),
            _ => {}
        }
        let block = BlockCtx {
            setup: &setup,
            beat,
            ..*block
        };
        Alarms.apply(state, message, &block)
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        Alarms.due(state, key, block);
    }
}

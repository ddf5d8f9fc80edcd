//! The `clock` module: the channel's logical time, in beats.
//!
//! Blocks are cut only when there is traffic, and senders choose their own timestamps, so windows are measured in
//! beats. The beat advances when a majority of the tickers have ticked, each after waiting one interval on its own
//! clock.
//!
//! | key | record |
//! |---|---|
//! | `beat` | the current beat, as a [`Tick`] without digests |
//! | `ticked/{organisation}` | present if the organisation has ticked for the next beat |
//! | `wake/{organisation}` | the beat until which the organisation keeps the clock running |
//!
//! Source: `docs/spec/services.md` §1.2.

use std::time::Duration;

use super::setup::tickers;
use super::{OrgPrincipal, RulesVersion};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx, key};
use crate::wire::clock::clock_message::Kind;
use crate::wire::clock::{ClockMessage, Tick, Ticked, Wake};

pub const NAME: &str = "clock";
/// How far ahead an organisation can keep the clock running under rules version 1. The same limit applies to a lock
/// that remains after a dispute's balances have been paid.
pub const WAKE_MAX: Duration = Duration::from_hours(30 * 24);
/// A running clock costs one message per ticker and beat, about ten thousand a day, so a wake request must be renewed
/// every hour.
const WAKE_MAX_V2: Duration = Duration::from_hours(1);

const BEAT: &[u8] = b"beat";
const TICKED: &[u8] = b"ticked/";
const WAKE: &[u8] = b"wake/";
const ORGANISATIONS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug)]
pub struct Clock;

impl Module for Clock {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let read: Option<ClockMessage> = block.rules.read(&message.data);
        match read.and_then(|read| read.kind) {
            Some(Kind::Tick(request)) => tick(state, &request, message, block),
            Some(Kind::Wake(request)) => wake(state, request, message, block),
            None => Code::Bad,
        }
    }
}

fn tick(state: &mut StateTx<'_>, tick: &Tick, message: &Message, block: &BlockCtx<'_>) -> Code {
    if tick.beat <= block.beat {
        return Code::Late;
    }
    if tick.beat != block.beat + 1 {
        return Code::Early;
    }
    let claimed = message.claimed_organisation().unwrap_or_default();
    let tickers = tickers(block.setup, block.config);
    if !tickers.contains(&claimed) {
        return Code::Denied;
    }
    let ticked = key(&[TICKED, claimed.as_bytes()]);
    if state.read::<Tick>(&ticked).is_some() {
        return Code::Same;
    }
    if message.organisation(block.config).is_none() {
        return Code::BadSignature;
    }
    let named = block.setup.tickers.iter();
    let named = named.map(|name| OrgPrincipal::of(name, block.rules));
    let own: Vec<_> = named.filter(|ticker| ticker.organisation == claimed).collect();
    // Orderer organisations may substitute for the tickers that the setup lists. A substitute does not need a role.
    if !own.is_empty() && !own.iter().any(|ticker| ticker.is_sender(message, block)) {
        return Code::Denied;
    }
    state.write(&ticked, &Tick::default());
    let event = Ticked {
        organisation: claimed,
        tick: Some(tick.clone()),
        needed: needed(tickers.len()) as u64,
    };
    state.tell("Ticked", &event);
    Code::Ok
}

fn wake(state: &mut StateTx<'_>, wake: Wake, message: &Message, block: &BlockCtx<'_>) -> Code {
    let until = wake.until_beat;
    if until <= block.beat {
        return Code::Late;
    }
    if until > block.beat + block.beats(wake_max(block.rules)) {
        return Code::Early;
    }
    let claimed = message.claimed_organisation().unwrap_or_default();
    let own = key(&[WAKE, claimed.as_bytes()]);
    let last = state.read::<Wake>(&own);
    if last.is_some_and(|last| last.until_beat >= until) {
        return Code::Same;
    }
    let application = block.config.application();
    let mut members = application.iter().flat_map(|group| group.organizations.values());
    if !members.any(|member| member.msp_id == claimed) {
        return Code::Denied;
    }
    if message.organisation(block.config).is_none() {
        return Code::BadSignature;
    }
    if let Some(last) = last {
        state.cancel_due(last.until_beat, claimed.as_bytes());
    }
    state.set_due(until, claimed.as_bytes());
    state.write(&own, &wake);
    Code::Ok
}

/// Returns how far ahead an organisation may keep the clock running.
pub fn wake_max(rules: RulesVersion) -> Duration {
    match rules {
        RulesVersion::V1 => WAKE_MAX,
        RulesVersion::V2 | RulesVersion::V3 | RulesVersion::V4 => WAKE_MAX_V2,
    }
}

/// Returns the number of ticks required for a beat.
fn needed(tickers: usize) -> usize {
    tickers / 2 + 1
}

/// Whether anything is waiting for a beat. Otherwise the clock is idle.
pub fn is_needed(state: &StateTx<'_>) -> bool {
    state.has_due()
}

/// Returns the beat until which an organisation keeps the clock running, or 0 if it never has.
pub fn awake_until(state: &StateTx<'_>, organisation: &str) -> u64 {
    let wake: Option<Wake> = state.read_of(NAME, &key(&[WAKE, organisation.as_bytes()]));
    wake.unwrap_or_default().until_beat
}

pub fn beat(state: &StateTx<'_>) -> u64 {
    state.read_of::<Tick>(NAME, BEAT).unwrap_or_default().beat
}

impl Clock {
    /// Advances the beat at the end of a block if enough tickers have ticked, and returns whether it did. Former
    /// tickers do not count.
    pub fn advance(state: &mut StateTx<'_>, block: &BlockCtx<'_>) -> bool {
        if block.setup.sequence == 0 {
            return false;
        }
        let tickers = tickers(block.setup, block.config);
        let ticked = state.list::<Tick>(TICKED, ORGANISATIONS_MAX);
        let is_ticker = |name: &[u8]| std::str::from_utf8(name).is_ok_and(|name| tickers.contains(name));
        let count = ticked.iter().filter(|(name, _)| is_ticker(name)).count();
        if count < needed(tickers.len()) {
            return false;
        }
        for (name, _) in ticked {
            state.remove(&key(&[TICKED, &name]));
        }
        let next = Tick {
            beat: block.beat + 1,
            ..Tick::default()
        };
        state.write(BEAT, &next);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::modules::Rules;
    use crate::modules::resolution::testing::config_without;
    use crate::testing::{Chain, tick_for};

    /// Without this fallback, payment channels could no longer be closed.
    #[test]
    fn orderers_tick_after_all_named_tickers_have_left() {
        for (rules, codes) in [
            (RulesVersion::V1, [Code::Denied, Code::Denied]),
            (RulesVersion::V2, [Code::Denied, Code::Ok]),
        ] {
            let mut chain = Chain::with(Rules::default(), |setup| {
                rules.name_in(setup);
                setup.tickers = vec!["north".to_owned()];
            });
            let tick = chain.envelope("orderers", NAME, &tick_for(1));
            assert_eq!(chain.send(vec![tick]), codes[..1], "the north ticks");
            chain.config = config_without(&["north"], 1);
            let tick = chain.envelope("orderers", NAME, &tick_for(1));
            assert_eq!(chain.send(vec![tick]), codes[1..], "{rules:?}");
            assert_eq!(chain.beat(), u64::from(rules > RulesVersion::V1));
        }
    }

    /// A running clock makes every ticker send a message at each beat.
    #[test]
    fn wake_request_lasts_at_most_an_hour() {
        let second = Duration::from_secs(1);
        for (rules, longest) in [(RulesVersion::V1, 30 * 24), (RulesVersion::V2, 1)] {
            let mut chain = Chain::with(Rules::default(), |setup| rules.name_in(setup));
            let longest = Duration::from_hours(longest);
            for (time, code) in [(longest + second, Code::Early), (longest, Code::Ok)] {
                let wake = Wake {
                    until_beat: time.as_secs(),
                };
                let kind = Some(Kind::Wake(wake));
                assert_eq!(chain.submit(NAME, &ClockMessage { kind }), code, "{rules:?}");
            }
        }
    }
}

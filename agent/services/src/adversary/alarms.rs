//! A test module that schedules entries for a future beat. Used by the `clock` episodes.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;

use state::fold::{BlockCtx, Code, Message, Module, StateTx};
use state::modules::{Rules, setup};
use state::testing::{Chain, signer};

pub(super) const ALARM: &str = "alarm";

/// A channel before its first setup.
pub(super) static BARE: LazyLock<Chain> = LazyLock::new(|| Chain::bare(Rules::default().with(Alarms)));

/// A test module. Each message specifies a delay in milliseconds, and the key under which to count its expiry.
pub(super) struct Alarms;

impl Module for Alarms {
    fn name(&self) -> &'static str {
        ALARM
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let Some((millis, key)) = message.data.split_first_chunk() else {
            return Code::Bad;
        };
        let window = block.beats(Duration::from_millis(u64::from_be_bytes(*millis)));
        state.set_due(block.beat + window + 1, key);
        state.write(key, &0u64);
        Code::Ok
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], _block: &BlockCtx<'_>) {
        let times: u64 = state.read(key).unwrap_or_default();
        state.write(key, &(times + 1));
    }
}

pub(super) fn alarm(millis: u64, key: u64) -> Bytes {
    let data = [millis.to_be_bytes(), key.to_be_bytes()].concat();
    signer("north").message(ALARM, data.into()).bytes
}

/// Returns the number of times that the alarm with this key has fired.
pub(super) fn times(chain: &Chain, key: u64) -> u64 {
    let times = chain.read(|state| state.read_of(ALARM, &key.to_be_bytes()));
    times.unwrap_or_default()
}

/// Builds a setup in which the administrators of these organisations tick from the next block. If the list is empty,
/// the orderers tick.
pub(super) fn setup_message(chain: &Chain, tickers: &[&str]) -> Bytes {
    let last = chain.read(setup::current);
    let alarms = state::wire::setup::Module {
        name: ALARM.to_owned(),
        version: 1,
    };
    let mut next = chain.setup();
    next.sequence = last.sequence + 1;
    next.modules.push(alarms);
    next.tickers = tickers.iter().map(|name| format!("{name}.admin")).collect();
    chain.signed_setup(&next)
}

#[test]
fn leftover_entries_run_in_the_next_block() {
    let mut chain = BARE.clone();
    let message = setup_message(&chain, &[]);
    assert_eq!(chain.send(vec![message]), [Code::Ok]);
    chain.send((0..1500).map(|key| alarm(0, key)).collect());
    let ran = |chain: &Chain| (0..1500).map(|key| times(chain, key)).sum::<u64>();
    assert_eq!(ran(&chain), 0);
    chain.wait_until(1);
    assert_eq!(ran(&chain), 1000);
    chain.send(Vec::new());
    assert_eq!(ran(&chain), 1500, "without another beat");
}

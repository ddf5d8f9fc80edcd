//! Verifies another member's snapshot against the state hashes that the tickers publish.
//!
//! Nothing in the snapshot is trusted, including its list of tickers:
//!
//! ```text
//! genesis block ──> config, from the orderers ──> administrators ──sign──> setup ──names──> tickers ──publish──> hash
//! ```
//!
//! Tickers publish the hash only at beats, so the blocks after the snapshot are applied until a beat begins and a
//! majority of the tickers has published the same hash for it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use prost::Message as _;
use protos::SealedBlock;
use sdk::{Blocks, Client, ConnectionFile, Options};
use tokio::time::timeout;

use super::{Import, SnapshotError, WHOLE_STATE};
use crate::account::ChannelTag;
use crate::fold::state::each_record;
use crate::fold::{Message, Source as _, SourceError, StateTx, Writes, try_sign};
use crate::modules::{Rules, RulesVersion, clock, setup};
use crate::replica::applier::{CONFIG, EVENTS, TIP, event_key, read_config, signed_setup_key};
use crate::replica::hash::StateSum;
use crate::replica::history::{BOOKINGS_FROM, number_record};
use crate::replica::{BlockApplier, read_tip};
use crate::wire::clock::{ClockMessage, Digest, Ticked, Wake, clock_message};
use crate::wire::replica::{Event, Tip};
use crate::wire::setup::{Setup, SignedSetup};

/// The channel counts as idle after this long without a block.
const IDLE: Duration = Duration::from_millis(250);
/// Maximum number of blocks applied per write.
const BLOCKS_PER_WRITE_MAX: usize = 64;

const WRONG_CONFIG: SnapshotError =
    SnapshotError::Wrong("its config does not match the channel config at its height");

/// The evidence that a snapshot is correct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The block after which the hashes were compared.
    pub block: u64,
    /// The organisations that have published the same hash: a majority of the tickers.
    pub tickers: BTreeSet<String>,
}

/// The state hash comparison for one beat.
struct Tally {
    beat: u64,
    hash: Bytes,
    agreeing: Confirmation,
    differing: BTreeSet<String>,
}

impl Import {
    /// Like [`verify`](Self::verify), but uses the orderers listed in a connection file.
    pub async fn verify_with(
        &self,
        file: &ConnectionFile,
        genesis: &SealedBlock,
        rules: Rules,
    ) -> Result<Confirmation, SnapshotError> {
        self.verify(&Client::new(file, Options::default())?, genesis, rules)
            .await
    }

    /// Verifies the snapshot. Returns once a majority of the tickers has confirmed the state, which by then includes
    /// some blocks after the snapshot. Wakes the clock of an idle channel, and waits without a timeout while the
    /// tickers are down.
    pub async fn verify(
        &self,
        client: &Client,
        genesis: &SealedBlock,
        rules: Rules,
    ) -> Result<Confirmation, SnapshotError> {
        let channel = ChannelTag(*genesis.hash());
        if StateSum::read(&self.store.view()?)?.is_none() {
            return Err(SnapshotError::Unverifiable(
                "the channel's rules predate version 3, so tickers do not publish a state hash",
            ));
        }
        self.check_beat()?;
        let config = self.fetch_config(client).await?;
        self.check_setups(&channel, &read_config(&config)?)?;
        let height = self.height()?;
        let mut blocks = client.blocks(height).await?;
        let own = client.signer().creator().clone();
        let mut applier = BlockApplier::open(self.store.clone(), genesis, rules, own)?;
        let (mut tally, mut woken) = (None::<Tally>, None);
        loop {
            let before = applier.position();
            let batch = until_tick(&mut blocks).await?;
            if batch.is_empty() {
                if woken.replace(before.beat) != Some(before.beat) {
                    wake(client, &channel, before.beat.saturating_add(1)).await?;
                }
                continue;
            }
            if before.height == height && !is_last_config(&config, &batch[0]) {
                return Err(WRONG_CONFIG);
            }
            applier.take(batch).await?;
            if let Some(tally) = &mut tally
                && tally.count(self.ticks(before.next_event)?)?
            {
                // The hash confirms the state at that block, but not the events derived before it.
                let complete = number_record(BOOKINGS_FROM, tally.agreeing.block + 1);
                self.store.write(Writes::from([complete])).await?;
                return Ok(tally.agreeing.clone());
            }
            let tip = read_tip(&self.store, &self.store.view()?)?;
            if tip.beat_block >= before.height {
                tally = Tally::begin(&tip);
            }
        }
    }

    /// Checks that the beat does not exceed the height. A block advances the beat by at most one, and the fold relies
    /// on this bound when it adds to the beat.
    fn check_beat(&self) -> Result<(), SnapshotError> {
        let (view, none, fault) = (self.store.view()?, Writes::new(), RefCell::default());
        if clock::beat(&StateTx::new(&view, &none, &fault, "")) > self.height()? {
            return Err(SnapshotError::Wrong("its beat number exceeds its block count"));
        }
        Ok(())
    }

    /// Replaces the snapshot's config block with the verified block of the same number, and returns it.
    async fn fetch_config(&self, client: &Client) -> Result<SealedBlock, SnapshotError> {
        let view = self.store.view()?;
        let tip = read_tip(&self.store, &view)?;
        let claimed = view
            .get(CONFIG)?
            .and_then(|bytes| SealedBlock::from_bytes(bytes.into()).ok());
        let number = claimed.ok_or(WRONG_CONFIG)?.number();
        let config = client.blocks(number.0).await?.next().await?.ok_or(WRONG_CONFIG)?;
        // The hash does not cover the exporter's earlier digest comparisons, so they are discarded. The hash covers the
        // event count, which must not overflow before it is verified.
        let tip = Tip {
            height: tip.height,
            hash: tip.hash,
            beat: tip.beat,
            next_event: tip.next_event.min(u64::MAX / 2),
            digests: tip.digests,
            ..Tip::default()
        };
        let writes = [(TIP, tip.encode_to_vec()), (CONFIG, config.bytes().to_vec())];
        self.store
            .write(writes.map(|(key, value)| (key.to_vec(), Some(value))).into())
            .await?;
        Ok(config)
    }

    /// Checks the administrators' signatures on the current and the next setup. The fold checks the signatures on later
    /// setups.
    fn check_setups(&self, channel: &ChannelTag, config: &Bundle) -> Result<(), SnapshotError> {
        let (view, none, fault) = (self.store.view()?, Writes::new(), RefCell::default());
        let state = StateTx::new(&view, &none, &fault, "");
        for setup in std::iter::once(setup::current(&state)).chain(setup::next(&state)) {
            let signed = view.get(&signed_setup_key(setup.sequence))?;
            let signed = signed.and_then(|signed| SignedSetup::decode(&signed[..]).ok());
            if !signed
                .is_some_and(|signed| is_body(&signed, &setup) && setup::is_allowed(&signed, channel, config))
            {
                return Err(SnapshotError::Unverifiable(
                    "the setup that lists the tickers is not signed by the channel's current administrators; \
                     use another member's snapshot, or export a new snapshot after the administrators have \
                     signed the next setup",
                ));
            }
        }
        fault.take().map_or(Ok(()), |error| Err(error.into()))
    }

    /// Returns the accepted ticks among the events from number `first` onwards.
    fn ticks(&self, first: u64) -> Result<Vec<Ticked>, SnapshotError> {
        let mut ticks = Vec::new();
        each_record(
            &self.store.view()?,
            &event_key(first),
            &[EVENTS + 1],
            |_, value| {
                let event = Event::decode(value).ok();
                let event = event.filter(|event| event.module == clock::NAME && event.kind == "Ticked");
                ticks.extend(event.and_then(|event| Ticked::decode(event.data).ok()));
                Ok::<_, SourceError>(())
            },
        )?;
        Ok(ticks)
    }
}

impl Tally {
    fn begin(tip: &Tip) -> Option<Self> {
        Some(Self {
            beat: tip.beat,
            hash: state_hash(&tip.beat_digests)?,
            agreeing: Confirmation {
                block: tip.beat_block,
                tickers: BTreeSet::new(),
            },
            differing: BTreeSet::new(),
        })
    }

    /// Returns whether a majority has confirmed the hash.
    fn count(&mut self, ticks: Vec<Ticked>) -> Result<bool, SnapshotError> {
        for ticked in ticks {
            let tick = ticked
                .tick
                .filter(|tick| tick.beat.checked_sub(1) == Some(self.beat));
            let Some(hash) = tick.and_then(|tick| state_hash(&tick.digests)) else {
                continue;
            };
            let agrees = hash == self.hash;
            let side = if agrees {
                &mut self.agreeing.tickers
            } else {
                &mut self.differing
            };
            side.insert(ticked.organisation);
            if side.len() as u64 >= ticked.needed {
                let wrong =
                    SnapshotError::Wrong("a majority of the tickers published a different state hash");
                return agrees.then_some(true).ok_or(wrong);
            }
        }
        Ok(false)
    }
}

/// Whether `config` is the last config block before `next`.
fn is_last_config(config: &SealedBlock, next: &SealedBlock) -> bool {
    let named = next.last_config().ok();
    let sequence = |block| read_config(block).ok().map(|config| config.sequence().0);
    if named == Some(next.number()) {
        return sequence(config).map(|sequence| sequence + 1) == sequence(next);
    }
    named == Some(config.number())
}

fn state_hash(digests: &[Digest]) -> Option<Bytes> {
    let found = digests.iter().find(|digest| digest.module == WHOLE_STATE);
    found.map(|found| found.digest.clone())
}

/// Whether `signed` contains `setup`. The fold fills in `from_block` if the administrators left it at 0.
fn is_body(signed: &SignedSetup, setup: &Setup) -> bool {
    Setup::decode(signed.body.clone()).is_ok_and(|mut body| {
        if body.from_block == 0 {
            body.from_block = setup.from_block;
        }
        body == *setup && RulesVersion::of(setup) >= RulesVersion::V3
    })
}

/// Reads blocks up to the first one with a clock message, so that no beat is skipped. Returns no blocks if the channel
/// is idle.
async fn until_tick(blocks: &mut Blocks) -> Result<Vec<SealedBlock>, SnapshotError> {
    let mut batch = Vec::new();
    while let Ok(next) = timeout(IDLE, blocks.next()).await {
        let block = next?.ok_or(SnapshotError::Unverifiable("the agent is shutting down"))?;
        let entries = block
            .decode()
            .ok()
            .and_then(|block| block.data)
            .unwrap_or_default()
            .data;
        let mut messages = entries.into_iter().filter_map(Message::read);
        batch.push(block);
        if batch.len() == BLOCKS_PER_WRITE_MAX || messages.any(|message| message.module == clock::NAME) {
            break;
        }
    }
    Ok(batch)
}

async fn wake(client: &Client, channel: &ChannelTag, until_beat: u64) -> Result<(), sdk::Error> {
    let kind = Some(clock_message::Kind::Wake(Wake { until_beat }));
    let data = ClockMessage { kind }.encode_to_vec().into();
    let envelope = try_sign(client.signer(), channel, RulesVersion::V3, clock::NAME, data)?;
    client.send_envelope(&envelope).await
}

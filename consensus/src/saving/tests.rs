use bytes::Bytes;
use proptest::prelude::*;
use protos::wire::common::Block;
use protos::{ChannelId, Height};

use super::*;
use crate::chain::Submission;
use crate::testing::{envelope, name, normal};

const TICK: Duration = Duration::from_millis(500);

#[derive(Default)]
struct Core {
    tip: u64,
    pending: Vec<(u64, Submission)>,
    has_failed: bool,
    /// The first ticket without a holder.
    unheld: Option<u64>,
}

impl Core {
    fn with(names: &[&str]) -> Self {
        let pending = (1..).zip(names.iter().map(|name| normal(name, 10, 0))).collect();
        Self {
            pending,
            ..Self::default()
        }
    }

    fn saved(&self) -> SavedEnvelopes {
        SavedEnvelopes {
            searched: BlockNumber(if self.pending.is_empty() { 0 } else { self.tip }),
            envelopes: self.unordered().map(|one| one.cloned()).collect(),
            origin: None,
        }
    }
}

impl Unordered for Core {
    fn searched(&self) -> Option<BlockNumber> {
        (!self.has_failed).then_some(BlockNumber(self.tip))
    }

    fn unordered(&self) -> impl Iterator<Item = SavedEnvelope<&Envelope>> {
        self.pending.iter().map(|(id, one)| SavedEnvelope::new(*id, one))
    }

    fn held_through(&self) -> TicketId {
        TicketId(self.unheld.map_or(u64::MAX, |ticket| ticket - 1))
    }
}

fn written(save: Option<Box<Save>>) -> Save {
    *save.expect("a write")
}

#[test]
fn busy_disk_delays_a_save_until_the_next_tick() {
    let (mut saver, core) = (Saver::new(&SavedEnvelopes::default()), Core::with(&["a"]));
    saver.submitted(TicketId(1));
    assert_eq!(saver.poll(false, &core), None);
    saver.tick(TICK);
    assert_eq!(written(saver.poll(false, &core)).added.len(), 1);
    saver.written();
    assert_eq!(saver.acknowledge(&core), Some(TicketId(1)));
}

#[test]
fn open_save_does_not_cover_later_submissions() {
    let mut saver = Saver::new(&SavedEnvelopes::default());
    saver.submitted(TicketId(1));
    written(saver.poll(true, &Core::with(&["a"])));
    let core = Core::with(&["a", "b", "c"]);
    saver.submitted(TicketId(3));
    assert_eq!(saver.poll(true, &core), None);
    saver.written();
    assert_eq!(saver.acknowledge(&core), Some(TicketId(1)));
    let save = written(saver.poll(true, &core));
    assert_eq!((save.extends, save.added.len()), (1, 2));
    saver.written();
    assert_eq!(saver.acknowledge(&core), Some(TicketId(3)));
    // A second client waits for a request that is already saved.
    saver.submitted(TicketId(4));
    assert_eq!(saver.poll(true, &core), None);
    assert_eq!(saver.acknowledge(&core), Some(TicketId(4)));
}

#[test]
fn acknowledgement_needs_the_save_and_a_holder() {
    let (mut saver, mut core) = (Saver::new(&SavedEnvelopes::default()), Core::with(&["a", "b"]));
    saver.submitted(TicketId(2));
    core.unheld = Some(2);
    written(saver.poll(true, &core));
    assert_eq!(saver.acknowledge(&core), None);
    saver.written();
    assert_eq!(saver.acknowledge(&core), Some(TicketId(1)));
    assert!(!saver.take_hold_timeout());
    saver.tick(HOLD_TIMEOUT);
    assert!(saver.take_hold_timeout() && !saver.take_hold_timeout());
    assert_eq!(saver.acknowledge(&core), None);
    core.unheld = None;
    assert_eq!(saver.acknowledge(&core), Some(TicketId(2)));
}

#[test]
fn idle_channel_writes_only_to_clear_an_earlier_run() {
    let core = Core {
        tip: 7,
        ..Core::default()
    };
    assert_eq!(Saver::new(&SavedEnvelopes::default()).save(&core), None);
    let mut saver = Saver::new(&Core::with(&["ordered since"]).saved());
    assert_eq!(written(saver.save(&core)), Save::default());
}

#[test]
fn failed_core_does_not_replace_the_saved_envelopes() {
    let mut saver = Saver::new(&Core::with(&["a"]).saved());
    assert_eq!(
        saver.save(&Core {
            has_failed: true,
            ..Core::default()
        }),
        None
    );
}

#[test]
fn save_is_overdue_after_two_seconds_until_it_ends() {
    let mut saver = Saver::new(&SavedEnvelopes::default());
    written(saver.save(&Core::with(&["a"])));
    (0..4).for_each(|_| saver.tick(TICK));
    assert!(!saver.is_overdue());
    saver.tick(TICK);
    assert!(saver.is_overdue());
    saver.written();
    assert!(!saver.is_overdue());
}

#[test]
fn long_tick_does_not_make_a_new_save_overdue() {
    let mut saver = Saver::new(&SavedEnvelopes::default());
    written(saver.save(&Core::with(&["a"])));
    saver.tick(2 * SAVE_TIMEOUT);
    assert!(!saver.is_overdue());
    saver.tick(2 * SAVE_TIMEOUT);
    assert!(saver.is_overdue());
}

#[test]
fn old_envelope_does_not_keep_all_later_saves() {
    let (mut saver, mut core) = (Saver::new(&SavedEnvelopes::default()), Core::with(&["old"]));
    let large = normal("large", 1 << 20, 0);
    for id in 2..100 {
        core.pending.truncate(1);
        core.pending.push((id, large.clone()));
        assert!(written(saver.save(&core)).extends <= 18);
        saver.written();
    }
}

proptest! {
    /// Each step adds envelopes, removes one, and may start a new run.
    #[test]
    fn needed_saves_reproduce_the_pending_envelopes(
        steps in prop::collection::vec((0..4_u64, any::<prop::sample::Index>(), prop::bool::weighted(0.1)), 1..40)
    ) {
        let (mut saver, mut core) = (Saver::new(&SavedEnvelopes::default()), Core::default());
        let (mut log, mut last_id) = (Vec::new(), 0);
        for (added, removed, restarts) in steps {
            if restarts {
                saver = Saver::new(&core.saved());
            }
            for _ in 0..added {
                last_id += 1;
                core.pending.push((last_id, normal(&last_id.to_string(), 10, 0)));
            }
            if !core.pending.is_empty() {
                core.pending.remove(removed.index(core.pending.len()));
                core.tip += 1;
            }
            if let Some(save) = saver.save(&core) {
                log.drain(..log.len() - usize::try_from(save.extends).unwrap());
                log.push(save);
                saver.written();
            }
            let mut read = SavedEnvelopes::default();
            for save in &log {
                read.apply(save);
            }
            prop_assert_eq!(read, core.saved());
        }
    }
}

fn restored(saved: &[&str], searched: u64, blocks: &[Option<&[&str]>]) -> Vec<(u64, String)> {
    let saved = Core {
        tip: searched,
        ..Core::with(saved)
    }
    .saved();
    let read = |number: BlockNumber| -> Result<Block, &str> {
        let names = blocks[usize::try_from(number.0).unwrap()].ok_or("corrupt")?;
        let entries: Vec<Bytes> = names.iter().map(|name| envelope(name, 10).into_entry()).collect();
        Ok(protos::block::next(number, &[0; 32], entries))
    };
    let height = Height(blocks.len() as u64);
    let restored = restore(&ChannelId::parse("ch").unwrap(), &saved, height, read, content);
    assert_eq!(Some(restored.searched), height.tip());
    let envelopes = restored.envelopes.iter();
    envelopes
        .map(|one| (one.id, name(one.envelope.entry())))
        .collect()
}

#[test]
fn each_later_entry_accounts_for_the_oldest_identical_envelope() {
    let blocks: [Option<&[&str]>; 3] = [Some(&[]), Some(&["b"]), Some(&["other", "a"])];
    let expected = [(2, "b".to_owned()), (3, "a".to_owned())];
    assert_eq!(restored(&["a", "b", "a"], 1, &blocks), expected);
}

#[test]
fn unreadable_block_or_short_ledger_loses_no_envelope() {
    assert_eq!(
        restored(&["a", "b"], 0, &[Some(&[]), None, Some(&["b"])]),
        [(1, "a".to_owned())]
    );
    assert_eq!(restored(&["a"], 9, &[Some(&[])]), [(1, "a".to_owned())]);
}

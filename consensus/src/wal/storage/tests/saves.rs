//! Saved envelopes survive restarts, resets and purges, and their saves do not accumulate.

use super::*;
use crate::testing::{normal, saving};
use crate::wal::{Save, SavedEnvelope};

/// Adds envelope `id`, and keeps the `extends` envelopes before it.
fn save(id: u64, extends: u64) -> LogWrite {
    let save = Save {
        extends,
        searched: BlockNumber(id),
        pending: crate::wal::ranges(id - extends..=id),
        added: vec![SavedEnvelope::new(id, &normal(&id.to_string(), 1000, 0)).cloned()],
    };
    LogWrite {
        save: Some(Box::new(save)),
        ..LogWrite::default()
    }
}

fn saved_ids(world: &World) -> Vec<u64> {
    let saved = world.log().saved(&channel("ch")).unwrap();
    saved.envelopes.iter().map(|one| one.id).collect()
}

#[test]
fn only_pending_envelopes_are_read_after_purges_and_restarts() {
    let mut world = World::new();
    for id in 1..=600 {
        world.write("ch", save(id, (id - 1).min(2)));
        if id % 150 == 0 {
            world.maintenance().run_once();
            world.open().unwrap();
            assert_eq!(saved_ids(&world), [id - 2, id - 1, id]);
        }
    }
    assert!(EngineLog::count_files(&world.root.path().join("wal")) < 30);
}

#[test]
fn reset_and_removal_keep_saved_envelopes() {
    let mut world = World::new();
    world.write("ch", save(1, 0));
    let reset = LogWrite {
        resets: true,
        ..LogWrite::default()
    };
    world.write("ch", reset);
    world.open().unwrap();
    assert_eq!(saved_ids(&world), [1]);
    assert_eq!(world.log().channels(), [], "saves are no member state");
    let origin = crate::wal::RetiredLogOrigin {
        genesis: [1; 32],
        first: None,
        members: bytes::Bytes::new(),
    };
    let parked = LogWrite {
        saved_origin: Some(Box::new(origin.clone())),
        ..save(1, 0)
    };
    world.write("ch", parked);
    world.write("ch", entries(1..=2, 1));
    world.log().remove(&channel("ch")).unwrap();
    world.open().unwrap();
    let left = world.log().load(&channel("ch")).unwrap();
    assert!(left.is_blank());
    assert_eq!((saved_ids(&world), left.saved.origin), (vec![1], Some(origin)));
    world.write("ch", save(2, 0));
    assert_eq!(world.log().saved(&channel("ch")).unwrap().origin, None);
}

#[test]
fn lost_log_keeps_its_saved_envelopes() {
    let mut world = World::new();
    world.write("ch", saving(&normal("a", 10, 0)));
    let saved = world.log().saved(&channel("ch")).unwrap();
    world.log().mark_lost(&channel("ch"), saved, "corrupt").unwrap();
    world.open().unwrap();
    assert_eq!(saved_ids(&world), [1]);
}

/// Fills about 30 files with entries that are no longer needed, and purges once.
fn purge_after_traffic(world: &World, round: u64) {
    for index in round * 100 + 1..=round * 100 + 100 {
        let write = LogWrite {
            entries: vec![entry(index, 1, 5000)],
            compact_below: Some(index),
            ..LogWrite::default()
        };
        world.write("busy", write);
    }
    world.maintenance().purge();
    assert!(world.files().len() < 20, "round {round}: {:?}", world.files());
}

#[test]
fn waiting_saves_do_not_keep_old_files() {
    let mut world = World::new();
    for round in 0..3 {
        for id in round * 40 + 1..=round * 40 + 40 {
            let writes = (0..20).map(|number| format!("other{number}"));
            let writes = writes.chain(["ch".to_owned()]);
            let writes: Vec<_> = writes.map(|name| (channel(&name), save(id, id - 1))).collect();
            world.log().write(&writes).unwrap();
        }
        purge_after_traffic(&world, round);
    }
    world.open().unwrap();
    assert_eq!(saved_ids(&world), Vec::from_iter(1..=120));
}

#[test]
fn slow_channel_does_not_keep_old_files() {
    let mut world = World::new();
    for round in 0..3 {
        world.write("slow", entries(round * 40 + 1..=round * 40 + 40, 1));
        purge_after_traffic(&world, round);
    }
    world.open().unwrap();
    assert_eq!(world.indexes("slow"), Vec::from_iter(1..=120));
}

//! An in-memory disk with injectable power cuts and temporary failures.
//!
//! The disk tracks synced and unsynced data separately. After a power cut every call fails. All synced data survives,
//! and a seed determines whether all, some or none of the sectors in each later write survive.

use std::fmt;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use redb::{BackendError, StorageBackend};

/// Sector size in bytes. In a power cut, each sector is either kept or lost as a whole.
const SECTOR_BYTES: usize = 512;

/// A disk with one file. Clones share the same disk.
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    content: Vec<u8>,
    /// The content that is guaranteed to survive a power cut.
    synced: Vec<u8>,
    /// Changes since the last sync, in order.
    changes: Vec<Change>,
    /// Number of changes and syncs so far.
    steps: u64,
    /// Number of steps that complete before the power is cut during the next step.
    cut_after: Option<u64>,
    fault: Option<Trouble>,
}

/// A failure mode that lasts until it is cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    Full,
    /// Every sync fails and discards the unsynced writes.
    FailsAtSync,
}

enum Change {
    Write { at: usize, bytes: Vec<u8> },
    Length(usize),
}

impl Change {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { at, bytes } => content[*at..*at + bytes.len()].copy_from_slice(bytes),
            Self::Length(length) => content.resize(*length, 0),
        }
    }
}

impl State {
    fn is_off(&self) -> bool {
        self.cut_after.is_some_and(|cut| self.steps > cut)
    }

    /// Begins a step. Fails if the power is cut during this step or is already off.
    fn step(&mut self) -> Result<(), BackendError> {
        self.steps += u64::from(!self.is_off());
        self.check_power()
    }

    fn check_power(&self) -> Result<(), BackendError> {
        if self.is_off() {
            return Err(io::Error::other("simulated power failure").into());
        }
        Ok(())
    }

    fn change(&mut self, change: Change) -> Result<(), BackendError> {
        if self.fault == Some(Trouble::Full) {
            return Err(io::Error::from(io::ErrorKind::StorageFull).into());
        }
        let was_off = self.is_off();
        let stepped = self.step();
        if stepped.is_ok() {
            change.apply(&mut self.content);
        }
        if !was_off {
            self.changes.push(change); // the interrupted change may still reach the disk
        }
        stepped
    }

    fn sync(&mut self) -> Result<(), BackendError> {
        if self.fault == Some(Trouble::FailsAtSync) {
            self.changes.clear();
            self.content.clone_from(&self.synced);
            return Err(io::Error::other("simulated sync failure").into());
        }
        self.step()?;
        for change in std::mem::take(&mut self.changes) {
            change.apply(&mut self.synced);
        }
        Ok(())
    }
}

impl Disk {
    /// Returns the number of changes and syncs so far.
    pub fn steps(&self) -> u64 {
        self.0.lock().steps
    }

    /// Allows `steps` more steps, and cuts the power during the next one.
    pub fn cut_after(&self, steps: u64) {
        let mut state = self.0.lock();
        state.cut_after = Some(state.steps + steps);
    }

    /// Sets the failure mode, or clears it with `None`.
    pub fn fail(&self, fault: Option<Trouble>) {
        self.0.lock().fault = fault;
    }

    /// Whether the power is off.
    pub fn is_off(&self) -> bool {
        self.0.lock().is_off()
    }

    /// Returns the disk as it would be found after a power cut at this moment.
    #[must_use]
    pub fn survivor(&self, seed: u64) -> Self {
        let state = self.0.lock();
        let mut random = StdRng::seed_from_u64(seed);
        let mut content = state.synced.clone();
        let is_length = |change: &&Change| matches!(change, Change::Length(_));
        // A prefix of the length changes survives.
        let lengths = state.changes.iter().filter(is_length).count();
        let mut lengths_left = random.random_range(0..=lengths);
        for change in &state.changes {
            match change {
                Change::Write { at, bytes } => write_part(&mut content, *at, bytes, &mut random),
                Change::Length(_) if lengths_left == 0 => {}
                Change::Length(_) => {
                    lengths_left -= 1;
                    change.apply(&mut content);
                }
            }
        }
        let survivor = State {
            synced: content.clone(),
            content,
            ..State::default()
        };
        Self(Arc::new(Mutex::new(survivor)))
    }
}

/// Writes everything, nothing, or some sectors.
fn write_part(content: &mut [u8], at: usize, bytes: &[u8], random: &mut StdRng) {
    let chance = [0.0, 0.5, 1.0][random.random_range(0..3)];
    for (sector, part) in bytes.chunks(SECTOR_BYTES).enumerate() {
        let begin = at + sector * SECTOR_BYTES;
        if random.random_bool(chance)
            && let Some(to_index) = content.get_mut(begin..begin + part.len())
        {
            to_index.copy_from_slice(part);
        }
    }
}

fn to_index(offset: u64) -> usize {
    usize::try_from(offset).expect("the offset fits in usize")
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        let state = self.0.lock();
        state.check_power()?;
        Ok(state.content.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let state = self.0.lock();
        state.check_power()?;
        let from = to_index(offset);
        let found = state.content.get(from..from + out.len());
        let found = found.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        out.copy_from_slice(found);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.0.lock().change(Change::Length(to_index(len)))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.0.lock().sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let (at, bytes) = (to_index(offset), data.to_vec());
        self.0.lock().change(Change::Write { at, bytes })
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Disk")
    }
}

#[test]
fn only_synced_data_is_guaranteed_to_survive() {
    let disk = Disk::default();
    disk.set_len(2048).unwrap();
    disk.write(0, &[1; 1024]).unwrap();
    disk.sync_data().unwrap();
    disk.cut_after(1);
    disk.write(512, &[2; 1024]).unwrap();
    disk.sync_data().unwrap_err();
    disk.write(0, &[3; 512]).unwrap_err();
    let mut found = std::collections::BTreeSet::new();
    for seed in 0..100 {
        let mut content = [0; 2048];
        disk.survivor(seed).read(0, &mut content).unwrap();
        assert_eq!(content[..512], [1; 512]);
        assert_eq!(content[1536..], [0; 512]);
        found.insert((content[512], content[1024]));
    }
    assert_eq!(
        found,
        std::collections::BTreeSet::from([(1, 0), (1, 2), (2, 0), (2, 2)])
    );
}

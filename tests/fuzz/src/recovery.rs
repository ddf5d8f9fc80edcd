//! Fuzzes recovery from the ledger's segment files, Fabric's block files and consensus log records.

use bytes::{Buf, Bytes};
use consensus::wal::storage::records::{checkpoint_bytes, encode_records, read_checkpoint, read_record};
use consensus::wal::{EntryKind, LogEntry, LogState, LogWrite};
use ledger::disk::SimDisk;
use ledger::{FabricBlocks, Inspection};
use prost::Message;
use protos::block::{Hash, header_hash};
use protos::wire::common::Block;
use protos::{BlockNumber, block_file};

use crate::member::{self, Member};
use crate::{Input, Step, accepted, disk};

/// The variant for the ledger. Any other variant is a consensus log, for the protocol that [`Member::open`] selects.
const LEDGER: usize = 0;

/// Starts a new file, named by the step's name.
const FILE: u64 = 0;
/// Appends a block as a record with valid checksums. The number is the durable height. An empty previous hash is
/// replaced with the hash of the preceding block.
const BLOCK: u64 = 1;
/// Appends the data unchanged.
const RAW: u64 = 2;

/// A log record, stored under the step's name.
const RECORD: u64 = 0;
const CHECKPOINT: u64 = 1;
/// The step's number is the index of the first entry.
const FIRST_INDEX: u64 = 2;
// For these two kinds, the step's number is the term.
const ENTRY: u64 = 3;
const CONF_CHANGE: u64 = 4;

const HEAD_BYTES: usize = 29;
/// The number of blocks that are read after recovery.
const READ_MAX: usize = 32;

pub fn run(input: &Input) {
    if input.variant == LEDGER as u64 {
        recover_ledger(&write_files(&input.steps));
    } else if let Some(log) = read_log(&input.steps)
        && let Some(mut member) = Member::open(input.variant, 1, log)
    {
        (0..3).for_each(|_| member.tick());
    }
}

fn write_files(steps: &[Step]) -> SimDisk {
    let (disk, mut previous) = (SimDisk::new(0), Hash::default());
    for file in steps.chunk_by(|_, next| next.kind != FILE) {
        let part = |step: &Step| match step.kind {
            BLOCK => record(step, &mut previous),
            _ => step.data.to_vec(),
        };
        let parts: Vec<_> = file.iter().map(part).collect();
        disk::write(&*disk::folder(&disk), &file[0].name, &parts.concat());
    }
    disk
}

/// Encodes a record as `ledger/src/segment/record.rs` describes it.
fn record(step: &Step, previous: &mut Hash) -> Vec<u8> {
    let (mut body, mut number) = (step.data.to_vec(), 0);
    if let Ok(mut block) = Block::decode(step.data.clone())
        && let Some(header) = &mut block.header
    {
        if header.previous_hash.is_empty() {
            header.previous_hash = previous.to_vec().into();
        }
        (*previous, number) = (header_hash(header), header.number);
        body = block.encode_to_vec();
    }
    let mut record = vec![1];
    record.extend(number.to_le_bytes());
    record.extend(step.number.to_le_bytes());
    record.extend((body.len() as u32).to_le_bytes());
    record.extend(crc32c::crc32c(&body).to_le_bytes());
    record.extend(crc32c::crc32c(&record).to_le_bytes());
    [record, body].concat()
}

/// A recovered ledger must accept the next block, and a second recovery must find that block and no torn tail.
fn recover_ledger(disk: &SimDisk) -> Option<()> {
    if let Some(inspection) = accepted(Inspection::open(disk::folder(disk))) {
        inspection.take(READ_MAX).map_while(accepted).for_each(drop);
    }
    if let Some(blocks) = accepted(FabricBlocks::open(disk::folder(disk))) {
        blocks.take(READ_MAX).map_while(accepted).for_each(drop);
    }
    let next = {
        let factory = disk::factory(disk);
        let mut store = accepted(factory.open_channel(&disk::channel()))?;
        let reader = store.reader();
        let stored = (reader.first().0..reader.height().0)
            .take(READ_MAX)
            .map(BlockNumber);
        for number in stored.chain(reader.kept()) {
            let block = accepted(reader.get(number)).flatten();
            assert!(block.is_none_or(|block| block.number() == number));
        }
        let tip = reader.tip().unwrap();
        let previous = tip.map_or_else(Hash::default, |tip| *tip.hash());
        let next = disk::block(store.next_number(), &previous);
        accepted(store.append(&next))?;
        store.sync().unwrap();
        next
    };
    let factory = disk::factory(disk);
    let store = factory.open_channel(&disk::channel()).unwrap();
    assert_eq!(store.recovery().torn, None);
    assert_eq!(store.reader().tip().unwrap(), Some(next));
    Some(())
}

fn read_log(steps: &[Step]) -> Option<LogState> {
    let mut log = LogState::default();
    let mut first_index = 1;
    for step in steps {
        match step.kind {
            RECORD => accepted(read_record(&step.name, &step.data, &mut log))?,
            CHECKPOINT => {
                let checkpoint = accepted(read_checkpoint(&step.data))?;
                assert_eq!(checkpoint_bytes(&checkpoint), step.data);
                log.checkpoint = Some(checkpoint);
            }
            FIRST_INDEX => first_index = step.number.clamp(1, u32::MAX.into()),
            // The storage layer returns only consecutive entries.
            kind => log.entries.push(LogEntry {
                index: log.entries.last().map_or(first_index, |last| last.index + 1),
                term: step.number,
                kind: if kind == ENTRY {
                    EntryKind::Normal
                } else {
                    EntryKind::ConfChange
                },
                data: step.data.clone(),
            }),
        }
    }
    let records = encode_records(&LogWrite::from_records(&log));
    let mut again = LogState::default();
    for (name, record) in &records {
        read_record(name, &record.clone().into(), &mut again).unwrap();
    }
    assert_eq!(encode_records(&LogWrite::from_records(&again)), records);
    Some(log)
}

pub fn seeds() -> Vec<Input> {
    let disk = SimDisk::new(0);
    let factory = disk::factory(&disk);
    let mut store = disk::fill(&factory);
    let reader = store.reader();
    let records = reader.iter(BlockNumber::GENESIS).take(3);
    let records: Vec<_> = records
        .map(|block| block_file::record(&block.unwrap().decode().unwrap()))
        .collect();
    let fabric = [
        Step::new(FILE, "").name("blockfile_000000"),
        Step::new(RAW, records.concat()),
    ];
    let mut seeds = vec![
        Input::new(LEDGER, fabric),
        files_seed(&disk, false),
        files_seed(&disk, true),
    ];
    store
        .store_spare_copy(&reader.get(BlockNumber::GENESIS).unwrap().unwrap())
        .unwrap();
    store.prune(reader.segments()[1].first).unwrap();
    seeds.extend([files_seed(&disk, false), files_seed(&disk, true)]);
    for variant in [member::RAFT, member::BFT] {
        let members = member::record_cluster(variant);
        seeds.extend(
            members
                .iter()
                .map(|(member, _)| log_seed(variant as usize, &member.log)),
        );
    }
    seeds
}

fn files_seed(disk: &SimDisk, splits_records: bool) -> Input {
    let mut steps = Vec::new();
    for (name, mut content) in disk::read_all(&*disk::folder(disk)) {
        steps.push(Step::new(FILE, "").name(&name));
        while splits_records && content.len() > HEAD_BYTES && content[0] == 1 {
            let mut fields = content.split_to(HEAD_BYTES).slice(9..);
            let (durable, length) = (fields.get_u64_le(), fields.get_u32_le());
            let mut block = Block::decode(content.split_to(length as usize)).unwrap();
            block.header.as_mut().unwrap().previous_hash = Bytes::new();
            steps.push(Step::new(BLOCK, block.encode_to_vec()).number(durable));
        }
        steps.push(Step::new(RAW, content));
    }
    Input::new(LEDGER, steps)
}

fn log_seed(variant: usize, log: &LogState) -> Input {
    let records = encode_records(&LogWrite::from_records(log)).into_iter();
    let records = records.map(|(name, record)| Step::new(RECORD, record).name(name));
    let checkpoint = log
        .checkpoint
        .iter()
        .map(|one| Step::new(CHECKPOINT, checkpoint_bytes(one)));
    let entries = log.entries.iter().map(|entry| {
        let kind = if entry.kind == EntryKind::Normal {
            ENTRY
        } else {
            CONF_CHANGE
        };
        Step::new(kind, entry.data.clone()).number(entry.term)
    });
    let first = log
        .entries
        .first()
        .map(|first| Step::new(FIRST_INDEX, "").number(first.index));
    Input::new(variant, records.chain(checkpoint).chain(first).chain(entries))
}

//! Fuzzes the archive data that a node reads after pruning: manifests, objects and the node's own archive record.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use ledger::archive::{Archive, ChannelArchive, FolderStore, NoArchive};
use ledger::disk::{Directory, SimDisk};
use protos::BlockNumber;
use protos::block::data_hash;
use serde_json::Value;

use crate::{Input, Step, accepted, disk};

/// An object, stored under the step's name.
const OBJECT: u64 = 0;
/// A manifest whose checksums and object name are computed from the object in the preceding step.
const MANIFEST: u64 = 1;
/// The node's record of its archive.
const RECORD: u64 = 2;

const RECORD_FILE: &str = "archive.v1";

/// A ledger whose first two segments are pruned, and its archive.
static PRUNED: LazyLock<SimDisk> = LazyLock::new(|| {
    let disk = SimDisk::new(0);
    let factory = disk::factory(&disk);
    let mut store = disk::fill(&factory);
    let (reader, archive) = (store.reader(), open(&disk, "original"));
    archive.attach(&reader, 1).unwrap();
    for segment in reader.segments().into_iter().take(2) {
        archive.write(&reader, segment).unwrap();
        archive.prepare_pruning(&reader, segment).unwrap();
        store.prune(segment.end).unwrap();
    }
    disk
});

fn open(disk: &SimDisk, name: &str) -> ChannelArchive {
    Archive::new(FolderStore(disk.root().folder(name).unwrap())).channel(disk::channel())
}

fn objects(disk: &SimDisk, name: &str) -> Arc<dyn Directory> {
    let archive = disk.root().folder(name).unwrap();
    archive.folder(disk::channel().as_str()).unwrap()
}

pub fn run(input: &Input) {
    let disk = PRUNED.copy();
    let (objects, mut object) = (objects(&disk, "mutated"), &Bytes::new());
    for step in &input.steps {
        if step.kind == RECORD {
            disk::write(&*disk::folder(&disk), RECORD_FILE, &step.data);
        } else if step.kind == MANIFEST
            && let Some((manifest, name)) = sealed(&step.data, object)
        {
            disk::write(&*objects, &name, object);
            disk::write(&*objects, &step.name, manifest.to_string().as_bytes());
        } else {
            disk::write(&*objects, &step.name, &step.data);
        }
        object = &step.data;
    }

    let factory = disk::factory(&disk);
    let store = factory.open_channel(&disk::channel()).unwrap();
    let (reader, archive) = (store.reader(), open(&disk, "mutated"));
    accepted(NoArchive(&reader).check());
    accepted(archive.attach(&reader, 2));
    read(&archive);
    accepted(archive.audit(reader.first()));
    archive.lost(reader.first());
    if let Some(segment) = archive.next_to_write(&reader) {
        accepted(archive.write(&reader, segment));
    }
    accepted(archive.accept(&reader, 3));
}

/// Reads must return the requested blocks, and must succeed in a confirmed segment.
fn read(archive: &ChannelArchive) {
    for segment in archive.segments() {
        let is_confirmed = accepted(archive.confirm(segment)).is_some();
        for first in (segment.first.0..segment.end.0).take(disk::HEIGHT as usize) {
            let blocks = accepted(archive.read(BlockNumber(first), 2)).unwrap_or_default();
            assert!(
                !is_confirmed || !blocks.is_empty(),
                "cannot read confirmed block {first}"
            );
            assert!(
                blocks
                    .iter()
                    .zip(first..)
                    .all(|(block, number)| block.number().0 == number)
            );
        }
    }
}

/// Returns the manifest with valid checksums, and the name of its object.
fn sealed(manifest: &[u8], object: &[u8]) -> Option<(Value, String)> {
    let mut manifest: Value = serde_json::from_slice(manifest).ok()?;
    let mut checksums = String::new();
    for part in manifest.get_mut("parts")?.as_array_mut()? {
        let number = |key: &str| usize::try_from(part.get(key)?.as_u64()?).ok();
        let content = object.get(number("offset")?..).unwrap_or_default();
        let checksum = hex::encode(data_hash([&content[..content.len().min(number("bytes")?)]]));
        checksums += &checksum;
        part["sha256"] = checksum.into();
    }
    let (numbers, _) = manifest["object"].as_str()?.rsplit_once('-')?;
    let name = format!(
        "{numbers}-{}.blocks",
        hex::encode(&data_hash([checksums.as_bytes()])[..8])
    );
    manifest["object"] = name.clone().into();
    Some((manifest, name))
}

pub fn seeds() -> Vec<Input> {
    let files = disk::read_all(&*objects(&PRUNED, "original"));
    let local = disk::read_all(&*disk::folder(&PRUNED)).into_iter();
    let record = local
        .filter(|(name, _)| name == RECORD_FILE)
        .map(|(_, data)| Step::new(RECORD, data));
    let object = |(name, data): &(String, Bytes)| Step::new(OBJECT, data.clone()).name(name);
    let unchanged: Vec<_> = files.iter().map(object).chain(record).collect();

    let (mut whole, mut split) = (Vec::new(), Vec::new());
    for step in &unchanged {
        let manifest = serde_json::from_slice::<Value>(&step.data).ok();
        let Some(mut manifest) = manifest.filter(|manifest| manifest["parts"].is_array()) else {
            whole.extend((!step.name.ends_with(".blocks")).then(|| step.clone()));
            split.extend((!step.name.ends_with(".blocks")).then(|| step.clone()));
            continue;
        };
        let blocks = unchanged
            .iter()
            .find(|other| manifest["object"] == *other.name)
            .unwrap();
        let with_manifest = |manifest: &Value| {
            let text = Step::new(MANIFEST, manifest.to_string()).name(&step.name);
            [blocks.clone().name(""), text]
        };
        whole.extend(with_manifest(&manifest));
        split_first_block(&mut manifest, &blocks.data);
        split.extend(with_manifest(&manifest));
    }
    vec![
        Input::new(0, unchanged),
        Input::new(0, whole),
        Input::new(0, split),
    ]
}

/// Gives the first block its own part. A node would do so only for blocks of several megabytes.
fn split_first_block(manifest: &mut Value, object: &Bytes) {
    let mut rest = object.clone();
    let length = protos::block_file::number(&mut rest).unwrap() as usize;
    let (boundary, first) = (
        object.len() - rest.len() + length,
        manifest["first"].as_u64().unwrap(),
    );
    manifest["parts"] = serde_json::json!([
        { "first": first, "offset": 0, "bytes": boundary },
        { "first": first + 1, "offset": boundary, "bytes": object.len() - boundary },
    ]);
}

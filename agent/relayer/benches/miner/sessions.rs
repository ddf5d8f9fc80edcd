//! Benchmarks a session with a million relays, with and without sampling.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use relayer::mining::DifficultyMiner;
use relayer::sessions::{LoggedSessions, RelayerSessionsManagerSettings, SessionsParts};
use relayer::{Miner as _, RelayMeter, RelayerSessionsManager as _, RelaysObservable, StartStop as _};
use services::store::Store;
use services::wire::relay::{Relay, Request};
use tokio_util::sync::CancellationToken;

use crate::channel::{OneSession, TAG, request, supplier};
use crate::row;

const RELAYS: u64 = 1_000_000;

pub(crate) async fn run() {
    for difficulty in [1000, 100, 1] {
        measure(difficulty).await;
    }
    row("most memory of all this", &memory(), "500 MB");
}

async fn measure(difficulty: u64) {
    let folder = tempfile::tempdir().expect("the temporary directory is created");
    let records = Store::open(&folder.path().join("own.redb")).expect("the store opens");
    let (channel, files) = (
        OneSession::with_difficulty(difficulty),
        folder.path().join("relays"),
    );
    let report = |what: &str, value: String, should_be| {
        row(&format!("difficulty {difficulty}: {what}"), &value, should_be);
    };

    let (first, miner) = manager(&channel, &records, &files);
    first
        .start(CancellationToken::new())
        .await
        .expect("the manager starts");
    let header = channel.header.clone();
    let served = stream::iter(0..RELAYS).map(move |number| relay(&request(&header, number, &[7; 32])));
    let begin = Instant::now();
    first.insert_relays(miner.mined_relays(CancellationToken::new(), RelaysObservable(served.boxed())));
    first
        .stop(CancellationToken::new())
        .await
        .expect("the manager stops");
    report(
        "1,000,000 relays are mined and on disk after",
        format!("{:.1?}", begin.elapsed()),
        "",
    );
    drop((first, miner));

    let (again, _) = manager(&channel, &records, &files);
    let begin = Instant::now();
    again
        .start(CancellationToken::new())
        .await
        .expect("the manager restarts");
    report("a restart takes", format!("{:.1?}", begin.elapsed()), "5 s");
    assert_eq!(again.status()[0].relays, RELAYS);

    let begin = Instant::now();
    channel.set_beat(channel.header.grace_end + 1);
    let mut submitted = channel.submitted.subscribe();
    assert!(submitted.wait_for(Option::is_some).await.is_ok());
    report("the claim takes", format!("{:.1?}", begin.elapsed()), "");
    report("disk use", format!("{} kB", disk_use(&files) / 1000), "");
    report(
        "requests paid",
        again.status()[0].relays.to_string(),
        "about 1000000",
    );
    again
        .stop(CancellationToken::new())
        .await
        .expect("the manager stops");
}

fn manager(channel: &Arc<OneSession>, records: &Store, folder: &Path) -> (LoggedSessions, DifficultyMiner) {
    let meter = RelayMeter::new(Arc::clone(channel) as _, supplier().account());
    let parts = SessionsParts {
        channel: Arc::clone(channel) as _,
        key: supplier(),
        records: records.clone(),
        folder: folder.to_owned(),
        meter: meter.clone(),
    };
    let sessions = LoggedSessions::new(parts, RelayerSessionsManagerSettings::default());
    (sessions, DifficultyMiner::new(supplier(), TAG, meter))
}

/// Builds a relay of realistic size. Its signatures are not verified here.
fn relay(request: &Request) -> Arc<Relay> {
    Arc::new(Relay {
        request: request.encode_to_vec().into(),
        request_signature: Bytes::from_static(&[1; 64]),
        response: Bytes::from_static(&[2; 68]),
        response_signature: Bytes::from_static(&[3; 64]),
    })
}

fn disk_use(folder: &Path) -> u64 {
    let files = std::fs::read_dir(folder).expect("the directory is readable");
    files
        .map(|file| {
            file.and_then(|file| file.metadata())
                .expect("the file metadata is readable")
                .len()
        })
        .sum()
}

/// Returns the peak resident memory of this process.
fn memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.unwrap_or("unknown").trim().to_owned()
}

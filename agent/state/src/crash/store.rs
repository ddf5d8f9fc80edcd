//! Crash tests for concurrent writers that share syncs. Each writer stores a number under two keys and replaces a large
//! page in the same batch.

use std::iter::zip;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use redb::Builder;
use tokio::time::{sleep, timeout};

use super::disk::{Disk, Trouble};
use super::{cuts, open};
use crate::fold::{Source as _, Writes};
use crate::store::Store;

const WRITERS: usize = 3;
const ROUNDS: u64 = 12;
const CUTS_MAX: u64 = 300;
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The last acknowledged number of each writer.
type Acked = [u64; WRITERS];

fn key(writer: usize, name: &str) -> Vec<u8> {
    format!("{writer}/{name}").into_bytes()
}

fn page(writer: usize, number: u64) -> Vec<u8> {
    key(writer, &format!("page {number:02}"))
}

/// Builds one atomic batch for a writer.
fn batch(writer: usize, number: u64) -> Writes {
    let value = Some(number.to_be_bytes().to_vec());
    Writes::from([
        (key(writer, "first"), value.clone()),
        (key(writer, "last"), value),
        (page(writer, number), Some(vec![1; 5000])),
        (page(writer, number - 1), None),
    ])
}

/// Writes until all rounds are done or the disk fails.
async fn write_all(store: &Store) -> Acked {
    let mut acked = Acked::default();
    for number in 1..=ROUNDS {
        let writes = (0..WRITERS).map(|writer| store.write(batch(writer, number)));
        let written = join_all(writes).await;
        for (acked, written) in zip(&mut acked, &written) {
            if written.is_ok() {
                *acked = number;
            }
        }
        if written.iter().any(Result::is_err) {
            break;
        }
    }
    acked
}

fn check(store: &Store, acked: Acked, cut: u64) {
    let view = store.view().unwrap();
    for (writer, acked) in acked.into_iter().enumerate() {
        let number = |name: &str| {
            let found = view.get(&key(writer, name)).unwrap();
            found.map_or(0, |value| u64::from_be_bytes(value.try_into().unwrap()))
        };
        let found = number("first");
        assert!(
            found >= acked,
            "cut {cut}: {acked} was acknowledged, but found {found}"
        );
        assert!(
            found <= acked + 1,
            "cut {cut}: found {found}, which was never written"
        );
        assert_eq!(found, number("last"), "cut {cut}: batch was partially written");
        let pages = view.scan(&key(writer, "page"), &key(writer, "q"), 99).unwrap();
        let pages: Vec<_> = pages.into_iter().map(|(key, _)| key).collect();
        let expected = (found > 0).then(|| page(writer, found)).into_iter();
        assert_eq!(
            pages,
            expected.collect::<Vec<_>>(),
            "cut {cut}: batch was partially written"
        );
    }
}

#[tokio::test]
async fn writes_are_durable_and_atomic_across_power_loss() {
    let disk = Disk::default();
    let store = open(&disk);
    let begin = disk.steps();
    assert_eq!(write_all(&store).await, [ROUNDS; WRITERS]);
    for cut in cuts(disk.steps() - begin, CUTS_MAX) {
        let disk = Disk::default();
        let store = open(&disk);
        disk.cut_after(cut);
        let acked = write_all(&store).await;
        check(&open(&disk.survivor(cut)), acked, cut);
        // Cut the power again while the store is being reopened.
        let again = disk.survivor(cut);
        again.cut_after(cut % 16);
        drop(Store::on(again.clone(), "disk".as_ref()));
        check(&open(&again.survivor(cut + 1)), acked, cut);
    }
}

#[tokio::test]
async fn failed_writes_are_retried_after_disk_recovers() {
    for fault in [Trouble::Full, Trouble::FailsAtSync] {
        let disk = Disk::default();
        let same = disk.clone();
        let again = move || Builder::new().create_with_backend(same.clone());
        let store = Store::reopening(again, Path::new("disk")).unwrap();
        store.write(batch(0, 1)).await.unwrap();
        disk.fail(Some(fault));
        let mending = async {
            while store.trouble().is_none() {
                sleep(POLL_INTERVAL).await;
            }
            disk.fail(None);
        };
        let both = async { tokio::join!(store.write(batch(0, 2)), mending) };
        let (written, ()) = timeout(TIMEOUT, both)
            .await
            .expect("the store should recover automatically");
        written.unwrap();
        assert_eq!(store.trouble(), None, "{fault:?}");
        for store in [&store, &open(&disk.survivor(0))] {
            check(store, [2, 0, 0], 0);
        }
    }
}

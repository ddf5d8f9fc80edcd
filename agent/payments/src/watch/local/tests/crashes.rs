//! Cuts power at every write and checks that acknowledged data survives.

use super::*;
use state::crash::cuts;
use state::crash::disk::Disk;
use state::modules::settlement::states::canonical;
use state::wire::settlement::LedgerState;

const VERSIONS: u64 = 6;
const CUTS_MAX: u64 = 100;

/// The data that the guard has acknowledged.
#[derive(Default)]
struct Acknowledged {
    /// `None` if watching never started.
    version: Option<u64>,
    preimages: Vec<[u8; 32]>,
    is_stopped: bool,
}

/// Publishes all states, continuing after the disk has failed.
async fn publish_all(case: &Case) -> Acknowledged {
    let mut acknowledged = Acknowledged::default();
    let first = case.first(Some(case.ledger(1)));
    let started = case
        .watcher
        .start_watching_ledger_channel(CancellationToken::new(), first);
    let Ok((states, _events)) = started.await else {
        return acknowledged;
    };
    acknowledged.version = Some(1);
    for version in 2..=VERSIONS {
        let preimage = [u8::try_from(version).unwrap(); 32];
        if states.preimage(CancellationToken::new(), preimage).await.is_ok() {
            acknowledged.preimages.push(preimage);
        }
        if states
            .publish(CancellationToken::new(), case.ledger(version))
            .await
            .is_ok()
        {
            acknowledged.version = Some(version);
        }
    }
    acknowledged.is_stopped = case.stop(case.id()).await.is_ok();
    acknowledged
}

async fn check(case: &Case, acknowledged: &Acknowledged) {
    let Some(kept) = case.watcher.record(&case.id()).await else {
        // The stop may have reached the disk before the power failed, without being acknowledged.
        assert!(
            acknowledged.version.is_none_or(|version| version == VERSIONS),
            "forgotten"
        );
        return;
    };
    assert!(
        !acknowledged.is_stopped,
        "a stopped channel should not be watched"
    );
    let ledger = kept.ledger.expect("a state should be stored");
    let state: LedgerState = canonical(&ledger.body).unwrap();
    assert!(Some(state.version) >= acknowledged.version, "an older state");
    assert_eq!(ledger, case.ledger(state.version));
    for preimage in &acknowledged.preimages {
        assert!(kept.preimages.iter().any(|kept| kept[..] == preimage[..]));
    }
    // The watcher defends the payment channel with the recovered state.
    case.registered(&case.id(), 0);
    assert_eq!(case.shown(1).await, [[Some(ledger)]]);
}

#[tokio::test]
async fn published_state_is_defended_after_any_power_cut() {
    let disk = Disk::default();
    let case = Case::on(disk.clone());
    let begin = disk.steps();
    let acknowledged = publish_all(&case).await;
    assert_eq!(
        (acknowledged.version, acknowledged.is_stopped),
        (Some(VERSIONS), true)
    );
    for cut in cuts(disk.steps() - begin, CUTS_MAX) {
        let disk = Disk::default();
        let case = Case::on(disk.clone());
        disk.cut_after(cut);
        let acknowledged = publish_all(&case).await;
        check(&Case::on(disk.survivor(cut)), &acknowledged).await;
    }
}

//! Decides when a channel is compared with a remote guard's record, and when that guard's confirmation counts. Payment
//! channels and swap channels both use this loop.
//!
//! A guard can lose states only by restarting, for example from a backup, and a restart ends its connection. A
//! confirmation therefore counts only while the connection on which the records were compared lasts.

use std::time::Duration;

use tokio::time::sleep;

use crate::watch::remote;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The result of [`Informer::update`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The guard has confirmed all changes up to this number.
    Confirmed(u64),
    Unconfirmed,
    /// Nothing more may be sent to the guard.
    Finished,
}

/// Sends the states of one channel to one guard.
pub(crate) trait Informer {
    /// Sends the states that the guard lacks. With `must_compare`, nothing is known about the guard's record.
    fn update(&mut self, must_compare: bool) -> impl Future<Output = Progress> + Send;

    /// Records or withdraws the guard's confirmation.
    fn set_confirmed(&mut self, number: Option<u64>) -> impl Future<Output = ()> + Send;

    /// Waits for a change since the last update. Returns false if the channel no longer exists.
    fn changed(&mut self) -> impl Future<Output = bool> + Send;
}

/// Keeps `guard` up to date until `informer` has finished.
pub(crate) async fn keep_informed(guard: &remote::Watcher, informer: &mut impl Informer) {
    let mut disconnects = guard.disconnects();
    let mut must_compare = true;
    loop {
        let progress = informer.update(must_compare).await;
        let is_same_connection = !disconnects.has_changed().unwrap_or(true);
        match progress {
            Progress::Finished => return,
            Progress::Confirmed(number) if is_same_connection => informer.set_confirmed(Some(number)).await,
            Progress::Confirmed(_) | Progress::Unconfirmed => {}
        }
        must_compare = progress == Progress::Unconfirmed;
        tokio::select! {
            biased;
            Ok(()) = disconnects.changed() => {
                informer.set_confirmed(None).await;
                must_compare = true;
            }
            exists = informer.changed() => {
                if !exists {
                    return;
                }
            }
            () = sleep(RETRY_DELAY), if must_compare => {}
        }
    }
}

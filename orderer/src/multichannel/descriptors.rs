//! Limits the number of channels by the file descriptors of the process, and pauses the channels while none are free.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use consensus::Requirements;
use http_server::descriptors::DescriptorShare;
use input::advice::NEXT;
use ledger::ReadError;
use ledger::disk::is_out_of_descriptors;

use super::{LOGGER, Manager};

const SHORTAGE: &str = "this node is out of file descriptors";
const ADVICE: &str = "raise the open file limit (LimitNOFILE, prlimit) or the system's fs.file-max";
/// Enough to start a new file of the ledger or the log.
const FREE_MIN: usize = 6;
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The descriptors that a node needs without channels, including its first connections.
const BASE_NEED: u64 = 48;
/// The files of a channel, and one connection.
const CHANNEL_NEED: u64 = 3;
/// A channel that rejects duplicates also reads the files of its newest blocks when it starts.
const HISTORY_CHANNEL_NEED: u64 = 7;

/// Another channel would leave too few descriptors for clients.
#[derive(Debug, thiserror::Error)]
#[error("this node has too few file descriptors for another channel; {ADVICE}, or remove a channel")]
pub(super) struct TooFewDescriptors;

/// Counts what the channels can need rather than what is open now, because they open files on demand.
pub(super) fn check_capacity_for_channel(manager: &Manager) -> Result<(), TooFewDescriptors> {
    let mut need = BASE_NEED + HISTORY_CHANNEL_NEED;
    for channel in manager.channels().values() {
        let reads_history = channel
            .view()
            .is_some_and(|view| Requirements::for_config(view.rules().bundle()).rejects_duplicates);
        need += if reads_history {
            HISTORY_CHANNEL_NEED
        } else {
            CHANNEL_NEED
        };
    }
    if need > DescriptorShare::Clients.size() {
        return Err(TooFewDescriptors);
    }
    Ok(())
}

/// The result of the last [`check`].
#[derive(Debug, Default)]
pub struct Descriptors {
    are_exhausted: AtomicBool,
}

impl Descriptors {
    /// Returns the client-facing reason that intake is paused, if it is.
    pub fn shortage(&self) -> Option<&'static str> {
        self.are_exhausted.load(Ordering::Relaxed).then_some(SHORTAGE)
    }
}

/// Pauses or resumes intake. Once clients have used up their share, also closes the files that were opened for readers.
pub fn check(manager: &Manager) {
    let probes: Result<Vec<_>, _> = (0..FREE_MIN).map(|_| File::open("/dev/null")).collect();
    let are_exhausted = probes.as_ref().is_err_and(is_out_of_descriptors);
    let are_scarce = probes.is_ok_and(|probes| {
        !probes
            .iter()
            .all(|probe| DescriptorShare::Clients.contains(probe))
    });
    if are_scarce || are_exhausted {
        for view in manager.channels().values().filter_map(|channel| channel.view()) {
            view.reader().close_files();
        }
    }
    let state = &manager.node().descriptors.are_exhausted;
    match (state.swap(are_exhausted, Ordering::Relaxed), are_exhausted) {
        (false, true) => tracing::warn!(target: LOGGER, "intake stops: {SHORTAGE}{NEXT}{ADVICE}"),
        (true, false) => {
            tracing::info!(target: LOGGER, "intake resumed: file descriptors are available again");
        }
        _ => {}
    }
}

/// Blocks until `read` gets a file descriptor. For reads whose failure would quarantine a channel or change its role.
pub(super) fn read_retrying<T>(read: impl Fn() -> Result<T, ReadError>) -> Result<T, ReadError> {
    match read() {
        Err(error) if error.is_out_of_descriptors() => {
            tracing::warn!(target: LOGGER, "waiting for a file descriptor: {error}{NEXT}{ADVICE}");
        }
        result => return result,
    }
    let retry = || loop {
        match read() {
            Err(error) if error.is_out_of_descriptors() => std::thread::sleep(RETRY_DELAY),
            result => return result,
        }
    };
    // Other tasks must keep running, because they close the connections that hold the descriptors.
    supervisor::block_in_place(retry)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use protos::BlockNumber;
    use rustix::io::Errno;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn only_reads_without_a_descriptor_are_retried() {
        let errors = RefCell::new([Errno::MFILE, Errno::NFILE, Errno::IO].into_iter());
        let result = read_retrying(|| {
            let source = errors.borrow_mut().next().unwrap().into();
            Err::<(), _>(ReadError::Disk {
                block: BlockNumber(3),
                file: "blocks".into(),
                source,
            })
        });
        assert_eq!(result.unwrap_err().block(), Some(BlockNumber(3)));
        assert_eq!(errors.borrow().len(), 0);
    }
}

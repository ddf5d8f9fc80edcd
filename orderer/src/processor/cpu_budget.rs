//! Limits the CPU time that a node spends on the traffic of one other consenter.

use std::num::NonZero;
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep_until};

/// By default, a budget earns one part in this many of the node's CPU time.
const SHARES: u32 = 8;
/// A budget saves up its earnings for at most this long, so that a burst from a correct member is not delayed.
const BURST: Duration = Duration::from_secs(2);
/// A budget runs one job at a time for each this many cores.
const CORES_PER_JOB: usize = 4;

/// Each thread retains about 2 MiB, and this many verify more envelopes than one channel's task can order.
const CORES_MAX: usize = 16;

/// The number of cores for which the node sizes each of its thread pools.
pub(crate) static CORES: LazyLock<usize> = LazyLock::new(|| {
    std::thread::available_parallelism()
        .map_or(1, NonZero::get)
        .min(CORES_MAX)
});

/// A token bucket of CPU time. Work is charged afterwards, and a debt delays the next work.
#[derive(Debug)]
pub(crate) struct CpuBudget {
    shares: u32,
    /// When everything charged so far will have been earned.
    repaid_at: Mutex<Instant>,
    jobs: Semaphore,
}

impl Default for CpuBudget {
    fn default() -> Self {
        Self::new(SHARES)
    }
}

impl CpuBudget {
    /// Creates a budget that earns one part in `shares` of the node's CPU time.
    pub(crate) fn new(shares: u32) -> Self {
        Self {
            shares,
            repaid_at: Mutex::new(Instant::now()),
            jobs: Semaphore::new(CORES.div_ceil(CORES_PER_JOB)),
        }
    }

    /// Whether the budget is the same as a new one.
    pub(crate) fn is_full(&self) -> bool {
        *self.repaid_at.lock() <= Instant::now()
    }

    /// Runs a short job on this thread once the budget allows it, and charges its time.
    pub(crate) async fn run<T>(&self, job: impl FnOnce() -> T) -> T {
        self.wait().await;
        let (result, time) = timed(job);
        self.charge(time);
        result
    }

    /// Runs a job on another thread once the budget allows it. `is_charged` decides from the result whether to charge
    /// its time.
    pub(crate) async fn spawn<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
        is_charged: impl FnOnce(&T) -> bool,
    ) -> Result<T, JoinError> {
        let _running = self.jobs.acquire().await;
        self.wait().await;
        let (result, time) = spawn_blocking(|| timed(job)).await?;
        if is_charged(&result) {
            self.charge(time);
        }
        Ok(result)
    }

    async fn wait(&self) {
        loop {
            let repaid_at = *self.repaid_at.lock();
            if repaid_at <= Instant::now() + BURST {
                return;
            }
            sleep_until(repaid_at - BURST).await;
        }
    }

    fn charge(&self, time: Duration) {
        let mut repaid_at = self.repaid_at.lock();
        *repaid_at = Instant::now().max(*repaid_at) + time * self.shares / u32::try_from(*CORES).unwrap_or(1);
    }
}

/// Measures CPU time instead of elapsed time, so that other load on the machine is not charged.
fn timed<T>(job: impl FnOnce() -> T) -> (T, Duration) {
    let now = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let before = now();
    (job(), now().saturating_sub(before))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn debt_beyond_the_burst_delays_the_next_job() {
        let (budget, start) = (CpuBudget::default(), Instant::now());
        let burst = BURST * u32::try_from(*CORES).unwrap() / SHARES;
        budget.charge(burst);
        budget.spawn(|| (), |()| false).await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);
        budget.charge(3 * burst);
        assert_eq!(budget.run(|| start.elapsed()).await, 3 * BURST);
    }

    #[tokio::test(start_paused = true)]
    async fn job_is_charged_only_if_its_result_requires_it() {
        let work = || while timed(std::thread::yield_now).1 < Duration::from_nanos(100) {};
        for is_charged in [false, true] {
            let budget = CpuBudget::default();
            budget.spawn(work, |()| is_charged).await.unwrap();
            assert_eq!(budget.is_full(), !is_charged);
        }
    }
}

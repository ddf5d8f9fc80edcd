//! Agents take turns, so that only one pays for a call.
//!
//! A job's number determines the order of the voters. Each voter waits for its predecessor, then does the job if it is
//! still open. The contract accepts each job only once.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A call to submit to the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Job {
    /// Submit the voter list with this number.
    Voters(u64),
    Release(u64),
}

impl Job {
    fn number(self) -> u64 {
        match self {
            Self::Voters(number) | Self::Release(number) => number,
        }
    }
}

/// This agent's job schedule.
#[derive(Debug)]
pub(super) struct Schedule {
    length: Duration,
    due: BTreeMap<Job, Instant>,
}

impl Schedule {
    pub(super) fn new(length: Duration) -> Self {
        Self {
            length,
            due: BTreeMap::new(),
        }
    }

    /// Returns whether it is this agent's turn. `index` is its index among the voters, if it is a voter.
    pub(super) fn is_due(&mut self, job: Job, index: Option<usize>, voters: usize, now: Instant) -> bool {
        let length = self.length;
        let due = self.due.entry(job).or_insert_with(|| {
            let before = index.map_or(voters, |index| before(job.number(), index, voters));
            now + length * u32::try_from(before).unwrap_or(u32::MAX)
        });
        *due <= now
    }

    /// Schedules a retry, in case the job stays open.
    pub(super) fn schedule_retry(&mut self, job: Job, now: Instant) {
        self.due.insert(job, now + self.length);
    }

    /// Forgets all jobs that are not open.
    pub(super) fn retain(&mut self, is_open: impl Fn(Job) -> bool) {
        self.due.retain(|job, _| is_open(*job));
    }
}

/// Returns the number of voters whose turn comes before that of the voter at `index`.
fn before(number: u64, index: usize, voters: usize) -> usize {
    let first = usize::try_from(number % voters.max(1) as u64).unwrap_or_default();
    (index + voters - first) % voters.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_mins(1);

    #[test]
    fn first_voter_rotates_per_job_and_others_wait() {
        assert_eq!([0, 1, 2, 3].map(|index| before(4, index, 4)), [0, 1, 2, 3]);
        assert_eq!([0, 1, 2, 3].map(|index| before(7, index, 4)), [1, 2, 3, 0]);
        let (mut schedule, now) = (Schedule::new(LENGTH), Instant::now());
        assert!(schedule.is_due(Job::Release(7), Some(3), 4, now));
        assert!(!schedule.is_due(Job::Release(8), Some(3), 4, now));
        assert!(!schedule.is_due(Job::Release(8), Some(3), 4, now + 2 * LENGTH));
        assert!(schedule.is_due(Job::Release(8), Some(3), 4, now + 3 * LENGTH));
        assert!(!schedule.is_due(Job::Release(0), None, 4, now + 3 * LENGTH));
        assert!(schedule.is_due(Job::Release(0), None, 4, now + 7 * LENGTH));
    }

    #[test]
    fn tried_job_backs_off_and_finished_job_is_dropped() {
        let (mut schedule, now) = (Schedule::new(LENGTH), Instant::now());
        let job = Job::Voters(4);
        assert!(schedule.is_due(job, Some(0), 4, now));
        schedule.schedule_retry(job, now);
        assert!(!schedule.is_due(job, Some(0), 4, now));
        assert!(schedule.is_due(job, Some(0), 4, now + LENGTH));
        schedule.retain(|job| job == Job::Release(4));
        assert!(schedule.due.is_empty());
    }
}

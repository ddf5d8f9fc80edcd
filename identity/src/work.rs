//! Counts the expensive steps of reading a config, so that tests can bound them without a clock.

use std::cell::Cell;

thread_local! {
    static DONE: Cell<Work> = const { Cell::new(Work { verifications: 0, certificates: 0 }) };
}

/// An amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Work {
    /// Verified signatures of certificates and revocation lists.
    pub verifications: u64,
    /// Parsed certificates.
    pub certificates: u64,
}

/// Returns the result of `job`, and the work that it did on this thread.
pub fn measure<T>(job: impl FnOnce() -> T) -> (T, Work) {
    let before = DONE.get();
    let result = job();
    let mut work = DONE.get();
    work.verifications -= before.verifications;
    work.certificates -= before.certificates;
    (result, work)
}

pub(crate) fn count(step: fn(&mut Work) -> &mut u64) {
    let mut done = DONE.get();
    *step(&mut done) += 1;
    DONE.set(done);
}

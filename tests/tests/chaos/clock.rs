//! A node's wall clock, which can jump while the node runs. Time namespaces do not cover the wall clock, so the node
//! preloads `clock.c`.

use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Once;
use std::time::SystemTime;

use tempfile::NamedTempFile;

use crate::disk::run;

/// In the suite's private tmpfs.
const LIBRARY: &str = "/run/ordain-clock.so";
const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chaos/clock.c");

pub(crate) struct Clock(NamedTempFile);

impl Clock {
    pub(crate) fn new() -> Self {
        static COMPILED: Once = Once::new();
        COMPILED.call_once(|| {
            run(Command::new("cc").args(["-shared", "-fPIC", "-o", LIBRARY, SOURCE, "-ldl"]));
        });
        let clock = Self(NamedTempFile::new_in("/run").expect("a file in the suite's tmpfs"));
        clock.shift(0);
        clock
    }

    /// Returns the environment of a process that uses this clock.
    pub(crate) fn variables(&self) -> [(&'static str, PathBuf); 2] {
        [
            ("LD_PRELOAD", LIBRARY.into()),
            ("ORDAIN_CLOCK_FILE", self.0.path().to_owned()),
        ]
    }

    /// Sets the difference from the host's clock.
    pub(crate) fn shift(&self, seconds: i64) {
        let written = self.0.as_file().write_all_at(&seconds.to_ne_bytes(), 0);
        written.expect("the clock file should be written");
    }
}

pub(crate) async fn shift_changes_only_the_preloaded_process() {
    let now = || SystemTime::UNIX_EPOCH.elapsed().expect("a time").as_secs();
    let (clock, before) = (Clock::new(), now());
    clock.shift(-3600);
    let printed = run(Command::new("date").arg("+%s").envs(clock.variables()));
    let shifted: u64 = printed.trim().parse().expect("a number");
    assert!(
        (before..=now()).contains(&(shifted + 3600)),
        "{shifted} at {before}"
    );
}

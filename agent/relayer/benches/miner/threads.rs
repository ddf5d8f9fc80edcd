//! CPU time per component. Each component has its own runtime, whose threads are named after it.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// Creates the runtime of the named component.
pub(crate) fn runtime(name: &str) -> Runtime {
    Builder::new_multi_thread()
        .enable_all()
        .thread_name(name)
        .build()
        .expect("the runtime starts")
}

/// Returns the CPU time of all live threads, summed by thread name.
pub(crate) fn cpu_time() -> BTreeMap<String, Duration> {
    let mut times: BTreeMap<String, Duration> = BTreeMap::new();
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten();
    for thread in threads.flatten() {
        let read = |file: &str| fs::read_to_string(thread.path().join(file)).unwrap_or_default();
        // The first field is the CPU time in nanoseconds.
        let used = read("schedstat");
        let used = used.split(' ').next().and_then(|used| used.parse().ok());
        let name = read("comm").trim().to_owned();
        *times.entry(name).or_default() += Duration::from_nanos(used.unwrap_or_default());
    }
    times
}

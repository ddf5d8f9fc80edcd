//! The threads of this process, from `/proc/self/task`.

use std::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Thread {
    /// The kernel's thread ID.
    pub id: u32,
    /// The thread name, truncated to 15 characters by the kernel.
    pub name: String,
    /// The thread state: `R` for running, `S` for sleeping, or `D` for waiting on disk I/O. See `proc(5)`.
    pub state: char,
    /// CPU time so far, or `None` if the kernel does not track it.
    pub cpu_time: Option<Duration>,
    /// The kernel functions in which the thread is waiting, innermost first. Without privileges, as in many containers,
    /// at most the innermost function is available.
    pub waits_in: Vec<String>,
}

/// Returns all threads, sorted by id.
///
/// # Errors
/// Returns an error if `/proc` is unavailable.
pub fn all() -> io::Result<Vec<Thread>> {
    let mut threads = Vec::new();
    for task in fs::read_dir("/proc/self/task")? {
        // A thread may exit concurrently.
        threads.extend(read(&task?.path()));
    }
    threads.sort_by_key(|thread| thread.id);
    Ok(threads)
}

fn read(task: &Path) -> Option<Thread> {
    let text = |name: &str| fs::read_to_string(task.join(name)).ok();
    let (id, name, state) = stat(&text("stat")?)?;
    let stack = text("stack").map(|stack| functions(&stack));
    let waits_in = match stack.filter(|functions| !functions.is_empty()) {
        Some(functions) => functions,
        None => text("wchan")
            .filter(|function| !matches!(function.as_str(), "" | "0"))
            .into_iter()
            .collect(),
    };
    Some(Thread {
        id,
        name,
        state,
        cpu_time: text("schedstat").and_then(|times| parse_cpu_time(&times)),
        waits_in,
    })
}

/// Parses `1234 (name) S ...`. The name may contain any character.
fn stat(line: &str) -> Option<(u32, String, char)> {
    let (id, rest) = line.split_once(" (")?;
    let (name, rest) = rest.rsplit_once(") ")?;
    Some((id.parse().ok()?, name.to_owned(), rest.chars().next()?))
}

/// The fields are CPU time in nanoseconds, run queue wait in nanoseconds, and the number of time slices.
fn parse_cpu_time(line: &str) -> Option<Duration> {
    let nanos = line.split_whitespace().next()?;
    Some(Duration::from_nanos(nanos.parse().ok()?))
}

/// Extracts the function names from lines such as `[<0>] futex_wait_queue+0x60/0x90`.
fn functions(stack: &str) -> Vec<String> {
    let function = |line: &str| {
        let (_, location) = line.split_once("] ")?;
        let name = location.split('+').next()?.trim();
        Some(name.to_owned()).filter(|name| !name.is_empty())
    };
    stack.lines().filter_map(function).collect()
}

impl fmt::Display for Thread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, state, name, .. } = self;
        match self.cpu_time {
            Some(time) => write!(f, "{id} {state} {:>10.3} s {name}", time.as_secs_f64())?,
            None => write!(f, "{id} {state}            - {name}")?,
        }
        if self.waits_in.is_empty() {
            return Ok(());
        }
        write!(f, " ({})", self.waits_in.join(" < "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_lines_are_parsed() {
        assert_eq!(stat("12 (a) b) S 1 2"), Some((12, "a) b".to_owned(), 'S')));
        assert_eq!(stat("12"), None);
        assert_eq!(
            parse_cpu_time("1500000000 2 3\n"),
            Some(Duration::from_millis(1500))
        );
        assert_eq!(parse_cpu_time(""), None);
        let stack = "[<0>] futex_wait_queue+0x60/0x90\n[<0>] do_futex+0x1/0x2\n[<0>] 0xffff\n";
        assert_eq!(functions(stack), ["futex_wait_queue", "do_futex", "0xffff"]);
        assert_eq!(functions(""), [""; 0]);
    }

    #[test]
    fn a_named_thread_of_this_process_is_found() {
        let (wake, wait) = std::sync::mpsc::channel::<()>();
        let (started, up) = std::sync::mpsc::channel();
        let thread = std::thread::Builder::new()
            .name("a waiting one".to_owned())
            .spawn(move || {
                started.send(()).unwrap();
                wait.recv()
            });
        // The thread sets its name before it does anything else.
        up.recv().unwrap();
        let found = all().unwrap();
        let waiting = found.iter().find(|thread| thread.name == "a waiting one");
        let shown = waiting.expect("the thread is listed").to_string();
        assert!(shown.contains(" a waiting one"), "{shown}");
        drop(wake);
        thread.unwrap().join().unwrap().unwrap_err();
    }
}

//! CPU time of a local process.

use std::fs;
use std::time::Duration;

/// Clock ticks per second in `/proc/PID/stat`, independent of the kernel's timer frequency.
const TICKS_PER_SECOND: u64 = 100;

/// Returns the CPU time of all threads of a process, or `None` if it does not exist.
pub fn cpu_time(process: u32) -> Option<Duration> {
    ticks(&fs::read_to_string(format!("/proc/{process}/stat")).ok()?)
        .map(|ticks| Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// Returns the sum of fields 14 and 15, the time spent in user mode and in kernel mode. Field 2 is the program's name,
/// which may contain spaces and parentheses.
fn ticks(stat: &str) -> Option<u64> {
    let (_, behind_name) = stat.rsplit_once(')')?;
    let mut times = behind_name.split_whitespace().skip(11);
    let mut next = || times.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_name_with_spaces_does_not_shift_fields() {
        let stat = "4711 (a) b) 1 (c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20";
        assert_eq!(ticks(stat), Some(300));
        assert_eq!(ticks("4711 (cut) S 1 2"), None);
        assert_eq!(ticks(""), None);
    }

    #[test]
    fn cpu_time_grows_and_missing_process_has_none() {
        let own = std::process::id();
        let before = cpu_time(own).unwrap();
        let started_at = std::time::Instant::now();
        while cpu_time(own).unwrap() <= before {
            assert!(
                started_at.elapsed() < Duration::from_secs(30),
                "no time is counted"
            );
        }
        assert_eq!(cpu_time(u32::MAX), None);
    }
}

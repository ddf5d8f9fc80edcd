//! A member's memory is bounded regardless of its peers' messages: after many messages, a further batch of the same
//! size adds almost nothing.
//!
//! Source: `docs/spec/bft.md` §8 no. 5.

use std::fmt::{self, Debug, Write};

use crate::invariants::Violation;

/// Percentage of the second batch of messages that may be retained, because buffers reach their limits gradually.
const KEPT_PERCENT: usize = 10;

/// Estimates the size of a core by the length of its debug output.
pub fn size(core: &impl Debug) -> usize {
    let mut counter = Counter(0);
    // Writing to the counter never fails.
    let _ = write!(counter, "{core:?}");
    counter.0
}

struct Counter(usize);

impl Write for Counter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len();
        Ok(())
    }
}

/// Compares the sizes before and after messages that total `bytes` bytes.
pub fn check(node: usize, before: usize, after: usize, bytes: usize) -> Result<(), Violation> {
    if after <= before + bytes / 100 * KEPT_PERCENT {
        return Ok(());
    }
    Err(format!(
        "bounded: node {node} keeps growing with the messages of one member, from {before} to {after} after \
         {bytes} bytes"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unbounded_growth_is_reported() {
        let kept = |count| size(&vec![7_u8; count]);
        assert_eq!(check(1, kept(1000), kept(1010), 1000), Ok(()));
        assert!(check(1, kept(1000), kept(1100), 1000).is_err());
    }
}

//! Keeps incoming connections from using up the file descriptors of the process.
//!
//! The kernel always assigns the lowest free number. If connections with high numbers are refused, the remaining numbers
//! stay available for files and outgoing connections, and nothing has to be counted.

use std::os::fd::AsRawFd;

use rustix::process::{Resource, getrlimit};

/// A part of the open file limit, in sixteenths. Each share includes the smaller ones.
#[derive(Clone, Copy, Debug)]
pub enum DescriptorShare {
    /// For a listener that must leave descriptors to the other listeners.
    Clients = 12,
    /// For connections that are accepted only to be refused with a reason.
    Surplus = 13,
    Listeners = 14,
}

impl DescriptorShare {
    pub fn contains(self, descriptor: &impl AsRawFd) -> bool {
        u64::from(descriptor.as_raw_fd().unsigned_abs()) < self.size()
    }

    /// Reads the limit each time, because an operator can change it while the process runs.
    pub fn size(self) -> u64 {
        let limit = getrlimit(Resource::Nofile).current;
        limit.map_or(u64::MAX, |limit| limit.saturating_mul(self as u64) / 16)
    }
}

//! The health of a channel. Panics and errors are recorded here with their reason.

use std::fmt;

use parking_lot::Mutex;

use super::LOGGER;

/// The health of a channel on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// Being opened.
    Starting,
    Running,
    /// Fetching blocks from other orderers.
    Following {
        /// The reason the node does not order, if the config lists it as a consenter.
        reason: Option<String>,
    },
    /// Stopped deliberately, after all data was written.
    Stopped,
    Removing,
    /// The channel's removal failed. Another removal request or the next start completes the removal.
    HalfRemoved(String),
    /// Failed until the process restarts. Readable blocks are still served.
    Quarantined(String),
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::Running => f.write_str("running"),
            Self::Following { reason: None } => f.write_str("following"),
            Self::Following { reason: Some(reason) } => write!(f, "following: {reason}"),
            Self::Stopped => f.write_str("stopped"),
            Self::Removing => f.write_str("being removed"),
            Self::HalfRemoved(reason) => write!(f, "half removed: {reason}"),
            Self::Quarantined(reason) => write!(f, "quarantined: {reason}"),
        }
    }
}

/// The current health of a channel.
#[derive(Debug)]
pub struct HealthCell {
    channel: String,
    health: Mutex<Health>,
}

impl HealthCell {
    /// Creates the cell for a channel that is being opened.
    pub fn starting(channel: impl fmt::Display) -> Self {
        Self {
            channel: channel.to_string(),
            health: Mutex::new(Health::Starting),
        }
    }

    pub fn get(&self) -> Health {
        self.health.lock().clone()
    }

    /// Sets the health, unless the channel is already quarantined.
    pub fn set(&self, health: &Health) {
        let mut current = self.health.lock();
        if matches!(*current, Health::Quarantined(_)) {
            return;
        }
        *current = health.clone();
        if let Health::Quarantined(reason) = health {
            tracing::error!(target: LOGGER, "channel {} is quarantined: {reason}", self.channel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quarantine_keeps_its_first_reason() {
        let health = HealthCell::starting("ch");
        health.set(&Health::Running);
        assert_eq!(health.get(), Health::Running);
        health.set(&Health::Quarantined("first".to_owned()));
        health.set(&Health::Quarantined("second".to_owned()));
        health.set(&Health::Running);
        assert_eq!(health.get().to_string(), "quarantined: first");
    }
}

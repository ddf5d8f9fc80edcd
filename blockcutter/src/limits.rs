//! Limits for cutting batches.

/// Batch limits for a channel, validated by [`BatchLimits::new`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchLimits {
    max_message_count: usize,
    absolute_max_bytes: usize,
    preferred_max_bytes: usize,
}

/// An invalid set of limits (`docs/spec/rules.md` §8.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitsError {
    /// The maximum message count is 0, so no message would fit in a batch.
    #[error("max message count is 0")]
    NoMessages,
    /// The absolute size limit is 0, so no message would be accepted.
    #[error("absolute max bytes is 0")]
    NoAbsoluteBytes,
    /// The preferred size is 0, so every message would get its own batch.
    #[error("preferred max bytes is 0")]
    NoPreferredBytes,
    /// The preferred size is above the absolute one.
    #[error("preferred max bytes {preferred_max_bytes} exceeds absolute max bytes {absolute_max_bytes}")]
    PreferredAboveAbsolute {
        preferred_max_bytes: u32,
        absolute_max_bytes: u32,
    },
}

impl BatchLimits {
    /// Validates the three values of a channel's `BatchSize`. Sizes count payload and signature bytes.
    pub fn new(
        max_message_count: u32,
        absolute_max_bytes: u32,
        preferred_max_bytes: u32,
    ) -> Result<Self, LimitsError> {
        if max_message_count == 0 {
            return Err(LimitsError::NoMessages);
        }
        if absolute_max_bytes == 0 {
            return Err(LimitsError::NoAbsoluteBytes);
        }
        if preferred_max_bytes == 0 {
            return Err(LimitsError::NoPreferredBytes);
        }
        if preferred_max_bytes > absolute_max_bytes {
            return Err(LimitsError::PreferredAboveAbsolute {
                preferred_max_bytes,
                absolute_max_bytes,
            });
        }
        Ok(Self {
            max_message_count: max_message_count as usize,
            absolute_max_bytes: absolute_max_bytes as usize,
            preferred_max_bytes: preferred_max_bytes as usize,
        })
    }

    /// The maximum number of envelopes in a batch.
    pub fn max_message_count(&self) -> usize {
        self.max_message_count
    }

    /// The maximum size of an envelope, in bytes. Enforced at intake, not by the receiver.
    pub fn absolute_max_bytes(&self) -> usize {
        self.absolute_max_bytes
    }

    /// The maximum size of a batch with more than one envelope, in bytes.
    pub fn preferred_max_bytes(&self) -> usize {
        self.preferred_max_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_invalid_limit_returns_its_own_error() {
        assert_eq!(BatchLimits::new(0, 1, 1), Err(LimitsError::NoMessages));
        assert_eq!(BatchLimits::new(1, 0, 1), Err(LimitsError::NoAbsoluteBytes));
        assert_eq!(BatchLimits::new(1, 1, 0), Err(LimitsError::NoPreferredBytes));
        let error = BatchLimits::new(1, 10, 11).unwrap_err();
        assert_eq!(
            error.to_string(),
            "preferred max bytes 11 exceeds absolute max bytes 10"
        );
        assert!(BatchLimits::new(1, 1, 1).is_ok());
    }
}

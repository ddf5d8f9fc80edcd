//! Limits on message nesting.

use super::error::Reason;
use super::{DEPTH_MAX, LAYER_DEPTH_MAX};

/// The remaining nesting depth. A layer is the input of one protobuf decoder run; opaque bytes start a new layer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Depth {
    all: usize,
    layer: usize,
}

impl Depth {
    /// Returns the depth available at the root.
    pub(super) fn full() -> Self {
        Self {
            all: DEPTH_MAX,
            layer: LAYER_DEPTH_MAX,
        }
    }

    /// Returns the number of enclosing messages.
    pub(super) fn level(self) -> usize {
        DEPTH_MAX - self.all
    }

    /// Descends into a nested message in the same layer.
    pub(super) fn below(self) -> Result<Self, Reason> {
        Ok(Self {
            all: self.all.checked_sub(1).ok_or(Reason::TooDeep)?,
            layer: self.layer.checked_sub(1).ok_or(Reason::TooDeep)?,
        })
    }

    /// Descends into a message that is serialized in a bytes field.
    pub(super) fn inside(self) -> Result<Self, Reason> {
        Ok(Self {
            all: self.all.checked_sub(1).ok_or(Reason::TooDeep)?,
            layer: LAYER_DEPTH_MAX,
        })
    }
}

//! Collects envelopes in the pending batch.

use protos::Envelope;

use crate::limits::BatchLimits;

/// The result of adding an envelope.
#[derive(Debug, Default)]
#[must_use = "dropping the batches loses their envelopes"]
pub struct Ordered {
    /// The complete batches, in order. Every batch contains at least one envelope.
    pub batches: Batches,
    /// True while an incomplete batch is pending. The batch timer must run only during that time.
    pub pending: bool,
}

/// At most two batches, in order, without a heap allocation for the list.
#[derive(Debug, Default)]
pub struct Batches {
    first: Option<Vec<Envelope>>,
    second: Option<Vec<Envelope>>,
}

impl Batches {
    /// The number of batches: 0, 1 or 2.
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + usize::from(self.second.is_some())
    }

    /// True if no batch is complete.
    pub fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    fn push(&mut self, batch: Vec<Envelope>) {
        if batch.is_empty() {
            return;
        }
        if self.first.is_none() {
            self.first = Some(batch);
        } else {
            assert!(
                self.second.is_none(),
                "a single envelope should produce at most two batches"
            );
            self.second = Some(batch);
        }
    }
}

impl IntoIterator for Batches {
    type Item = Vec<Envelope>;
    type IntoIter =
        std::iter::Chain<std::option::IntoIter<Vec<Envelope>>, std::option::IntoIter<Vec<Envelope>>>;

    fn into_iter(self) -> Self::IntoIter {
        self.first.into_iter().chain(self.second)
    }
}

#[derive(Debug)]
pub struct Receiver {
    limits: BatchLimits,
    pending: Vec<Envelope>,
    pending_bytes: usize,
    /// The length of the last batch, used as the capacity of the next one.
    next_capacity: usize,
}

impl Receiver {
    pub fn new(limits: BatchLimits) -> Self {
        Self {
            limits,
            pending: Vec::new(),
            pending_bytes: 0,
            next_capacity: 0,
        }
    }

    /// Adds an envelope. The crate's documentation has a table of the outcomes.
    pub fn ordered(&mut self, envelope: Envelope) -> Ordered {
        let mut batches = Batches::default();
        let alone = envelope.size() > self.limits.preferred_max_bytes();
        if alone || self.pending_bytes + envelope.size() > self.limits.preferred_max_bytes() {
            batches.push(self.cut());
        }
        self.append(envelope);
        if alone || self.pending.len() >= self.limits.max_message_count() {
            batches.push(self.cut());
        }
        Ordered {
            batches,
            pending: self.is_pending(),
        }
    }

    /// Removes and returns the pending batch, which may be incomplete or empty.
    #[must_use = "dropping the batch loses its envelopes"]
    pub fn cut(&mut self) -> Vec<Envelope> {
        self.pending_bytes = 0;
        if !self.pending.is_empty() {
            self.next_capacity = self.pending.len();
        }
        std::mem::take(&mut self.pending)
    }

    /// True while an incomplete batch is pending.
    pub fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The total size of the envelopes in the pending batch.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Changes the limits. They apply to the pending batch when the next envelope is added.
    pub fn set_limits(&mut self, limits: BatchLimits) {
        self.limits = limits;
    }

    fn append(&mut self, envelope: Envelope) {
        if self.pending.capacity() == 0 {
            self.pending
                .reserve(self.next_capacity.min(self.limits.max_message_count()));
        }
        self.pending_bytes += envelope.size();
        self.pending.push(envelope);
    }
}

#[cfg(test)]
mod tests;

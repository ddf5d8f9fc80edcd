//! Settings for a load run.

use std::time::Duration;

use sdk::broadcast::Acknowledge;
use sdk::connection::Target;
use sdk::envelope::EnvelopeSigner;

use crate::LoadError;

/// Default memory limit, enough for about 2 million envelopes of 1 KiB.
pub const MEMORY_BYTES_MAX: u64 = 4 << 30;

/// Memory for each envelope in addition to its bytes: three references, an entry in a hash map that may be half
/// empty, and the allocator's overhead.
const BOOKKEEPING_BYTES: u64 = 160;

/// Settings for a load run.
#[derive(Clone, Debug)]
pub struct LoadSpec {
    /// The orderers, assigned to streams round-robin. Envelopes for BFT channels go to all orderers. Blocks are read
    /// from the first orderer, or from any orderer if [`fail_over`](Self::fail_over) is set.
    pub targets: Vec<Target>,
    /// The signers, assigned to envelopes round-robin. Each signer specifies its channel.
    pub signers: Vec<EnvelopeSigner>,
    /// Number of envelopes.
    pub envelopes: usize,
    /// Size of each envelope's data, including the wrapper for Fabric's peers, which has at least 9 bytes.
    pub payload_bytes: usize,
    /// Number of broadcast streams, each with its own connection.
    pub streams: usize,
    /// Maximum number of in-flight envelopes per stream.
    pub in_flight_max: usize,
    /// The acknowledgement level, or `None` to use the node's setting.
    pub acknowledge: Option<Acknowledge>,
    /// Envelopes per second across all streams, or `None` for an unlimited rate.
    pub rate: Option<u32>,
    /// How long to wait for the next response while envelopes are in flight, and for the next block while acknowledged
    /// envelopes are missing.
    pub patience: Duration,
    /// Whether a stream that loses its orderer or receives `SERVICE_UNAVAILABLE` continues at the next orderer with the
    /// unsent envelopes, instead of failing. In-flight envelopes may already be in a block and are not resent
    /// automatically: see [`Load::send_again`](super::Load::send_again).
    pub fail_over: bool,
    /// Memory limit for signed envelopes.
    pub memory_bytes_max: u64,
    /// Whether to open a stream for each envelope, as Fabric's gateway does. `streams` is then the number of
    /// connections, and `in_flight_max` applies per connection. The first error closes a connection, regardless of
    /// `fail_over`.
    pub one_by_one: bool,
    /// Process id of a local node, to report its CPU time.
    pub node_process: Option<u32>,
}

impl LoadSpec {
    /// Creates the default spec: 50,000 envelopes of 1 KiB on 4 streams with up to 1000 in flight each, at an unlimited
    /// rate.
    pub fn new(targets: Vec<Target>, signers: Vec<EnvelopeSigner>) -> Self {
        Self {
            targets,
            signers,
            envelopes: 50_000,
            payload_bytes: 1024,
            streams: 4,
            in_flight_max: 1000,
            acknowledge: None,
            rate: None,
            patience: Duration::from_secs(30),
            fail_over: false,
            memory_bytes_max: MEMORY_BYTES_MAX,
            one_by_one: false,
            node_process: None,
        }
    }

    /// Estimates the memory needed for the signed envelopes, to within a few percent.
    pub fn memory_bytes(&self) -> u64 {
        let sample = vec![0; self.payload_bytes];
        let signed = |signer: &EnvelopeSigner| signer.transaction(sample.clone().into()).bytes.len() as u64;
        let largest = self.signers.iter().map(signed).max().unwrap_or_default();
        largest
            .saturating_add(BOOKKEEPING_BYTES)
            .saturating_mul(self.envelopes as u64)
    }

    /// Returns the first signer for each channel, in order.
    pub(crate) fn channels(&self) -> Vec<&EnvelopeSigner> {
        let mut channels: Vec<&EnvelopeSigner> = Vec::new();
        for signer in &self.signers {
            if !channels.iter().any(|known| known.channel() == signer.channel()) {
                channels.push(signer);
            }
        }
        channels
    }

    /// Returns the index in [`channels`](Self::channels) for each signer.
    pub(crate) fn signer_channels(&self) -> Vec<usize> {
        let channels = self.channels();
        let position = |signer: &EnvelopeSigner| {
            let same = |known: &&EnvelopeSigner| known.channel() == signer.channel();
            channels.iter().position(same).unwrap_or_default()
        };
        self.signers.iter().map(position).collect()
    }

    pub(crate) fn check(&self) -> Result<(), LoadError> {
        let is_empty = self.envelopes == 0 || self.streams == 0;
        if is_empty || self.targets.is_empty() || self.signers.is_empty() {
            return Err(LoadError::Empty);
        }
        let (bytes, bytes_max) = (self.memory_bytes(), self.memory_bytes_max);
        if bytes > bytes_max || u32::try_from(self.envelopes).is_err() {
            let envelopes = self.envelopes;
            return Err(LoadError::TooLarge {
                envelopes,
                bytes,
                bytes_max,
            });
        }
        Ok(())
    }
}

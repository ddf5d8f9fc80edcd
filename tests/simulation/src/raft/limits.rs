//! Size limits in seeds that reach them. The nodes have the smallest `General.MaxRecvMsgSize` that the settings reference
//! allows, so every message of a correct node must pass.

use std::sync::LazyLock;

use bytes::Bytes;
use consensus::ClusterMessage;
use orderer::cluster::message::{Outgoing, decode};
use orderer::codec::{Deframed, Deframer};
use protos::Envelope;
use protos::wire::common::HeaderType;
use sdk::envelope::EnvelopeSigner;

use super::{NODES, Raft};
use crate::kernel::material::nonce_of;
use crate::kernel::{Material, SimResult, World, violation};

/// `AbsoluteMaxBytes`. It leaves room for a config with five consenters.
pub(super) const TIGHT_ENVELOPE_BYTES: u32 = 32_000;
const RECEIVE_BYTES_MAX: usize = TIGHT_ENVELOPE_BYTES as usize + 1024;

static LARGEST: LazyLock<Bytes> = LazyLock::new(|| envelope_of_size(TIGHT_ENVELOPE_BYTES as usize));
static OVERSIZED: LazyLock<Bytes> = LazyLock::new(|| envelope_of_size(TIGHT_ENVELOPE_BYTES as usize + 1));

impl World<Raft> {
    pub(super) fn submit_largest_envelope(&mut self) -> SimResult {
        let node = self.rng.index(NODES);
        if self.submit_bytes(node, &OVERSIZED)? {
            return Err(format!("node {node} accepts an envelope above the size limit"));
        }
        self.submit_bytes(node, &LARGEST).map(drop)
    }
}

/// Encodes a message as its sender does, and reads it as its receiver does.
pub(super) fn pass_through_stream(message: ClusterMessage) -> SimResult<ClusterMessage> {
    let mut outgoing = Outgoing::default();
    outgoing.push(Material::get().channel.as_str(), message);
    let mut deframer = Deframer::new(RECEIVE_BYTES_MAX);
    for piece in outgoing.take() {
        deframer.push(piece);
    }
    match deframer.pull().map_err(violation)? {
        Deframed::Message(bytes) => Ok(decode(bytes).map_err(violation)?.1),
        other => Err(format!("the stream yields {other:?}")),
    }
}

/// Signs an envelope whose size, as the size filter counts it, is exactly `bytes`.
fn envelope_of_size(bytes: usize) -> Bytes {
    let material = Material::get();
    let signer = EnvelopeSigner::new(material.nodes[0].clone(), material.channel.clone());
    let sign = |data_bytes: usize| {
        let mut data = format!("envelope of {bytes} bytes").into_bytes();
        data.resize(data_bytes, b'.');
        let nonce = nonce_of(bytes as u64);
        let envelope = signer.sign(
            HeaderType::EndorserTransaction,
            data.into(),
            nonce,
            Material::now(),
        );
        Envelope::from_received(envelope.bytes).expect("an envelope")
    };
    let overhead = sign(bytes).size() - bytes;
    let envelope = sign(bytes - overhead);
    assert_eq!(envelope.size(), bytes);
    envelope.into_entry()
}

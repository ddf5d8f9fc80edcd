//! The statement that a node signs about one entry, and the call that requests it (`docs/spec/proofs.md` §1).

use bytes::Bytes;
use protos::BlockTime;
use protos::hash::{Hash, Sha256};

/// Name of the gRPC service. Only Ordain nodes report it in the health service.
pub const SERVICE: &str = "ordain.Proofs";
/// Path of the gRPC method.
pub const PATH: &str = "/ordain.Proofs/SignStatement";

/// The data of a request envelope.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct StatementRequest {
    #[prost(uint64, tag = "1")]
    pub block: u64,
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Number of the last config block of the proof.
    #[prost(uint64, tag = "3")]
    pub config: u64,
    /// Whether the client accepts a statement with the block's time.
    #[prost(bool, tag = "4")]
    pub accepts_time: bool,
}

/// Either a signature, or the final status of a request, which is encoded as in Deliver.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StatementResponse {
    #[prost(int32, tag = "1")]
    pub status: i32,
    /// The node's serialized identity.
    #[prost(bytes = "bytes", tag = "2")]
    pub signer: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub signature: Bytes,
    /// The time in the statement, in milliseconds since the Unix epoch, or 0 if it has none.
    #[prost(uint64, tag = "4")]
    pub time: u64,
}

/// States that one chain contains the genesis block, the config block and the entry with these hashes.
#[derive(Clone, Copy, Debug)]
pub struct Statement {
    pub genesis: Hash,
    pub config: Hash,
    pub block: u64,
    pub index: u64,
    pub entry: Hash,
    /// The block's time in the signer's ledger. Version 2 of the statement has it, and version 1 does not.
    pub time: Option<BlockTime>,
}

impl Statement {
    /// Returns the bytes that the node with the serialized identity `signer` signs.
    ///
    /// No protobuf message or DER sequence starts with a zero byte. The rest is text, so that it cannot end with a
    /// DER-encoded block header, as the bytes of a block signature do.
    pub fn signed_bytes(&self, signer: &[u8]) -> Vec<u8> {
        let hashes = [self.genesis, self.config, self.entry, Sha256::digest(signer)];
        let [genesis, config, entry, signer] = hashes.map(hex::encode);
        let (block, index) = (self.block, self.index);
        let (version, time) = match self.time {
            Some(time) => (2, format!("time {}\n", time.millis())),
            None => (1, String::new()),
        };
        let text = format!(
            "\0ordain statement {version}\ngenesis {genesis}\nconfig {config}\nblock {block}\nindex {index}\n\
             entry {entry}\n{time}signer {signer}\n"
        );
        text.into_bytes()
    }
}

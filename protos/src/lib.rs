//! Wire types, byte-exact hashing and typed ids.
//!
//! | module | contents |
//! |---|---|
//! | [`address`] | `host:port` strings |
//! | [`wire`] | the generated messages, one module per protobuf package |
//! | [`id`] | [`ChannelId`], [`BlockNumber`], [`Height`], [`ConfigSeq`], [`ConsenterId`], [`TxId`] |
//! | [`block`] | header bytes and hashes, data hash, metadata slots, [`SealedBlock`] |
//! | [`block_file`] | blocks as a sequence of records: Fabric's block files and Ordain's portable copies |
//! | [`block_time`] | [`BlockTime`], and its encoding in signatures and log entries |
//! | [`limits`] | counts the fields of a message before it is decoded |
//! | [`decode`] | decodes committed configs as leniently as Fabric does |
//! | [`duration`] | the duration format of configs and settings |
//! | [`idempotent`] | the messages of idempotent submission |
//! | [`peer_data`] | envelope data that Fabric's peers survive |
//! | [`status`] | the texts in responses that clients interpret |
//! | [`wrong_file`] | ordinary explanations for a file that cannot be decoded |
//! | [`hash`] | SHA-256 |
//! | [`der`] | the encoding of block headers, proposals, signatures and certificates |
//! | [`envelope`] | [`Envelope`]: a block entry with its size; header decoding |
//!
//! Everything in this crate is a pure function of bytes. Hashes and signatures always cover the received bytes, never a
//! re-encoding of decoded fields: prost drops unknown fields, so a round trip may change the bytes.
//!
//! Out of scope: sockets, files, clocks, signatures and policies.

pub mod address;
pub mod block;
pub mod block_file;
pub mod block_time;
pub mod decode;
pub mod der;
pub mod duration;
pub mod envelope;
pub mod hash;
pub mod id;
pub mod idempotent;
pub mod limits;
pub mod peer_data;
pub mod status;
pub mod wire;
pub mod wrong_file;

pub use block::SealedBlock;
pub use block_time::BlockTime;
pub use envelope::Envelope;
pub use id::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Height, TxId};

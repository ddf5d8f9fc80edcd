//! The generated messages, one module per protobuf package. The sources are in the crate's `proto` directory.
//!
//! - Every `bytes` field is a [`bytes::Bytes`]. It shares the memory of the input when that is a `Bytes`.
//! - Every map is a `BTreeMap`, so encoding is deterministic. A map entry omits an empty key or value that Fabric
//!   writes; both encodings are equivalent.
//! - Unknown fields are lost in decoding. Keep the received bytes where that matters.
//! - The scalar fields of [`raftpb`] that are not an `Option` are always written, zero included.
//! - Names follow Rust's case: `MSPPrincipal` is `MspPrincipal`, `ACLs` is `AcLs`.

/// Descriptors of all messages, as a serialized `google.protobuf.FileDescriptorSet`.
///
/// Includes the imported `google/protobuf/timestamp.proto`, but no comments.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

macro_rules! package {
    ($(#[$doc:meta])* $name:ident, $file:literal $(, $child:item)?) => {
        $(#[$doc])*
        #[allow(clippy::pedantic, reason = "generated code")]
        pub mod $name {
            $($child)?
            include!(concat!(env!("OUT_DIR"), "/", $file, ".rs"));
        }
    };
}

package!(
    /// Envelopes, blocks, configuration, policies and principals.
    common,
    "common"
);
package!(
    /// Identities and MSP settings.
    msp,
    "msp"
);
package!(
    /// Broadcast, Deliver, the cluster services and the orderer's config values.
    orderer,
    "orderer",
    #[doc = "The settings of BFT channels."]
    pub mod smartbft {
        include!(concat!(env!("OUT_DIR"), "/orderer.smartbft.rs"));
    }
);
package!(
    /// Settings and block metadata of etcdraft channels.
    etcdraft,
    "etcdraft"
);
package!(
    /// Peer messages: transactions and application config values.
    protos,
    "protos"
);
package!(
    /// BFT consensus messages.
    smartbftprotos,
    "smartbftprotos"
);
package!(
    /// Raft consensus messages as other nodes expect them.
    raftpb,
    "raftpb"
);
package!(
    /// Read-write sets of a transaction.
    rwset,
    "rwset"
);
package!(
    /// Read-write sets of one namespace.
    kvrwset,
    "kvrwset"
);

#[cfg(test)]
mod tests;

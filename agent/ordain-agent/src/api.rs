//! The generated API for the package `ordain.agent.v1`: its messages, and a client and a server for each service.

#[allow(
    rust_2018_idioms,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    reason = "generated code"
)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/ordain.agent.v1.rs"));
}

/// Descriptors of the API and of the channel's modules: an encoded `google.protobuf.FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// Response header of `ReadStatement`: the block from which the agent's booking history is complete.
pub const BOOKINGS_FROM: &str = "ordain-bookings-from";
/// Response header of `ReadStatement`: present if the period may contain earlier blocks than [`BOOKINGS_FROM`].
pub const BOOKINGS_MISSING: &str = "ordain-bookings-missing";

/// Trailer of a failed call that moves funds: `failed` if no party can still make the funds move, `unknown` if
/// repeating the call will not reveal the outcome, and otherwise `undecided` or absent.
pub const OUTCOME: &str = "ordain-outcome";

/// Response header of `RunOnce` and of the calls that pay invoices: `AMOUNT ASSET ACCOUNT`, followed by the payee's name
/// if it has one in ASCII.
pub const PAID: &str = "ordain-paid";

/// Response header set by calls that move funds on an ordering channel. It has one `CHANNEL BLOCK TXID` value for each
/// channel.
pub const RECEIPT: &str = "ordain-receipt";

/// Response header of `SubmitSetup`: the voter delay in seconds. Present only if the setup must wait for the voter
/// delay.
pub const VOTER_DELAY: &str = "ordain-voter-delay";

pub use v1::agent_client::AgentClient;
pub use v1::arbitrator_client::ArbitratorClient;
pub use v1::freshness_client::FreshnessClient;
pub use v1::modules_client::ModulesClient;
pub use v1::relay_client::RelayClient;
pub use v1::snapshots_client::SnapshotsClient;
pub use v1::swaps_client::SwapsClient;
pub use v1::votes_client::VotesClient;
pub use v1::watcher_client::WatcherClient;

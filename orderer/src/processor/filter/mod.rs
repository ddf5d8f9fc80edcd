//! The individual checks, each a pure function.
//!
//! | module | rejects |
//! |---|---|
//! | [`maintenance`] | normal messages while the channel is in maintenance |
//! | [`empty`] | an empty payload |
//! | [`size`] | envelopes above the channel's size limit |
//! | [`expiry`] | signers whose certificate has expired |
//! | [`kind`] | message types that BFT channels do not order |
//! | [`signature`] | signers the policy does not allow |

pub mod empty;
pub mod expiry;
pub mod kind;
pub mod maintenance;
pub mod signature;
pub mod size;

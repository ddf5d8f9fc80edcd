//! The API for clients and operators.
//!
//! | module | contents |
//! |---|---|
//! | [`broadcast`], [`deliver`] | the gRPC calls of clients |
//! | [`admin`] | channel participation over REST |
//! | [`throttle`] | limits the rate of each client |
//! | [`request_trace`] | writes requests to files, for debugging |
//!
//! Validation and ordering are implemented in `multichannel`.

pub mod admin;
pub mod broadcast;
pub mod deliver;
pub mod request_trace;
pub mod throttle;

//! Closes the HTTP/2 connections of clients that ping too often or do not complete their request headers.
//!
//! ```text
//! bytes in ──> frames ──> pings: too many? ──────┐
//!                 └─────> headers: complete? ────┴─> GOAWAY, then the connection is closed
//! bytes out ─> frames ──> responses reset the ping count
//! ```
//!
//! The HTTP/2 library responds to pings without notifying the application, and waits indefinitely for the preface and
//! for headers. This module therefore inspects the header of each passing frame without modifying it.
//!
//! | module | contents |
//! |---|---|
//! | [`frames`] | parses frame headers; pure |
//! | [`pings`] | counts early pings; pure |
//! | [`connection`] | [`LimitedConnection`]: a connection that enforces the limits |

pub mod connection;
pub mod frames;
pub mod pings;

use std::time::Duration;

use metrics::Counter;

pub use connection::LimitedConnection;

/// Limits for the client of a connection.
#[derive(Clone, Debug)]
pub struct ClientLimits {
    /// Minimum interval between pings (`General.Keepalive.ServerMinInterval`).
    pub ping_interval_min: Duration,
    /// Timeout for receiving the preface (`General.ConnectionTimeout`).
    pub preface_time: Duration,
    /// Timeout for receiving request headers (`General.Limits.HeaderTime`).
    pub header_time: Duration,
    /// Counts connections closed because of too many pings.
    pub pinged: Counter,
    /// Counts connections closed because the client was too slow.
    pub slow: Counter,
}

//! Ends HTTP/2 connections of clients that ping too often, or do not complete the headers of a request.
//!
//! ```text
//! bytes in ──> frames ──> pings: too many? ──────┐
//!                 └─────> headers: complete? ────┴─> GOAWAY, then the end of the connection
//! bytes out ─> frames ──> answers reset the count of pings
//! ```
//!
//! The HTTP/2 library answers pings without telling the program, and waits without limit for the preface and for headers. So
//! this module reads the header of each frame on its way, and changes nothing.
//!
//! | module | holds |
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
    /// Shortest time between pings (`General.Keepalive.ServerMinInterval`).
    pub ping_interval_min: Duration,
    /// Longest time until the preface (`General.ConnectionTimeout`).
    pub preface_time: Duration,
    /// Longest time for the headers of a request (`General.Limits.HeaderTime`).
    pub header_time: Duration,
    /// Connections that were ended for too many pings.
    pub pinged: Counter,
    /// Connections that were ended because the client was slow.
    pub slow: Counter,
}

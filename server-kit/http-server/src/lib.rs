//! Listeners of a server program: TLS, limits for clients, and the operations listener.
//!
//! ```text
//! TcpListener ─► tls: handshakes ─┬─► http2: connections with limits ─► gRPC services of the program
//!                     ▲           └─► http1 ─► routers of the program, and operations
//!          reload: changed files
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`tls`] | TLS with files that are read again; connections with their clients |
//! | [`reload`] | detects changed files |
//! | [`http2`] | HTTP/2 connections of gRPC listeners |
//! | [`window`] | flow-control windows, larger for authenticated peers |
//! | [`guarded`] | limits for pings and for the time of request headers |
//! | [`grpc_message`] | truncates and escapes status messages |
//! | [`corked`] | gathers small writes |
//! | [`http1`] | HTTP/1.1 connections, and what all routers have in common |
//! | [`key_file`] | reading of keys and certificates |
//! | [`operations`] | the listener for probes, logging spec, metrics and version |
//!
//! Each listener limits its connections, its handshakes and the time for the headers of a request. Comments name these limits
//! by their settings: `General.Limits`, `General.Keepalive`.
//!
//! Not here: the services of a program, and authorisation.

pub mod corked;
pub mod grpc_message;
pub mod guarded;
pub mod http1;
pub mod http2;
pub mod key_file;
pub mod operations;
pub mod reload;
pub mod tls;
pub mod window;

use std::time::Duration;

use tokio_util::task::TaskTracker;

/// Waits until all `tasks` have ended, at most for `time_max`; false if some are left. No more may be added.
async fn ended(tasks: &TaskTracker, time_max: Duration) -> bool {
    tasks.close();
    tokio::time::timeout(time_max, tasks.wait()).await.is_ok()
}

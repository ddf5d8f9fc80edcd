//! Server listeners: TLS, client limits, and the operations listener.
//!
//! ```text
//! TcpListener ─► tls: handshakes ─┬─► http2: connections with limits ─► gRPC services of the program
//!                     ▲           └─► http1 ─► routers of the program, and operations
//!          reload: changed files
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`tls`] | TLS with reloadable files; connections and their peer information |
//! | [`access`] | who may spend, change the process, or read blocks and balances |
//! | [`descriptors`] | reserves file descriptors |
//! | [`reload`] | detects changed files |
//! | [`http2`] | HTTP/2 connections of gRPC listeners |
//! | [`window`] | flow-control windows, larger for authenticated peers |
//! | [`guarded`] | ping limits and request header timeouts |
//! | [`grpc_message`] | truncates and escapes status messages |
//! | [`corked`] | coalesces small writes |
//! | [`http1`] | HTTP/1.1 connections, and middleware shared by all routers |
//! | [`key_file`] | reading of keys and certificates |
//! | [`operations`] | the listener for probes, logging spec, metrics and version |
//!
//! Each listener limits its connections, its handshakes and the time to receive request headers. Comments refer to
//! these limits by their settings: `General.Limits`, `General.Keepalive`.
//!
//! Out of scope: application services, and authorisation by signature.

pub mod access;
pub mod corked;
pub mod descriptors;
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

/// Closes `tasks` and waits up to `timeout` for them to finish. Returns false on timeout.
async fn ended(tasks: &TaskTracker, timeout: Duration) -> bool {
    tasks.close();
    tokio::time::timeout(timeout, tasks.wait()).await.is_ok()
}

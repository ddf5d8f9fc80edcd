//! Decides who may use a route that spends, changes the process, or discloses blocks or balances.
//!
//! ```text
//! connection ─► Caller: verified certificate, or the owner of the client's socket ─┬─► Access::check
//! request ────► headers that reveal a web page ────────────────────────────────────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `caller` | [`Caller`]: identifies the client of a connection |
//! | `socket_owner` | looks up the user of a local socket |
//! | `web_page` | detects requests from web pages of other origins |

mod caller;
#[cfg(target_os = "linux")]
mod socket_owner;
#[cfg(test)]
mod tests;
mod web_page;

use axum::Extension;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use settings::Listen;

use crate::operations::reply;
use crate::tls::Peer;

pub use caller::Caller;

/// The access rule of a listener: it serves clients with a verified certificate, the process's own user, and root.
#[derive(Clone, Debug)]
pub struct Access {
    /// The section of the settings that enables mutual TLS, such as `Admin.TLS`.
    tls_section: &'static str,
    /// The host in the listen address.
    listen_host: String,
    /// Further host names of the listener. Web pages on these hosts may use it.
    pages: Vec<String>,
    admits_any_caller: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "access denied: {caller}, and without mutual TLS this listener serves only its own user and root; next: \
         {}enable mutual TLS in {tls_section} and give the client a certificate",
        local_advice(.caller)
    )]
    Caller {
        caller: Caller,
        tls_section: &'static str,
    },
    #[error("access denied: '{0}' is not a host name of this listener; next: use localhost or an IP address")]
    Host(String),
    #[error(
        "access denied: the request comes from a web page of another origin; next: use a non-browser client"
    )]
    Origin,
}

fn local_advice(caller: &Caller) -> &'static str {
    match caller {
        Caller::OtherUser | Caller::Remote => "run the client as one of them on the server's machine, or ",
        Caller::Unknown(_) | Caller::Certified | Caller::Owner => "",
    }
}

/// Returns a warning if this system cannot identify local clients. `tls_sections` names the listeners that rely on it.
pub fn lookup_warning(tls_sections: &[&str]) -> Option<String> {
    if tls_sections.is_empty() {
        return None;
    }
    let Ok(Caller::Unknown(cause)) = Caller::from_own_connection() else {
        return None;
    };
    Some(format!(
        "the user of a local client cannot be determined on this system ({cause}), so without mutual TLS even this \
         user and root will be denied access; enable mutual TLS in {}",
        tls_sections.join(" and ")
    ))
}

impl Access {
    pub fn new(tls_section: &'static str, listen: &Listen) -> Self {
        Self {
            tls_section,
            listen_host: listen.host.clone(),
            pages: Vec::new(),
            admits_any_caller: false,
        }
    }

    /// Also admits requests to these hosts, and from web pages on them.
    #[must_use]
    pub fn with_pages(self, pages: Vec<String>) -> Self {
        Self { pages, ..self }
    }

    /// Returns a rule that refuses only web pages.
    #[must_use]
    pub fn for_any_caller(self) -> Self {
        Self {
            admits_any_caller: true,
            ..self
        }
    }

    /// May read `/etc/hosts`.
    pub fn check(&self, peer: &Peer, headers: &HeaderMap) -> Result<(), Refusal> {
        if !self.admits_any_caller && !matches!(peer.caller, Caller::Certified | Caller::Owner) {
            return Err(Refusal::Caller {
                caller: peer.caller.clone(),
                tls_section: self.tls_section,
            });
        }
        self.refuse_web_page(peer, headers)
    }
}

/// Middleware that applies `access` to every request.
pub async fn enforce(
    State(access): State<Access>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Response {
    match access.check(&peer, request.headers()) {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        reply::json(
            StatusCode::FORBIDDEN,
            &serde_json::json!({"error": self.to_string()}),
            "\n",
        )
    }
}

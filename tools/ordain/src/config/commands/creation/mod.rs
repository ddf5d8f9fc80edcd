//! Requests that create a channel through the system channel. Application organisations cannot read that channel, so
//! only the nodes can evaluate a request's signatures.

mod plan;
mod submit;

use std::sync::Arc;

use client::config_change::facts::plain;
use client::config_change::{changes, printable};
use client::config_update::UpdateEnvelope;
use configtx::keys;
use configtx::system::request;
use identity::SigningIdentity;
use prost::Message as _;
use protos::wire::common::ConfigUpdate;
use serde_json::{Value, json};

use crate::Failure;
use crate::config::review;
use crate::config::signers::{self, SignAs};
use crate::lookup::administrators;
use crate::lookup::session::{Login, readable_config};

pub(crate) use plan::RequestArgs;
pub(crate) use plan::only_consortium;
pub(crate) use submit::{earlier_genesis, submit};

/// The content of a creation request.
pub(crate) struct Summary {
    heading: String,
    pub(crate) json: Value,
}

impl Summary {
    /// Returns `None` if `update` is for an existing channel.
    pub(crate) fn new(update: &UpdateEnvelope) -> Option<Self> {
        let decoded = ConfigUpdate::decode(update.config_update().clone()).ok()?;
        let consortium = plain(&request::consortium(&decoded)?);
        let (mut read, mut written) = (decoded.read_set?, decoded.write_set?);
        read.values.remove(keys::CONSORTIUM);
        written.values.remove(keys::CONSORTIUM);
        let names: Vec<_> = written
            .groups
            .get(keys::APPLICATION)?
            .groups
            .keys()
            .map(|name| plain(name))
            .collect();
        let channel = update.channel();
        let changes = changes(&read, &written);
        let signatures = update.signatures();
        Some(Self {
            heading: format!(
                "new channel {channel} for {} of consortium {}",
                printable(&names.join(", ")),
                printable(&consortium)
            ),
            json: json!({
                "channel": channel.as_str(), "consortium": consortium, "organisations": names,
                "changes": changes, "signatures": signatures,
            }),
        })
    }

    /// Returns the review of `request`. Nothing in the file distinguishes it from an update of an existing channel.
    pub(crate) fn text(&self, request: &UpdateEnvelope) -> Result<String, Failure> {
        Ok(format!(
            "{}\nIf a channel with this name exists, the signatures also apply to it.\n\n{}",
            self.heading,
            review::unverified(request)?
        ))
    }
}

/// Signs with the `named` identities, or else with the administrator of the connection's organisation. Returns the
/// last signer.
pub(crate) async fn sign(
    request: &mut UpdateEnvelope,
    named: &[SignAs],
    login: Result<Login, Failure>,
) -> Result<Arc<SigningIdentity>, Failure> {
    let mut identities = Vec::new();
    let mut config = None;
    if named.is_empty() {
        let Login { file, origin } = login?;
        let admin = origin
            .as_ref()
            .and_then(administrators::of_own_organisation)
            .and_then(|files| files.load().ok());
        identities.push(Arc::new(admin.map_or_else(|| file.signing_identity(), Ok)?));
    } else if named.iter().any(SignAs::needs_config) {
        let file = login?.file;
        config = readable_config(&file, &file.channel_id()?).await;
    }
    for one in named {
        identities.push(Arc::new(one.load(config.as_ref())?));
    }
    signers::sign(request, &identities)?;
    identities
        .pop()
        .ok_or_else(|| Failure::usage("no signing identity specified"))
}

//! `ordain channel update`

use std::path::Path;

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use prost::Message as _;
use protos::ChannelId;
use protos::envelope::Opened;
use protos::wire::common::{ConfigUpdate, ConfigUpdateEnvelope, HeaderType};

use super::{Failure, print_info};
use crate::config::{Executor, Preflight, Receipt, Restarts, Route, Usage};
use crate::consenters;
use crate::copies::CopyArgs;
use crate::lookup::channels::config_on_node;
use crate::send::listeners::Listeners;

/// Returns the envelope unchanged if it is an update of `channel`.
///
/// The envelope names the channel twice, and a node uses the inner name (`docs/spec/behaviour.md` §8).
pub(super) fn check(envelope: Bytes, channel: &ChannelId, file: &Path) -> Result<Bytes, Failure> {
    let refuse = |what: String| {
        Err(Failure::new(format!("{}: {what}", file.display()))
            .hint("expected a signed envelope of type CONFIG_UPDATE for the specified channel"))
    };
    let opened = match Opened::open(envelope.clone()) {
        Ok(opened) => opened,
        Err(error) => return refuse(format!("is not an envelope: {error}")),
    };
    let header = &opened.channel_header;
    if header.r#type != HeaderType::ConfigUpdate as i32 {
        return refuse(format!("has header type {}, not CONFIG_UPDATE", header.r#type));
    }
    if let Err(error) = configtx::limits::check_update_envelope(&opened.data) {
        return refuse(error.to_string());
    }
    let update =
        ConfigUpdateEnvelope::decode(opened.data).and_then(|outer| ConfigUpdate::decode(outer.config_update));
    let update = match update {
        Ok(update) => update,
        Err(error) => return refuse(format!("does not contain a valid config update: {error}")),
    };
    for (location, named) in [("header", &header.channel_id), ("update", &update.channel_id)] {
        if named != channel.as_str() {
            return refuse(format!("its {location} is for channel {named:?}, not {channel}"));
        }
    }
    Ok(envelope)
}

/// Submits the update after checking that the node has the channel, because an update for an unknown channel makes a
/// Fabric node unusable (`docs/spec/behaviour.md` §8). Prints the node's response.
pub(super) async fn submit(
    listeners: &Listeners,
    preflight: Preflight,
    restarts: Restarts,
    copies: &CopyArgs,
    json: bool,
) -> Result<(), Failure> {
    listeners.first.info(&listeners.channel).await?;
    let update = UpdateEnvelope::from_bytes(listeners.envelope.clone())?;
    let current = match config_on_node(&listeners.first, &listeners.channel).await {
        Ok(current) => current,
        Err(cause) => {
            preflight.check_without_config(&update, &cause)?;
            return print_info(&listeners.send(false).await?, json);
        }
    };
    if consenters::applied(&current, &update).is_none() {
        // The node rejects this update, and scripts written for osnadmin expect the node's response.
        return print_info(&listeners.send(current.orderer().is_bft()).await?, json);
    }
    let executor = Executor {
        route: Route::Listeners(listeners),
        preflight,
        restarts,
        copies,
        usage: Usage::Advisory,
        arrivals: &[],
    };
    let print = |receipt: &Receipt| {
        receipt
            .response
            .iter()
            .try_for_each(|info| print_info(info, json))
    };
    Box::pin(executor.run(&current, &update, print))
        .await?
        .require_sent()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::signer;

    fn envelope(kind: HeaderType, inner_channel: &str) -> Bytes {
        let update = ConfigUpdate {
            channel_id: inner_channel.to_owned(),
            ..ConfigUpdate::default()
        };
        let outer = ConfigUpdateEnvelope {
            config_update: update.encode_to_vec().into(),
            ..ConfigUpdateEnvelope::default()
        };
        let data = outer.encode_to_vec().into();
        signer()
            .sign(kind, data, [1; 24], std::time::SystemTime::UNIX_EPOCH)
            .bytes
    }

    #[test]
    fn update_for_another_channel_is_rejected() {
        let check = |envelope: Bytes, channel: &str| {
            check(envelope, &ChannelId::parse(channel).unwrap(), Path::new("u"))
        };
        let good = envelope(HeaderType::ConfigUpdate, "test");
        assert_eq!(check(good.clone(), "test").unwrap(), good);
        check(good, "other").unwrap_err();
        check(envelope(HeaderType::ConfigUpdate, "other"), "test").unwrap_err();
        check(envelope(HeaderType::Message, "test"), "test").unwrap_err();
        check(Bytes::from_static(b"junk"), "test").unwrap_err();
    }
}

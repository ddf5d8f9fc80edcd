//! `ordain channel update`

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::validator::consenters::entries;
use prost::Message as _;
use protos::ChannelId;
use protos::envelope::Opened;
use protos::status::Condition;
use protos::wire::common::{ConfigUpdate, ConfigUpdateEnvelope, HeaderType};
use sdk::ConnectionFile;
use sdk::participation::{AdminClient, AdminError};

use super::{Failure, print_info};
use crate::config::Preflight;
use crate::connect::wait_for;
use crate::consenters;
use crate::failure::update_cause;
use crate::lookup::channels::config_on_node;
use crate::membership::{Transition, Watch};

/// How long to wait for the block of an update that adds a consenter, and then for that consenter's vote.
const ADDITION_TIMEOUT: Duration = Duration::from_mins(1);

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
    client: &AdminClient,
    others: &[AdminClient],
    channel: &ChannelId,
    envelope: Bytes,
    file: Option<&ConnectionFile>,
    preflight: Preflight,
    json: bool,
) -> Result<(), Failure> {
    client.info(channel).await?;
    let update = UpdateEnvelope::from_bytes(envelope.clone())?;
    let current = config_on_node(client, channel).await;
    let is_bft = current.as_ref().is_ok_and(|current| current.orderer().is_bft());
    let next = current
        .as_ref()
        .ok()
        .and_then(|current| consenters::applied(current, &update));
    match &current {
        // The node rejects this update, and scripts written for osnadmin expect the node's response.
        Ok(_) if next.is_none() => {}
        Ok(current) => preflight.check_as_operator(current, &update, file).await?,
        Err(cause) => preflight.check_without_config(&update, cause)?,
    }
    let mut added = Vec::new();
    if let (Ok(before), Some(after), Some(file)) = (&current, &next, file) {
        for address in (Transition { before, after }).added() {
            let node = Watch::without_deliver(file, after, address).await;
            added.push(Box::pin(node.before_addition(after, false)).await);
        }
    }
    let mut response = client.update(envelope.clone()).await;
    for other in others {
        let is_not_taken = matches!(&response, Err(AdminError::Refused { reason, .. })
            if Condition::from_info(update_cause(reason, channel)).is_not_taken());
        if is_not_taken && other.info(channel).await.is_ok() {
            cli::note!("a node cannot accept the update now; using {}", other.url());
            response = other.update(envelope.clone()).await;
        }
    }
    if is_bft && response.is_err() {
        cli::note!(
            "the response of one BFT member does not prove the outcome; ordain config submit asks the others too"
        );
    }
    print_info(&response?, json)?;
    if let Some(after) = &next {
        Box::pin(confirm_additions(client, &added, after)).await?;
    }
    Ok(())
}

async fn confirm_additions(client: &AdminClient, added: &[Watch], config: &Bundle) -> Result<(), Failure> {
    for node in added {
        if !node.has_run().await {
            continue;
        }
        let is_committed = async || match config_on_node(client, config.channel_id()).await {
            Ok(newest) if entries(&newest) == entries(config) => Ok(()),
            Ok(_) => Err("the node's config does not contain it".to_owned()),
            Err(failure) => Err(failure.to_string()),
        };
        wait_for("the block of the update", ADDITION_TIMEOUT, is_committed).await?;
        node.confirm_addition(config, ADDITION_TIMEOUT).await?;
    }
    Ok(())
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

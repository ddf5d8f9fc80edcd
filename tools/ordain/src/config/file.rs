//! Reads and writes config files and update files.

use std::path::Path;

use bytes::Bytes;
use client::config_edit::organisation::Part;
use client::config_update::UpdateEnvelope;
use configtx::config_block::ConfigBlock;
use configtx::{Bundle, keys, tree};
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::{Block, Config, ConfigGroup, ConfigUpdate};

use super::super::{Failure, files};

/// First byte of a serialized block, the tag of its header. A config begins with its sequence or its group.
const BLOCK_BEGIN: u8 = 0x0a;
/// The file is group-readable, because other signers must read it and it contains no secrets.
const NEW_FILE_MODE: u32 = 0o640;

pub(super) struct ConfigFile {
    pub(super) config: Config,
    /// The channel, if the file names one.
    pub(super) channel: Option<ChannelId>,
}

pub(super) fn read(path: &Path) -> Result<Bytes, Failure> {
    files::read_text_or_binary(path).map(Bytes::from)
}

/// Reads a config or a config block, in JSON or protobuf format.
pub(super) fn config(path: &Path) -> Result<ConfigFile, Failure> {
    parse_config(path, read(path)?)
}

/// Like [`config`], for content that was already read: a pipe can be read only once.
pub(super) fn parse_config(path: &Path, bytes: Bytes) -> Result<ConfigFile, Failure> {
    let failed = |what: &str, error: &dyn std::fmt::Display| {
        Failure::new(format!("{} is not a valid {what}: {error}", path.display()))
    };
    // A block may begin like JSON, with a line feed, but it has hashes, which are not valid UTF-8.
    if bytes.trim_ascii_start().starts_with(b"{")
        && let text = input::text::decode(&bytes)
        && (text.is_ok() || bytes.first() != Some(&BLOCK_BEGIN))
    {
        let text = text.map_err(|error| failed("JSON config", &error))?;
        let encoded = protojson::encode("common.Config", &text, protojson::Options::default());
        let encoded = encoded.map_err(|error| failed("JSON config", &error))?;
        return decode(&encoded[..]).map_err(|error| failed("config", &error));
    }
    if bytes.first() != Some(&BLOCK_BEGIN) {
        return decode(&bytes[..]).map_err(|error| files::explained(failed("config", &error), &bytes));
    }
    let block = protos::limits::decode::<Block>(bytes).map_err(|error| failed("block", &error))?;
    let read = ConfigBlock::read_from_file(&block).map_err(|error| failed("config block", &error))?;
    Ok(ConfigFile {
        config: read.config,
        channel: Some(read.channel_id),
    })
}

/// Reads the config of `channel`.
pub(super) fn bundle(path: &Path, channel: &ChannelId) -> Result<Bundle, Failure> {
    Bundle::new(channel.clone(), config(path)?.config)
        .map_err(|error| Failure::new(format!("{} is not a valid config: {error}", path.display())))
}

fn decode(bytes: &[u8]) -> Result<ConfigFile, protos::limits::BoundedDecodeError> {
    configtx::limits::check_config(bytes)?;
    Ok(ConfigFile {
        config: Config::decode(bytes)?,
        channel: None,
    })
}

/// Reads an organisation's group as JSON, as `configtxgen -printOrg` prints it.
pub(super) fn organisation(path: &Path, part: Part) -> Result<ConfigGroup, Failure> {
    const NAME: &str = "org";
    let failed = |error: &dyn std::fmt::Display| {
        Failure::new(format!(
            "{} is not a valid JSON organisation definition: {error}",
            path.display()
        ))
    };
    let group = files::read_text(path)?;
    input::json::parse::<serde::de::IgnoredAny>(&group).map_err(|error| failed(&error))?;
    let parent = match part {
        Part::Orderer => keys::ORDERER,
        Part::Application => keys::APPLICATION,
    };
    // How a value is decoded depends on the position of its group.
    let config =
        format!(r#"{{"channel_group":{{"groups":{{"{parent}":{{"groups":{{"{NAME}":{group}}}}}}}}}}}"#);
    let encoded = protojson::encode("common.Config", &config, protojson::Options::default());
    let config =
        Config::decode(&encoded.map_err(|error| failed(&error))?[..]).map_err(|error| failed(&error))?;
    let root = config.channel_group.unwrap_or_default();
    let found = root.groups.get(parent).and_then(|parent| parent.groups.get(NAME));
    found
        .cloned()
        .ok_or_else(|| failed(&format!("/{}/{parent} is empty", tree::ROOT)))
}

pub(super) fn update(path: &Path, bytes: &Bytes) -> Result<UpdateEnvelope, Failure> {
    UpdateEnvelope::from_bytes(bytes.clone()).map_err(|error| {
        let failure = Failure::new(format!("{} is not a config update: {error}", path.display()));
        if is_bare_update(bytes.clone()) {
            failure.hint(
                "the file is a common.ConfigUpdate without an envelope, as written by ordain diff; use \
                 ordain config diff instead, or see ordain encode --help for how to wrap it",
            )
        } else {
            files::explained(failure, bytes)
        }
    })
}

/// Fails if the envelope and the update name different channels. The signatures cover only the update.
pub(super) fn require_one_channel(update: &UpdateEnvelope) -> Result<(), Failure> {
    let signed = ConfigUpdate::decode(update.config_update().clone())?.channel_id;
    if signed == update.channel().as_str() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the update is for channel {signed:?}, but its envelope names channel {}",
        update.channel()
    ))
    .hint("do not sign the file; ask its author for a new copy"))
}

/// Whether `bytes` is a `common.ConfigUpdate` without an envelope.
fn is_bare_update(bytes: Bytes) -> bool {
    configtx::limits::check_update(&bytes).is_ok()
        && ConfigUpdate::decode(bytes).is_ok_and(|update| ChannelId::parse(&update.channel_id).is_ok())
}

/// Replaces the content of `path` atomically. An existing file keeps its mode.
pub(super) fn write(path: &Path, content: &[u8]) -> Result<(), Failure> {
    files::replace(path, content, NEW_FILE_MODE)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use client::genesis::{GenesisOrg, organisation_group};

    use super::*;

    #[test]
    fn organisation_group_round_trips_through_json() {
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/crypto");
        let org = GenesisOrg {
            name: "Org3".into(),
            msp_id: "Org3MSP".into(),
            msp_folder: vectors.join("peerOrganizations/org3.vec.test/msp"),
            endpoints: vec!["o1.org3.vec.test:7050".parse().unwrap()],
        };
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("org.json");
        for (part, kind) in [
            (Part::Orderer, protojson::Organisation::Orderer),
            (Part::Application, protojson::Organisation::Application),
        ] {
            let group = organisation_group(part, &org, &mut Vec::new()).unwrap();
            let text = protojson::group(&group, kind).unwrap();
            for saved in [format!("\u{feff}{text}"), text] {
                fs::write(&path, saved).unwrap();
                assert_eq!(organisation(&path, part).unwrap(), group);
            }
        }
        fs::write(&path, "[]").unwrap();
        organisation(&path, Part::Orderer).unwrap_err();
    }

    #[test]
    fn replaced_file_keeps_its_mode() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("update.pb");
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        write(&path, b"one").unwrap();
        assert_eq!(mode(), 0o640);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        write(&path, b"two").unwrap();
        assert_eq!(
            (mode(), fs::read(&path).unwrap().as_slice()),
            (0o600, &b"two"[..])
        );
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}

//! The path, type and default value of every key in `agent.yaml`.

use ::settings::Table;
use ::settings::table::{Base, Key, Kind, key};

/// A path that is resolved relative to the settings file.
const FILE: Kind = Kind::Path(Base::ConfigFile);
const FILES: Kind = Kind::Paths(Base::ConfigFile);

/// Number of per-channel keys. These are the sections `Channel` and `Relay`, which come first.
const CHANNEL_KEY_COUNT: usize = 49;

const KEYS: &[Key] = &[
    key("Channel.Connection", FILE, "connection.json"),
    key("Channel.ListenAddress", Kind::Text, ""),
    key("Channel.TLS.Certificate", FILE, ""),
    key("Channel.TLS.PrivateKey", FILE, ""),
    key("Channel.TLS.RootCAs", FILE, ""),
    key("Channel.Partners", Kind::Texts, ""),
    key("Channel.Accept", Kind::Texts, ""),
    key("Channel.AcceptFromOne", Kind::Texts, ""),
    key("Channel.AcceptFromAll", Kind::Texts, ""),
    key("Channel.ShortestWindow", Kind::Duration, "4m"),
    key("Channel.LongestWindow", Kind::Duration, "168h"),
    key("Channel.Forward", Kind::Texts, ""),
    key("Channel.HopDelta", Kind::Duration, "1h"),
    key("Channel.Guards", Kind::Texts, ""),
    key("Channel.GuardConfirmations", Kind::Count, "1"),
    key("Channel.GuardFor", Kind::Texts, ""),
    key("Channel.WithoutGuard", Kind::Choice(&["wait", "go on"]), "wait"),
    key("Channel.MaxOrdererSilence", Kind::Duration, "2m"),
    key(
        "Channel.UnknownPaymentChannels",
        Kind::Choice(&["close", "leave"]),
        "close",
    ),
    key("Channel.KeepEvents", Kind::Count, "1000000"),
    key("Channel.KeepBookings", Kind::Count, "0"),
    key("Channel.Listeners", Kind::Map, ""),
    key("Relay.Services", Kind::Texts, ""),
    key("Relay.LowestPrices", Kind::Texts, ""),
    key("Relay.ChallengeFor", Kind::Texts, ""),
    key("Relay.ListenAddress", Kind::Text, "127.0.0.1:9054"),
    key("Relay.TLS.Enabled", Kind::Flag, "false"),
    key("Relay.TLS.PrivateKey", FILE, ""),
    key("Relay.TLS.Certificate", FILE, ""),
    key("Relay.TLS.RootCAs", FILES, ""),
    key("Relay.TLS.ClientAuthRequired", Kind::Flag, "false"),
    key("Relay.TLS.ClientRootCAs", FILES, ""),
    key("Relay.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    key("Relay.ConnectTime", Kind::Duration, "2s"),
    key("Relay.AnswerTime", Kind::Duration, "1m"),
    key("Relay.IdleTime", Kind::Duration, "1m"),
    key("Relay.Gateway.Service", Kind::Text, ""),
    key("Relay.Gateway.ListenAddress", Kind::Text, "127.0.0.1:9055"),
    key("Relay.Gateway.Suppliers", Kind::Texts, ""),
    key("Relay.Gateway.HighestPrice", Kind::Text, ""),
    key("Relay.Gateway.HighestDifficulty", Kind::Count, "1"),
    key("Relay.Gateway.MostPieces", Kind::Count, "100"),
    key("Relay.Gateway.Stake", Kind::Text, ""),
    key("Relay.Gateway.ChallengeAbove", Kind::Text, ""),
    key("Relay.Gateway.RootCAs", FILES, ""),
    key("Relay.Gateway.Challengers", Kind::Texts, ""),
    key("Relay.Gateway.CallsLoopback", Kind::Flag, "false"),
    key("Relay.Gateway.Hosts", Kind::Texts, ""),
    key("Relay.Gateway.LargestRequest", Kind::Size, "4 MB"),
    key("FurtherChannels", FILES, ""),
    key("Folder", FILE, "agent"),
    key("AccountKey", FILE, ""),
    key("API.ListenAddress", Kind::Text, "127.0.0.1:9050"),
    key("API.TLS.Enabled", Kind::Flag, "false"),
    key("API.TLS.PrivateKey", FILE, ""),
    key("API.TLS.Certificate", FILE, ""),
    key("API.TLS.RootCAs", FILES, ""),
    key("API.TLS.ClientAuthRequired", Kind::Flag, "true"),
    key("API.TLS.ClientRootCAs", FILES, ""),
    key("API.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    key("Operations.ListenAddress", Kind::Text, "127.0.0.1:9051"),
    key("Operations.TLS.Enabled", Kind::Flag, "false"),
    key("Operations.TLS.PrivateKey", FILE, ""),
    key("Operations.TLS.Certificate", FILE, ""),
    key("Operations.TLS.RootCAs", FILES, ""),
    key("Operations.TLS.ClientAuthRequired", Kind::Flag, "false"),
    key("Operations.TLS.ClientRootCAs", FILES, ""),
    key("Operations.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
];

/// The keys accepted in `agent.yaml` and in `ORDAIN_AGENT_*` environment variables.
pub(super) static TABLE: Table = Table {
    prefix: "ORDAIN_AGENT",
    keys: KEYS,
    open_sections: &[],
    removed: &[],
};

/// Keys in the settings file of an additional channel.
pub(super) static CHANNEL: Table = Table {
    prefix: "ORDAIN_AGENT",
    keys: KEYS.split_at(CHANNEL_KEY_COUNT).0,
    open_sections: &[],
    removed: &[],
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_has_unique_variable_and_valid_default() {
        assert_eq!(TABLE.faults(), Vec::<String>::new());
    }

    #[test]
    fn per_channel_keys_come_first() {
        let of_channel = |key: &Key| {
            let mut sections = ["Channel.", "Relay."].iter();
            sections.any(|section| key.path.starts_with(section))
        };
        assert!(CHANNEL.keys.iter().all(of_channel));
        assert_eq!(
            CHANNEL.keys.len(),
            KEYS.iter().filter(|key| of_channel(key)).count()
        );
    }

    /// The settings reference has a row for each key, with its default.
    #[test]
    fn settings_reference_documents_every_key() {
        let page = include_str!("../../../../docs/services/settings.md");
        for key in KEYS {
            let row = |line: &&str| line.starts_with(&format!("| `{}` |", key.path));
            let Some(row) = page.lines().find(row) else {
                panic!("docs/services/settings.md has no row for {}", key.path);
            };
            let default = format!("| `{}` |", key.default);
            assert!(
                key.default.is_empty() || row.contains(&default),
                "another default: {row}"
            );
        }
    }
}

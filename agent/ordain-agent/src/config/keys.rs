//! The path, type and default value of every key in `agent.yaml`. The comments appear in `docs/services/settings.md`.

use ::settings::Table;
use ::settings::table::{Base, Key, Kind, key};

/// A path that is resolved relative to the settings file.
const FILE: Kind = Kind::Path(Base::ConfigFile);
const FILES: Kind = Kind::Paths(Base::ConfigFile);

/// Number of per-channel keys. These are the sections `Channel` and `Relay`, which come first.
const CHANNEL_KEY_COUNT: usize = 56;

const KEYS: &[Key] = &[
    // The connection file of the ordering channel, which lists the orderers and the agent's signing identity. The file
    // must specify the genesis block. The private key may be in an HSM.
    key("Channel.Connection", FILE, "connection.json"),
    // IP address and port on which the agent accepts connections from other members' agents. If unset, the agent cannot
    // receive payments in payment channels or act as a guard.
    key("Channel.ListenAddress", Kind::Text, ""),
    // PEM file with the certificate that this agent presents to other agents. Guards identify an agent by this
    // certificate, so the certificate must be issued by the organisation's own TLS CA.
    key("Channel.TLS.Certificate", FILE, ""),
    // PEM file with the certificate's private key.
    key("Channel.TLS.PrivateKey", FILE, ""),
    // PEM file with the members' TLS CAs. The CAs in the channel's config are always trusted too, so omitting a CA here
    // does not block the member that uses it.
    key("Channel.TLS.RootCAs", FILE, ""),
    // Other members' agents, as `NAME=HOST:PORT`. In commands, a name means the account that answers at its address.
    key("Channel.Partners", Kind::Texts, ""),
    // Maximum amount that this member deposits in a payment channel opened by another member, as `ASSET=AMOUNT`. If
    // unset, the member deposits nothing.
    key("Channel.Accept", Kind::Texts, ""),
    // Maximum total that this member deposits in the payment channels opened by any one organisation, as
    // `ASSET=AMOUNT`. Defaults to `Accept`.
    key("Channel.AcceptFromOne", Kind::Texts, ""),
    // Maximum total that this member deposits in the payment channels opened by all other organisations. Defaults to
    // ten times `Accept`.
    key("Channel.AcceptFromAll", Kind::Texts, ""),
    // Shortest accepted window of a payment channel. With a shorter window, a guard may be too late to refute an old
    // state, so lower this value only for testing.
    key("Channel.ShortestWindow", Kind::Duration, "4m"),
    // Longest accepted window of a payment channel. This limits how long funds can stay locked.
    key("Channel.LongestWindow", Kind::Duration, "168h"),
    // Maximum amount that this member forwards in one multi-hop payment, as `ASSET=AMOUNT`. If unset, the member
    // forwards nothing.
    key("Channel.Forward", Kind::Texts, ""),
    // Time allowed for collecting the funds of a forwarded payment. Choose a value longer than any expected outage of
    // this agent or its guards.
    key("Channel.HopDelta", Kind::Duration, "1h"),
    // This agent's guards, as `HOST:PORT`. Choose machines that fail independently of this machine.
    key("Channel.Guards", Kind::Texts, ""),
    // Number of guards with different accounts that must confirm each state. Neither this agent nor the partner counts.
    // A swap channel uses the higher value of its two channels.
    key("Channel.GuardConfirmations", Kind::Count, "1"),
    // MSP IDs of the organisations for which this agent acts as a guard.
    key("Channel.GuardFor", Kind::Texts, ""),
    // With `wait`, payments wait for the guards, and an agent with too few `Guards` opens no payment channel and accepts
    // no payment. `go on` continues without protection.
    key("Channel.WithoutGuard", Kind::Choice(&["wait", "go on"]), "wait"),
    // How long the agent accepts payments and metered requests, and confirms states as a guard, while the orderers are
    // unreachable.
    key("Channel.MaxOrdererSilence", Kind::Duration, "2m"),
    // How to handle payment channels of the account that are missing from the agent's records. `close` recovers their
    // funds after a restore. Use `leave` if another protocol signs with the same key.
    key(
        "Channel.UnknownPaymentChannels",
        Kind::Choice(&["close", "leave"]),
        "close",
    ),
    // Number of recent blocks for which events and the outcomes of the agent's own messages are kept. The minimum is
    // 1000, and 0 keeps everything.
    key("Channel.KeepEvents", Kind::Count, "1000000"),
    // Number of recent blocks for which bookings (the entries of statements) are kept; 0 keeps everything. Bookings are
    // kept at least as long as other events.
    key("Channel.KeepBookings", Kind::Count, "0"),
    // The listeners that the agent runs, each with its own settings. See `eth_deposits` and `webhook`.
    key("Channel.Listeners", Kind::Map, ""),
    // The services that this member sells, as `NAME=URL`: the service's name on the channel and the URL of the backend.
    // Credentials in the URL are sent as basic authentication. `custom:SERVER[:ARGUMENT]` selects a custom server.
    key("Relay.Services", Kind::Texts, ""),
    // Minimum price at which a request is served, as `NAME=ASSET=AMOUNT`. A service without one is not sold.
    key("Relay.LowestPrices", Kind::Texts, ""),
    // Accounts of buyers on whose behalf this agent challenges every claim that the buyer has not challenged. Each
    // buyer must list this agent's account in its `Relay.Gateway.Challengers`.
    key("Relay.ChallengeFor", Kind::Texts, ""),
    // Address on which the agent accepts requests from other members' gateways.
    key("Relay.ListenAddress", Kind::Text, "127.0.0.1:9054"),
    // Enables TLS on `Relay.ListenAddress`.
    key("Relay.TLS.Enabled", Kind::Flag, "false"),
    // PEM file with the private key.
    key("Relay.TLS.PrivateKey", FILE, ""),
    // PEM file with the certificate.
    key("Relay.TLS.Certificate", FILE, ""),
    // CAs used to verify the backends in `Relay.Services`, in addition to the system's CAs.
    key("Relay.TLS.RootCAs", FILES, ""),
    // Requires a client certificate. Gateways do not present one.
    key("Relay.TLS.ClientAuthRequired", Kind::Flag, "false"),
    // CAs used to verify client certificates.
    key("Relay.TLS.ClientRootCAs", FILES, ""),
    // Checks certificate validity at a time this far in the past.
    key("Relay.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    // Timeout for connecting to a backend in `Relay.Services`, or from a gateway to a supplier.
    key("Relay.ConnectTime", Kind::Duration, "2s"),
    // Timeout for receiving the response headers.
    key("Relay.AnswerTime", Kind::Duration, "1m"),
    // Idle timeout while a body is being transferred.
    key("Relay.IdleTime", Kind::Duration, "1m"),
    // The service that this member's applications use through the gateway. If unset, no gateway runs.
    key("Relay.Gateway.Service", Kind::Text, ""),
    // Listen address of the gateway. It must be a loopback address.
    key("Relay.Gateway.ListenAddress", Kind::Text, "127.0.0.1:9055"),
    // Enables TLS on all gateways. Without mutual TLS, they serve only the agent's user and root.
    key("Relay.Gateway.TLS.Enabled", Kind::Flag, "false"),
    // PEM file with the private key.
    key("Relay.Gateway.TLS.PrivateKey", FILE, ""),
    // PEM file with the certificate.
    key("Relay.Gateway.TLS.Certificate", FILE, ""),
    // Not used.
    key("Relay.Gateway.TLS.RootCAs", FILES, ""),
    // Requires a client certificate.
    key("Relay.Gateway.TLS.ClientAuthRequired", Kind::Flag, "true"),
    // The certificates of the applications that may spend the account's stake, or their CAs.
    key("Relay.Gateway.TLS.ClientRootCAs", FILES, ""),
    // Checks certificate validity at a time this far in the past.
    key("Relay.Gateway.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    // Accounts of the allowed suppliers. If unset, requests go only to the owner of the service.
    key("Relay.Gateway.Suppliers", Kind::Texts, ""),
    // Maximum price of a request, as `ASSET=AMOUNT`. If unset, the gateway buys nothing.
    key("Relay.Gateway.HighestPrice", Kind::Text, ""),
    // Highest sampling difficulty that gateways accept; 1 disables sampling.
    key("Relay.Gateway.HighestDifficulty", Kind::Count, "1"),
    // Maximum number of pieces that the gateway pays for per response, if the supplier sells in pieces. Each costs the price of a request.
    key("Relay.Gateway.MostPieces", Kind::Count, "1"),
    // Amount staked from the account's balance for each session, as `ASSET=AMOUNT`. If unset, you must stake manually.
    key("Relay.Gateway.Stake", Kind::Text, ""),
    // Challenges every claim above this amount, given as `ASSET=AMOUNT`, and every claim in another asset. If unset,
    // only inflated and sampled claims are challenged.
    key("Relay.Gateway.ChallengeAbove", Kind::Text, ""),
    // CAs used to verify the suppliers' TLS certificates, in addition to the system's CAs.
    key("Relay.Gateway.RootCAs", FILES, ""),
    // Up to 16 accounts that may challenge claims in this member's sessions, even while this agent is down. Their
    // agents must set `Relay.ChallengeFor`. List at most three.
    key("Relay.Gateway.Challengers", Kind::Texts, ""),
    // Allows calls to suppliers on this machine. Note that anyone can offer a service at any address.
    key("Relay.Gateway.CallsLoopback", Kind::Flag, "false"),
    // Host names under which clients and web pages may reach the gateway, in addition to its own address.
    key("Relay.Gateway.Hosts", Kind::Texts, ""),
    // Maximum size of a request body.
    key("Relay.Gateway.LargestRequest", Kind::Size, "4 MB"),
    // One file for each additional ordering channel, with the sections `Channel` and `Relay`. Environment variables
    // apply only to the first channel.
    key("FurtherChannels", FILES, ""),
    // Data directory for the channel's state and the agent's local records. Only the agent's user can read it.
    key("Folder", FILE, "agent"),
    // File with the account key. Defaults to `account.key` in `Folder`. `ordain-agent account` creates the file.
    key("AccountKey", FILE, ""),
    // Listen address for applications and commands.
    key("API.ListenAddress", Kind::Text, "127.0.0.1:9050"),
    // Enables TLS.
    key("API.TLS.Enabled", Kind::Flag, "false"),
    // PEM file with the private key.
    key("API.TLS.PrivateKey", FILE, ""),
    // PEM file with the certificate.
    key("API.TLS.Certificate", FILE, ""),
    // The CA that issued `API.TLS.Certificate`. Local commands use it to authenticate the agent.
    key("API.TLS.RootCAs", FILES, ""),
    // Requires a client certificate.
    key("API.TLS.ClientAuthRequired", Kind::Flag, "true"),
    // CAs used to verify client certificates.
    key("API.TLS.ClientRootCAs", FILES, ""),
    // Checks certificate validity at a time this far in the past.
    key("API.TLS.TLSHandshakeTimeShift", Kind::Duration, "0s"),
    // Listen address for `/healthz`, `/readyz`, `/metrics`, `/logspec` and `/version`.
    key("Operations.ListenAddress", Kind::Text, "127.0.0.1:9051"),
    // Enables TLS.
    key("Operations.TLS.Enabled", Kind::Flag, "false"),
    // PEM file with the private key.
    key("Operations.TLS.PrivateKey", FILE, ""),
    // PEM file with the certificate.
    key("Operations.TLS.Certificate", FILE, ""),
    // Not used.
    key("Operations.TLS.RootCAs", FILES, ""),
    // With TLS, `/metrics` and `/logspec` require a client certificate regardless of this setting.
    key("Operations.TLS.ClientAuthRequired", Kind::Flag, "false"),
    // CAs used to verify client certificates.
    key("Operations.TLS.ClientRootCAs", FILES, ""),
    // Checks certificate validity at a time this far in the past.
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
}

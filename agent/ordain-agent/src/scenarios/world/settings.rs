//! The agents' settings.

use std::fs;
use std::sync::Arc;

use serde_json::json;

use crate::config::{ChannelConfig, Config};
use crate::scenarios::books::FUNDS;
use crate::scenarios::chain::{EURO, HOP_BEATS, INTERVAL, POUND, YEN};
use crate::scenarios::network::{GUARDS, MEMBER, key, temporary_folder};
use crate::scenarios::orderers::Orderers;
use crate::scenarios::partner::SERVICE;
use crate::scenarios::plan::{Feature, Setting};

pub(super) fn config(org: &str, setting: &Setting, ledgers: &[Arc<Orderers>]) -> Config {
    let mut config = load(org, setting);
    let shared = config.channels.remove(0);
    for ledger in ledgers {
        let connection = ledger.chain().network.connection_file(org);
        config.channels.push(ChannelConfig {
            connection,
            ..shared.clone()
        });
    }
    // The agents connect to each other on the first ordering channel.
    let first = &mut config.channels[0];
    first.listen = Some(([127, 0, 0, 1], 0).into());
    first.guard_for = vec![MEMBER.to_owned()];
    if org == MEMBER {
        first.guards = GUARDS[..setting.guards]
            .iter()
            .map(|guard| format!("{guard}:9052"))
            .collect();
        first.guard_confirmations = setting.confirmations.try_into().unwrap();
    }
    config
}

fn load(org: &str, setting: &Setting) -> Config {
    let mut settings = json!({"Channel": {
        "Accept": [format!("{EURO}={FUNDS}"), format!("{YEN}={FUNDS}")],
        "Forward": [format!("{EURO}={FUNDS}")],
        "HopDelta": format!("{}s", HOP_BEATS * INTERVAL.as_secs()),
        "WithoutGuard": if org == MEMBER && setting.guards > 0 { "wait" } else { "go on" },
        "UnknownPaymentChannels": if setting.has_application() { "leave" } else { "close" },
    }});
    if setting.has(Feature::Sessions) && org == MEMBER {
        settings["Relay"] = json!({"Gateway": {
            "Service": SERVICE, "Stake": format!("{POUND}=200"), "HighestPrice": format!("{POUND}=3"),
            "HighestDifficulty": 2, "ChallengeAbove": format!("{POUND}=0"),
            "Challengers": GUARDS.map(|guard| key(guard).account().to_string()),
        }});
    } else if setting.has(Feature::Sessions) {
        settings["Relay"] = json!({"ChallengeFor": [key(MEMBER).account().to_string()]});
    }
    let folder = temporary_folder();
    let file = folder.path().join("agent.yaml");
    fs::write(&file, settings.to_string()).unwrap();
    Config::load(Some(&file), &::settings::Environment::new()).unwrap()
}

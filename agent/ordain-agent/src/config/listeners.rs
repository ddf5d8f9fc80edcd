//! `Channel.Listeners`: the listeners that the agent runs. Each checks its own settings when it starts.

use std::collections::BTreeMap;

use ::settings::Assembly;
use ::settings::suggest::nearest;
use services::listeners::{Settings, registered_listeners};

const KEY: &str = "Channel.Listeners";

pub(super) fn listeners(assembly: &mut Assembly<'_>) -> BTreeMap<String, Settings> {
    let values = assembly.values;
    let mut listeners = BTreeMap::<String, Settings>::new();
    for (path, text) in values.map(KEY) {
        let (name, setting) = path.split_once('.').unwrap_or((path, ""));
        let settings = listeners.entry(name.to_owned()).or_default();
        if !setting.is_empty() {
            settings.insert(setting.to_owned(), text.to_owned());
        } else if !text.is_empty() {
            let what =
                format!("invalid value '{text}' for {KEY}.{name}: expected a map of listener settings");
            assembly.problem(KEY, what);
        }
    }
    let known: Vec<_> = registered_listeners().into_keys().collect();
    for name in listeners.keys().filter(|name| !known.contains(name)) {
        let hint = match nearest(name, known.iter().map(String::as_str)) {
            Some(suggestion) => format!("did you mean {suggestion}?"),
            None => format!("available listeners: {}", known.join(", ")),
        };
        assembly.problem(KEY, format!("{KEY}: unknown listener {name}; {hint}"));
    }
    let resolve_paths = |(name, settings): (String, Settings)| {
        let settings = ::listeners::resolve_paths(values.folder(), &name, settings);
        (name, settings)
    };
    listeners.into_iter().map(resolve_paths).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Once;

    use ::settings::{Environment, SettingsError};

    use crate::config::Config;

    fn parse(text: &str) -> Result<Config, SettingsError> {
        static REGISTERED: Once = Once::new();
        REGISTERED.call_once(|| ::listeners::register().unwrap());
        Config::parse(Path::new("/etc/agent.yaml"), text, &Environment::new())
    }

    #[test]
    fn each_listener_receives_its_own_settings() {
        let text = "
Channel:
  Listeners:
    eth_deposits:
      Asset: eth
      Providers: ['http://127.0.0.1:8545', 'http://127.0.0.1:8546']
      ReleaseKeys: release.key
    Webhook: {Secret: /run/webhook.secret, Types: [delivery]}
";
        let config = parse(text).unwrap();
        let listeners = &config.channels[0].listeners;
        let [ether, webhook] = ["eth_deposits", "webhook"].map(|name| &listeners[name]);
        assert_eq!(ether["providers"], "http://127.0.0.1:8545, http://127.0.0.1:8546");
        assert_eq!(ether["releasekeys"], "/etc/release.key");
        assert_eq!(webhook["secret"], "/run/webhook.secret");
        assert!(parse("").unwrap().channels[0].listeners.is_empty());
    }

    #[test]
    fn unknown_listener_error_suggests_nearest_name() {
        let text = "Channel: {Listeners: {webhok: {}, weather-station: {}, webhook: yes}}";
        let report = parse(text).unwrap_err().to_string();
        for part in [
            "unknown listener webhok; did you mean webhook?",
            "unknown listener weather-station; available listeners: eth_deposits, webhook",
            "invalid value 'yes' for Channel.Listeners.webhook",
        ] {
            assert!(report.contains(part), "no {part:?} in {report}");
        }
    }
}

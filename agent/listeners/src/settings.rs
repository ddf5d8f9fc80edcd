//! Parses the settings of a listener, and reports all problems together.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use protos::duration::GoDuration;
use settings::suggest::nearest;

/// The error returned when a listener's settings are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub(crate) struct SettingsError(pub(crate) Vec<String>);

/// The settings of one listener, keyed by lower-case name.
pub(crate) struct RawSettings<'a> {
    texts: BTreeMap<String, &'a str>,
    problems: Vec<String>,
}

impl<'a> RawSettings<'a> {
    /// `known` lists the names of the listener's settings, which are case-insensitive.
    pub(crate) fn new(settings: &'a BTreeMap<String, String>, known: &[&'static str]) -> Self {
        let is_known = |name: &str| known.iter().any(|known| known.eq_ignore_ascii_case(name));
        let unknown = settings.keys().filter(|name| !is_known(name));
        let problem = |name: &String| match nearest(name, known.iter().copied()) {
            Some(suggestion) => format!("unknown setting {name}; did you mean {suggestion}?"),
            None => format!("unknown setting {name}; valid settings are {}", known.join(", ")),
        };
        Self {
            problems: unknown.map(problem).collect(),
            texts: settings
                .iter()
                .map(|(name, text)| (name.to_ascii_lowercase(), text.trim()))
                .collect(),
        }
    }

    /// Returns a setting's text, or an empty string if it is not set.
    pub(crate) fn text(&self, name: &str) -> &'a str {
        let found = self.texts.get(&name.to_ascii_lowercase());
        found.copied().unwrap_or_default()
    }

    pub(crate) fn list(&self, name: &str) -> Vec<&'a str> {
        elements(self.text(name)).collect()
    }

    pub(crate) fn paths(&self, name: &str) -> Vec<PathBuf> {
        self.list(name).into_iter().map(PathBuf::from).collect()
    }

    pub(crate) fn number<T: FromStr>(&mut self, name: &str, default: T) -> T {
        self.parse(name, default, "a whole number", |text| text.parse().ok())
    }

    /// Parses a positive duration.
    pub(crate) fn duration(&mut self, name: &str, default: Duration) -> Duration {
        self.parse(name, default, "a duration such as 12s or 5m", |text| {
            let duration = text.parse::<GoDuration>().ok()?.to_std()?;
            (!duration.is_zero()).then_some(duration)
        })
    }

    /// Parses a value of any other type. `expected` describes the type in errors.
    pub(crate) fn parse<T>(
        &mut self,
        name: &str,
        default: T,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> T {
        let text = self.text(name);
        if text.is_empty() {
            return default;
        }
        parse(text).unwrap_or_else(|| {
            self.problem(format!("invalid value '{text}' for {name}: expected {expected}"));
            default
        })
    }

    pub(crate) fn problem(&mut self, what: impl Display) {
        self.problems.push(what.to_string());
    }

    /// Returns `settings` if there are no problems.
    pub(crate) fn finish<T>(self, settings: T) -> Result<T, SettingsError> {
        if self.problems.is_empty() {
            Ok(settings)
        } else {
            Err(SettingsError(self.problems))
        }
    }
}

/// Splits a list at commas or line breaks. The list may be enclosed in brackets.
fn elements(text: &str) -> impl Iterator<Item = &str> {
    let elements = text.trim_matches(['[', ']']).split([',', '\n']);
    let elements = elements.map(|element| element.trim().trim_matches(['"', '\'']));
    elements.filter(|element| !element.is_empty())
}

/// Resolves relative paths against `folder` in the settings named by `files`.
pub(crate) fn resolve_paths(folder: &Path, files: &[&str], settings: &mut BTreeMap<String, String>) {
    for (name, text) in settings {
        if files.iter().any(|file| file.eq_ignore_ascii_case(name)) {
            let paths = elements(text).map(|path| folder.join(path).display().to_string());
            let paths: Vec<_> = paths.collect();
            *text = paths.join(", ");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let pairs = pairs.iter();
        pairs
            .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
            .collect()
    }

    #[test]
    fn values_are_parsed_by_type_with_case_insensitive_names() {
        let settings = settings(&[
            ("interval", "1m30s"),
            ("RATE", " 7 "),
            ("Types", "[price, 'rate']"),
        ]);
        let mut texts = RawSettings::new(&settings, &["Interval", "Rate", "Types", "Other"]);
        assert_eq!(
            texts.duration("Interval", Duration::ZERO),
            Duration::from_secs(90)
        );
        assert_eq!(texts.number("Rate", 1), 7);
        assert_eq!(texts.list("Types"), ["price", "rate"]);
        assert_eq!((texts.text("Other"), texts.number("Other", 5)), ("", 5));
        assert_eq!(texts.finish(()), Ok(()));
    }

    #[test]
    fn relative_paths_resolve_against_the_settings_folder() {
        let mut settings = settings(&[("keys", "new.key, /old/old.key"), ("Asset", "eth"), ("other", "")]);
        resolve_paths(Path::new("/etc/my agent"), &["Keys", "Other"], &mut settings);
        assert_eq!(settings["keys"], "/etc/my agent/new.key, /old/old.key");
        assert_eq!((&settings["Asset"][..], &settings["other"][..]), ("eth", ""));
        let texts = RawSettings::new(&settings, &["Keys", "Asset", "Other"]);
        let expected = ["/etc/my agent/new.key", "/old/old.key"].map(PathBuf::from);
        assert_eq!(texts.paths("Keys"), expected);
    }

    #[test]
    fn all_problems_are_reported_together() {
        let settings = settings(&[("Intervall", "1s"), ("Rate", "many"), ("Pause", "0s")]);
        let mut texts = RawSettings::new(&settings, &["Interval", "Rate", "Pause"]);
        texts.number("Rate", 1);
        texts.duration("Pause", Duration::ZERO);
        let error = texts.finish(()).unwrap_err().to_string();
        assert_eq!(
            error,
            "unknown setting Intervall; did you mean Interval?; invalid value 'many' for Rate: expected a whole number; \
             invalid value '0s' for Pause: expected a duration such as 12s or 5m"
        );
    }
}

//! `FABRIC_LOGGING_SPEC`: `[logger[,logger...]=]level[:...]`.
//!
//! The last level without a logger is the default. The longest dotted prefix determines a logger's level; a name with a
//! trailing dot matches only that logger. Unknown logger names are allowed, and match nothing.

use std::collections::BTreeMap;
use std::fmt;

use tracing::level_filters::LevelFilter;

/// The lowest level that each logger writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    default: Level,
    /// Logger names as written. A name with a trailing dot matches only that logger.
    loggers: BTreeMap<String, Level>,
}

/// Fabric's log levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Level {
    Payload,
    Debug,
    Info,
    Warn,
    Error,
    DPanic,
    Panic,
    Fatal,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SpecError {
    /// More than one `=`, or an unknown level.
    #[error("invalid logging specification '{spec}': bad segment '{segment}'")]
    BadSegment { spec: String, segment: String },
    /// `=level` without a name.
    #[error("invalid logging specification '{spec}': no logger specified in segment '{segment}'")]
    NoLogger { spec: String, segment: String },
    #[error("invalid logging specification '{spec}': bad logger name '{name}'")]
    BadName { spec: String, name: String },
}

impl Spec {
    /// Parses `text`. An empty string selects `info`.
    pub fn parse(text: &str) -> Result<Self, SpecError> {
        let mut spec = Self {
            default: Level::Info,
            loggers: BTreeMap::new(),
        };
        for segment in text.split(':').filter(|segment| !segment.is_empty()) {
            spec.add(text, segment)?;
        }
        Ok(spec)
    }

    fn add(&mut self, text: &str, segment: &str) -> Result<(), SpecError> {
        let (names, level) = match segment.split_once('=') {
            Some((names, level)) => (Some(names), level),
            None => (None, segment),
        };
        let level = Level::parse(level).ok_or_else(|| SpecError::BadSegment {
            spec: text.to_owned(),
            segment: segment.to_owned(),
        })?;
        match names {
            None => self.default = level,
            Some("") => {
                return Err(SpecError::NoLogger {
                    spec: text.to_owned(),
                    segment: segment.to_owned(),
                });
            }
            Some(names) => self.add_loggers(text, names, level)?,
        }
        Ok(())
    }

    fn add_loggers(&mut self, text: &str, names: &str, level: Level) -> Result<(), SpecError> {
        for name in names.split(',') {
            if !is_name(name.strip_suffix('.').unwrap_or(name)) {
                return Err(SpecError::BadName {
                    spec: text.to_owned(),
                    name: name.to_owned(),
                });
            }
            self.loggers.insert(name.to_owned(), level);
        }
        Ok(())
    }

    /// The lowest level that `logger` writes.
    pub fn level(&self, logger: &str) -> LevelFilter {
        self.exact(logger)
            .unwrap_or_else(|| self.by_prefix(logger))
            .filter()
    }

    /// The lowest level that any logger writes.
    pub fn most_verbose(&self) -> LevelFilter {
        let levels = self.loggers.values().chain([&self.default]);
        levels
            .map(|level| level.filter())
            .max()
            .unwrap_or(LevelFilter::INFO)
    }

    fn exact(&self, logger: &str) -> Option<Level> {
        self.loggers.get(&format!("{logger}.")).copied()
    }

    fn by_prefix(&self, logger: &str) -> Level {
        let shorter = logger.rmatch_indices('.').map(|(at, _)| &logger[..at]);
        let mut prefixes = std::iter::once(logger).chain(shorter);
        prefixes
            .find_map(|prefix| self.loggers.get(prefix))
            .copied()
            .unwrap_or(self.default)
    }
}

/// Returns true if `name` consists of dot-separated segments of letters, digits, `_`, `#` and `-`.
fn is_name(name: &str) -> bool {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '#' | '-');
    name.split('.')
        .all(|part| !part.is_empty() && part.chars().all(fits))
}

impl Level {
    fn parse(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "payload" => Self::Payload,
            "debug" => Self::Debug,
            "info" | "notice" => Self::Info,
            "warn" | "warning" => Self::Warn,
            "error" | "critical" => Self::Error,
            "dpanic" => Self::DPanic,
            "panic" => Self::Panic,
            "fatal" => Self::Fatal,
            _ => return None,
        })
    }

    /// Fabric's levels above error disable all messages.
    fn filter(self) -> LevelFilter {
        match self {
            Self::Payload => LevelFilter::TRACE,
            Self::Debug => LevelFilter::DEBUG,
            Self::Info => LevelFilter::INFO,
            Self::Warn => LevelFilter::WARN,
            Self::Error => LevelFilter::ERROR,
            Self::DPanic | Self::Panic | Self::Fatal => LevelFilter::OFF,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Payload => "payload",
            Self::Debug => "debug",
            Self::Info => "info",
            Self::Warn => "warn",
            Self::Error => "error",
            Self::DPanic => "dpanic",
            Self::Panic => "panic",
            Self::Fatal => "fatal",
        }
    }
}

/// Formats the normalized form: loggers sorted by name, then the default.
impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (logger, level) in &self.loggers {
            write!(f, "{logger}={}:", level.name())?;
        }
        f.write_str(self.default.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> Spec {
        Spec::parse(text).expect(text)
    }

    #[test]
    fn spec_is_parsed_as_in_fabric() {
        for (text, logger, level) in [
            ("", "any", LevelFilter::INFO),
            ("debug", "any", LevelFilter::DEBUG),
            ("debug:info", "any", LevelFilter::INFO),
            (
                "orderer.consensus.etcdraft=debug:info",
                "orderer.consensus.etcdraft",
                LevelFilter::DEBUG,
            ),
            (
                "orderer.consensus.etcdraft=debug:info",
                "orderer.consensus.etcdraft.wal",
                LevelFilter::DEBUG,
            ),
            (
                "orderer.consensus.etcdraft=debug:info",
                "orderer.consensus.etcdraftx",
                LevelFilter::INFO,
            ),
            (
                "orderer=warn:orderer.common=debug",
                "orderer.common.server",
                LevelFilter::DEBUG,
            ),
            (
                "orderer=warn:orderer.common=debug",
                "orderer.consensus",
                LevelFilter::WARN,
            ),
            ("a,b.c=error", "b.c", LevelFilter::ERROR),
            ("orderer.common.=debug", "orderer.common", LevelFilter::DEBUG),
            (
                "orderer.common.=debug",
                "orderer.common.server",
                LevelFilter::INFO,
            ),
            ("info:grpc=WARNING", "grpc", LevelFilter::WARN),
            ("fatal", "any", LevelFilter::OFF),
        ] {
            assert_eq!(spec(text).level(logger), level, "{logger} under {text:?}");
        }
        assert_eq!(spec("warn:a=payload").most_verbose(), LevelFilter::TRACE);
    }

    #[test]
    fn the_normal_form_has_the_default_last() {
        assert_eq!(
            spec("info:orderer.common.cluster=warning").to_string(),
            "orderer.common.cluster=warn:info"
        );
        assert_eq!(spec("").to_string(), "info");
    }

    #[test]
    fn invalid_spec_error_names_segment() {
        let error_of = |text: &str| Spec::parse(text).expect_err(text).to_string();
        assert_eq!(
            error_of("a=b=c:::"),
            "invalid logging specification 'a=b=c:::': bad segment 'a=b=c'"
        );
        assert_eq!(
            error_of("loud"),
            "invalid logging specification 'loud': bad segment 'loud'"
        );
        assert_eq!(
            error_of("=info"),
            "invalid logging specification '=info': no logger specified in segment '=info'"
        );
        assert_eq!(
            error_of("a..b=info"),
            "invalid logging specification 'a..b=info': bad logger name 'a..b'"
        );
    }
}

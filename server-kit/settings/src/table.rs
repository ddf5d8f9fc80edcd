//! The table of an application's keys, which drives parsing, defaults, variable names, warnings and suggestions.

use std::collections::BTreeSet;
use std::path::Path;

use crate::values::Values;
use crate::{Environment, SettingsError, file, resolve};

/// The settings keys that an application accepts.
#[derive(Debug)]
pub struct Table {
    /// Prefix of the environment variables: `ORDERER` for `ORDERER_GENERAL_LISTENPORT`.
    pub prefix: &'static str,
    /// All keys, in display order.
    pub keys: &'static [Key],
    /// Sections whose unknown keys are accepted.
    pub open_sections: &'static [&'static str],
    /// Keys and sections of earlier versions, with the advice for users who still set them.
    pub removed: &'static [(&'static str, &'static str)],
}

#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Dotted path, matched case-insensitively.
    pub path: &'static str,
    pub kind: Kind,
    /// The value to use if the key is absent, empty or null, in settings file syntax. May be empty.
    pub default: &'static str,
    /// Whether a value of 0 also selects the default.
    pub zero_is_default: bool,
    pub effect: Effect,
}

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Text,
    /// Text that is never printed.
    Secret,
    /// One of these values, matched case-insensitively.
    Choice(&'static [&'static str]),
    Flag,
    Port,
    Count,
    /// A byte size below 4 GiB, such as `65536`, `64k` or `1 MB`.
    Size,
    /// A size in bytes, without the 4 GiB limit.
    DiskSize,
    Decimal,
    /// A Go duration: `5s`, `1m0s`.
    Duration,
    Path(Base),
    Paths(Base),
    Texts,
    /// A list of string maps: `[{Name: a, Size: 1}]`.
    Records,
    /// A nested map of strings, validated by the component that uses it. The values are never printed.
    Map,
}

/// The directory against which relative paths are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Base {
    /// The folder of the settings file.
    ConfigFile,
    WorkingDirectory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Full,
    Ignored,
    /// The feature is unsupported, for this reason. The value is only checked for syntax, and a non-default value
    /// causes a warning.
    Unsupported(&'static str),
}

/// Declares a supported key.
pub const fn key(path: &'static str, kind: Kind, default: &'static str) -> Key {
    Key {
        path,
        kind,
        default,
        zero_is_default: false,
        effect: Effect::Full,
    }
}

/// Declares a key of an unsupported feature.
pub const fn unsupported(path: &'static str, kind: Kind, default: &'static str, why: &'static str) -> Key {
    Key {
        effect: Effect::Unsupported(why),
        ..key(path, kind, default)
    }
}

/// Declares a key that is accepted but ignored.
pub const fn ignored(path: &'static str, kind: Kind) -> Key {
    ignored_dependent(path, kind, "")
}

/// Declares a key that is ignored because enabling its feature already causes an error or a warning.
pub const fn ignored_dependent(path: &'static str, kind: Kind, default: &'static str) -> Key {
    Key {
        effect: Effect::Ignored,
        ..key(path, kind, default)
    }
}

/// Makes a value of 0 also select the default.
pub const fn or_zero(key: Key) -> Key {
    Key {
        zero_is_default: true,
        ..key
    }
}

impl Table {
    /// Reads settings from `text` and from the variables of `environment`. The variables take precedence. `file` is the
    /// file name shown in messages, and relative paths are resolved against its folder.
    ///
    /// # Errors
    /// Returns all problems in a single error.
    pub fn read(
        &'static self,
        file: &Path,
        text: &str,
        environment: &Environment,
    ) -> Result<Values, SettingsError> {
        let settings = file::settings(file, text)?;
        resolve::resolve(self, file, settings, environment)
            .map_err(|problems| SettingsError::invalid(file, problems))
    }

    /// The environment variable that overrides a key.
    pub fn variable(&self, key: &Key) -> String {
        format!(
            "{}_{}",
            self.prefix,
            key.path.replace('.', "_").to_ascii_uppercase()
        )
    }

    /// Checks the table for invalid defaults and for keys that share a variable. Intended for tests.
    pub fn faults(&'static self) -> Vec<String> {
        let (mut faults, mut variables) = (Vec::new(), BTreeSet::new());
        for key in self.keys {
            let variable = self.variable(key);
            // An empty default means no value.
            let environment = Environment::from([(variable.clone(), key.default.to_owned())]);
            if let Err(error) = self.read(Path::new("settings"), "", &environment) {
                faults.push(error.to_string());
            }
            if !variables.insert(variable.clone()) {
                faults.push(format!(
                    "{}: environment variable {variable} is already used by another key",
                    key.path
                ));
            }
        }
        faults
    }

    /// Finds the key with this path, ignoring case.
    pub(crate) fn find(&self, path: &str) -> Option<&'static Key> {
        self.keys.iter().find(|key| key.path.eq_ignore_ascii_case(path))
    }
}

/// Returns the paths of all keys and sections in `text`, including unknown ones. Used to compare a sample file with its
/// table.
///
/// # Errors
/// Fails if `text` is not valid YAML.
pub fn written(file: &Path, text: &str) -> Result<Vec<String>, SettingsError> {
    let settings = file::settings(file, text)?;
    Ok(settings.into_iter().map(|setting| setting.path).collect())
}

/// Like [`written`], but omits the keys whose value is missing or `null`.
///
/// # Errors
/// Fails if `text` is not valid YAML.
pub fn written_with_values(file: &Path, text: &str) -> Result<Vec<String>, SettingsError> {
    let settings = file::settings(file, text)?.into_iter();
    let with_values = settings.filter(|setting| !setting.is_null);
    Ok(with_values.map(|setting| setting.path).collect())
}

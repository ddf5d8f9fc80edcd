//! Converts values in the file to Rust types. Each type defines the forms that it accepts.

use std::collections::BTreeMap;

use ::yaml::typo::nearest;
use protos::duration::GoDuration;

use super::setting::{Fault, Setting, ValuePosition};

/// A type that a value can be parsed into. A missing or null key yields the type's default without calling `read`.
pub(super) trait Read: Default {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault>;
}

/// A string and its position.
#[derive(Clone, Debug, Default)]
pub(super) struct Text {
    pub(super) text: String,
    pub(super) at: ValuePosition,
}

/// A map with arbitrary names as keys.
pub(super) type Names<T> = BTreeMap<String, T>;

/// A section from earlier versions. Its content is ignored and only its position is recorded.
pub(super) type ObsoleteSection = Option<Ignored>;

/// An ignored value.
#[derive(Clone, Debug, Default)]
pub(super) struct Ignored {
    pub(super) at: ValuePosition,
}

/// Keys of type [`ObsoleteSection`], which are never suggested.
const OBSOLETE_KEYS: [&str; 1] = ["Kafka"];

/// A unitless batch timeout below this value was almost certainly meant as seconds.
const NANOSECONDS_MIN: i128 = 1_000_000;

impl Read for Ignored {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let at = setting.at.clone();
        Ok(Self { at })
    }
}

impl Read for Text {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let text = match (setting.scalar(), setting.entries()) {
            // Only list elements can be null here.
            (Some(_), _) if setting.is_null() => String::new(),
            (Some(scalar), _) => scalar.text(),
            (None, Some(entries)) => file_content(setting, entries)?,
            (None, None) => return Err(setting.expected("a string")),
        };
        Ok(Self {
            text,
            at: setting.at.clone(),
        })
    }
}

/// Reads `{File: path}`. The path is relative to the working folder, not to the containing file.
fn file_content(setting: &Setting<'_>, entries: Vec<(&str, Setting<'_>)>) -> Result<String, Fault> {
    let named = entries
        .into_iter()
        .find(|(key, _)| matches!(*key, "File" | "file"));
    let Some((_, path)) = named else {
        return Err(setting.expected("a string, or a map with a File key"));
    };
    let Some(scalar) = path.scalar().filter(|_| !path.is_null()) else {
        return Err(path.expected("a file path"));
    };
    let file = scalar.text();
    input::file::read_to_string(&file)
        .map_err(|error| path.at.invalid(format!("cannot read {file}: {error}")))
}

impl Read for bool {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let value = setting.scalar().and_then(|scalar| scalar.bool());
        value.ok_or_else(|| setting.expected("true or false"))
    }
}

impl Read for GoDuration {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let scalar = setting.scalar();
        let value = scalar.and_then(|scalar| scalar.duration());
        let value = value.ok_or_else(|| {
            setting.expected("a duration such as 500ms or 1m30s, or a number of nanoseconds")
        })?;
        let number = scalar.and_then(|scalar| scalar.whole());
        match number {
            Some(number @ 1..NANOSECONDS_MIN) => Err(setting.at.invalid(format!(
                "{number} without a unit is interpreted as {value}: use {number}s or {number}ms"
            ))),
            _ => Ok(value),
        }
    }
}

impl Read for u32 {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let value = setting.scalar().and_then(|scalar| scalar.size());
        value.and_then(|value| Self::try_from(value).ok()).ok_or_else(|| {
            setting.expected("a number from 0 to 4294967295, optionally with a unit such as 512 KB or 2 MB")
        })
    }
}

impl Read for u64 {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let value = setting.scalar().and_then(|scalar| scalar.whole());
        value
            .and_then(|value| Self::try_from(value).ok())
            .ok_or_else(|| setting.expected("a number from 0 to 18446744073709551615"))
    }
}

impl Read for i32 {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        let value = setting.scalar().and_then(|scalar| scalar.whole());
        value
            .and_then(|value| Self::try_from(value).ok())
            .ok_or_else(|| setting.expected("a 32-bit integer"))
    }
}

impl<T: Read> Read for Option<T> {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        T::read(setting).map(Some)
    }
}

/// A list of maps is treated as a single map.
impl<T: Read> Read for Names<T> {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        if let Some(elements) = setting.elements() {
            let given = elements.iter().filter(|element| !element.is_null());
            let maps: Vec<Self> = given.map(Self::read).collect::<Result<_, _>>()?;
            return Ok(maps.into_iter().flatten().collect());
        }
        let entries = setting.entries();
        let entries = entries.ok_or_else(|| setting.expected("a map keyed by name"))?;
        let given = entries.into_iter().filter(|(_, value)| !value.is_null());
        given
            .map(|(name, value)| Ok((name.to_owned(), T::read(&value)?)))
            .collect()
    }
}

/// A list of strings may also be a single string, or the string `[a, b]`.
impl Read for Vec<Text> {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        if let Some(elements) = setting.elements() {
            return elements.iter().map(Text::read).collect();
        }
        let single = Text::read(setting)?;
        let inside = single
            .text
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let Some(inside) = inside else {
            return Ok(vec![single]);
        };
        let parts = inside.split(',').map(|part| Text {
            text: part.trim().to_owned(),
            at: single.at.clone(),
        });
        Ok(parts.collect())
    }
}

/// A section type. Elements of a list of sections cannot be null.
pub(super) trait Section: Read {}

/// A single section without a dash is treated as a one-element list.
impl<T: Section> Read for Vec<T> {
    fn read(setting: &Setting<'_>) -> Result<Self, Fault> {
        match (setting.elements(), setting.entries()) {
            (Some(elements), _) => elements.iter().map(T::read).collect(),
            (None, Some(entries)) if entries.is_empty() => Ok(Self::new()),
            (None, Some(_)) => Ok(vec![T::read(setting)?]),
            (None, None) => Err(setting.expected("a list")),
        }
    }
}

/// Maps the entries of `setting` to the allowed `keys`, matching case-insensitively. Null values are omitted.
pub(super) fn known_keys<'a>(
    setting: &Setting<'a>,
    keys: &[&'static str],
) -> Result<BTreeMap<&'static str, Setting<'a>>, Fault> {
    let entries = setting.entries();
    let entries = entries
        .ok_or_else(|| setting.expected(&format!("a map with the keys {}", offered(keys).join(", "))))?;
    let mut found: BTreeMap<_, Setting<'a>> = BTreeMap::new();
    for (written, value) in entries {
        let known = keys.iter().copied().find(|key| key.eq_ignore_ascii_case(written));
        let Some(key) = known else {
            return Err(value.at.invalid(unknown(written, keys)));
        };
        let at = value.at.clone();
        if let Some(first) = found.insert(key, value) {
            let line = first.at.line;
            return Err(at.invalid(format!(
                "duplicate key, first used on line {line} with different capitalisation"
            )));
        }
    }
    found.retain(|_, value| !value.is_null());
    Ok(found)
}

fn unknown(written: &str, keys: &[&'static str]) -> String {
    let offered = offered(keys);
    match nearest(written, offered.iter().copied()) {
        Some(suggestion) => format!("unknown key; did you mean {suggestion}?"),
        None => format!("unknown key; expected one of {}", offered.join(", ")),
    }
}

fn offered(keys: &[&'static str]) -> Vec<&'static str> {
    keys.iter()
        .copied()
        .filter(|key| !OBSOLETE_KEYS.contains(key))
        .collect()
}

/// Defines a section of the file from a list of `field: type = "Key"` entries.
///
/// Generates a struct with these fields, a field `at` with the section's position, and its [`Read`] implementation.
/// Keys match case-insensitively, a missing or null key leaves the type's default, and an unknown key is an error.
macro_rules! section {
    ($(#[$about:meta])* $name:ident { $($(#[$field_about:meta])* $field:ident: $kind:ty = $key:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Debug, Default)]
        pub(super) struct $name {
            #[allow(dead_code, reason = "not every section reports errors at its own position")]
            pub(super) at: $crate::configtx_yaml::setting::ValuePosition,
            $($(#[$field_about])* pub(super) $field: $kind,)*
        }

        impl $crate::configtx_yaml::read::Read for $name {
            fn read(
                setting: &$crate::configtx_yaml::setting::Setting<'_>,
            ) -> Result<Self, $crate::configtx_yaml::setting::Fault> {
                let found = $crate::configtx_yaml::read::known_keys(setting, &[$($key),*])?;
                let mut section = Self { at: setting.at.clone(), ..Self::default() };
                $(if let Some(value) = found.get($key) {
                    section.$field = $crate::configtx_yaml::read::Read::read(value)?;
                })*
                Ok(section)
            }
        }

        impl $crate::configtx_yaml::read::Section for $name {}
    };
}
pub(super) use section;

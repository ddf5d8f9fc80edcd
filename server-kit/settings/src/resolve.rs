//! Merges the file and the environment, and parses each value according to the key table.

use std::collections::BTreeMap;
use std::path::Path;

use input::lookalike;

use crate::Environment;
use crate::error::{Origin, Problem};
use crate::file::{NO_TEXTS, Raw, Setting};
use crate::kind::{self, Value};
use crate::suggest::{idle_variables, unknown_text};
use crate::table::{Base, Key, Kind, Table};
use crate::values::{ResolvedSetting, Values};

struct RawValue {
    raw: Raw,
    origin: Origin,
}

/// Merges file and environment. Returns all problems together.
pub(crate) fn resolve(
    table: &'static Table,
    file: &Path,
    settings: Vec<Setting>,
    environment: &Environment,
) -> Result<Values, Vec<Problem>> {
    let folder = file.parent().unwrap_or(Path::new("."));
    let mut resolver = Resolver {
        table,
        folder,
        written: BTreeMap::new(),
        unknown: BTreeMap::new(),
        unknown_accepted: Vec::new(),
        parts: Vec::new(),
        problems: Vec::new(),
    };
    for setting in settings {
        resolver.take(setting);
    }
    resolver.report_unknown();
    let by_path = table
        .keys
        .iter()
        .map(|key| (key.path, resolver.resolve(key, environment)))
        .collect();
    if resolver.problems.is_empty() {
        Ok(Values {
            table,
            folder: folder.to_owned(),
            by_path,
            unknown_accepted: resolver.unknown_accepted,
            idle_variables: idle_variables(table, environment),
            quoted_variables: quoted_variables(table, environment),
        })
    } else {
        Err(resolver.problems)
    }
}

struct Resolver<'a> {
    table: &'static Table,
    folder: &'a Path,
    /// The values set in the file, keyed by lower-case path.
    written: BTreeMap<String, RawValue>,
    /// The path and line of each unknown key, keyed by lower-case path.
    unknown: BTreeMap<String, (String, usize)>,
    unknown_accepted: Vec<String>,
    /// The settings nested under `Map` keys, with lower-case paths.
    parts: Vec<Setting>,
    problems: Vec<Problem>,
}

impl Resolver<'_> {
    fn take(&mut self, setting: Setting) {
        let lower = setting.path.to_lowercase();
        // The YAML parser accepts any character in quotes, but no setting begins or ends with a space.
        if let Raw::Text(text) = &setting.raw
            && let Some(found) = lookalike::find_at_ends(text)
        {
            let what = format!("{}: the value contains {found}", setting.path);
            self.problem(Origin::Line(setting.line), what);
        }
        if self.is_in_map(&lower) {
            self.parts.push(Setting {
                path: lower,
                ..setting
            });
            return;
        }
        let is_key = self.table.find(&lower).is_some();
        match (is_key, setting.raw) {
            (true, Raw::Empty | Raw::Section) => {}
            (true, raw) => self.write(&setting.path, lower, raw, Origin::Line(setting.line)),
            (false, Raw::Empty | Raw::Section) if self.is_section(&lower) => {}
            (false, _) if self.is_section(&lower) => {
                let what = format!("{} is a section, not a single value", setting.path);
                self.problem(Origin::Line(setting.line), what);
            }
            (false, raw) => self.other(setting.path, lower, setting.line, &raw),
        }
    }

    /// Handles a path that is not a known key or section: the `{File: path}` form, a key in an open section, or an
    /// unknown key.
    fn other(&mut self, path: String, lower: String, line: usize, raw: &Raw) {
        let parent = lower
            .strip_suffix(".file")
            .filter(|parent| self.table.find(parent).is_some());
        if let (Some(parent), Raw::Text(named)) = (parent, raw) {
            let origin = Origin::Line(line);
            if let Some(content) = self.content(parent, named, &origin) {
                self.write(&path, parent.to_owned(), Raw::Text(content), origin);
            }
        } else if self.is_in_open_section(&lower) {
            self.unknown_accepted.push(path);
        } else {
            self.unknown.insert(lower, (path, line));
        }
    }

    fn write(&mut self, path: &str, lower: String, raw: Raw, origin: Origin) {
        if let Some(Origin::Line(first)) = self.written.get(&lower).map(|before| &before.origin) {
            let what = format!("duplicate key {path} (first set on line {first})");
            self.problem(origin, what);
            return;
        }
        self.written.insert(lower, RawValue { raw, origin });
    }

    /// Reads a file that holds a value, and trims it.
    ///
    /// If the key expects the path of a PEM file and the file contains PEM, the value is the file's path.
    fn content(&mut self, key: &str, named: &str, origin: &Origin) -> Option<String> {
        let path = self.folder.join(named);
        match input::file::read_to_string(&path) {
            Ok(text) if text.trim_start().starts_with("-----BEGIN") && self.names_files(key) => {
                Some(path.display().to_string())
            }
            Ok(text) => Some(self.unquoted(key, &text, origin)),
            Err(error) => {
                self.problem(origin.clone(), format!("cannot read {}: {error}", path.display()));
                None
            }
        }
    }

    /// Reports each unknown key, or the outermost unknown section.
    fn report_unknown(&mut self) {
        let unknown = std::mem::take(&mut self.unknown);
        let mut by_line: Vec<_> = unknown
            .iter()
            .filter(|(lower, _)| !ancestors(lower).any(|outer| unknown.contains_key(outer)))
            .collect();
        by_line.sort_by_key(|(_, (_, line))| *line);
        for (lower, (path, line)) in by_line {
            self.problem(Origin::Line(*line), unknown_text(self.table, path, lower));
        }
    }

    fn resolve(&mut self, key: &'static Key, environment: &Environment) -> ResolvedSetting {
        let written = self.overriding(key, environment).or_else(|| {
            let lower = key.path.to_lowercase();
            self.written
                .remove(&lower)
                .or_else(|| self.parts_of(&lower))
                .or_else(|| self.named_file(key, environment))
        });
        let absent = ResolvedSetting {
            key,
            value: default_of(key, self.folder),
            origin: Origin::Default,
        };
        let Some(RawValue { raw, origin }) = written else {
            return absent;
        };
        match typed(key, raw, self.folder) {
            Ok(value) if key.zero_is_default && is_zero(&value) => absent,
            Ok(value) => ResolvedSetting {
                key,
                value: Some(value),
                origin,
            },
            Err(what) => {
                self.problem(origin, format!("{}: {what}", key.path));
                absent
            }
        }
    }

    /// Returns the settings nested under a `Map` key.
    fn parts_of(&mut self, lower: &str) -> Option<RawValue> {
        let prefix = format!("{lower}.");
        let all = std::mem::take(&mut self.parts).into_iter();
        let (own, others) = all.partition(|setting| setting.path.starts_with(&prefix));
        self.parts = others;
        let origin = Origin::Line(own.first()?.line);
        let parts = own.into_iter().map(|setting| Setting {
            path: setting.path[prefix.len()..].to_owned(),
            ..setting
        });
        Some(RawValue {
            raw: Raw::Parts(parts.collect()),
            origin,
        })
    }

    /// Reads `PREFIX_…_FILE`, unless the key is set otherwise.
    fn named_file(&mut self, key: &Key, environment: &Environment) -> Option<RawValue> {
        let variable = format!("{}_FILE", self.table.variable(key));
        let named = environment.get(&variable).map(|text| text.trim_ascii());
        let named = named.filter(|text| !text.is_empty())?;
        let origin = Origin::Variable(variable);
        let content = self.content(&key.path.to_lowercase(), named, &origin)?;
        Some(RawValue {
            raw: Raw::Text(content),
            origin,
        })
    }

    /// Returns the value from the environment, which takes precedence over the file.
    fn overriding(&mut self, key: &Key, environment: &Environment) -> Option<RawValue> {
        let variable = self.table.variable(key);
        let text = environment
            .get(&variable)
            .filter(|text| !text.trim_ascii().is_empty())?;
        let origin = Origin::Variable(variable);
        Some(RawValue {
            raw: Raw::Text(self.unquoted(&key.path.to_lowercase(), text, &origin)),
            origin,
        })
    }

    /// Trims a value from a variable or from its own file, and reports a lookalike in it, as the YAML parser would.
    fn unquoted(&mut self, lower: &str, text: &str, origin: &Origin) -> String {
        let text = text.trim_ascii();
        let found = match self.table.find(lower).map(|key| key.kind) {
            // A secret may contain any character, and the other two may contain quoted text.
            Some(Kind::Secret | Kind::Map | Kind::Records) => lookalike::find_at_ends(text),
            _ => lookalike::find(text),
        };
        if let Some(found) = found {
            self.problem(origin.clone(), format!("the value contains {found}"));
        }
        text.to_owned()
    }

    fn names_files(&self, lower: &str) -> bool {
        let key = self.table.find(lower);
        key.is_some_and(|key| matches!(key.kind, Kind::Path(_) | Kind::Paths(_)))
    }

    fn is_section(&self, lower: &str) -> bool {
        let is_within = |key: &Key| ancestors(key.path).any(|outer| outer.eq_ignore_ascii_case(lower));
        let mut open = self.table.open_sections.iter();
        self.table.keys.iter().any(is_within) || open.any(|section| section.eq_ignore_ascii_case(lower))
    }

    fn is_in_map(&self, lower: &str) -> bool {
        let is_map = |key: &Key| matches!(key.kind, Kind::Map);
        ancestors(lower).any(|outer| self.table.find(outer).is_some_and(is_map))
    }

    fn is_in_open_section(&self, lower: &str) -> bool {
        let is_around = |section: &&str| ancestors(lower).any(|outer| outer.eq_ignore_ascii_case(section));
        self.table.open_sections.iter().any(is_around)
    }

    fn problem(&mut self, origin: Origin, what: String) {
        self.problems.push(Problem { origin, what });
    }
}

/// Returns the variables whose values are quoted. A shell removes such quotes, but Docker keeps them when it reads an
/// env file.
fn quoted_variables(table: &Table, environment: &Environment) -> Vec<String> {
    let is_text = |key: &&Key| matches!(key.kind, Kind::Text | Kind::Secret | Kind::Path(_));
    let variables = table.keys.iter().filter(is_text).map(|key| table.variable(key));
    let is_quoted = |variable: &String| {
        let text = environment.get(variable).map_or("", |text| text.trim());
        ['"', '\''].iter().any(|quote| {
            let inner = text.strip_prefix(*quote);
            inner.is_some_and(|inner| inner.ends_with(*quote))
        })
    };
    variables.filter(is_quoted).collect()
}

/// Returns the dot-separated prefixes of `path`, excluding `path` itself.
pub(crate) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('.').map(|(at, _)| &path[..at])
}

pub(crate) fn default_of(key: &'static Key, folder: &Path) -> Option<Value> {
    if key.default.is_empty() {
        return None;
    }
    typed(key, Raw::Text(key.default.to_owned()), folder).ok()
}

fn typed(key: &Key, raw: Raw, folder: &Path) -> Result<Value, String> {
    let value = match (key.kind, raw) {
        (kind, Raw::Text(text)) => kind::parse(kind, &text)?,
        (Kind::Map, Raw::Parts(parts)) => Value::Map(kind::texts(parts)?),
        (Kind::Map, _) => return Err(kind::NO_MAP.to_owned()),
        (Kind::Paths(_) | Kind::Texts, Raw::List(elements)) => Value::List(elements),
        (Kind::Records, Raw::Records(records)) => Value::Records(records),
        (Kind::Records, _) => return Err(kind::NO_RECORDS.to_owned()),
        (_, Raw::Records(_)) => return Err(NO_TEXTS.to_owned()),
        (_, Raw::List(_)) => return Err("expected a single value, found a list".to_owned()),
        (_, Raw::Odd(what)) => return Err(what.to_owned()),
        (_, Raw::Empty | Raw::Section | Raw::Parts(_)) => return Err("expected a value".to_owned()),
    };
    Ok(match (key.kind, value) {
        (Kind::Path(Base::ConfigFile), Value::Text(path)) => Value::Text(resolve_path(folder, &path)),
        (Kind::Paths(Base::ConfigFile), Value::List(paths)) => {
            Value::List(paths.iter().map(|path| resolve_path(folder, path)).collect())
        }
        (_, value) => value,
    })
}

fn resolve_path(folder: &Path, path: &str) -> String {
    folder.join(path).display().to_string()
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Number(number) => *number == 0,
        Value::Duration(duration) => duration.is_zero(),
        Value::Decimal(number) => *number == 0.0,
        _ => false,
    }
}

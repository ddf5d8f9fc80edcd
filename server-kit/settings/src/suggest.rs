//! Suggests a known key for an unknown name.

use std::collections::BTreeSet;

pub use yaml::typo::nearest;

use crate::Environment;
use crate::resolve::ancestors;
use crate::table::Table;

/// Maximum edit distance for suggesting a variable name.
const LETTERS_OFF_MAX: usize = 2;

/// The message for an unknown key; `lower` is `path` in lower case.
pub(crate) fn unknown_text(table: &Table, path: &str, lower: &str) -> String {
    let mut removed = table.removed.iter();
    let removed = removed.find(|(gone, _)| gone.eq_ignore_ascii_case(lower));
    if let Some((gone, advice)) = removed {
        return format!("{gone} is no longer supported: {advice}");
    }
    match suggestion(table, lower) {
        Some(similar) => format!("unknown key {path}; did you mean {similar}?"),
        None => format!("unknown key {path}"),
    }
}

/// Returns the key or section that the user probably meant: a similar name, or the same name in another section.
fn suggestion(table: &Table, lower: &str) -> Option<&'static str> {
    let paths: BTreeSet<&'static str> = table
        .keys
        .iter()
        .flat_map(|key| ancestors(key.path).chain([key.path]))
        .collect();
    let last = |path: &str| path.rsplit('.').next().map(str::to_lowercase);
    let mut keys = table.keys.iter().map(|key| key.path);
    nearest(lower, paths).or_else(|| keys.find(|path| last(path) == last(lower)))
}

/// Returns the variables that start with a section's prefix but set no key. Other variables are ignored, because other
/// software uses the same prefix, such as container platforms for service addresses.
pub(crate) fn idle_variables(table: &Table, environment: &Environment) -> Vec<String> {
    let variables: BTreeSet<String> = table.keys.iter().map(|key| table.variable(key)).collect();
    let sections: BTreeSet<&str> = variables
        .iter()
        .filter_map(|name| name.get(table.prefix.len() + 1..)?.split('_').next())
        .collect();
    let is_ours = |name: &str| {
        let section = name
            .strip_prefix(table.prefix)
            .and_then(|rest| rest.strip_prefix('_'))
            .and_then(|rest| rest.split_once('_'));
        section.is_some_and(|(section, _)| sections.contains(section))
    };
    let is_known = |name: &str| {
        variables.contains(name)
            || name
                .strip_suffix("_FILE")
                .is_some_and(|key| variables.contains(key))
    };
    let idle = environment.keys().filter(|name| is_ours(name) && !is_known(name));
    idle.map(|name| with_likely_variable(name, &variables)).collect()
}

fn with_likely_variable(name: &str, variables: &BTreeSet<String>) -> String {
    let likely = variables
        .iter()
        .map(|known| (strsim::damerau_levenshtein(known, name), known))
        .min();
    match likely {
        Some((letters_off, known)) if letters_off <= LETTERS_OFF_MAX => {
            format!("{name} (did you mean {known}?)")
        }
        _ => name.to_owned(),
    }
}

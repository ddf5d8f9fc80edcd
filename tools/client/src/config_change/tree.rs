//! Displays config changes as an indented tree.
//!
//! ```text
//! /Channel
//!   Orderer
//!     ~ BatchSize (version 0 -> 1)
//!         max_message_count: 500 -> 200
//!   Application
//!     + group Org3MSP
//! ```

use std::fmt;

use cli::table::Color;
use configtx::keys;
use configtx::tree::Kind;

use super::facts::msp::LIST;
use super::{Change, ChangeKind, Detail, printable};

const STEP: &str = "  ";
/// Old and new text are printed on separate lines if together they exceed this length.
const LINE_CHARS_MAX: usize = 80;
/// The values whose author chooses the labels of their parts.
const FREELY_LABELLED: [&str; 5] = [
    keys::ACLS,
    keys::ANCHOR_PEERS,
    keys::CAPABILITIES,
    keys::ENDPOINTS,
    keys::ORDERER_ADDRESSES,
];

/// Displays changes in the order of [`changes`](super::changes).
#[derive(Clone, Copy, Debug)]
pub struct Tree<'a> {
    /// The changes.
    pub changes: &'a [Change],
    /// Whether to show versions, and groups whose only change is the version.
    pub versions: bool,
    /// Whether to use terminal colours.
    pub colours: bool,
}

impl fmt::Display for Tree<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown: Vec<&str> = Vec::new();
        for change in self
            .changes
            .iter()
            .filter(|change| self.versions || !changes_only_version(change))
        {
            let names: Vec<_> = change.key.path.split('/').skip(1).collect();
            let Some((name, groups)) = names.split_last() else {
                continue;
            };
            let common = shown.iter().zip(groups).take_while(|(a, b)| a == b).count();
            for (depth, group) in groups.iter().enumerate().skip(common) {
                writeln!(
                    f,
                    "{}{}{group}",
                    STEP.repeat(depth),
                    if depth == 0 { "/" } else { "" }
                )?;
            }
            self.element(f, change, name, groups.len())?;
            shown = if change.key.kind == Kind::Group {
                names
            } else {
                groups.to_vec()
            };
        }
        Ok(())
    }
}

impl Tree<'_> {
    fn element(&self, f: &mut fmt::Formatter<'_>, change: &Change, name: &str, depth: usize) -> fmt::Result {
        let indent = STEP.repeat(depth);
        let kind = match change.key.kind {
            Kind::Group => "group ",
            Kind::Policy => "policy ",
            Kind::Value => "",
        };
        let root = if depth == 0 { "/" } else { "" };
        let line = format!("{} {kind}{root}{name}", sign(change.what()));
        writeln!(
            f,
            "{indent}{}{}",
            self.coloured(change.what(), &line),
            self.version_text(change)
        )?;
        if let Some(first) = self.earlier_copy(change) {
            return writeln!(f, "{indent}{STEP}{STEP}the same changes as in {}", first.key.path);
        }
        for detail in &change.details {
            let mut shown = Detail {
                name: printable(&detail.name),
                old: detail.old.as_deref().map(printable),
                new: detail.new.as_deref().map(printable),
            };
            // Without quotes, a label such as `policy Admins` would look like an element.
            if change.key.kind == Kind::Value && FREELY_LABELLED.contains(&name) && shown.name.contains(' ') {
                shown.name = format!("\"{}\"", shown.name);
            }
            self.detail(f, &shown, &format!("{indent}{STEP}{STEP}"))?;
        }
        Ok(())
    }

    /// An organisation has its MSP in several groups, and a revocation list can be long.
    fn earlier_copy(&self, change: &Change) -> Option<&Change> {
        let is_list = |detail: &Detail| detail.name.starts_with(LIST);
        if !change.details.iter().any(is_list) {
            return None;
        }
        let first = self
            .changes
            .iter()
            .find(|other| other.details == change.details)?;
        (first.key != change.key).then_some(first)
    }

    fn detail(&self, f: &mut fmt::Formatter<'_>, detail: &Detail, indent: &str) -> fmt::Result {
        let Detail { name, old, new } = detail;
        let labelled = |text: &String| {
            if text.is_empty() {
                name.clone()
            } else {
                format!("{name}: {text}")
            }
        };
        match (old, new) {
            (Some(old), Some(new)) if old.chars().count() + new.chars().count() <= LINE_CHARS_MAX => {
                writeln!(f, "{indent}{name}: {old} -> {new}")
            }
            (Some(old), Some(new)) => {
                writeln!(f, "{indent}{name}:")?;
                writeln!(
                    f,
                    "{indent}{STEP}{}",
                    self.coloured(ChangeKind::Removed, &format!("- {old}"))
                )?;
                writeln!(
                    f,
                    "{indent}{STEP}{}",
                    self.coloured(ChangeKind::Added, &format!("+ {new}"))
                )
            }
            (Some(old), None) => writeln!(
                f,
                "{indent}{}",
                self.coloured(ChangeKind::Removed, &format!("- {}", labelled(old)))
            ),
            (None, Some(new)) => writeln!(
                f,
                "{indent}{}",
                self.coloured(ChangeKind::Added, &format!("+ {}", labelled(new)))
            ),
            (None, None) => Ok(()),
        }
    }

    fn version_text(&self, change: &Change) -> String {
        match (change.old_version, change.new_version) {
            _ if !self.versions => String::new(),
            (Some(old), Some(new)) => format!(" (version {old} -> {new})"),
            (Some(version), None) | (None, Some(version)) => format!(" (version {version})"),
            (None, None) => String::new(),
        }
    }

    fn coloured(&self, what: ChangeKind, text: &str) -> String {
        let colour = match what {
            ChangeKind::Added => Color::Green,
            ChangeKind::Removed => Color::Red,
            ChangeKind::Changed => Color::Yellow,
        };
        colour.paint(text, self.colours)
    }
}

/// Whether a group changed only its version. A group's version changes whenever its members change, and the members are
/// shown separately.
fn changes_only_version(change: &Change) -> bool {
    change.key.kind == Kind::Group && change.what() == ChangeKind::Changed && change.details.is_empty()
}

fn sign(what: ChangeKind) -> char {
    match what {
        ChangeKind::Added => '+',
        ChangeKind::Removed => '-',
        ChangeKind::Changed => '~',
    }
}

//! Lists the changes made by each config block, newest first.

use client::config_change::{Change, ChangeKind, Detail, changes};
use configtx::tree::Kind;
use configtx::{Bundle, outline};
use identity::AnyIdentity;
use prost::Message as _;
use protos::SealedBlock;
use protos::envelope::Opened;
use serde::Serialize;
use transaction_index::EnvelopeHead;

use super::{Signer, name, time, update_signers, visible};
use crate::app::App;
use crate::refusal::Refusal;

/// Maximum number of config blocks per response. Each needs several requests to a node.
const BLOCKS_MAX: usize = 10;
const SIGNERS_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub(crate) struct ConfigChange {
    pub(crate) block: u64,
    time: Option<String>,
    /// Valid signers of the update.
    signers: Vec<Signer>,
    /// The full name of each signer.
    pub(crate) by: Vec<String>,
    pub(crate) changes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ConfigChanges {
    pub(crate) changes: Vec<ConfigChange>,
    /// Value of `before` for the next page.
    pub(crate) next: Option<u64>,
}

pub(crate) async fn config_changes(app: &App, before: Option<u64>) -> Result<ConfigChanges, Refusal> {
    let (mut number, mut config) = match before.map(|before| before.checked_sub(1)) {
        None => app.newest_config().await?,
        Some(Some(last)) => {
            let last = last.min(app.live().await?.height.saturating_sub(1));
            app.config_after(&app.source.head(last).await?).await?
        }
        Some(None) => {
            return Ok(ConfigChanges {
                changes: Vec::new(),
                next: None,
            });
        }
    };
    let mut found = Vec::new();
    loop {
        let block = app.source.block(number).await?;
        let before = app.config_before(number).await?.map(|(_, before)| before);
        found.push(change(
            &block,
            before.as_ref().map(|(_, config)| &**config),
            Some(&config),
        ));
        let Some(before) = before else {
            return Ok(ConfigChanges {
                changes: found,
                next: None,
            });
        };
        if found.len() >= BLOCKS_MAX {
            return Ok(ConfigChanges {
                changes: found,
                next: Some(number),
            });
        }
        (number, config) = before;
    }
}

/// Compares the configs before and after a config block. `before` or `after` is `None` if that config cannot be read.
pub(super) fn change(sealed: &SealedBlock, before: Option<&Bundle>, after: Option<&Bundle>) -> ConfigChange {
    let block = sealed.decode().unwrap_or_default();
    let entry = block.data.as_ref().and_then(|data| data.data.first());
    let opened = entry.and_then(|entry| Opened::open(entry.clone()).ok());
    let signers = opened
        .zip(before)
        .map_or_default(|(config, before)| last_signers(&config, before));
    ConfigChange {
        block: sealed.number().0,
        time: entry.and_then(|entry| time(EnvelopeHead::read(entry).time_ms)),
        signers: signers.iter().map(Signer::new).collect(),
        by: signers.iter().map(full_name).collect(),
        changes: match before.zip(after) {
            None if sealed.number().0 == 0 => vec!["The channel was created.".to_owned()],
            None => vec![
                "The changes are unknown because this config or the previous one cannot be read.".to_owned(),
            ],
            Some((before, after)) => {
                let root = |config: &Bundle| config.config().channel_group.clone().unwrap_or_default();
                lines(&changes(&root(before), &root(after)))
            }
        },
    }
}

/// Returns the valid signers of the update behind a CONFIG envelope.
pub(super) fn last_signers(config: &Opened, before: &Bundle) -> Vec<AnyIdentity> {
    let update = outline::last_update(config.data.clone()).ok().flatten();
    let opened = update.and_then(|update| Opened::open(update.encode_to_vec().into()).ok());
    let mut signers = opened.map_or_else(Vec::new, |opened| update_signers(opened.data, before));
    signers.truncate(SIGNERS_MAX);
    signers
}

fn full_name(signer: &AnyIdentity) -> String {
    format!("{} of {}", name(&signer.name().subject), name(signer.msp_id()))
}

/// Formats each change in full; the limits of a config bound the result. Omits groups whose only change is their version,
/// because their changed members are listed separately.
pub(crate) fn lines(changes: &[Change]) -> Vec<String> {
    let is_shown = |change: &&Change| {
        change.key.kind != Kind::Group || change.what() != ChangeKind::Changed || !change.details.is_empty()
    };
    changes.iter().filter(is_shown).map(describe).collect()
}

/// Returns one line for the element, and one for each detail.
fn describe(change: &Change) -> String {
    let what = match change.what() {
        ChangeKind::Added => "added",
        ChangeKind::Removed => "removed",
        ChangeKind::Changed => "changed",
    };
    let colon = if change.details.is_empty() { "" } else { ":" };
    let element = format!("{} {what}{colon}", change.key.path);
    let lines = std::iter::once(element).chain(change.details.iter().map(detail));
    let lines: Vec<String> = lines.map(|line| visible(&line, usize::MAX)).collect();
    lines.join("\n")
}

fn detail(Detail { name, old, new }: &Detail) -> String {
    match (old.as_deref(), new.as_deref()) {
        (Some(old), Some(new)) => format!("{name} {old} -> {new}"),
        (Some(""), None) => format!("removed {name}"),
        (None, Some("")) => format!("added {name}"),
        (Some(old), None) => format!("removed {name} {old}"),
        (None, Some(new)) => format!("{name} {new}"),
        (None, None) => name.clone(),
    }
}

#[cfg(test)]
mod tests {
    use configtx::tree::Key;

    use super::*;

    #[test]
    fn large_changes_have_one_full_line_for_each_detail() {
        let detail = |number| Detail {
            name: format!("consenter {number}"),
            old: None,
            new: Some("x".repeat(2000) + "\nend"),
        };
        let change = Change {
            key: Key::value("/Channel/Orderer/Orderers"),
            old_version: None,
            new_version: Some(0),
            details: (1..=4).map(detail).collect(),
        };
        let shown = lines(&vec![change; 300]);
        let last: Vec<_> = shown[299].lines().collect();
        assert_eq!((last.len(), last[0]), (5, "/Channel/Orderer/Orderers added:"));
        assert_eq!(last[4], format!("consenter 4 {}\\nend", "x".repeat(2000)));
    }
}

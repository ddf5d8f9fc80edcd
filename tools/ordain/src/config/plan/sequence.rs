//! The updates of a plan for one channel.
//!
//! Each update is valid on its own, so any holder of the file can submit it. Its read set therefore lists everything
//! that the earlier steps write, which makes the nodes reject it before those steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::config_update::UpdateEnvelope;
use client::config_update::plan_file::STEPS_MAX;
use configtx::Bundle;
use configtx::tree::Tree;
use configtx::update::Update;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::{Config, ConfigGroup, ConfigUpdate};

use crate::config::checks::preflight;
use crate::config::plan::maintenance;
use crate::config::task;
use crate::lookup::history::find_config;
use crate::lookup::session::Session;
use crate::membership::Transition;
use crate::{Failure, consenters};

/// The `mod_policy` of a step's read set, which validation ignores. It distinguishes a step from a single update, also
/// after Fabric's tools have signed it and rebuilt its envelope.
const STEP_MARK: &str = "plan-step";

pub(crate) struct Sequence {
    pub(crate) channel: ChannelId,
    pub(crate) updates: Vec<UpdateEnvelope>,
}

/// An update that has not been applied yet.
pub(crate) struct Step {
    pub(crate) index: usize,
    pub(crate) before: Arc<Bundle>,
    pub(crate) after: Arc<Bundle>,
}

impl Step {
    pub(crate) fn transition(&self) -> Transition<'_> {
        Transition {
            before: &self.before,
            after: &self.after,
        }
    }
}

impl Sequence {
    pub(crate) fn by_channel(all: Vec<UpdateEnvelope>) -> Result<Vec<Self>, Failure> {
        let mut channels = BTreeMap::<_, Vec<_>>::new();
        for update in all {
            channels.entry(update.channel().clone()).or_default().push(update);
        }
        if channels.values().any(|updates| updates.len() > STEPS_MAX) {
            return Err(Failure::new(format!(
                "it has more than {STEPS_MAX} steps for one channel"
            )));
        }
        Ok(channels
            .into_iter()
            .map(|(channel, updates)| Self { channel, updates })
            .collect())
    }

    pub(crate) fn name(&self, index: usize) -> String {
        format!("{}, step {} of {}", self.channel, index + 1, self.updates.len())
    }

    /// Returns the number of steps that `current` already contains.
    pub(crate) fn applied(&self, current: &Bundle) -> usize {
        let is_applied = |update: &UpdateEnvelope| is_in_effect(update, current).unwrap_or(false);
        self.updates
            .iter()
            .rposition(is_applied)
            .map_or(0, |index| index + 1)
    }

    /// Returns the configs before the first step and after the last one, even if steps are already applied. Returns
    /// `None` if they were applied long ago.
    pub(crate) async fn span(
        &self,
        session: &Session,
        current: &Arc<Bundle>,
    ) -> Result<Option<[Arc<Bundle>; 2]>, Failure> {
        let Some((first, later)) = self.updates.split_first() else {
            return Ok(None);
        };
        let is_start = |config: &Bundle| first.applied_to(config).is_ok();
        let start = if is_start(current) {
            Some(current.clone())
        } else {
            find_config(session, is_start).await?.map(Arc::new)
        };
        Ok(start.and_then(|start| {
            let next = |config, update| consenters::applied(&config, update);
            let end = later.iter().try_fold(consenters::applied(&start, first)?, next)?;
            Some([start, end.into()])
        }))
    }

    /// Returns the remaining steps. Fails if nodes would accept one of them early, because the resulting config would
    /// not have been reviewed.
    pub(crate) fn pending(&self, current: impl Into<Arc<Bundle>>) -> Result<Vec<Step>, Failure> {
        let current = current.into();
        let advice = maintenance::how_to_leave(&current);
        self.steps_from(current)
            .map_err(|failure| failure.append(&advice))
    }

    fn steps_from(&self, current: Arc<Bundle>) -> Result<Vec<Step>, Failure> {
        let applied = self.applied(&current);
        let is_hidden = |update: &UpdateEnvelope| update.applied_to(&current).is_ok();
        if let Some(index) = self.updates[..applied].iter().position(is_hidden) {
            return Err(Failure::new(format!(
                "{} is pending, but precedes a step that is already applied",
                self.name(index)
            ))
            .hint("the plan was edited; ask its author for a new copy"));
        }
        let start = root(&current);
        let mut steps = Vec::new();
        let mut before = current;
        for (index, update) in self.updates.iter().enumerate().skip(applied) {
            let name = self.name(index);
            let config = update.applied_to(&before).map_err(|error| {
                Failure::new(format!("{name} does not apply to the channel's config: {error}")).hint(
                    "the config has changed since the plan was written; repeat the command that wrote \
                     it, which plans only the remaining steps",
                )
            })?;
            if !steps.is_empty() && !depends_on_changes(update, &start, &root(&before))? {
                return Err(
                    Failure::new(format!("{name} could be submitted without the steps before it")).hint(
                        "do not sign this plan; ordain writes only plans whose order the nodes enforce",
                    ),
                );
            }
            let after =
                Arc::new(preflight::new_config(&before, config).map_err(|failure| failure.context(&name))?);
            steps.push(Step {
                index,
                before,
                after: after.clone(),
            });
            before = after;
        }
        Ok(steps)
    }
}

pub(crate) fn is_step(update: &UpdateEnvelope) -> bool {
    read_set(update).is_ok_and(|read_set| read_set.mod_policy == STEP_MARK)
}

fn read_set(update: &UpdateEnvelope) -> Result<ConfigGroup, Failure> {
    Ok(ConfigUpdate::decode(update.config_update().clone())?
        .read_set
        .unwrap_or_default())
}

/// Whether `update` reads every element that differs between `old` and `new`. Reading some of them is not enough,
/// because the author may be able to change those without any other signature.
fn depends_on_changes(
    update: &UpdateEnvelope,
    old: &ConfigGroup,
    new: &ConfigGroup,
) -> Result<bool, Failure> {
    let given = read_set(update)?;
    let mut required = given.clone();
    require_changes(&mut required, old, new);
    Ok(given == required)
}

/// Whether `current` has every element that `update` changes, with the same version and content.
fn is_in_effect(update: &UpdateEnvelope, current: &Bundle) -> Result<bool, Failure> {
    let read_set = Tree::flatten(&read_set(update)?)?;
    let update = Update::read(update.data())?;
    let mut changed = update
        .write_set()
        .iter()
        .filter(|(key, new)| read_set.get(key).is_none_or(|read| read.version != new.version))
        .peekable();
    Ok(changed.peek().is_some() && changed.all(|(key, new)| current.tree().get(key) == Some(new)))
}

/// Builds a [`Sequence`] from successive edits.
pub(crate) struct Draft {
    start: ConfigGroup,
    latest: Arc<Bundle>,
    updates: Vec<UpdateEnvelope>,
}

impl Draft {
    pub(crate) fn new(current: impl Into<Arc<Bundle>>) -> Self {
        let current = current.into();
        Self {
            start: root(&current),
            latest: current,
            updates: Vec::new(),
        }
    }

    /// The config after all steps so far.
    pub(crate) fn latest(&self) -> &Bundle {
        &self.latest
    }

    /// Appends a step, unless `edit` changes nothing.
    pub(crate) fn step<E: Into<Failure>>(
        &mut self,
        edit: impl FnOnce(Config) -> Result<Config, E>,
    ) -> Result<(), Failure> {
        let edited = edit(self.latest.config().clone()).map_err(Into::<Failure>::into)?;
        let Some(computed) = task::compute(&self.latest, &edited)? else {
            return Ok(());
        };
        let mut update = ConfigUpdate::decode(computed.config_update().clone())?;
        let read_set = update.read_set.get_or_insert_default();
        STEP_MARK.clone_into(&mut read_set.mod_policy);
        require_changes(read_set, &self.start, &root(&self.latest));
        let update = UpdateEnvelope::new(computed.channel().clone(), &update);
        self.latest = preflight::new_config(&self.latest, update.applied_to(&self.latest)?)?.into();
        self.updates.push(update);
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.updates.is_empty()
    }

    pub(crate) fn into_updates(self) -> Vec<UpdateEnvelope> {
        self.updates
    }
}

pub(crate) fn root(config: &Bundle) -> ConfigGroup {
    config.config().channel_group.clone().unwrap_or_default()
}

/// Adds the elements that differ between `old` and `new` to `read_set`, with their versions in `new`.
fn require_changes(read_set: &mut ConfigGroup, old: &ConfigGroup, new: &ConfigGroup) {
    read_set.version = new.version;
    for (name, value) in &new.values {
        if old.values.get(name) != Some(value) {
            read_set.values.entry(name.clone()).or_default().version = value.version;
        }
    }
    for (name, policy) in &new.policies {
        if old.policies.get(name) != Some(policy) {
            read_set.policies.entry(name.clone()).or_default().version = policy.version;
        }
    }
    let absent = ConfigGroup::default();
    for (name, group) in &new.groups {
        let old = old.groups.get(name).unwrap_or(&absent);
        if old != group {
            require_changes(read_set.groups.entry(name.clone()).or_default(), old, group);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use client::config_edit::batch::{BatchChange, set_batch};
    use protos::wire::common::Block;

    use super::*;

    fn start() -> Bundle {
        let block = include_bytes!("../../../../../tests/vectors/ecdsa/blocks/raft-three.block");
        Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap()
    }

    fn count(messages: u32) -> BatchChange {
        BatchChange {
            max_message_count: Some(messages),
            ..BatchChange::default()
        }
    }

    fn timeout() -> BatchChange {
        BatchChange {
            timeout: Some(Duration::from_secs(7)),
            ..BatchChange::default()
        }
    }

    fn draft(changes: &[BatchChange]) -> Draft {
        let mut draft = Draft::new(start());
        for change in changes {
            draft.step(|config| set_batch(config, change)).unwrap();
        }
        draft
    }

    fn pending(updates: Vec<UpdateEnvelope>, current: impl Into<Arc<Bundle>>) -> Result<Vec<usize>, String> {
        let steps = Sequence::by_channel(updates).unwrap()[0].pending(current);
        let steps = steps.map_err(|failure| failure.to_string())?;
        Ok(steps.iter().map(|step| step.index).collect())
    }

    #[test]
    fn plan_resumes_after_every_prefix() {
        let changes = [count(71), timeout(), count(72)];
        for applied in 0..=changes.len() {
            let found = pending(draft(&changes).updates, draft(&changes[..applied]).latest);
            assert_eq!(found, Ok((applied..changes.len()).collect()));
        }
    }

    #[test]
    fn only_a_conflicting_update_outdates_a_plan() {
        let plan = || draft(&[count(71), count(72)]).updates;
        assert_eq!(
            pending(plan(), draft(&[count(71), timeout()]).latest),
            Ok(vec![1])
        );
        let error = pending(plan(), draft(&[count(99)]).latest).unwrap_err();
        assert!(error.contains("does not apply"), "{error}");
    }

    #[test]
    fn step_that_needs_part_of_its_predecessor_is_rejected() {
        let both = BatchChange {
            timeout: timeout().timeout,
            ..count(71)
        };
        let mut updates = draft(&[count(71), count(72)]).updates;
        updates[0] = draft(&[both]).updates.remove(0);
        let error = pending(updates, start()).unwrap_err();
        assert!(error.contains("without the steps before it"), "{error}");
    }

    #[test]
    fn appended_old_update_does_not_hide_pending_steps() {
        let mut updates = draft(&[timeout(), count(71)]).updates;
        updates.reverse();
        let error = pending(updates, draft(&[timeout()]).latest).unwrap_err();
        assert!(error.contains("step 1 of 2 is pending"), "{error}");
    }

    #[test]
    fn steps_that_can_be_reordered_are_rejected() {
        let independent = [draft(&[count(71)]).updates, draft(&[timeout()]).updates].concat();
        let error = pending(independent, start()).unwrap_err();
        assert!(error.contains("without the steps before it"), "{error}");
    }
}

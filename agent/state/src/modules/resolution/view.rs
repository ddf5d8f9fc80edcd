//! A human-readable view of open resolutions and their voters.

use std::time::Duration;

use configtx::Bundle;

use super::attempts::{all_open, attempt, resolution};
use super::voters::{Voters, seats, standing, voters};
use super::votes::casts;
use crate::interface::resolution::Types;
use crate::interface::{StateTx, beats};
use crate::modules::{clock, setup};
use crate::wire::resolution::Resolution;
use crate::wire::setup::Setup;

/// A resolution that is being voted on.
#[derive(Clone, Debug, PartialEq)]
pub struct OpenResolution {
    pub id: Vec<u8>,
    /// The proposed action and its expiry.
    pub resolution: Resolution,
    /// Organisations whose votes count.
    pub votes: Vec<String>,
    /// Voters that have not voted for the resolution.
    pub missing: Vec<String>,
    pub power: u128,
    /// The power required to pass. `None` if the channel does not currently have this type.
    pub needed: Option<u128>,
    /// Lower bound on the remaining voting time.
    pub left: Duration,
    /// Lower bound on how long the resolution has been open.
    pub age: Duration,
}

/// The current setup, voters and beat, against which votes are counted.
pub struct Now<'a> {
    state: &'a StateTx<'a>,
    types: &'a Types,
    setup: Setup,
    voters: Voters,
    beat: u64,
}

/// Returns up to `max` open resolutions, sorted by ID.
pub fn open(state: &StateTx<'_>, config: &Bundle, types: &Types, max: usize) -> Vec<OpenResolution> {
    let now = Now::new(state, config, types);
    let ids = all_open(state, max).into_iter();
    ids.filter_map(|id| now.open(id)).collect()
}

impl<'a> Now<'a> {
    pub fn new(state: &'a StateTx<'a>, config: &Bundle, types: &'a Types) -> Self {
        let setup = setup::current(state);
        let now = voters(state).into_keys().map(|name| {
            let voter = standing(state, &setup, config, &name);
            (name, voter)
        });
        let voters: Voters = now.collect();
        Self {
            state,
            types,
            setup,
            voters,
            beat: clock::beat(state),
        }
    }

    /// Returns the minimum time until `beat`.
    pub fn until(&self, beat: u64) -> Duration {
        let beats = u32::try_from(beat.saturating_sub(self.beat)).unwrap_or(u32::MAX);
        Duration::from_millis(self.setup.interval_ms).saturating_mul(beats)
    }

    /// Returns the open resolution with this ID.
    pub fn open(&self, id: Vec<u8>) -> Option<OpenResolution> {
        let attempt = attempt(self.state, &id);
        let resolution = resolution(self.state, &id).filter(|_| attempt.is_open(self.beat))?;
        let (seats, total) = seats(&self.voters);
        let (mut in_favour, mut missing, mut power) = (Vec::new(), Vec::new(), 0);
        let casts = casts(self.state, &id);
        for (name, voter) in seats {
            let cast = casts.iter().find(|(by, _)| by == name.as_bytes());
            if cast.is_some_and(|(_, cast)| cast.is_vote(attempt.number, voter.term)) {
                in_favour.push(name.to_owned());
                power += u128::from(voter.power);
            } else {
                missing.push(name.to_owned());
            }
        }
        let kind = self.types.find(&self.setup, &resolution.r#type);
        let config = kind.map(|kind| kind.config);
        let left = self.until(attempt.expiry);
        let duration = config.map_or(0, |config| beats(&self.setup, config.expiry));
        Some(OpenResolution {
            needed: config.map(|config| config.threshold.required_power(total)),
            age: self
                .until(self.beat.saturating_add(duration))
                .saturating_sub(left),
            left,
            id,
            resolution,
            votes: in_favour,
            missing,
            power,
        })
    }
}

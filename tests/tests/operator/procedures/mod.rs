//! The procedures of the manual and of `--help`. Each runs its commands and the steps that they print, and records
//! which nodes and users the network must have afterwards.

mod certificates;
mod channels;
mod config;
mod fabric;
mod members;
mod misdescribed;
mod mistakes;
mod msps;
mod nodes;
mod organisations;
mod recovery;
mod users;

use crate::network::Network;
use crate::shape::{Maker, Shape};
pub(crate) use msps::vary_msps;

pub(crate) struct Procedure {
    pub(crate) name: &'static str,
    /// The commands that change a running network or a node's data, and that succeed in every run of the procedure.
    pub(crate) commands: &'static [&'static str],
    pub(crate) applies: fn(&Shape) -> bool,
    pub(crate) run: fn(&mut Network),
    /// The relative frequency among the procedures that apply.
    pub(crate) weight: u32,
}

impl Procedure {
    const fn new(name: &'static str, commands: &'static [&'static str], run: fn(&mut Network)) -> Self {
        Self {
            name,
            commands,
            applies: |_| true,
            run,
            weight: 3,
        }
    }

    const fn only_if(self, applies: fn(&Shape) -> bool) -> Self {
        Self { applies, ..self }
    }

    /// For a procedure that hardly interacts with the others.
    const fn rarely(self) -> Self {
        Self { weight: 1, ..self }
    }
}

pub(crate) fn all(maker: Maker) -> impl Iterator<Item = &'static Procedure> {
    if maker == Maker::Fabric {
        return vec![fabric::PROCEDURES].into_iter().flatten();
    }
    let tables = vec![
        nodes::PROCEDURES,
        certificates::PROCEDURES,
        users::PROCEDURES,
        organisations::PROCEDURES,
        channels::PROCEDURES,
        recovery::PROCEDURES,
        config::PROCEDURES,
        msps::PROCEDURES,
        mistakes::PROCEDURES,
        members::PROCEDURES,
        misdescribed::PROCEDURES,
    ];
    tables.into_iter().flatten()
}

pub(crate) fn named(maker: Maker, name: &str) -> &'static Procedure {
    let found = all(maker).find(|procedure| procedure.name == name);
    found.unwrap_or_else(|| panic!("there is no procedure {name:?}"))
}

/// Consecutive seeds start with different procedures, so one round of the table covers every command.
pub(crate) fn first(maker: Maker, seed: u64) -> &'static Procedure {
    let index = usize::try_from(seed % all(maker).count() as u64).expect("a small index");
    all(maker).nth(index).expect("a procedure")
}

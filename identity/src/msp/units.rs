//! The organizational units that an MSP requires, and node OUs, which map to roles.

use std::collections::{BTreeMap, BTreeSet};

use super::BrokenRule;

/// The role that a node OU grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeRole {
    Client,
    Peer,
    Admin,
    Orderer,
}

impl NodeRole {
    fn index(self) -> usize {
        self as usize
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeRoles([bool; 4]);

impl NodeRoles {
    pub(crate) fn contains(self, role: NodeRole) -> bool {
        self.0[role.index()]
    }
}

/// An MSP's node OU settings, used when node OUs are enabled.
#[derive(Debug, Default)]
pub(super) struct NodeOus {
    units: [Option<NodeOu>; 4],
}

/// An organizational unit. If the unit specifies a CA, this also holds the chain identifier that certificates must
/// have.
#[derive(Clone, Debug)]
pub(super) struct NodeOu {
    pub(super) unit: String,
    pub(super) certifier: Option<Vec<u8>>,
}

impl NodeOus {
    pub(super) fn set(&mut self, role: NodeRole, ou: Option<NodeOu>) {
        self.units[role.index()] = ou;
    }

    pub(super) fn has(&self, role: NodeRole) -> bool {
        self.units[role.index()].is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.units.iter().all(Option::is_none)
    }

    /// Whether any role is open to certificates with this certifier.
    pub(super) fn admits(&self, certifier: &[u8]) -> bool {
        let mut units = self
            .units
            .iter()
            .flatten()
            .map(|ou| std::slice::from_ref(&ou.unit));
        units.any(|unit| self.check(unit, certifier, false).is_ok())
    }

    /// Returns the roles whose unit is among `units`, ignoring certifiers.
    pub(super) fn roles(&self, units: &[String]) -> NodeRoles {
        let named = |ou: &Option<NodeOu>| ou.as_ref().is_some_and(|ou| units.contains(&ou.unit));
        NodeRoles(self.units.each_ref().map(named))
    }

    /// Checks that exactly one of `units` is a node OU, and that its certifier matches. If two roles share a unit,
    /// `first_wins` selects whose certifier applies.
    pub(super) fn check(
        &self,
        units: &[String],
        certifier: &[u8],
        first_wins: bool,
    ) -> Result<(), BrokenRule> {
        let mut found = 0;
        for unit in units {
            let mut roles = self.units.iter().flatten().filter(|ou| ou.unit == *unit);
            let Some(ou) = (if first_wins {
                roles.next()
            } else {
                roles.next_back()
            }) else {
                continue;
            };
            if ou
                .certifier
                .as_ref()
                .is_some_and(|expected| expected != certifier)
            {
                return Err(BrokenRule::NodeOuCertifier { unit: unit.clone() });
            }
            found += 1;
        }
        if found == 1 {
            Ok(())
        } else {
            Err(BrokenRule::NodeOuCount { found })
        }
    }
}

/// `organizational_unit_identifiers`: maps each unit to the chain identifiers under which it is accepted.
#[derive(Debug, Default)]
pub(super) struct UnitIdentifiers(BTreeMap<String, BTreeSet<Vec<u8>>>);

impl UnitIdentifiers {
    pub(super) fn add(&mut self, unit: &str, certifier: Vec<u8>) {
        self.0.entry(unit.to_owned()).or_default().insert(certifier);
    }

    /// Checks that at least one of `units` is accepted under `certifier`, unless the MSP requires no unit.
    pub(super) fn check(&self, units: &[String], certifier: &[u8]) -> Result<(), BrokenRule> {
        let counts = |unit: &String| {
            self.0
                .get(unit)
                .is_some_and(|certifiers| certifiers.contains(certifier))
        };
        if self.0.is_empty() || units.iter().any(counts) {
            Ok(())
        } else {
            Err(BrokenRule::Unit {
                units: units.to_vec(),
            })
        }
    }
}

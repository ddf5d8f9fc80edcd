//! Converts sections to the types in [`configtx::genesis`], reading the files that the sections refer to.
//!
//! Paths in the file are relative to its folder.

mod orderer;

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use configtx::genesis::{self, CapabilityNames, Policies};
use configtx::policy_rule::parse_policy;
use protos::wire::protos::AnchorPeer;

pub(super) use orderer::check_orderer;

use super::read::{Names, Text};
use super::sections::{Application, Consortium, Organization, Policy, Profile};
use super::setting::Fault;
use crate::msp_folder::{MspFolder, read_idemix};

pub(super) struct Converter<'a> {
    /// The folder that contains configtx.yaml.
    folder: &'a Path,
    /// Non-fatal problems to report to the operator.
    pub(super) warnings: Vec<String>,
}

impl<'a> Converter<'a> {
    pub(super) fn new(file: &'a Path) -> Self {
        Self {
            folder: file.parent().unwrap_or(Path::new("")),
            warnings: Vec::new(),
        }
    }

    pub(super) fn profile(&mut self, section: &Profile) -> Result<genesis::Profile, Fault> {
        let Some(orderer) = &section.orderer else {
            return Err(section.at.invalid(
                "a genesis block requires an Orderer section. Profiles without one are for channel \
                 creation transactions (--create-tx); otherwise add an Orderer \
                 section that lists the orderer organisations",
            ));
        };
        Ok(genesis::Profile {
            consortium: section.consortium.text.clone(),
            capabilities: capabilities(&section.capabilities),
            policies: policies(&section.policies)?,
            orderer: self.orderer(orderer)?,
            application: section
                .application
                .as_ref()
                .map(|it| self.application(it))
                .transpose()?,
            consortiums: section
                .consortiums
                .as_ref()
                .map(|it| self.consortiums(it))
                .transpose()?,
        })
    }

    fn application(&mut self, section: &Application) -> Result<genesis::ApplicationProfile, Fault> {
        Ok(genesis::ApplicationProfile {
            organizations: self.members(&section.organizations)?,
            ..Self::application_settings(section)?
        })
    }

    /// Converts everything except the organisations.
    pub(super) fn application_settings(section: &Application) -> Result<genesis::ApplicationProfile, Fault> {
        let acls = section.acls.iter();
        Ok(genesis::ApplicationProfile {
            organizations: Vec::new(),
            policies: policies(&section.policies)?,
            capabilities: capabilities(&section.capabilities),
            acls: acls
                .map(|(resource, policy)| (resource.clone(), policy.text.clone()))
                .collect(),
        })
    }

    fn consortiums(
        &mut self,
        section: &Names<Consortium>,
    ) -> Result<BTreeMap<String, Vec<genesis::Organization>>, Fault> {
        let each = section.iter();
        each.map(|(name, consortium)| Ok((name.clone(), self.members(&consortium.organizations)?)))
            .collect()
    }

    /// Converts the organisations of a channel. All of them must be fully defined in the file.
    fn members(&mut self, sections: &[Organization]) -> Result<Vec<genesis::Organization>, Fault> {
        let member = |section: &Organization| {
            if section.skip_as_foreign {
                let at = section.at.key("SkipAsForeign");
                let name = &section.name.text;
                return Err(at.invalid(format!(
                    "organisation {name} is marked as foreign, but a genesis block needs its full definition"
                )));
            }
            self.organization(section)
        };
        sections.iter().map(member).collect()
    }

    pub(super) fn organization(&mut self, section: &Organization) -> Result<genesis::Organization, Fault> {
        let about = format!("organisation {}", section.name.text);
        let msp = self.msp(section).map_err(|fault| fault.about(&about))?;
        let peers = section.anchor_peers.iter();
        Ok(genesis::Organization {
            name: section.name.text.clone(),
            msp,
            policies: policies(&section.policies).map_err(|fault| fault.about(&about))?,
            endpoints: texts(&section.orderer_endpoints),
            anchor_peers: peers
                .map(|peer| AnchorPeer {
                    host: peer.host.text.clone(),
                    port: peer.port,
                })
                .collect(),
        })
    }

    fn msp(&mut self, section: &Organization) -> Result<protos::wire::msp::MspConfig, Fault> {
        let kind = &section.msp_type;
        let is_idemix = match kind.text.as_str() {
            "" | "bccsp" => false,
            "idemix" => true,
            other => {
                return Err(kind.at.invalid(format!(
                    "unknown MSP type {other:?}: expected bccsp (the default) or idemix"
                )));
            }
        };
        let folder = &section.msp_dir;
        if folder.text.is_empty() {
            return Err(section
                .at
                .invalid("MSPDir is missing: set it to the directory that contains the organisation's MSP"));
        }
        let path = self.folder.join(&folder.text);
        if is_idemix {
            return read_idemix(&path, &section.id.text)
                .map_err(|error| folder.at.invalid(error.to_string()));
        }
        let read =
            MspFolder::read(&path, &section.id.text).map_err(|error| folder.at.invalid(error.to_string()))?;
        let folder_warnings = read.warnings.iter();
        self.warnings
            .extend(folder_warnings.map(|warning| format!("organisation {}: {warning}", section.name.text)));
        Ok(read.to_wire())
    }

    /// Reads a file. `what` describes the file in error messages.
    fn content(&self, file: &Text, what: &str) -> Result<Bytes, Fault> {
        let path = self.folder.join(&file.text);
        let content = input::file::read_text_or_binary(&path).map(Bytes::from);
        content.map_err(|error| {
            file.at
                .invalid(format!("cannot read the {what} {}: {error}", path.display()))
        })
    }
}

pub(super) fn policies(sections: &Names<Policy>) -> Result<Policies, Fault> {
    let policy = |(name, Policy { at, kind, rule }): (&String, &Policy)| {
        let at = if rule.text.is_empty() { at } else { &rule.at };
        let policy = parse_policy(&kind.text, &rule.text).map_err(|error| at.invalid(error.to_string()))?;
        Ok((name.clone(), policy))
    };
    sections.iter().map(policy).collect()
}

/// Returns the enabled capabilities. If the map is empty, the config value is omitted.
fn capabilities(section: &Names<bool>) -> CapabilityNames {
    let on = section.iter().filter(|(_, on)| **on);
    (!section.is_empty()).then(|| on.map(|(name, _)| name.clone()).collect())
}

fn texts(list: &[Text]) -> Vec<String> {
    list.iter().map(|text| text.text.clone()).collect()
}

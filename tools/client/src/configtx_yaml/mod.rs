//! Genesis blocks and organisations from configtx.yaml.
//!
//! ```text
//! find ──> yaml::read ──> Setting (environment) ──> sections (keys, types) ──> convert (files) ──> Profile
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `find` | finding the file |
//! | `setting` | a value from the file or the environment, with its position |
//! | `scalar`, `read` | numbers, sizes, durations, bools, strings, lists; the macro for sections |
//! | `sections` | the keys of every section |
//! | `convert` | sections as types of [`configtx::genesis`], with the files they name |
//!
//! The whole file is checked first: an unknown key or a wrong type is an error, regardless of the requested profile.
//! Environment variables override keys that are present in the file. A variable's name is `CONFIGTX_` followed by the
//! key's path in upper case, joined by `_`. Profiles are copies, so overriding a section does not affect profiles that
//! merged it.
//!
//! [`yaml`] limits the file's size and nesting with all aliases expanded, so no file can exhaust memory.
//!
//! Source: `docs/spec/tools.md` §2.1 to §2.5.

mod convert;
mod error;
mod find;
mod read;
mod scalar;
mod sections;
mod setting;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use configtx::genesis::{application_group, application_org_group, orderer_org_group};
use configtx::keys;
use protojson::Organisation;
use protos::wire::common::ConfigGroup;

pub use error::ConfigtxError;
pub use find::{Source, find};
pub use setting::Variables;

use crate::genesis::ReadProfile;
use convert::Converter;
use read::Read as _;
use sections::Root;
use setting::{Fault, Setting};

/// A configtx.yaml with valid keys and types.
#[derive(Debug)]
pub struct ConfigtxFile {
    file: PathBuf,
    root: Root,
}

/// An organisation as it appears in a channel's config.
#[derive(Clone, Debug)]
pub struct DescribedOrganization {
    /// The organisation's config group.
    pub group: ConfigGroup,
    /// Whether this is an orderer organisation or an application organisation.
    pub kind: Organisation,
    /// Warnings about the organisation's files, one line each.
    pub warnings: Vec<String>,
}

impl ConfigtxFile {
    /// Reads and checks `file`. `variables` override its values.
    ///
    /// # Errors
    /// Returns an error if the file is missing, empty or not YAML, or has an invalid key or value.
    pub fn read(file: &Path, variables: Variables<'_>) -> Result<Self, ConfigtxError> {
        // Generators for Fabric 2.5 repeat a section to define several anchors.
        Self::from_document(&yaml::read_with(file, yaml::RootKeys::LastWins)?, variables)
    }

    fn from_document(document: &yaml::Document, variables: Variables<'_>) -> Result<Self, ConfigtxError> {
        let file = document.file().to_owned();
        let Some(root) = document.root() else {
            return Err(ConfigtxError::Empty { file });
        };
        let root = Setting::root(root.node(), variables);
        let root = if root.is_null() {
            Ok(Root::default())
        } else {
            Root::read(&root)
        };
        match root {
            Ok(root) => Ok(Self { file, root }),
            Err(fault) => Err(ConfigtxError::setting(&file, fault)),
        }
    }

    /// Reads the profile `name` and all files that it refers to.
    ///
    /// # Errors
    /// Returns an error if the profile is missing, incomplete or inconsistent, or a referenced file is missing or
    /// unusable.
    pub fn profile(&self, name: &str) -> Result<ReadProfile, ConfigtxError> {
        let section = self.section(name)?;
        let mut converter = Converter::new(&self.file);
        let profile = converter.profile(section).map_err(|fault| self.at(fault))?;
        Ok(ReadProfile {
            profile,
            warnings: converter.warnings,
        })
    }

    /// Returns the consortium and the `Application` group of the profile `name`, for a channel creation request. The
    /// organisations' groups are empty, so their files are not needed.
    ///
    /// # Errors
    /// Returns an error if the profile, its consortium or its `Application` section is missing or incomplete.
    pub fn creation(&self, name: &str) -> Result<(String, ConfigGroup), ConfigtxError> {
        let section = self.section(name)?;
        let consortium = section.consortium.text.clone();
        let Some(application) = section.application.as_ref().filter(|_| !consortium.is_empty()) else {
            return Err(self.at(section
                .at
                .invalid("a channel creation request requires a Consortium and an Application section")));
        };
        let settings = Converter::application_settings(application).map_err(|fault| self.at(fault))?;
        let mut group = application_group(&settings).map_err(|source| ConfigtxError::Genesis {
            file: self.file.clone(),
            source,
        })?;
        group.groups.extend(
            application
                .organizations
                .iter()
                .map(|org| (org.name.text.clone(), foreign_group())),
        );
        Ok((consortium, group))
    }

    fn section(&self, name: &str) -> Result<&sections::Profile, ConfigtxError> {
        self.root
            .profiles
            .get(name)
            .ok_or_else(|| ConfigtxError::NoProfile {
                file: self.file.clone(),
                name: name.to_owned(),
                known: self.root.profiles.keys().cloned().collect(),
            })
    }

    /// Returns the config group for the organisation `name` in the `Organizations` list. The organisation is treated as
    /// an orderer organisation if it has endpoints, and as an application organisation otherwise.
    ///
    /// # Errors
    /// Fails in the same cases as reading a profile. A top-level `Orderer` section must also be complete.
    pub fn organization(&self, name: &str) -> Result<DescribedOrganization, ConfigtxError> {
        if let Some(orderer) = &self.root.orderer {
            convert::check_orderer(orderer).map_err(|fault| self.at(fault))?;
        }
        let mut all = self.root.organizations.iter();
        let Some(section) = all.find(|section| section.name.text == name) else {
            return Err(ConfigtxError::NoOrganization {
                file: self.file.clone(),
                name: name.to_owned(),
                known: self
                    .root
                    .organizations
                    .iter()
                    .map(|org| org.name.text.clone())
                    .collect(),
            });
        };
        let kind = if section.orderer_endpoints.is_empty() {
            Organisation::Application
        } else {
            Organisation::Orderer
        };
        let mut converter = Converter::new(&self.file);
        let group = if section.skip_as_foreign {
            foreign_group()
        } else {
            let org = converter.organization(section).map_err(|fault| self.at(fault))?;
            let group = match kind {
                Organisation::Application => application_org_group(&org),
                Organisation::Orderer => orderer_org_group(&org),
            };
            group.map_err(|source| ConfigtxError::Genesis {
                file: self.file.clone(),
                source,
            })?
        };
        Ok(DescribedOrganization {
            group,
            kind,
            warnings: converter.warnings,
        })
    }

    /// The path of the file.
    pub fn file(&self) -> &Path {
        &self.file
    }

    fn at(&self, fault: Fault) -> ConfigtxError {
        ConfigtxError::setting(&self.file, fault)
    }
}

/// Returns the empty group of an organisation marked `SkipAsForeign`.
fn foreign_group() -> ConfigGroup {
    ConfigGroup {
        mod_policy: keys::ADMINS.to_owned(),
        ..ConfigGroup::default()
    }
}

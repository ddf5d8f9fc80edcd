//! Resolution types, each with the function that runs when a resolution passes.
//!
//! Types belong to a module, and exist while the active setup has that version of the module.

use std::fmt;
use std::time::Duration;

use super::{BlockCtx, Code, StateTx};
use crate::wire::resolution::Resolution;
use crate::wire::setup::Setup;

/// Default voting period of a resolution.
pub const EXPIRY: Duration = Duration::from_hours(24);

/// Maximum voting period.
const EXPIRY_MAX: Duration = Duration::from_hours(366 * 24);
const NAME_MAX: usize = 64;

/// A fraction of the total voting power.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ratio {
    /// Must be above 0.
    pub numerator: u32,
    /// Must be at least the numerator.
    pub denominator: u32,
}

impl Ratio {
    /// The usual threshold. Voters with less than a third of the voting power can neither pass nor block a resolution.
    pub const TWO_THIRDS: Self = Self {
        numerator: 2,
        denominator: 3,
    };

    /// Returns the power required out of `total`, rounded up. At least 1, so nothing passes without voters.
    pub(crate) fn required_power(self, total: u128) -> u128 {
        let share = total * u128::from(self.numerator);
        share.div_ceil(u128::from(self.denominator)).max(1)
    }

    fn is_possible(self) -> bool {
        (1..=self.denominator).contains(&self.numerator)
    }
}

/// Executes a passed resolution. Like every rule, it must be deterministic across agents and over time. It writes the
/// records of the module that owns its type. Its changes are rolled back if it fails.
pub type ResolveFunc = fn(&mut StateTx<'_>, &Resolution, &BlockCtx<'_>) -> Result<(), ResolveError>;

/// Why a passed resolution cannot be executed. The text is part of the channel's state, so like the rules it must never
/// change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ResolveError(pub String);

impl From<&str> for ResolveError {
    fn from(reason: &str) -> Self {
        Self(reason.to_owned())
    }
}

/// Converts the errors of other modules' functions, such as those that move funds.
impl From<Code> for ResolveError {
    fn from(code: Code) -> Self {
        Self(code.to_string())
    }
}

#[derive(Clone, Copy)]
pub struct ResolutionConfig {
    /// The fraction of the total power that is required to pass.
    pub threshold: Ratio,
    /// How long one attempt accepts votes.
    pub expiry: Duration,
    /// Validates a resolution body. Different bodies are different resolutions even if they mean the same, so this
    /// should accept only a canonical encoding.
    pub check_body: fn(&[u8]) -> bool,
    /// The function that runs when a resolution passes.
    pub resolve: ResolveFunc,
}

impl ResolutionConfig {
    /// Creates a config that requires two thirds of the power within a day.
    pub fn new(check_body: fn(&[u8]) -> bool, resolve: ResolveFunc) -> Self {
        Self {
            threshold: Ratio::TWO_THIRDS,
            expiry: EXPIRY,
            check_body,
            resolve,
        }
    }
}

impl fmt::Debug for ResolutionConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            threshold, expiry, ..
        } = self;
        write!(f, "ResolutionConfig({threshold:?} within {expiry:?})")
    }
}

/// Why a name cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// The name is empty, too long, or contains an invalid character.
    #[error(
        "invalid name `{0}`; use 1 to 64 letters, digits or other visible ASCII characters, without spaces"
    )]
    Name(String),
    #[error("the name `{0}` is already registered; choose a different name")]
    Taken(String),
    /// The program has no such module.
    #[error("version {version} of module `{module}` does not exist; add the module to the rules first")]
    NoModule { module: String, version: u32 },
    /// The threshold or expiry is out of range.
    #[error(
        "invalid limits for `{0}`: the threshold must be greater than 0 and at most 1, and the expiry must be \
         greater than 0 and at most 366 days"
    )]
    Limits(String),
}

/// Validates a name.
pub fn check_name(name: &str) -> Result<(), RegisterError> {
    let is_name = (1..=NAME_MAX).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic());
    is_name
        .then_some(())
        .ok_or_else(|| RegisterError::Name(name.to_owned()))
}

/// All resolution types that a program supports.
#[derive(Clone, Debug)]
pub struct Types(Vec<Type>);

/// A resolution type and the module that owns it.
#[derive(Clone, Debug)]
pub struct Type {
    name: String,
    pub module: &'static str,
    version: u32,
    pub config: ResolutionConfig,
}

impl Types {
    /// Creates the types of version 1 of a built-in module.
    pub(crate) fn built_in(module: &'static str, types: &[(&str, ResolutionConfig)]) -> Self {
        let own = |&(name, config): &(&str, ResolutionConfig)| Type {
            name: name.to_owned(),
            module,
            version: 1,
            config,
        };
        Self(types.iter().map(own).collect())
    }

    /// Registers a type. A newer version of a module may register its types again with different rules.
    pub fn register(
        &mut self,
        module: &'static str,
        version: u32,
        name: &str,
        config: ResolutionConfig,
    ) -> Result<(), RegisterError> {
        check_name(name)?;
        let is_taken =
            |other: &Type| other.name == name && (other.module != module || other.version == version);
        if self.0.iter().any(is_taken) {
            return Err(RegisterError::Taken(name.to_owned()));
        }
        let is_expiry = !config.expiry.is_zero() && config.expiry <= EXPIRY_MAX;
        if !config.threshold.is_possible() || !is_expiry {
            return Err(RegisterError::Limits(name.to_owned()));
        }
        self.0.push(Type {
            name: name.to_owned(),
            module,
            version,
            config,
        });
        Ok(())
    }

    /// Returns the type with this name, if `setup` lists its module.
    pub(crate) fn listed(&self, setup: &Setup, name: &str) -> Option<&Type> {
        let is_active = |of: &&Type| {
            let mut modules = setup.modules.iter();
            of.name == name && modules.any(|module| module.name == of.module && module.version == of.version)
        };
        self.0.iter().find(is_active)
    }
}

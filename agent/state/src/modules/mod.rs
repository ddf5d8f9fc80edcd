//! The built-in rules.
//!
//! | module | subject |
//! |---|---|
//! | [`setup`] | tickers, voters, issuers, and which rules apply from which block |
//! | [`clock`] | beats, the unit of every window |
//! | [`asset`] | account balances |
//! | [`settlement`] | payment channels and their disputes |
//! | [`swap_channel`] | payment channels that hold funds on two ordering channels |
//! | [`resolution`] | voting by organisations |
//! | [`relay`] | metered services between members |
//! | [`custody`] | shared rule: a setup must not strand funds |
//! | [`escrow`] | shared rule: constraints on contracts that hold funds on other chains |
//! | [`voter_delay`] | the delay of a change to an escrow's voters |
//! | [`batch`] | many orders of one account in one message |
//! | `rejections` | ensures that a rejected order is never executed later |
//! | `quota` | limits on records that cost nothing to create |
//! | [`principal`] | which identities act for an organisation |
//! | [`sums`] | helper: checks that all funds add up |
//! | [`version`] | helper: the overall rules version |

pub mod asset;
pub mod batch;
pub mod clock;
pub mod custody;
pub mod escrow;
pub mod principal;
mod quota;
pub(crate) mod rejections;
pub mod relay;
pub mod resolution;
pub mod settlement;
pub mod setup;
pub mod sums;
pub mod swap_channel;
pub mod version;
pub mod voter_delay;

use std::sync::Arc;

use crate::interface::Module;
use resolution::{RegisterError, ResolutionConfig, Types};
use version::ALL_MODULES;

pub use asset::Assets;
pub use clock::Clock;
pub use principal::OrgPrincipal;
pub use relay::Relays;
pub use resolution::Resolutions;
pub use settlement::Settlement;
pub use setup::Setups;
pub use swap_channel::SwapChannels;
pub use version::RulesVersion;

/// Size of the largest envelopes that members send, including the certificate. The largest envelopes carry votes or
/// proofs for metered services. A channel's `absolute_max_bytes` must allow this size.
pub const ENVELOPE_BYTES_MAX: u32 = 96 << 10;

/// All module versions that a program supports, and the resolution types.
#[derive(Clone)]
pub struct Rules(Vec<Arc<dyn Module>>, Types);

/// The built-in modules.
impl Default for Rules {
    fn default() -> Self {
        Self::from_modules(vec![
            Arc::new(Setups),
            Arc::new(Clock),
            Arc::new(Assets),
            Arc::new(Settlement::default()),
            Arc::new(Relays),
            Arc::new(Resolutions),
            Arc::new(SwapChannels),
        ])
    }
}

impl Rules {
    /// Creates rules without any modules, not even the built-in ones.
    pub fn none() -> Self {
        Self::from_modules(Vec::new())
    }

    fn from_modules(modules: Vec<Arc<dyn Module>>) -> Self {
        Self(modules, Types::default())
    }

    /// Adds a custom module, replacing any module with the same name and version.
    #[must_use]
    pub fn with(mut self, module: impl Module + 'static) -> Self {
        let is_other =
            |other: &Arc<dyn Module>| (other.name(), other.version()) != (module.name(), module.version());
        self.0.retain(is_other);
        self.0.push(Arc::new(module));
        self
    }

    /// Registers a resolution type that is executed by one of the modules in these rules. Organisations can vote on
    /// such resolutions while the active setup lists this version of the module. The module should be the application's
    /// own, since every agent that has the module must also have this type.
    pub fn register_resolution(
        &mut self,
        module: &str,
        version: u32,
        name: &str,
        config: ResolutionConfig,
    ) -> Result<(), RegisterError> {
        let Some(provided) = self.find(module, version).map(|module| module.name()) else {
            return Err(RegisterError::NoModule {
                module: module.to_owned(),
                version,
            });
        };
        self.1.register(provided, version, name, config)
    }

    pub fn types(&self) -> &Types {
        &self.1
    }

    /// Returns the module with this name and version.
    pub fn find(&self, name: &str, version: u32) -> Option<&Arc<dyn Module>> {
        let is_it = |module: &&Arc<dyn Module>| module.name() == name && module.version() == version;
        self.0.iter().find(is_it)
    }

    /// Whether this binary supports a setup entry, which may name a module, a module's app or the rules version.
    pub(crate) fn has(&self, name: &str, version: u32) -> bool {
        let has_app = |(module, app): (&str, &str)| {
            let mut modules = self.0.iter().filter(|found| found.name() == module);
            modules.any(|module| module.has_app(app, version))
        };
        self.find(name, version).is_some()
            || (name == ALL_MODULES && version <= RulesVersion::NEWEST as u32)
            || name.split_once('/').is_some_and(has_app)
    }
}

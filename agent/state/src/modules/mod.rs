//! The rules that come with the program.
//!
//! | module | what its messages are about |
//! |---|---|
//! | [`setup`] | who ticks, votes and issues, with which rules from which block on |
//! | [`clock`] | beats, the unit of every window |
//! | [`asset`] | money of accounts |
//! | [`settlement`] | payment channels, and what is left of them in a dispute |
//! | [`swap_channel`] | payment channels that hold money of two ordering channels |
//! | [`resolution`] | what organisations vote on |
//! | [`relay`] | metered service between members |
//! | [`custody`] | no setup leaves money behind: no module, but a rule for all |
//! | [`escrow`] | contracts on other chains that hold money: no module either |
//! | [`voter_delay`] | how long a change of an escrow's voters waits |
//! | `rejections` | a rejected order is never executed later |
//! | `quota` | limits of records that cost nothing to create |
//! | [`principal`] | who speaks for an organisation |
//! | [`sums`] | whether all money adds up: no module either |
//! | [`version`] | that of all these rules: no module either |

pub mod asset;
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

use crate::fold::Module;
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

/// Size of the largest envelopes that members send: votes, and proofs of metered services, with a certificate. A channel has to take
/// them (`absolute_max_bytes` of its config).
pub const ENVELOPE_BYTES_MAX: u32 = 96 << 10;

/// The modules that a program has, in all versions that it knows, and what can be voted on.
#[derive(Clone)]
pub struct Rules(Vec<Arc<dyn Module>>, Types);

/// Those that come with the program.
impl Default for Rules {
    fn default() -> Self {
        Self::of(vec![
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
    /// Not even those that come with the program.
    pub fn none() -> Self {
        Self::of(Vec::new())
    }

    fn of(modules: Vec<Arc<dyn Module>>) -> Self {
        Self(modules, Types::default())
    }

    /// With a module of an application of its own. It takes the place of one with the same name and version.
    #[must_use]
    pub fn with(mut self, module: impl Module + 'static) -> Self {
        let is_other =
            |other: &Arc<dyn Module>| (other.name(), other.version()) != (module.name(), module.version());
        self.0.retain(is_other);
        self.0.push(Arc::new(module));
        self
    }

    /// Lets organisations vote on something that a module of these rules carries out. It can be voted on while the setup in
    /// force has this version of the module. The module should be the application's own, since every agent that has it must have
    /// this type too.
    pub fn register_resolution(
        &mut self,
        module: &str,
        version: u32,
        name: &str,
        config: ResolutionConfig,
    ) -> Result<(), RegisterError> {
        let Some(brings) = self.find(module, version).map(|module| module.name()) else {
            return Err(RegisterError::NoModule {
                module: module.to_owned(),
                version,
            });
        };
        self.1.register(brings, version, name, config)
    }

    pub fn types(&self) -> &Types {
        &self.1
    }

    /// The module of that name and version.
    pub fn find(&self, name: &str, version: u32) -> Option<&Arc<dyn Module>> {
        let is_it = |module: &&Arc<dyn Module>| module.name() == name && module.version() == version;
        self.0.iter().find(is_it)
    }

    /// Whether the program has what a setup names so: a module, an app of one, or the version of all rules.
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

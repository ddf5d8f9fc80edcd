//! Selects the resolution types that are available on a channel.

use super::builtin;
use crate::interface::RulesVersion;
use crate::interface::resolution::{Type, Types};
use crate::wire::setup::Setup;

/// The built-in types of the `resolution` module.
impl Default for Types {
    fn default() -> Self {
        Self::built_in(super::NAME, &builtin::types())
    }
}

impl Types {
    /// Returns the type with this name, if it is available under `setup`.
    pub fn find(&self, setup: &Setup, name: &str) -> Option<&Type> {
        if name == builtin::REDEMPTIONS_PAID && RulesVersion::of(setup) == RulesVersion::V1 {
            return None;
        }
        self.listed(setup, name)
    }
}

#[cfg(test)]
mod tests {
    use crate::interface::resolution::*;
    use crate::modules::{Rules, setup};

    fn config() -> ResolutionConfig {
        ResolutionConfig::new(|_| true, |_, _, _| Ok(()))
    }

    #[test]
    fn required_power_is_rounded_up_and_never_zero() {
        let needed = |total| Ratio::TWO_THIRDS.required_power(total);
        assert_eq!([0, 1, 2, 3, 4, 5, 6].map(needed), [1, 1, 2, 2, 3, 4, 4]);
        let most = u128::from(u64::MAX) * 10_000;
        assert_eq!(needed(most), most / 3 * 2);
        let all = Ratio {
            numerator: u32::MAX,
            denominator: u32::MAX,
        };
        assert_eq!(all.required_power(most), most);
    }

    #[test]
    fn registration_requires_a_free_name_and_a_known_module() {
        let mut rules = Rules::default();
        let mut register =
            |module: &str, version, name: &str| rules.register_resolution(module, version, name, config());
        assert_eq!(register("asset", 1, "delivery"), Ok(()));
        let taken = |name: &str| Err(RegisterError::Taken(name.to_owned()));
        assert_eq!(register("asset", 1, "delivery"), taken("delivery"));
        assert_eq!(register("clock", 1, "delivery"), taken("delivery"));
        assert_eq!(register("clock", 1, "kv_set"), taken("kv_set"));
        for name in ["", "two words", "für", &"x".repeat(65)] {
            assert_eq!(
                register("asset", 1, name),
                Err(RegisterError::Name(name.to_owned()))
            );
        }
        for (module, version) in [("asset", 2), ("nothing", 1)] {
            let error = register(module, version, "price").unwrap_err();
            assert!(matches!(error, RegisterError::NoModule { .. }), "{error}");
        }
    }

    #[test]
    fn unreachable_or_zero_threshold_is_rejected() {
        let mut types = Types::default();
        for (numerator, denominator) in [(0, 3), (4, 3), (0, 0)] {
            let threshold = Ratio {
                numerator,
                denominator,
            };
            let config = ResolutionConfig {
                threshold,
                ..config()
            };
            let refused = types.register("notes", 1, "price", config);
            assert_eq!(refused, Err(RegisterError::Limits("price".to_owned())));
        }
    }

    #[test]
    fn type_follows_the_module_version_in_the_setup() {
        let mut types = Types::default();
        let longer = ResolutionConfig {
            expiry: 2 * EXPIRY,
            ..config()
        };
        types.register("notes", 1, "price", config()).unwrap();
        types.register("notes", 2, "price", longer).unwrap();
        let mut setup = setup::defaults();
        assert!(types.find(&setup, "price").is_none());
        assert!(types.find(&setup, "kv_set").is_some());
        for (version, expiry) in [(1, Some(EXPIRY)), (2, Some(2 * EXPIRY)), (3, None)] {
            setup.modules = vec![crate::wire::setup::Module {
                name: "notes".to_owned(),
                version,
            }];
            let found = types.find(&setup, "price");
            assert_eq!(found.map(|found| found.config.expiry), expiry);
        }
    }
}

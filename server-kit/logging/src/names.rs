//! Maps modules to logger names.
//!
//! Operators use these names in logging specs and searches, so they stay the same when modules are renamed. Code may also name
//! its logger (`target: "orderer.common.server"`); such names are used as they are.

use std::borrow::Cow;

/// Maps module paths to logger names, which also apply to submodules. The longest matching path wins. An unmapped
/// module uses its dot-separated path as the logger name.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoggerNames(pub &'static [(&'static str, &'static str)]);

impl LoggerNames {
    pub fn logger(self, target: &str) -> Cow<'_, str> {
        let matching = self.0.iter().filter(|(module, _)| is_within(target, module));
        match matching.max_by_key(|(module, _)| module.len()) {
            Some((_, logger)) => Cow::Borrowed(logger),
            None if target.contains("::") => Cow::Owned(target.replace("::", ".")),
            None => Cow::Borrowed(target),
        }
    }
}

fn is_within(target: &str, module: &str) -> bool {
    let rest = target.strip_prefix(module);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use super::LoggerNames;

    #[test]
    fn longest_matching_path_selects_logger() {
        let names = LoggerNames(&[("agent", "agent"), ("agent::chain", "agent.ledger")]);
        for (target, name) in [
            ("agent", "agent"),
            ("agent::chain::store", "agent.ledger"),
            ("agent::chained", "agent"),
            ("agents::chain", "agents.chain"),
            ("agent.told", "agent.told"),
        ] {
            assert_eq!(names.logger(target), name, "{target}");
        }
    }
}

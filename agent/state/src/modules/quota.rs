//! Limits permanent records that cost nothing to create, starting with rules version 3.
//!
//! Accounts also cost nothing to create, so a record counts against the organisation that sends the envelope. The count
//! is stored under `quota/{kind}/{organisation}` in the record's module. No organisation can use up another
//! organisation's quota.
//!
//! Source: `docs/spec/services.md` §1.5.

use super::RulesVersion;
use crate::interface::{BlockCtx, Code, Message, StateTx, key};

/// Maximum number of records of one kind that an organisation may create.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quota {
    pub(super) kind: &'static str,
    pub(super) max: u64,
}

impl Quota {
    /// Counts one more record for the sender of `message`.
    pub(super) fn charge(
        self,
        state: &mut StateTx<'_>,
        message: &Message,
        block: &BlockCtx<'_>,
    ) -> Result<(), Code> {
        if block.rules < RulesVersion::V3 {
            return Ok(());
        }
        let organisation = message.organisation(block.config).ok_or(Code::BadSignature)?;
        let key = key(&[b"quota/", self.kind.as_bytes(), b"/", organisation.as_bytes()]);
        let used: u64 = state.read(&key).unwrap_or_default();
        if used >= self.max {
            return Err(Code::Bad);
        }
        state.write(&key, &(used + 1));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Module;
    use crate::modules::Rules;
    use crate::testing::{Chain, list};

    struct Limited;

    impl Module for Limited {
        fn name(&self) -> &'static str {
            "limited"
        }

        fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
            let quota = Quota { kind: "any", max: 2 };
            quota.charge(state, message, block).err().unwrap_or(Code::Ok)
        }
    }

    #[test]
    fn exhausted_quota_rejects_only_its_own_organisation() {
        for (rules, third) in [(RulesVersion::V2, Code::Ok), (RulesVersion::V3, Code::Bad)] {
            let mut chain = Chain::with(Rules::default().with(Limited), |setup| {
                rules.name_in(setup);
                list(setup, "limited");
            });
            let messages =
                ["north", "north", "north", "south"].map(|org| chain.envelope(org, "limited", &()));
            assert_eq!(chain.send(messages.into()), [Code::Ok, Code::Ok, third, Code::Ok]);
        }
    }
}

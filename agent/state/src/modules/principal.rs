//! The identities that may act for an organisation.
//!
//! A setup identifies an organisation by its MSP ID, optionally followed by a role in policy syntax, such as
//! `BankMSP.admin`. If a role is specified, only identities with that role may act. Rules version 1 does not support
//! roles.

use configtx::Bundle;
use prost::Message as _;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType;
use protos::wire::common::{MspPrincipal, MspRole};

use super::RulesVersion;
use crate::identify::identify;
use crate::interface::{BlockCtx, Message};

const ROLES: [(&str, MspRoleType); 4] = [
    ("admin", MspRoleType::Admin),
    ("client", MspRoleType::Client),
    ("orderer", MspRoleType::Orderer),
    ("peer", MspRoleType::Peer),
];

/// An organisation and optional role, as named in a setup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrgPrincipal<'a> {
    /// The MSP ID.
    pub organisation: &'a str,
    /// The required role. If empty, any role is allowed.
    pub role: &'a str,
}

impl<'a> OrgPrincipal<'a> {
    pub fn of(name: &'a str, rules: RulesVersion) -> Self {
        let parts = name.rsplit_once('.').filter(|_| rules > RulesVersion::V1);
        let parts = parts.filter(|(_, role)| ROLES.iter().any(|(known, _)| known == role));
        let (organisation, role) = parts.unwrap_or((name, ""));
        Self { organisation, role }
    }

    /// Whether the sender of a message has the role. The caller must have verified the sender's organisation.
    pub(crate) fn is_sender(self, message: &Message, block: &BlockCtx<'_>) -> bool {
        self.role.is_empty()
            || self
                .principal()
                .is_some_and(|principal| message.satisfies(&principal, block.config))
    }

    /// Whether the identity `creator` has the role.
    pub(crate) fn has_role(self, creator: &[u8], config: &Bundle) -> bool {
        self.principal().is_none_or(|principal| {
            let identity = identify(config, creator);
            identity.is_some_and(|identity| identity.satisfies(&config.msps().principal(&principal)))
        })
    }

    /// Whether the organisation is in the channel config.
    pub(crate) fn is_in(self, config: &Bundle) -> bool {
        config.msps().msp(self.organisation).is_some()
    }

    fn principal(self) -> Option<MspPrincipal> {
        let (_, role) = ROLES.iter().find(|(name, _)| *name == self.role)?;
        let role = MspRole {
            msp_identifier: self.organisation.to_owned(),
            role: (*role).into(),
        };
        Some(MspPrincipal {
            principal_classification: Classification::Role.into(),
            principal: role.encode_to_vec().into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;
    use crate::modules::resolution::KV_SET;
    use crate::modules::{Rules, asset, clock, resolution, setup};
    use crate::testing::{Chain, EURO, key, signer, tick_for, user};
    use crate::wire::asset::{AssetMessage, Issue, asset_message};
    use crate::wire::resolution::{Item, KvSet, ResolutionMessage, Vote, resolution_message};
    use crate::wire::setup::asset::Source;
    use crate::wire::setup::{Issuer, Setup, Voter};

    const ADMIN: &str = "bank.admin";

    fn name_admins(setup: &mut Setup) {
        setup.tickers = vec![ADMIN.to_owned()];
        setup.voters = vec![Voter {
            organisation: ADMIN.to_owned(),
            power: 1,
            ..Voter::default()
        }];
        setup.assets[0].source = Some(Source::Issuer(Issuer {
            organisation: ADMIN.to_owned(),
            limit: 100,
        }));
    }

    #[test]
    fn role_suffix_is_parsed_only_under_newer_rules() {
        let of = |name| OrgPrincipal::of(name, RulesVersion::V2);
        let principal = |organisation, role| OrgPrincipal { organisation, role };
        assert_eq!(of("bank.example.admin"), principal("bank.example", "admin"));
        assert_eq!(of("bank.example"), principal("bank.example", ""));
        assert_eq!(OrgPrincipal::of(ADMIN, RulesVersion::V1), principal(ADMIN, ""));
    }

    #[test]
    fn issuing_ticking_and_voting_require_the_named_role() {
        let mut chain = Chain::with(Rules::default(), name_admins);
        let issue = Issue {
            asset: EURO.to_owned(),
            number: 0,
            account: key(1).account().to_bytes(),
            amount: 1,
        };
        let issue = AssetMessage {
            kind: Some(asset_message::Kind::Issue(issue)),
        };
        let set = KvSet {
            key: "a".into(),
            value: "b".into(),
            number: 1,
        };
        let item = Item {
            r#type: KV_SET.to_owned(),
            body: set.encode_to_vec().into(),
            attempt: 1,
            turn: 1,
            ..Item::default()
        };
        let vote = ResolutionMessage {
            kind: Some(resolution_message::Kind::Vote(Vote {
                term: 1,
                items: vec![item],
            })),
        };
        for (signer, code) in [(user("bank"), Code::Denied), (signer("bank"), Code::Ok)] {
            let rules = RulesVersion::NEWEST;
            let messages = vec![
                chain.sign(&signer, rules, asset::NAME, &issue),
                chain.sign(&signer, rules, clock::NAME, &tick_for(1)),
                chain.sign(&signer, rules, resolution::NAME, &vote),
            ];
            assert_eq!(chain.send(messages), [code; 3]);
        }
        assert_eq!(chain.beat(), 1);
    }

    #[test]
    fn agent_detects_the_role_its_identity_lacks() {
        let chain = Chain::with(Rules::default(), name_admins);
        let setup = chain.read(setup::current);
        let missing = |organisation, signer: sdk::envelope::EnvelopeSigner| {
            setup::missing_role(&setup, organisation, signer.creator(), &chain.config)
        };
        assert_eq!(missing("bank", user("bank")), Some(ADMIN));
        assert_eq!(missing("bank", signer("bank")), None);
        assert_eq!(missing("north", user("north")), None);
    }

    /// If such a name went undetected, no identity could act for the organisation any more.
    #[test]
    fn name_that_changes_meaning_under_newer_rules_is_detected() {
        let chain = Chain::new(Rules::default());
        let raised = Setup {
            tickers: vec!["west.peer".to_owned()],
            ..chain.read(setup::current)
        };
        let mut last = raised.clone();
        RulesVersion::V1.name_in(&mut last);
        let unknown = |last| setup::unknown_name(&raised, last, &chain.config);
        assert_eq!(unknown(&last), Some("west.peer"));
        assert_eq!(unknown(&raised), None, "it has left since");
    }

    #[test]
    fn setup_naming_an_unknown_organisation_is_rejected() {
        let mut chain = Chain::new(Rules::default());
        let last = chain.read(setup::current);
        for (name, code) in [("bnak", Code::Bad), ("bank.amdin", Code::Bad), (ADMIN, Code::Ok)] {
            let next = Setup {
                sequence: 2,
                from_block: 0,
                tickers: vec![name.to_owned()],
                ..last.clone()
            };
            assert_eq!(chain.send(vec![chain.signed_setup(&next)]), [code], "{name}");
        }
    }
}

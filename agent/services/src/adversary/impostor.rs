//! Messages that appear to come from an organisation but do not.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use state::account::ChannelTag;
use state::fold::{Message, sign};
use state::modules::RulesVersion;
use state::testing::{MATERIAL, signer, user};

/// How an impostor obtains a message from an organisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impostor {
    /// Signs with the stolen certificate of a user who is not an administrator.
    User,
    /// Replays a message that an administrator sent to an older channel of the same name.
    OldChannel,
    /// Like `OldChannel`, but that channel used rules version 1, in which messages do not name their channel.
    FirstRules,
}

impl Impostor {
    pub(super) fn any(random: &mut StdRng) -> Self {
        let all = [Self::User, Self::OldChannel, Self::FirstRules];
        *all.choose(random).expect("one of them")
    }

    /// Returns the message in `envelope`, as sent by this impostor.
    pub(super) fn sign(self, organisation: &str, envelope: &Bytes) -> Bytes {
        let message = Message::read(envelope.clone()).expect("a message for a module");
        let (this, older) = (ChannelTag(*MATERIAL.genesis.hash()), ChannelTag([1; 32]));
        let (signer, channel, rules) = match self {
            Self::User => (user(organisation), this, RulesVersion::NEWEST),
            Self::OldChannel => (signer(organisation), older, RulesVersion::NEWEST),
            Self::FirstRules => (signer(organisation), older, RulesVersion::V1),
        };
        sign(&signer, &channel, rules, &message.module, message.data).bytes
    }
}

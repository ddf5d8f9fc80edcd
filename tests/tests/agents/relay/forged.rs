//! A supplier claims requests that were never made. It is challenged, and its forged proof forfeits its bond.

use relayer::relay::{RelayRequest, RelayResponse, relay as kept};
use services::account::{AccountKey, ChannelTag, Purpose};
use services::modules::relay::{CLAIM, OFFER, PROOF, SET_SERVICE, STAKE as STAKING};
use services::wire::relay::relay_message::Kind as RelayKind;
use services::wire::relay::{
    Claim, LeafProof, Offer, Proof, RelayMessage, Request, SessionHeader, SetService, Signed, Stake,
};
use sha2::{Digest as _, Sha256};
use smst::{Leaf, SumTree};

use super::*;

/// Number of requests claimed.
const CLAIMED: u64 = 100;
const CLAIM_BOND: u64 = (CLAIMED + 1) * PRICE;

/// The bank's account, acting as a fraudulent supplier.
struct Forger {
    bank: Member,
    tag: ChannelTag,
}

fn signed(key: &AccountKey, purpose: Purpose, tag: &ChannelTag, body: &impl prost::Message) -> Signed {
    let body = Bytes::from(body.encode_to_vec());
    Signed {
        account: key.account().to_bytes(),
        signature: key.sign(purpose, tag, &body),
        body,
    }
}

impl Forger {
    async fn submit(&self, key: &[u8], kind: RelayKind) {
        let message = RelayMessage { kind: Some(kind) };
        let code = self.bank.submitter().submit(key, relay::NAME, &message).await;
        assert_eq!(
            code.expect("the request should get a response"),
            Code::Ok,
            "{}",
            key.escape_ascii()
        );
    }

    /// Offers the service at an address with no listener.
    async fn offer(&self) {
        let set = |number| SetService {
            number,
            service: SERVICE.to_owned(),
            asset: EURO.to_owned(),
            price: PRICE,
            bond: BOND,
        };
        let stake = |number| Stake {
            number,
            asset: EURO.to_owned(),
            amount: CLAIM_BOND,
        };
        let offer = |number| Offer {
            number,
            service: SERVICE.to_owned(),
            address: format!("http://127.0.0.1:{}", ports::free()),
        };
        let message = |kind| RelayMessage { kind: Some(kind) };
        let bank = &self.bank;
        let codes = [
            bank.order(SET_SERVICE, set, |order| message(RelayKind::SetService(order)))
                .await,
            bank.order(STAKING, stake, |order| message(RelayKind::Stake(order)))
                .await,
            bank.order(OFFER, offer, |order| message(RelayKind::Offer(order)))
                .await,
        ];
        for code in codes {
            assert_eq!(code.expect("the request should get a response"), Code::Ok);
        }
    }

    /// Builds a request that the application never sent, signed by the supplier instead.
    fn forge(&self, session: &SessionHeader, number: u64) -> smst::LeafProof {
        let key = self.bank.key();
        let request = Request {
            session: session.id.clone(),
            supplier: key.account().to_bytes(),
            number,
            payload_hash: Bytes::from_static(&[7; 32]),
        };
        let request = RelayRequest::sign(key, &self.tag, request);
        let mut response = RelayResponse::new(&request.hash(), &[7; 32]);
        response.sign(key, &self.tag);
        smst::LeafProof {
            key: request.hash().to_vec(),
            value: kept(&request, &response).encode_to_vec(),
            weight: PRICE,
            ..smst::LeafProof::default()
        }
    }

    /// Claims forged requests once the session has ended. Returns the leaf proofs, indexed by number.
    ///
    /// The tree and the proofs are computed first, because the windows for the claim and the proof are short.
    async fn claim(&self, session: &SessionHeader) -> Vec<LeafProof> {
        let forged: Vec<_> = (0..CLAIMED).map(|number| self.forge(session, number)).collect();
        let leaves = forged
            .iter()
            .map(|leaf| Leaf::new(&leaf.key, &leaf.value, leaf.weight));
        let tree = SumTree::build(leaves.collect()).expect("a tree");
        let claim = Claim {
            session: session.id.clone(),
            root: Bytes::copy_from_slice(&tree.root().0),
        };
        let message = signed(self.bank.key(), CLAIM, &self.tag, &claim);
        let to_leaf_proof = |leaf: smst::LeafProof| {
            let path: [u8; 32] = Sha256::digest(&leaf.key).into();
            let number = tree.number_of(&path).expect("the leaf should be in the tree");
            let proof = tree.prove(number).expect("the leaf should be in the tree");
            (number, LeafProof::from(smst::LeafProof { proof, ..leaf }))
        };
        let mut proofs: Vec<_> = forged.into_iter().map(to_leaf_proof).collect();
        proofs.sort_by_key(|(number, _)| *number);
        until("the time for claims has come", async || {
            self.beat() > session.grace_end
        })
        .await;
        self.submit(b"claim", RelayKind::Claim(message)).await;
        proofs.into_iter().map(|(_, leaf)| leaf).collect()
    }

    /// Returns the application's challenge, if any.
    fn challenge(&self, session: &SessionHeader) -> Option<services::wire::relay::Challenged> {
        let account = self.bank.account();
        let claimed = self
            .bank
            .replica()
            .read(|state| relay::claimed(state, &session.id, account));
        claimed
            .expect("the state should be readable")?
            .challenges
            .into_iter()
            .next()
    }

    fn beat(&self) -> u64 {
        self.bank.replica().position().borrow().beat
    }

    fn staked(&self, account: Account) -> u64 {
        let staked = self
            .bank
            .replica()
            .read(|state| relay::staked(state, account, EURO));
        staked.expect("the state should be readable").total
    }
}

/// Starts a channel on which the bank offers the service and north has funds.
async fn market() -> (Members, Forger) {
    let mut members = Members::new();
    members.start().await;
    let (bank, buying) = (
        members.member("bank").await,
        members.settings("north").key.account(),
    );
    begin(
        &members,
        &bank,
        "bank",
        &[(buying, MONEY), (bank.account(), CLAIM_BOND)],
    )
    .await;
    let forger = Forger {
        tag: members.tag(),
        bank,
    };
    forger.offer().await;
    (members, forger)
}

/// Has the gateway open a session.
async fn open_session(forger: &Forger, client: &Caller) -> SessionHeader {
    // The supplier is unreachable, but the gateway opens a session before it detects that.
    until("a session is opened", async || {
        let (status, text) = client.get("/today").await.expect("the gateway should respond");
        status == 503 && text.contains("cannot be reached")
    })
    .await;
    let account = forger.bank.account();
    let session = || {
        let sessions = forger
            .bank
            .replica()
            .read(|state| relay::sessions_of(state, account, 1));
        sessions.expect("the state should be readable").pop()
    };
    until("the bank knows of it", async || session().is_some()).await;
    session().expect("a session")
}

#[tokio::test(flavor = "multi_thread")]
async fn named_challenger_challenges_while_the_buyer_is_down() {
    let (members, forger) = market().await;
    let [buying, guarding] = ["north", "south"].map(|name| members.settings(name).key.account());
    let (mut north, mut south) = (members.agent("north"), members.agent("south"));
    let gateway = format!("127.0.0.1:{}", ports::free());
    north.append_settings(&format!(
        "Relay: {{Gateway: {{Service: {SERVICE}, ListenAddress: '{gateway}', Stake: eur={STAKE}, \
         HighestPrice: eur={PRICE}, Challengers: ['{guarding}']}}}}\n"
    ));
    south.append_settings(&format!("Relay: {{ChallengeFor: ['{buying}']}}\n"));
    for agent in [&mut north, &mut south] {
        agent.launch();
        agent.wait_until_ready();
    }
    let session = open_session(
        &forger,
        &Caller::plain(&gateway.parse().expect("the address should be valid")),
    )
    .await;
    north.kill();
    forger.claim(&session).await;
    until("south challenges the claim", async || {
        forger
            .challenge(&session)
            .is_some_and(|asked| asked.challenger == guarding.0[..])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_proof_forfeits_the_suppliers_bond() {
    let (members, forger) = market().await;
    let (account, buying) = (forger.bank.account(), members.settings("north").key.account());
    let (mut north, client) = buyer(&members);
    north.launch();
    north.wait_until_ready();
    let session = open_session(&forger, &client).await;
    let leaves = forger.claim(&session).await;
    until("the application asks for requests", async || {
        forger.challenge(&session).is_some()
    })
    .await;
    let asked = forger.challenge(&session).expect("a challenge");
    let to_index = |number: &u64| usize::try_from(*number).expect("a small number");
    let proof = Proof {
        session: session.id.clone(),
        challenger: asked.challenger,
        leaves: asked
            .numbers
            .iter()
            .map(|number| leaves[to_index(number)].clone())
            .collect(),
    };
    let message = signed(forger.bank.key(), PROOF, &forger.tag, &proof);
    forger.submit(b"proof", RelayKind::Proof(message)).await;

    let parts = parts(&forger.bank);
    assert_eq!((parts.len(), parts[0].count), (1, CLAIMED));
    assert_eq!(parts[0].outcome(), Some(Outcome::Forged));
    assert_eq!(forger.staked(account), 0, "the bond is lost");
    assert_eq!(
        forger.staked(buying),
        STAKE + CLAIM_BOND,
        "the application has it"
    );
}

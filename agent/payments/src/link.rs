//! A connection between the agents of two members.
//!
//! TLS authenticates the organisations, and a signed handshake authenticates the accounts. Each side signs a
//! challenge that is derived from its TLS session, so a handshake that is relayed between two sessions fails.

use std::io;

use bytes::{Bytes, BytesMut};
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use prost::Message as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::wire::payments::{Frame, Hello, PairMessage, Proof};
use state::account::{Account, AccountKey, ChannelTag, Claim, Purpose};

/// Maximum accepted frame size. A state with all its changes takes a few hundred KB at most.
const FRAME_BYTES_MAX: usize = 4 << 20;
/// Maximum total size of the messages batched into one frame.
const SHARED_BYTES_MAX: usize = 1 << 20;
const CHALLENGE_BYTES: usize = 32;
/// Prefix of a challenge that is derived from the session. Agents up to 0.2.0 send random bytes. The prefix is signed,
/// so it cannot be removed in transit.
const BOUND: &[u8] = b"tls-bind";
const HELLO: Purpose = Purpose {
    module: "payments",
    kind: "hello",
};

/// Keying material that is unique to one TLS session, and equal at both of its ends.
pub(crate) type Session = [u8; 32];

type Framing<S> = Framed<S, LengthDelimitedCodec>;

/// The statements that an agent makes about itself in the handshake.
#[derive(Default)]
pub(crate) struct Introduction {
    pub(crate) instance: Bytes,
    pub(crate) organisation: String,
}

/// An authenticated connection to another member.
pub struct PeerConnection<S> {
    pub account: Account,
    /// The peer asks this agent to guard its payment channels.
    pub asks_for_guard: bool,
    /// Identifies the peer's process. Empty for older versions.
    pub(crate) instance: Bytes,
    /// The MSP ID that the peer has stated, unverified. Empty for older versions.
    pub(crate) stated_organisation: String,
    /// The peer has signed this TLS session. Otherwise its handshake may have been relayed.
    pub(crate) is_bound: bool,
    framing: Framing<S>,
}

pub struct Incoming<S>(SplitStream<Framing<S>>);

pub struct Outgoing<S>(SplitSink<Framing<S>, Bytes>);

fn wrong(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_owned())
}

/// Authenticates both members to each other. Both sides call this. The handshake is not bound to a TLS session;
/// [`Links`](crate::links::Links) makes connections that are.
pub async fn meet<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    key: &AccountKey,
    channel: &ChannelTag,
    asks_for_guard: bool,
) -> io::Result<PeerConnection<S>> {
    let introduction = Introduction::default();
    meet_as(&introduction, None, stream, key, channel, asks_for_guard).await
}

/// Like `meet`, in a simulated TLS session.
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub async fn meet_in_session<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    key: &AccountKey,
    channel: &ChannelTag,
    asks_for_guard: bool,
    session: Session,
) -> io::Result<PeerConnection<S>> {
    let introduction = Introduction::default();
    meet_as(&introduction, Some(session), stream, key, channel, asks_for_guard).await
}

/// A [`Frame`] with a [`Proof`]. Outside code constructs those types, so they cannot gain a field.
#[derive(prost::Message)]
struct ProofFrame {
    #[prost(message, optional, tag = "2")]
    proof: Option<Proof>,
    #[prost(string, tag = "4")]
    organisation: String,
}

fn challenge(session: Option<Session>) -> Bytes {
    match session {
        Some(session) => [BOUND, &session[BOUND.len()..]].concat().into(),
        None => Bytes::copy_from_slice(&rand::random::<[u8; CHALLENGE_BYTES]>()),
    }
}

/// Like `meet`, but also sends an introduction and binds the handshake to the session.
pub(crate) async fn meet_as<S: AsyncRead + AsyncWrite + Unpin>(
    introduction: &Introduction,
    session: Option<Session>,
    stream: S,
    key: &AccountKey,
    channel: &ChannelTag,
    asks_for_guard: bool,
) -> io::Result<PeerConnection<S>> {
    let mut framing = LengthDelimitedCodec::builder()
        .max_frame_length(FRAME_BYTES_MAX)
        .new_framed(stream);
    let own = Hello {
        account: key.account().to_bytes(),
        challenge: challenge(session),
        asks_for_guard,
    };
    let hello = Frame {
        hello: Some(own.clone()),
        ..Frame::default()
    };
    framing.send(Bytes::from(hello.encode_to_vec())).await?;
    let theirs = read::<Frame>(framing.next().await)?
        .hello
        .ok_or_else(|| wrong("expected a Hello frame"))?;
    let account =
        Account::from_bytes(&theirs.account).map_err(|_| wrong("the Hello frame has no valid account"))?;
    if theirs.challenge.len() != CHALLENGE_BYTES {
        return Err(wrong("the Hello frame has no valid challenge"));
    }
    let is_bound = session.is_some() && theirs.challenge.starts_with(BOUND);
    if is_bound && theirs.challenge != own.challenge {
        return Err(wrong(
            "the handshake belongs to another TLS session; remove any proxy that terminates TLS between the agents",
        ));
    }
    if theirs == own {
        return Err(wrong("the peer claims this agent's own account"));
    }
    // Each side signs both hello messages, with its own message first, so that a signature cannot be reflected.
    let both = |first: &Hello, second: &Hello| [first.encode_to_vec(), second.encode_to_vec()].concat();
    let signature = key.sign(HELLO, channel, &both(&own, &theirs));
    let proof = Proof {
        signature,
        instance: introduction.instance.clone(),
    };
    let sent = ProofFrame {
        proof: Some(proof),
        organisation: introduction.organisation.clone(),
    };
    framing.send(Bytes::from(sent.encode_to_vec())).await?;
    let received: ProofFrame = read(framing.next().await)?;
    let proof = received.proof.ok_or_else(|| wrong("expected a Proof frame"))?;
    let claim = Claim::new(HELLO, channel, account, &both(&theirs, &own), &proof.signature);
    if !claim.is_some_and(|claim| claim.verify()) {
        return Err(wrong(
            "invalid handshake signature: the peer does not own the claimed account or is on another channel",
        ));
    }
    Ok(PeerConnection {
        account,
        asks_for_guard: theirs.asks_for_guard,
        instance: proof.instance,
        stated_organisation: received.organisation,
        is_bound,
        framing,
    })
}

fn read<M: prost::Message + Default>(frame: Option<io::Result<BytesMut>>) -> io::Result<M> {
    let frame = frame.ok_or(io::ErrorKind::UnexpectedEof)??;
    // Decoding a slice copies the fields. Otherwise each queued request could keep a whole frame in memory.
    M::decode(&frame[..]).map_err(|error| wrong(&error.to_string()))
}

impl<S: AsyncRead + AsyncWrite + Unpin> PeerConnection<S> {
    /// Splits the connection into its two directions for payment channel messages.
    pub fn split(self) -> (Outgoing<S>, Incoming<S>) {
        let (outgoing, incoming) = self.framing.split();
        (Outgoing(outgoing), Incoming(incoming))
    }

    /// Returns the raw connection for use by another protocol.
    pub fn into_stream(self) -> impl AsyncRead + AsyncWrite + Send + Unpin
    where
        S: Send,
    {
        let parts = self.framing.into_parts();
        // Bytes of the other protocol may have been read already.
        let ahead = std::io::Cursor::new(parts.read_buf.freeze());
        let (reader, writer) = tokio::io::split(parts.io);
        tokio::io::join(ahead.chain(reader), writer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Incoming<S> {
    pub async fn messages(&mut self) -> io::Result<Vec<PairMessage>> {
        Ok(read::<Frame>(self.0.next().await)?.messages)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Outgoing<S> {
    /// Sends messages in as few frames and writes as possible.
    pub async fn say(&mut self, messages: Vec<PairMessage>) -> io::Result<()> {
        let (mut frame, mut bytes) = (Frame::default(), 0);
        for message in messages {
            let more = message.encoded_len();
            if bytes > 0 && bytes + more > SHARED_BYTES_MAX {
                self.0
                    .feed(std::mem::take(&mut frame).encode_to_vec().into())
                    .await?;
                bytes = 0;
            }
            bytes += more;
            frame.messages.push(message);
        }
        self.0.send(frame.encode_to_vec().into()).await
    }
}

/// Former name of [`PeerConnection`].
#[deprecated(note = "renamed to `PeerConnection`")]
pub type Met<S> = PeerConnection<S>;

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;
    use state::testing::key;

    #[tokio::test]
    async fn handshake_authenticates_both_accounts() {
        let (here, there) = tokio::io::duplex(1024);
        let channel = ChannelTag([1; 32]);
        let (alice, bob) = (key(1), key(2));
        let (to_bob, to_alice) = tokio::join!(
            meet(here, &alice, &channel, false),
            meet(there, &bob, &channel, false)
        );
        let (to_bob, to_alice) = (to_bob.unwrap(), to_alice.unwrap());
        assert_eq!(
            (to_bob.account, to_alice.account),
            (bob.account(), alice.account())
        );
        let (mut outgoing, _) = to_bob.split();
        let (_, mut incoming) = to_alice.split();
        outgoing.say(vec![PairMessage::default()]).await.unwrap();
        assert_eq!(incoming.messages().await.unwrap().len(), 1);
        let large = PairMessage {
            id: vec![0; SHARED_BYTES_MAX].into(),
            ..PairMessage::default()
        };
        let reading = async {
            let mut count = 0;
            while count < 5 {
                count += incoming.messages().await.unwrap().len();
            }
        };
        // The total exceeds the frame size limit.
        let (sent, ()) = tokio::join!(outgoing.say(vec![large; 5]), reading);
        sent.unwrap();
    }

    /// Runs a handshake through a relay that edits each Hello. Returns whether each side sees a bound peer, or `None`
    /// if it rejects the handshake.
    async fn relayed(sessions: [Option<Session>; 2], edit: fn(&mut Hello)) -> [Option<bool>; 2] {
        let [(alice, near), (bob, far)] = [(); 2].map(|()| tokio::io::duplex(1024));
        let [(to_alice, from_alice), (to_bob, from_bob)] =
            [near, far].map(|end| Framed::new(end, LengthDelimitedCodec::new()).split::<Bytes>());
        for (from, to) in [(from_alice, to_bob), (from_bob, to_alice)] {
            let edited = from.map(move |frame| {
                let mut frame: Frame = read(Some(frame))?;
                frame.hello.iter_mut().for_each(edit);
                Ok(frame.encode_to_vec().into())
            });
            tokio::spawn(edited.forward(to));
        }
        let side = async |stream, number, session| {
            let peer = meet_as(
                &Introduction::default(),
                session,
                stream,
                &key(number),
                &ChannelTag([1; 32]),
                false,
            )
            .await;
            peer.ok().map(|peer| peer.is_bound)
        };
        tokio::join!(side(alice, 1, sessions[0]), side(bob, 2, sessions[1])).into()
    }

    #[tokio::test]
    async fn handshake_cannot_be_relayed_or_downgraded() {
        let (one, other) = (Some([1; 32]), Some([2; 32]));
        assert_eq!(relayed([one, one], |_| ()).await, [Some(true); 2]);
        assert_eq!(relayed([one, None], |_| ()).await, [Some(false); 2]);
        let edits: [fn(&mut Hello); 3] = [
            |_| (),
            |hello| hello.challenge = challenge(None),
            |hello| hello.challenge = challenge(Some([3 - hello.challenge[31]; 32])),
        ];
        for edit in edits {
            assert_eq!(relayed([one, other], edit).await, [None; 2]);
        }
    }

    #[tokio::test]
    async fn echoed_handshake_is_rejected() {
        let (here, there) = tokio::io::duplex(1024);
        let (mut from, mut to) = tokio::io::split(there);
        tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
        let peer = meet_in_session(here, &key(1), &ChannelTag([1; 32]), false, [1; 32]).await;
        assert!(peer.is_err());
    }

    /// The peer may send the first bytes of another protocol immediately after its proof.
    #[tokio::test]
    async fn into_stream_keeps_buffered_bytes() {
        let (here, there) = tokio::io::duplex(1024);
        let channel = ChannelTag([1; 32]);
        let (alice, bob) = (key(1), key(2));
        let client = async {
            let peer = meet(here, &alice, &channel, true).await.unwrap();
            let mut stream = peer.into_stream();
            stream.write_all(b"guard me").await.unwrap();
            stream
        };
        let (_client, peer) = tokio::join!(client, meet(there, &bob, &channel, false));
        let peer = peer.unwrap();
        assert!(peer.asks_for_guard);
        let mut sent = [0; 8];
        peer.into_stream().read_exact(&mut sent).await.unwrap();
        assert_eq!(&sent, b"guard me");
    }

    #[tokio::test]
    async fn peer_on_another_channel_is_rejected() {
        let (here, there) = tokio::io::duplex(1024);
        let (alice, bob) = (key(1), key(2));
        let (channel, other) = (ChannelTag([1; 32]), ChannelTag([2; 32]));
        let (first, second) = tokio::join!(
            meet(here, &alice, &channel, false),
            meet(there, &bob, &other, false)
        );
        assert!(first.is_err() && second.is_err());
    }

    #[tokio::test]
    async fn frame_above_the_limit_is_refused_by_its_length() {
        let (channel, alice, bob) = (ChannelTag([1; 32]), key(1), key(2));
        for more in [0, 1] {
            let (here, there) = tokio::io::duplex(64 << 10);
            let (to_bob, to_alice) = tokio::join!(
                meet(here, &alice, &channel, false),
                meet(there, &bob, &channel, false)
            );
            let (mut stream, (_, mut incoming)) = (to_bob.unwrap().into_stream(), to_alice.unwrap().split());
            let length = u32::try_from(FRAME_BYTES_MAX + more).unwrap();
            stream
                .write_all(&[&length.to_be_bytes()[..], b"incomplete"].concat())
                .await
                .unwrap();
            drop(stream);
            let error = incoming.messages().await.unwrap_err();
            assert_eq!(error.kind() == io::ErrorKind::InvalidData, more == 1, "{error}");
        }
    }
}

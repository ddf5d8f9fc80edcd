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
/// Prefix of a challenge that is derived from the session.
const BOUND: &[u8] = b"tls-bind";
const HELLO: Purpose = Purpose {
    module: "payments",
    kind: "hello",
};

/// Keying material that is unique to one TLS session, and equal at both of its ends.
pub type Session = [u8; 32];

type Framing<S> = Framed<S, LengthDelimitedCodec>;

/// The statements that an agent makes about itself in the handshake.
#[derive(Default)]
pub struct Introduction {
    pub instance: Bytes,
    pub organisation: String,
    pub asks_for_guard: bool,
}

/// An authenticated connection to another member.
pub struct PeerConnection<S> {
    pub account: Account,
    /// The peer asks this agent to guard its payment channels.
    pub asks_for_guard: bool,
    /// Identifies the peer's process.
    pub(crate) instance: Bytes,
    /// The MSP ID that the peer has stated, unverified.
    pub(crate) stated_organisation: String,
    framing: Framing<S>,
}

pub struct Incoming<S>(SplitStream<Framing<S>>);

pub struct Outgoing<S>(SplitSink<Framing<S>, Bytes>);

fn wrong(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_owned())
}

fn challenge(session: Option<Session>) -> Bytes {
    match session {
        Some(session) => [BOUND, &session[BOUND.len()..]].concat().into(),
        None => Bytes::copy_from_slice(&rand::random::<[u8; CHALLENGE_BYTES]>()),
    }
}

/// Authenticates both members to each other. Both sides call this. Only a connection without TLS has no `session`.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    session: Option<Session>,
    key: &AccountKey,
    channel: &ChannelTag,
    introduction: Introduction,
) -> io::Result<PeerConnection<S>> {
    let mut framing = LengthDelimitedCodec::builder()
        .max_frame_length(FRAME_BYTES_MAX)
        .new_framed(stream);
    let own = Hello {
        account: key.account().to_bytes(),
        challenge: challenge(session),
        asks_for_guard: introduction.asks_for_guard,
    };
    let hello = Frame {
        hello: Some(own.clone()),
        ..Frame::default()
    };
    framing.send(Bytes::from(hello.encode_to_vec())).await?;
    let theirs = read(framing.next().await)?
        .hello
        .ok_or_else(|| wrong("expected a Hello frame"))?;
    let account =
        Account::from_bytes(&theirs.account).map_err(|_| wrong("the Hello frame has no valid account"))?;
    if theirs.challenge.len() != CHALLENGE_BYTES {
        return Err(wrong("the Hello frame has no valid challenge"));
    }
    if session.is_some() && theirs.challenge != own.challenge {
        return Err(wrong(
            "the handshake is not bound to this TLS session; remove any proxy that terminates TLS between the agents",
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
        instance: introduction.instance,
    };
    let sent = Frame {
        proof: Some(proof),
        organisation: introduction.organisation,
        ..Frame::default()
    };
    framing.send(Bytes::from(sent.encode_to_vec())).await?;
    let received = read(framing.next().await)?;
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
        framing,
    })
}

fn read(frame: Option<io::Result<BytesMut>>) -> io::Result<Frame> {
    let frame = frame.ok_or(io::ErrorKind::UnexpectedEof)??;
    // Decoding a slice copies the fields. Otherwise each queued request could keep a whole frame in memory.
    Frame::decode(&frame[..]).map_err(|error| wrong(&error.to_string()))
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
        Ok(read(self.0.next().await)?.messages)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Outgoing<S> {
    /// Sends messages in as few frames and writes as possible.
    pub async fn send(&mut self, messages: Vec<PairMessage>) -> io::Result<()> {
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncWriteExt as _, DuplexStream};

    use super::*;
    use state::testing::key;

    async fn without_tls(
        stream: DuplexStream,
        key: &AccountKey,
        channel: &ChannelTag,
        asks_for_guard: bool,
    ) -> io::Result<PeerConnection<DuplexStream>> {
        let introduction = Introduction {
            asks_for_guard,
            ..Introduction::default()
        };
        handshake(stream, None, key, channel, introduction).await
    }

    #[tokio::test]
    async fn handshake_authenticates_both_accounts() {
        let (here, there) = tokio::io::duplex(1024);
        let channel = ChannelTag([1; 32]);
        let (alice, bob) = (key(1), key(2));
        let (to_bob, to_alice) = tokio::join!(
            without_tls(here, &alice, &channel, false),
            without_tls(there, &bob, &channel, false)
        );
        let (to_bob, to_alice) = (to_bob.unwrap(), to_alice.unwrap());
        assert_eq!(
            (to_bob.account, to_alice.account),
            (bob.account(), alice.account())
        );
        let (mut outgoing, _) = to_bob.split();
        let (_, mut incoming) = to_alice.split();
        outgoing.send(vec![PairMessage::default()]).await.unwrap();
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
        let (sent, ()) = tokio::join!(outgoing.send(vec![large; 5]), reading);
        sent.unwrap();
    }

    /// Runs a handshake through a relay that edits each Hello. Returns whether each side accepts it.
    async fn relayed(sessions: [Option<Session>; 2], edit: fn(&mut Hello)) -> [bool; 2] {
        let [(alice, near), (bob, far)] = [(); 2].map(|()| tokio::io::duplex(1024));
        let [(to_alice, from_alice), (to_bob, from_bob)] =
            [near, far].map(|end| Framed::new(end, LengthDelimitedCodec::new()).split::<Bytes>());
        for (from, to) in [(from_alice, to_bob), (from_bob, to_alice)] {
            let edited = from.map(move |frame| {
                let mut frame = read(Some(frame))?;
                frame.hello.iter_mut().for_each(edit);
                Ok(frame.encode_to_vec().into())
            });
            tokio::spawn(edited.forward(to));
        }
        let side = async |stream, number, session| {
            handshake(
                stream,
                session,
                &key(number),
                &ChannelTag([1; 32]),
                Introduction::default(),
            )
            .await
            .is_ok()
        };
        tokio::join!(side(alice, 1, sessions[0]), side(bob, 2, sessions[1])).into()
    }

    #[tokio::test]
    async fn handshake_cannot_be_relayed_or_downgraded() {
        let (one, other) = (Some([1; 32]), Some([2; 32]));
        assert_eq!(relayed([one, one], |_| ()).await, [true; 2]);
        assert_eq!(relayed([None, None], |_| ()).await, [true; 2]);
        assert_eq!(relayed([one, None], |_| ()).await, [false; 2]);
        let edits: [fn(&mut Hello); 3] = [
            |_| (),
            |hello| hello.challenge = challenge(None),
            |hello| hello.challenge = challenge(Some([3 - hello.challenge[31]; 32])),
        ];
        for edit in edits {
            assert_eq!(relayed([one, other], edit).await, [false; 2]);
        }
    }

    #[tokio::test]
    async fn echoed_handshake_is_rejected() {
        let (here, there) = tokio::io::duplex(1024);
        let (mut from, mut to) = tokio::io::split(there);
        tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
        let peer = handshake(
            here,
            Some([1; 32]),
            &key(1),
            &ChannelTag([1; 32]),
            Introduction::default(),
        )
        .await;
        assert!(peer.is_err());
    }

    /// The peer may send the first bytes of another protocol immediately after its proof.
    #[tokio::test]
    async fn into_stream_keeps_buffered_bytes() {
        let (here, there) = tokio::io::duplex(1024);
        let channel = ChannelTag([1; 32]);
        let (alice, bob) = (key(1), key(2));
        let client = async {
            let peer = without_tls(here, &alice, &channel, true).await.unwrap();
            let mut stream = peer.into_stream();
            stream.write_all(b"guard me").await.unwrap();
            stream
        };
        let (_client, peer) = tokio::join!(client, without_tls(there, &bob, &channel, false));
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
            without_tls(here, &alice, &channel, false),
            without_tls(there, &bob, &other, false)
        );
        assert!(first.is_err() && second.is_err());
    }

    #[tokio::test]
    async fn frame_above_the_limit_is_refused_by_its_length() {
        let (channel, alice, bob) = (ChannelTag([1; 32]), key(1), key(2));
        for more in [0, 1] {
            let (here, there) = tokio::io::duplex(64 << 10);
            let (to_bob, to_alice) = tokio::join!(
                without_tls(here, &alice, &channel, false),
                without_tls(there, &bob, &channel, false)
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

//! The partner's connections: its own to the member, and a pair between two honest agents.

use std::io;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message as _;
use sdk::connection::simulation::{Peer, Socket};
use services::ChannelTag;
use services::payments::links::connection::{
    Incoming, Introduction, Outgoing, PeerConnection, Session, handshake,
};
use services::wire::payments::{Frame, PairMessage};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::scenarios::host::{SESSION_BYTES, Switch, frames};
use crate::scenarios::network::{MEMBER, PARTNER, key};

/// `Hello` and `Proof`.
const HANDSHAKE_FRAMES: usize = 2;

type Stream = Box<dyn Socket>;

pub(super) enum Link {
    Closed,
    Handshake(BoxFuture<'static, io::Result<PeerConnection<Stream>>>),
    Open(Outgoing<Stream>, Incoming<Stream>),
}

impl Link {
    /// Accepts a connection that the member has dialled.
    pub(super) fn accept(peer: Peer, tag: ChannelTag) -> Self {
        read_session(peer).map_or(Self::Closed, |(stream, session)| {
            Self::handshake(stream, session, tag)
        })
    }

    fn handshake(stream: Stream, session: Session, tag: ChannelTag) -> Self {
        Self::Handshake(
            async move {
                handshake(
                    stream,
                    Some(session),
                    &key(PARTNER),
                    &tag,
                    Introduction::default(),
                )
                .await
            }
            .boxed(),
        )
    }

    /// Returns true when a new connection is ready.
    pub(super) fn connect(&mut self, switch: &Switch, tag: ChannelTag) -> bool {
        if matches!(self, Self::Closed)
            && let Ok((stream, session)) = dial(switch, MEMBER)
        {
            *self = Self::handshake(stream, session, tag);
        }
        let Self::Handshake(handshake) = self else {
            return false;
        };
        match handshake.now_or_never().map(|met| met.map(PeerConnection::split)) {
            Some(Ok((outgoing, incoming))) => *self = Self::Open(outgoing, incoming),
            Some(Err(_)) => *self = Self::Closed,
            None => {}
        }
        matches!(self, Self::Open(..))
    }

    pub(super) fn receive(&mut self) -> Vec<PairMessage> {
        let mut all = Vec::new();
        while let Self::Open(_, incoming) = self
            && let Some(received) = incoming.messages().now_or_never()
        {
            match received {
                Ok(messages) => all.extend(messages),
                Err(_) => *self = Self::Closed,
            }
        }
        all
    }

    pub(super) fn send(&mut self, message: PairMessage) {
        if let Self::Open(outgoing, _) = self
            && !matches!(outgoing.send(vec![message]).now_or_never(), Some(Ok(())))
        {
            *self = Self::Closed;
        }
    }
}

/// Two connections, each with the bytes that were read from it.
pub(super) struct Wiretap([(Stream, Vec<u8>); 2]);

impl Wiretap {
    pub(super) fn open(switch: &Switch, guard: &str) -> io::Result<Self> {
        Ok(Self([
            (dial(switch, MEMBER)?.0, Vec::new()),
            (dial(switch, guard)?.0, Vec::new()),
        ]))
    }

    /// Passes frames on, and replays `recorded` after the handshake.
    pub(super) fn poll(&mut self, recorded: &[PairMessage]) -> Result<(), String> {
        for from in 0..2 {
            let (stream, read) = &mut self.0[from];
            let passed = frames(read).len();
            while matches!(stream.read_buf(read).now_or_never(), Some(Ok(1..))) {}
            let mut all = frames(read);
            if all.len() > HANDSHAKE_FRAMES {
                return Err(
                    "an agent has mistaken the partner for another agent, and sent it that agent's messages"
                        .to_owned(),
                );
            }
            if passed < all.len() && all.len() == HANDSHAKE_FRAMES {
                all.push(
                    Frame {
                        messages: recorded.to_vec(),
                        ..Frame::default()
                    }
                    .encode_to_vec()
                    .into(),
                );
            }
            for frame in &all[passed..] {
                let bytes = [&u32::try_from(frame.len()).unwrap().to_be_bytes()[..], frame].concat();
                let _ = self.0[1 - from].0.write_all(&bytes).now_or_never(); // the agent may have hung up
            }
        }
        Ok(())
    }
}

fn dial(switch: &Switch, to: &str) -> io::Result<(Stream, Session)> {
    read_session(switch.dial(PARTNER, to)?)
}

fn read_session(peer: Peer) -> io::Result<(Stream, Session)> {
    let (mut stream, mut session) = (peer.socket, [0; SESSION_BYTES]);
    stream.read_exact(&mut session).now_or_never().unwrap()?;
    Ok((stream, session))
}

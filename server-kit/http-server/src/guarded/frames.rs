//! Parses the frame headers of one direction of an HTTP/2 connection. Performs no I/O.

/// The connection preface of a client.
const PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Length in bytes of a frame header: 3 for the length, 1 each for the type and flags, and 4 for the stream ID.
const HEAD_BYTES: usize = 9;

const ACK: u8 = 0x1;
const END_HEADERS: u8 = 0x4;

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frame {
    Data,
    Headers,
    /// A PING without ACK.
    Ping,
    Other,
}

/// Parses the frame headers sent in one direction.
#[derive(Debug)]
pub struct Frames {
    state: State,
    has_started: bool,
    /// A HEADERS frame arrived without `END_HEADERS`.
    is_head_open: bool,
}

#[derive(Debug)]
enum State {
    Preface { missing: usize },
    Head { bytes: [u8; HEAD_BYTES], have: usize },
    Payload { missing: usize, is_head: bool },
}

const BETWEEN: State = State::Head {
    bytes: [0; HEAD_BYTES],
    have: 0,
};

impl Frames {
    /// Creates a parser for client input, which starts with the connection preface.
    pub fn for_client() -> Self {
        Self {
            state: State::Preface {
                missing: PREFACE.len(),
            },
            has_started: false,
            is_head_open: false,
        }
    }

    pub fn for_server() -> Self {
        Self {
            state: BETWEEN,
            has_started: true,
            is_head_open: false,
        }
    }

    /// Parses more bytes, and calls `seen` with each frame whose header is complete.
    pub fn feed(&mut self, mut bytes: &[u8], mut seen: impl FnMut(Frame)) {
        while !bytes.is_empty() {
            let taken = match &mut self.state {
                State::Preface { missing } | State::Payload { missing, .. } => {
                    let taken = bytes.len().min(*missing);
                    *missing -= taken;
                    taken
                }
                State::Head { bytes: head, have } => {
                    let taken = bytes.len().min(HEAD_BYTES - *have);
                    head[*have..*have + taken].copy_from_slice(&bytes[..taken]);
                    *have += taken;
                    taken
                }
            };
            bytes = &bytes[taken..];
            self.advance(&mut seen);
        }
    }

    fn advance(&mut self, seen: &mut impl FnMut(Frame)) {
        match self.state {
            State::Preface { missing: 0 } | State::Payload { missing: 0, .. } => self.state = BETWEEN,
            State::Head {
                bytes,
                have: HEAD_BYTES,
            } => self.begin(bytes, seen),
            State::Preface { .. } | State::Payload { .. } | State::Head { .. } => {}
        }
    }

    fn begin(&mut self, head: [u8; HEAD_BYTES], seen: &mut impl FnMut(Frame)) {
        let [high, middle, low, kind, flags, ..] = head;
        let missing = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
        let frame = match kind {
            0x0 => Frame::Data,
            0x1 => Frame::Headers,
            0x6 if flags & ACK == 0 => Frame::Ping,
            _ => Frame::Other,
        };
        // CONTINUATION frames belong to the HEADERS before them.
        let is_head = matches!(kind, 0x1 | 0x9);
        if is_head {
            self.is_head_open = flags & END_HEADERS == 0;
        }
        self.has_started = true;
        self.state = match missing {
            0 => BETWEEN,
            missing => State::Payload { missing, is_head },
        };
        seen(frame);
    }

    /// Whether the preface and first frame, a frame header, or the request headers are incomplete. Message bodies are
    /// excluded, because they may take longer.
    pub fn is_incomplete(&self) -> bool {
        let within = match self.state {
            State::Preface { .. } => true,
            State::Head { have, .. } => have > 0,
            State::Payload { is_head, .. } => is_head,
        };
        within || self.is_head_open || !self.has_started
    }

    /// Whether the first frame has begun.
    pub fn has_started(&self) -> bool {
        self.has_started
    }

    /// Returns a lower bound on the remaining bytes of the current frame; 0 between frames.
    pub fn rest(&self) -> usize {
        match self.state {
            State::Preface { missing } | State::Payload { missing, .. } => missing,
            State::Head { have: 0, .. } => 0,
            State::Head { have, .. } => HEAD_BYTES - have,
        }
    }
}

/// Encodes GOAWAY with `ENHANCE_YOUR_CALM` and the highest stream id: any stream may have been processed.
pub fn go_away(reason: &str) -> Vec<u8> {
    const GOAWAY: u8 = 0x7;
    const LAST_STREAM: u32 = 0x7fff_ffff;
    const ENHANCE_YOUR_CALM: u32 = 0xb;
    let length = u32::try_from(8 + reason.len()).unwrap_or(8).to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([GOAWAY, 0, 0, 0, 0, 0]);
    frame.extend(LAST_STREAM.to_be_bytes());
    frame.extend(ENHANCE_YOUR_CALM.to_be_bytes());
    frame.extend(reason.as_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, flags: u8, payload: usize) -> Vec<u8> {
        let length = u32::try_from(payload).unwrap().to_be_bytes();
        let mut bytes = length[1..].to_vec();
        bytes.extend([kind, flags, 0, 0, 0, 1]);
        bytes.extend(vec![0x55; payload]);
        bytes
    }

    fn session() -> (Vec<u8>, Vec<Frame>) {
        use Frame::{Data, Headers, Other, Ping};
        let bytes = [
            PREFACE.to_vec(),
            frame(0x4, 0, 0),
            frame(0x4, ACK, 0),
            frame(0x1, END_HEADERS, 70),
            frame(0x0, 0, 300),
            frame(0x6, 0, 8),
            frame(0x6, ACK, 8),
            frame(0x8, 0, 4),
        ];
        (
            bytes.concat(),
            vec![Other, Other, Headers, Data, Ping, Other, Other],
        )
    }

    #[test]
    fn frames_are_parsed_across_any_chunk_boundaries() {
        let (bytes, expected) = session();
        for size in [1, 2, 8, 9, 10, 31, 1000] {
            let (mut frames, mut found) = (Frames::for_client(), Vec::new());
            for piece in bytes.chunks(size) {
                frames.feed(piece, |frame| found.push(frame));
            }
            assert_eq!(found, expected, "{size}");
            assert_eq!(frames.rest(), 0);
            assert!(!frames.is_incomplete());
        }
    }

    #[test]
    fn only_preface_and_headers_count_as_incomplete() {
        let mut frames = Frames::for_client();
        let mut owing = Vec::new();
        for (name, bytes) in [
            ("half a preface", &PREFACE[..12]),
            ("the preface", &PREFACE[12..]),
            ("settings", &frame(0x4, 0, 0)),
            ("half the head of a frame", &frame(0x0, 0, 4)[..5]),
            ("a frame", &frame(0x0, 0, 4)[5..]),
            ("half a message", &frame(0x0, 0, 100)[..50]),
            ("a message", &frame(0x0, 0, 100)[50..]),
            ("half a head", &frame(0x1, 0, 10)[..15]),
            ("a head without its end", &frame(0x1, 0, 10)[15..]),
            ("its end", &frame(0x9, END_HEADERS, 3)),
        ] {
            frames.feed(bytes, |_| {});
            owing.push((name, frames.is_incomplete()));
        }
        let expected = [true, true, false, true, false, false, false, true, true, false];
        assert!(owing.iter().map(|(_, owes)| *owes).eq(expected), "{owing:?}");
    }

    #[test]
    fn remaining_frame_bytes_are_exact() {
        let mut frames = Frames::for_server();
        let bytes = frame(0x0, 0, 6);
        let mut remainders = Vec::new();
        for byte in &bytes {
            frames.feed(std::slice::from_ref(byte), |_| {});
            remainders.push(frames.rest());
        }
        assert_eq!(remainders, [8, 7, 6, 5, 4, 3, 2, 1, 6, 5, 4, 3, 2, 1, 0]);
    }

    #[test]
    fn goaway_is_a_single_frame() {
        let (bytes, mut frames) = (go_away("too_many_pings"), Frames::for_server());
        let mut found = Vec::new();
        frames.feed(&bytes, |frame| found.push(frame));
        assert_eq!((found, frames.rest()), (vec![Frame::Other], 0));
        assert!(bytes.ends_with(b"\0\0\0\x0btoo_many_pings"));
    }
}

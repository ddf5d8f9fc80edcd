//! Links that delay, drop, duplicate and partition messages.
//!
//! Messages of one kind arrive in order on each link, except for duplicates, which arrive late. A submit stream
//! that breaks loses all its messages in flight.

use consensus::MessageKind;

use super::{Micros, Rng};

/// The number that identifies the permanent partition, which is never healed by a timer.
const PERMANENT: u64 = 0;

#[derive(Debug)]
pub struct Network {
    nodes: usize,
    links: Vec<Link>,
    partitions: u64,
}

/// Rates are per mille.
#[derive(Clone, Copy, Debug)]
pub struct LinkQuality {
    /// Minimum and maximum latency.
    pub delay: (Micros, Micros),
    pub loss: u64,
    pub duplicates: u64,
    /// Rate of submit messages that break their stream.
    pub breaks: u64,
}

impl LinkQuality {
    pub(super) const GOOD: Self = Self {
        delay: (Micros(200), Micros::millis(5)),
        loss: 0,
        duplicates: 0,
        breaks: 0,
    };
}

/// One direction of the connection between two nodes.
#[derive(Clone, Debug)]
struct Link {
    quality: LinkQuality,
    /// The partition that has cut the link.
    cut_by: Option<u64>,
    /// The number of the current submit stream.
    stream: u64,
    is_open: bool,
    /// Increases whenever all messages in flight are dropped.
    epoch: u64,
    /// The arrival time of the last message of each kind.
    last_arrival: [Micros; 3],
}

/// A submit stream. Its number increases whenever it breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stream {
    pub from: usize,
    pub to: usize,
    number: u64,
    epoch: u64,
}

/// A change or failure of a link, to which the protocol's transport reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// A partition begins.
    Cut,
    /// A partition ends.
    Restored,
    /// A message was dropped and its submit stream broke.
    StreamBroken,
    /// A message was dropped because there is no connection.
    NotConnected,
}

pub(super) enum Delivery {
    /// The arrival times of the message and its duplicate, if any.
    At(Vec<Micros>),
    /// The message is dropped silently.
    Lost,
    Failed(LinkEvent),
}

impl Network {
    /// Connects all nodes. No submit stream is open yet.
    pub(super) fn new(nodes: usize, quality: LinkQuality) -> Self {
        let link = Link {
            quality,
            cut_by: None,
            stream: 0,
            is_open: false,
            epoch: 0,
            last_arrival: [Micros(0); 3],
        };
        Self {
            nodes,
            links: vec![link; nodes * nodes],
            partitions: 0,
        }
    }

    /// Ends all partitions, losses and long delays.
    pub(super) fn heal(&mut self) {
        for (from, to) in self.pairs() {
            self.set_link(from, to, LinkQuality::GOOD, false);
        }
    }

    /// Sets the state of a link until further notice. Returns whether the link was cut before.
    pub(super) fn set_link(&mut self, from: usize, to: usize, quality: LinkQuality, is_cut: bool) -> bool {
        let link = self.link(from, to);
        link.quality = quality;
        std::mem::replace(&mut link.cut_by, is_cut.then_some(PERMANENT)).is_some()
    }

    pub(super) fn send(
        &mut self,
        (from, to): (usize, usize),
        kind: MessageKind,
        now: Micros,
        rng: &mut Rng,
    ) -> Delivery {
        let link = self.link(from, to);
        let LinkQuality {
            delay: (low, high),
            loss,
            duplicates,
            breaks,
        } = link.quality;
        if link.cut_by.is_some() || (kind == MessageKind::Submit && !link.is_open) {
            return Delivery::Failed(LinkEvent::NotConnected);
        }
        if kind == MessageKind::Submit && rng.chance(breaks) {
            return Delivery::Failed(LinkEvent::StreamBroken);
        }
        if rng.chance(loss) {
            return Delivery::Lost;
        }
        let last = &mut link.last_arrival[kind as usize];
        *last = (*last).max(now + rng.duration((low, high)));
        let mut arrivals = vec![*last];
        if rng.chance(duplicates) {
            arrivals.push(*last + rng.duration((low, Micros(high.0 * 20))));
        }
        Delivery::At(arrivals)
    }

    /// Whether a message in flight on `stream` still arrives.
    pub(super) fn carries(&self, stream: Stream, kind: MessageKind) -> bool {
        let link = &self.links[stream.from * self.nodes + stream.to];
        link.cut_by.is_none()
            && link.epoch == stream.epoch
            && (kind != MessageKind::Submit || link.stream == stream.number)
    }

    /// Returns the current submit stream.
    pub fn stream(&self, from: usize, to: usize) -> Stream {
        let Link {
            stream: number,
            epoch,
            ..
        } = self.links[from * self.nodes + to];
        Stream {
            from,
            to,
            number,
            epoch,
        }
    }

    /// Drops the messages in flight from a node that has crashed.
    pub(super) fn drop_messages_from(&mut self, node: usize) {
        (0..self.nodes).for_each(|to| self.link(node, to).epoch += 1);
    }

    /// Breaks the current submit stream. Returns its successor, which is not open yet.
    pub fn break_stream(&mut self, from: usize, to: usize) -> Stream {
        let link = self.link(from, to);
        link.stream += 1;
        link.is_open = false;
        self.stream(from, to)
    }

    /// Opens a stream, unless it is outdated, already open or cut. Returns whether the stream was opened.
    pub fn open(&mut self, stream: Stream) -> bool {
        let link = self.link(stream.from, stream.to);
        let opens = link.stream == stream.number && !link.is_open && link.cut_by.is_none();
        link.is_open |= opens;
        opens
    }

    /// Whether a stream has not been replaced yet.
    pub fn is_current(&self, stream: Stream) -> bool {
        self.stream(stream.from, stream.to).number == stream.number
    }

    /// Whether both directions work.
    pub fn connects(&self, one: usize, other: usize) -> bool {
        let is_intact = |from: usize, to: usize| self.links[from * self.nodes + to].cut_by.is_none();
        is_intact(one, other) && is_intact(other, one)
    }

    /// Whether both directions work and lose no messages.
    pub fn is_reliable(&self, one: usize, other: usize) -> bool {
        let loss = |from: usize, to: usize| self.links[from * self.nodes + to].quality.loss;
        self.connects(one, other) && loss(one, other) + loss(other, one) == 0
    }

    /// Cuts the intact links that `cuts` selects. Returns the new partition and the links that were cut.
    pub(super) fn cut(&mut self, mut cuts: impl FnMut(usize, usize) -> bool) -> (u64, Vec<(usize, usize)>) {
        self.partitions += 1;
        let partition = self.partitions;
        let mut cut = Vec::new();
        for (from, to) in self.pairs() {
            let link = self.link(from, to);
            if link.cut_by.is_none() && cuts(from, to) {
                link.cut_by = Some(partition);
                cut.push((from, to));
            }
        }
        (partition, cut)
    }

    /// Ends a partition. Returns the restored links.
    pub(super) fn restore(&mut self, partition: u64) -> Vec<(usize, usize)> {
        let is_cut =
            |(from, to): &(usize, usize)| self.links[from * self.nodes + to].cut_by == Some(partition);
        let restored: Vec<_> = self.pairs().filter(is_cut).collect();
        for (from, to) in &restored {
            self.link(*from, *to).cut_by = None;
        }
        restored
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.nodes + to]
    }

    /// Returns all links as `(from, to)`.
    pub fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let nodes = self.nodes;
        (0..nodes)
            .flat_map(move |from| (0..nodes).map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
    }
}

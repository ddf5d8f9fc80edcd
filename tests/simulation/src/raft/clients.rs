//! Broadcast streams of the SDK. Each accepted submission is on a stream with one of the two acknowledgement levels. The node's
//! code encodes the responses, the SDK reads and classifies them, and the invariant `acknowledged` checks the SDK's reports.

use std::collections::VecDeque;

use bytes::Bytes;
use consensus::ticket::{Outcome, TicketId};
use futures::FutureExt as _;
use orderer::api::broadcast::{acknowledge, reply};
use orderer::codec::PREFIX_BYTES;
use orderer::config::Acknowledge as NodeLevel;
use orderer::metrics::MessageType;
use orderer::multichannel::intake::Refusal;
use sdk::broadcast::{
    self, Acknowledge, BroadcastAnswers, BroadcastError, BroadcastSender, SendOutcome, Verdicts,
};
use tokio::sync::mpsc;

use super::Raft;
use crate::Bug;
use crate::invariants::acknowledged::Acknowledged;
use crate::kernel::{Material, Run, SimResult, World, violation};

/// Maximum number of in-flight submissions per stream. This exceeds the number of submissions in a seed.
const IN_FLIGHT_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Clients {
    streams: Vec<Stream>,
}

struct Stream {
    run: Run,
    /// The level that the client has requested.
    level: Acknowledge,
    /// The level that the node has derived from the request.
    node_level: NodeLevel,
    sender: BroadcastSender,
    answers: BroadcastAnswers,
    envelopes: mpsc::Receiver<Bytes>,
    responses: mpsc::Sender<Bytes>,
    /// The submissions without a response, in order, each with its outcome once the core has reported it.
    in_flight: VecDeque<(TicketId, Option<Outcome>)>,
}

impl Stream {
    fn open(run: Run, level: Acknowledge, is_level_ignored: bool) -> SimResult<Self> {
        let mut headers = http::HeaderMap::new();
        if !is_level_ignored {
            headers.insert(
                acknowledge::METADATA,
                http::HeaderValue::from_static(level.as_str()),
            );
        }
        let (to_node, envelopes) = mpsc::channel(IN_FLIGHT_MAX);
        let (responses, from_node) = mpsc::channel(1);
        let (sender, replies) = broadcast::over_queues(to_node, from_node);
        Ok(Self {
            run,
            level,
            node_level: acknowledge::requested_level(&headers, NodeLevel::Accepted).map_err(violation)?,
            sender,
            answers: replies,
            envelopes,
            responses,
            in_flight: VecDeque::new(),
        })
    }

    /// Returns the node's framed response to the oldest submission, if it is due.
    fn next_response(&self, promises: &Acknowledged) -> Option<Bytes> {
        let (ticket, outcome) = self.in_flight.front()?;
        match (
            self.node_level == NodeLevel::Accepted && promises.is_saved(self.run, *ticket),
            outcome,
        ) {
            (true, _) | (false, Some(Ok(_))) => Some(reply::successes(1)),
            (false, Some(Err(error))) => {
                let refusal =
                    Refusal::unavailable(&Material::get().channel, MessageType::default(), "", "", error);
                Some(reply::refused(&refusal))
            }
            (false, None) => None,
        }
    }
}

impl World<Raft> {
    /// Adds an accepted submission to one of the node's streams.
    pub(super) fn track_submission(
        &mut self,
        run: Run,
        ticket: TicketId,
        envelope: Bytes,
        level: Acknowledge,
    ) -> SimResult {
        let is_level_ignored = self.has_bug(Bug::LevelIgnored);
        let streams = &mut self.protocol.clients.streams;
        let open = streams
            .iter()
            .position(|stream| stream.run == run && stream.level == level);
        let mut stream = match open {
            Some(index) => streams.swap_remove(index),
            None => Stream::open(run, level, is_level_ignored)?,
        };
        let sent = stream.sender.send(envelope).now_or_never();
        sent.ok_or("the window of a stream is full")?.map_err(violation)?;
        stream.envelopes.try_recv().map_err(violation)?;
        stream.in_flight.push_back((ticket, None));
        self.send_responses(stream)
    }

    pub(super) fn respond_to_clients(
        &mut self,
        run: Run,
        tickets: &[TicketId],
        outcome: &Outcome,
    ) -> SimResult {
        for mut stream in self.take_streams(run.node) {
            for (_, known) in stream
                .in_flight
                .iter_mut()
                .filter(|(ticket, _)| tickets.contains(ticket))
            {
                *known = Some(outcome.clone());
            }
            self.send_responses(stream)?;
        }
        Ok(())
    }

    /// Sends the responses that a save has made due.
    pub(super) fn respond_after_save(&mut self, run: Run) -> SimResult {
        let streams = self.take_streams(run.node);
        streams
            .into_iter()
            .try_for_each(|stream| self.send_responses(stream))
    }

    /// Ends the streams to a node without further responses.
    pub(super) fn break_streams(&mut self, node: usize) {
        for mut stream in self.take_streams(node) {
            drop(stream.responses);
            let end = stream.answers.next().now_or_never().and_then(Result::err);
            self.report_end(stream.run, end, &stream.in_flight);
        }
    }

    fn take_streams(&mut self, node: usize) -> Vec<Stream> {
        let streams = &mut self.protocol.clients.streams;
        streams.extract_if(.., |stream| stream.run.node == node).collect()
    }

    /// Passes the due responses to the SDK. The stream stays open unless one of them is a refusal.
    fn send_responses(&mut self, mut stream: Stream) -> SimResult {
        while let Some(framed) = stream.next_response(&self.invariants.acknowledged) {
            stream
                .responses
                .try_send(framed.slice(PREFIX_BYTES..))
                .map_err(violation)?;
            let response = stream.answers.next().now_or_never();
            if let Err(error) = response.ok_or("the SDK does not read a response")? {
                self.report_end(stream.run, Some(error), &stream.in_flight);
                return Ok(());
            }
            let acknowledged = stream.in_flight.pop_front();
            if let Some((ticket, _)) = acknowledged.filter(|_| stream.level == Acknowledge::Committed) {
                self.check_committed(stream.run, ticket)?;
            }
        }
        self.protocol.clients.streams.push(stream);
        Ok(())
    }

    /// The level `committed` promises a block that is durable on the responding node.
    fn check_committed(&self, run: Run, ticket: TicketId) -> SimResult {
        let number = self.invariants.acknowledged.reported_committed(run, ticket)?;
        if self.nodes[run.node].state.synced.0 <= number.0 {
            return Err(format!(
                "acknowledged: node {}, ticket {}: reported as committed before block {number} is durable",
                run.node, ticket.0
            ));
        }
        Ok(())
    }

    /// Records the SDK's verdicts on the submissions that were in flight when their stream ended.
    fn report_end(
        &mut self,
        run: Run,
        end: Option<BroadcastError>,
        in_flight: &VecDeque<(TicketId, Option<Outcome>)>,
    ) {
        let Verdicts { first, rest } = Verdicts::from_stream_end(end);
        let verdicts = std::iter::once(&first).chain(std::iter::repeat(&rest));
        for ((ticket, _), verdict) in in_flight.iter().zip(verdicts) {
            self.log(run.node, || {
                format!("the SDK reports ticket {}: {verdict:?}", ticket.0)
            });
            if matches!(verdict, SendOutcome::NotTaken(_) | SendOutcome::Refused { .. }) {
                self.invariants.acknowledged.reported_not_ordered(run, *ticket);
            }
        }
    }
}

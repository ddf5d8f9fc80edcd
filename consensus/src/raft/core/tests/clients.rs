//! Helpers that submit envelopes and inspect the results.

use protos::block::{self, header_hash};
use protos::wire::etcdraft::{BlockMetadata, Consenter};
use protos::{ConfigSeq, ConsenterId};

use super::configs::config_envelope;
use super::world::*;
use crate::chain::{Submission, SubmissionKind};
use crate::testing::{self, normal};

impl World {
    /// Reports that the submit stream from one node to another was reopened.
    pub(super) fn open_stream(&mut self, from: u64, to: u64, supports_marks: bool) {
        let to = ConsenterId(to);
        self.step(from, Event::SubmitStreamOpened { to, supports_marks });
    }

    /// Delivers a forwarded envelope, optionally marked as by 0.8.0, with a term, a number and the sender's claimed id.
    pub(super) fn forward(&mut self, (from, to): (u64, u64), name: &str, mark: Option<(u64, u64, u64)>) {
        let message = ClusterMessage::Submit {
            envelope: testing::envelope(name, 50),
            config_seq: ConfigSeq(0),
            mark: mark.map(|(term, number, sender)| ForwardMark {
                term,
                key: ForwardKey {
                    incarnation: 99,
                    number,
                },
                copy: None,
                sender: Some(ConsenterId(sender)),
                is_saved: false,
            }),
        };
        let from = ConsenterId(from);
        self.step(to, Event::Received { from, message });
    }

    /// Submits a named envelope and returns its ticket.
    pub(super) fn submit(&mut self, id: u64, name: &str) -> u64 {
        let sequence = self.nodes[&id].config.sequence.0;
        self.submit_as(id, normal(name, 100, sequence))
    }

    pub(super) fn submit_as(&mut self, id: u64, mut submission: Submission) -> u64 {
        let node = self.nodes.get_mut(&id).unwrap();
        node.tickets += 1;
        let ticket = node.tickets;
        submission.needs_save |= self.needs_save;
        self.step(
            id,
            Event::Submitted {
                ticket: TicketId(ticket),
                submission,
            },
        );
        ticket
    }

    /// Submits an envelope of the given size and waits for it to be ordered.
    pub(super) fn order_large(&mut self, id: u64, name: &str, bytes: usize) {
        let sequence = self.nodes[&id].config.sequence.0;
        self.submit_as(id, normal(name, bytes, sequence));
        self.tick(1);
    }

    /// Submits a config with these consenters.
    pub(super) fn reconfigure(&mut self, id: u64, consenters: Vec<Consenter>, name: &str) -> u64 {
        let config_seq = self.nodes[&id].config.sequence;
        let submission = Submission {
            envelope: config_envelope(consenters, true, name),
            kind: SubmissionKind::Config,
            config_seq,
            needs_save: false,
        };
        self.submit_as(id, submission)
    }

    /// Stops a node, runs `orderer ledger allow-vote` and starts the node. Returns whether the command changed the log.
    pub(super) fn allow_vote(&mut self, id: u64) -> bool {
        self.crash(id);
        let node = self.nodes.get_mut(&id).unwrap();
        let write = crate::raft::ledger_only::allow_vote(&node.log, ConsenterId(id), &tip(&node.ledger));
        let has_changed = write.map(|write| node.log.apply(&write)).is_some();
        self.start(id).unwrap();
        self.run();
        has_changed
    }

    pub(super) fn ticket_outcome(&self, id: u64, ticket: u64) -> Option<Outcome> {
        self.nodes[&id].outcomes.get(&ticket).cloned()
    }

    /// Returns the envelope names in each block of a ledger. Config blocks appear as `config`.
    pub(super) fn names(&self, id: u64) -> Vec<Vec<String>> {
        let blocks = self.nodes[&id].ledger.iter().skip(1);
        let names = blocks.map(|(block, _)| {
            if block::is_config_block(block) {
                return vec!["config".to_owned()];
            }
            block
                .data
                .as_ref()
                .unwrap()
                .data
                .iter()
                .map(testing::name)
                .collect()
        });
        names.collect()
    }

    /// Metadata of the newest block.
    pub(super) fn metadata(&self, id: u64) -> BlockMetadata {
        self.nodes[&id].ledger.last().unwrap().1.clone()
    }

    /// Asserts that every ledger is a hash-linked prefix of the longest.
    pub(super) fn assert_no_fork(&self) {
        let longest = self.nodes.values().max_by_key(|node| node.ledger.len()).unwrap();
        for node in self.nodes.values() {
            assert_eq!(node.ledger, longest.ledger[..node.ledger.len()]);
        }
        for pair in longest.ledger.windows(2) {
            let [before, after] = pair else { continue };
            let hash = header_hash(before.0.header.as_ref().unwrap());
            assert_eq!(after.0.header.as_ref().unwrap().previous_hash[..], hash);
        }
    }
}

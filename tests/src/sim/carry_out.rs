//! Steps of the cores, and carrying out what they want: what the driver of a real node does.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use configtx::Severity;
use configtx::consensus_metadata::RaftMetadata;
use consensus::raft::core::{Action, Event, Notice};
use consensus::{ClusterMessage, Ended, MessageKind};
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::etcdraft::Consenter;
use protos::wire::raftpb::{self, MessageType};

use super::material::Material;
use super::network::Fate;
use super::node::{BlockWrite, Member};
use super::seed::Micros;
use super::show;
use super::timeline::{Happening, Parcel, Run};
use super::world::{Holds, World};

impl World {
    /// Lets a core step, and carries out what it wants.
    pub(super) fn step(&mut self, run: Run, event: Event) -> Holds {
        self.say(run.node, || format!("<- {}", show::event(&event)));
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let Some(member) = process.member.as_mut() else {
            return Ok(());
        };
        let mut actions = Vec::new();
        member.core.step(event, &process.checks, &mut actions);
        let status = member.core.status();
        self.trace.events += 1;
        self.trace.note((
            self.now.0,
            run,
            status.term,
            status.leader.map(|id| id.0),
            actions.len(),
        ));
        // A lone member leads before its term is durable. A crash may forget that term, of which nobody has heard.
        let is_alone = status.members.len() == 1;
        if let Some(leader) = status.leader.filter(|_| !is_alone) {
            self.one_leader.seen(run.node, status.term, leader)?;
        }
        self.carry_out_all(run, actions)
    }

    /// Carries out actions in order, unless the node crashes in between.
    pub(super) fn carry_out_all(&mut self, run: Run, actions: Vec<Action>) -> Holds {
        // What is told of envelopes at the end of a chain comes before the end.
        let ends = |action: &Action| match action {
            Action::End(ended) => *ended != Ended::Halted,
            Action::Notice(notice) => matches!(notice, Notice::TypeChanged { .. }),
            _ => false,
        };
        let is_losing = |action: &Action| match action {
            Action::Persist { write, .. } => write.identity.as_ref().is_some_and(|own| own.lost.is_some()),
            _ => false,
        };
        if actions.iter().any(|action| ends(action) || is_losing(action)) {
            self.told.run_ended(run);
        }
        let crashes_at = self.crash_within(actions.len());
        for (place, action) in actions.into_iter().enumerate() {
            if crashes_at == Some(place) {
                self.say(run.node, || format!("crashes before action {place} of a step"));
                return self.crash(run.node);
            }
            self.say(run.node, || format!("-> {}", show::action(&action)));
            self.carry_out(run, action)?;
            if self.member(run).is_none() {
                break;
            }
        }
        Ok(())
    }

    fn crash_within(&mut self, actions: usize) -> Option<usize> {
        let crashes = self.is_faulty && self.chance.draw() % 100_000 < self.options.crash_in_step;
        (crashes && actions > 0).then(|| self.chance.index(actions))
    }

    fn carry_out(&mut self, run: Run, action: Action) -> Holds {
        match action {
            Action::Persist { number, write } => self.persist(run, number, write),
            Action::Send { to, kind, message } => self.send(run, to, kind, &message),
            Action::SetPeers(peers) => {
                self.set_peers(run, peers);
                Ok(())
            }
            Action::WriteBlock { block, metadata, .. } => self.write_block(
                run,
                BlockWrite {
                    block,
                    metadata,
                    is_config: false,
                },
            ),
            Action::WriteConfigBlock { block, metadata, .. } => self.write_block(
                run,
                BlockWrite {
                    block,
                    metadata,
                    is_config: true,
                },
            ),
            Action::CatchUp { through } => {
                self.with_member(run, |member| member.catch_up = Some(through));
                self.after(Micros::millis(1), Happening::Pull(run));
                Ok(())
            }
            Action::CheckIfNew => {
                self.with_member(run, |member| member.asks_whether_new = true);
                self.after(Micros::millis(5), Happening::AsksWhetherNew(run));
                Ok(())
            }
            Action::CheckIfRemoved { first, members } => {
                let former = owners(&members)?;
                self.with_member(run, |member| member.asks_what_became = Some(former));
                self.after(Micros::millis(5), Happening::AsksWhatBecame(run, first));
                Ok(())
            }
            Action::FetchNewestConfig => {
                self.after(Micros::millis(5), Happening::AsksForNewestConfig(run));
                Ok(())
            }
            Action::FetchCandidateHeight { candidate, member } => {
                let node = Material::get()
                    .owner(&member.server_tls_cert)
                    .ok_or("an unknown candidate")?;
                self.after(Micros::millis(5), Happening::AsksCandidate(run, candidate, node));
                Ok(())
            }
            Action::ArmBatchTimer { token, after } => {
                self.with_member(run, |member| member.timer = Some(token));
                self.after(after.into(), Happening::BatchTimer(run, token));
                Ok(())
            }
            Action::DisarmBatchTimer => {
                self.with_member(run, |member| member.timer = None);
                Ok(())
            }
            Action::Resolve { tickets, outcome } => {
                let mut tickets = tickets.into_iter();
                tickets.try_for_each(|ticket| self.told.resolved(run, ticket, &outcome))
            }
            // The invariant `no_fork` detects forks.
            Action::FindFork { .. } | Action::Notice(_) => Ok(()),
            Action::Errored(error) => Err(format!("node {} is broken: {error}", run.node)),
            Action::Broken { reason } => Err(format!("node {} is broken: {reason}", run.node)),
            Action::End(ended) => self.ends(run, &ended),
        }
    }

    pub(super) fn with_member(&mut self, run: Run, change: impl FnOnce(&mut Member)) {
        if let Some(member) = self.member(run) {
            change(member);
        }
    }

    fn send(&mut self, run: Run, to: ConsenterId, kind: MessageKind, message: &ClusterMessage) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let (id, members) = (member.id, member.core.status().members.len());
        let peer = member.peers.iter().find(|peer| peer.id == to);
        let receiver = peer.and_then(|peer| Material::get().owner(&peer.server_tls_cert));
        let mut is_vote = false;
        if let ClusterMessage::Consensus { payload, .. } = message {
            let mut hasher = DefaultHasher::new();
            payload.hash(&mut hasher);
            self.trace.note(hasher.finish());
            is_vote = self.votes.sent(run.node, id, members, payload)?;
        }
        let Some(receiver) = receiver else {
            return Ok(());
        };
        if self.nodes[run.node].is_older {
            self.send_to(run, receiver, kind, &as_before(message)?);
        } else {
            self.send_to(run, receiver, kind, message);
        }
        if is_vote && self.is_faulty && self.chance.happens(self.options.crash_after_vote) {
            return self.crash(run.node);
        }
        Ok(())
    }

    fn send_to(&mut self, run: Run, to: usize, kind: MessageKind, message: &ClusterMessage) {
        let stream = self.network.stream(run.node, to);
        match self
            .network
            .send((run.node, to), kind, self.now, &mut self.chance)
        {
            Fate::Arrives(times) => {
                for (copy, time) in times.into_iter().enumerate() {
                    let message = message.clone();
                    let doubled_for = (copy > 0).then_some(self.nodes[to].runs);
                    self.timeline.at(
                        time,
                        Happening::Arrives(Box::new(Parcel {
                            stream,
                            kind,
                            message,
                            doubled_for,
                        })),
                    );
                }
            }
            Fate::Lost => {}
            Fate::Broken => self.break_stream(run.node, to),
            Fate::NotConnected => {
                if self.chance.happens(300) {
                    self.after(Micros(100), Happening::Unreachable { run, to });
                }
            }
        }
    }
}

/// What the program before this one says beside messages of raft.
#[derive(Clone, PartialEq, prost::Message)]
struct MetadataBefore {
    #[prost(uint64, repeated, tag = "1")]
    active_nodes: Vec<u64>,
}

/// A message as the program before this one sends it: only leaders say who is active, and no more than that.
fn as_before(message: &ClusterMessage) -> Result<ClusterMessage, String> {
    let ClusterMessage::Consensus { payload, metadata } = message else {
        return Ok(message.clone());
    };
    let raft = raftpb::Message::decode(payload.clone()).map_err(|error| error.to_string())?;
    let is_of_leader = matches!(
        raft.r#type(),
        MessageType::App | MessageType::Heartbeat | MessageType::Snap
    );
    let metadata = MetadataBefore::decode(metadata.clone()).map_err(|error| error.to_string())?;
    let metadata = is_of_leader.then(|| metadata.encode_to_vec());
    Ok(ClusterMessage::Consensus {
        payload: payload.clone(),
        metadata: metadata.unwrap_or_default().into(),
    })
}

/// The nodes that consensus metadata lists.
pub(super) fn owners(metadata: &Bytes) -> Result<Vec<usize>, String> {
    let read = RaftMetadata::read(metadata, Severity::Commit).map_err(|error| error.to_string())?;
    let owner = |one: &Consenter| Material::get().owner(&one.server_tls_cert);
    Ok(read.consenters.iter().filter_map(owner).collect())
}

//! The service `ordain.agent.v1.Votes`: resolutions, voters and listeners.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use hoist_futures::hoist_futures;
use services::account::ChannelTag;
use services::listeners::{EventError, ListenerInfo, ListenerState, ResolutionInfo, Stage};
use services::member::Member;
use services::modules::resolution::release::{self, HandOver};
use services::modules::{RulesVersion, resolution, setup};
use services::store::StoreError;
use services::wire::resolution::resolution_message::Kind;
use services::wire::resolution::{ResolutionMessage, SignVoters, VoterRecord};
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::contracts::millis;
use crate::api::v1;
use crate::api::v1::votes_server::Votes;
use crate::lookup;
use crate::refusal::{accept, failed};

/// Maximum number of resolutions per response, which keeps it well below the 4 MiB that clients accept.
const LISTED_MAX: usize = 1000;

type RpcResult<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
}

impl Service {
    fn member(&self, channel: &str) -> Result<&Member, Status> {
        Ok(&self.channels.get(channel)?.member)
    }
}

#[tonic::async_trait]
#[hoist_futures]
impl Votes for Service {
    async fn list_resolutions(
        &self,
        request: Request<v1::ChannelRequest>,
    ) -> RpcResult<v1::ListResolutionsResponse> {
        let member = self.member(&request.get_ref().channel)?;
        let mut found = member.listeners().find("", LISTED_MAX + 1).map_err(failed)?;
        let are_more = found.len() > LISTED_MAX;
        found.truncate(LISTED_MAX);
        let resolutions = found.into_iter().map(|info| v1::Resolution {
            body: Bytes::new(),
            ..to_api(info, member.organisation())
        });
        Ok(Response::new(v1::ListResolutionsResponse {
            resolutions: resolutions.collect(),
            are_more,
        }))
    }

    async fn get_resolution(&self, request: Request<v1::ResolutionRequest>) -> RpcResult<v1::Resolution> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?;
        let info = find(member, &request.id)?;
        Ok(Response::new(to_api(info, member.organisation())))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> RpcResult<v1::Resolution> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?;
        check_seat(member)?;
        let (kind, body) = match request.id.as_str() {
            "" => (request.r#type, request.body),
            id => type_and_body(find(member, id)?)?,
        };
        let voted = member.listeners().vote(&kind, &body).await;
        voted.map_err(refused)?;
        let id = hex::encode(resolution::id_of(&kind, &body));
        Ok(Response::new(to_api(find(member, &id)?, member.organisation())))
    }

    async fn take_back_vote(&self, request: Request<v1::ResolutionRequest>) -> RpcResult<v1::Done> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?;
        let info = find(member, &request.id)?;
        let (id, is_wanted) = (hex::encode(&info.id), info.is_wanted);
        let (kind, body) = type_and_body(info)?;
        if !is_wanted {
            let text = format!("this agent is not voting for resolution {id}");
            return Err(Status::failed_precondition(text));
        }
        let taken = member.listeners().take_back(&kind, &body).await;
        taken.map_err(refused)?;
        Ok(Response::new(v1::Done {}))
    }

    async fn list_voters(&self, request: Request<v1::ChannelRequest>) -> RpcResult<v1::ListVotersResponse> {
        let member = self.member(&request.get_ref().channel)?;
        let voters = voters(member).map_err(failed)?.into_iter();
        let voters = voters.map(|(organisation, voter)| v1::Voter {
            organisation,
            power: voter.power,
            release_key: voter.release_key,
            is_in_config: !voter.is_away,
            changes: voter.changes,
        });
        Ok(Response::new(v1::ListVotersResponse {
            voters: voters.collect(),
        }))
    }

    async fn get_value(&self, request: Request<v1::GetValueRequest>) -> RpcResult<v1::GetValueResponse> {
        let request = request.into_inner();
        let replica = self.member(&request.channel)?.replica();
        let record = replica.read(|state| resolution::kv(state, &request.key));
        let record = record.map_err(failed)?;
        Ok(Response::new(v1::GetValueResponse {
            value: record.value,
            changes: record.changes,
        }))
    }

    async fn get_escrow(&self, request: Request<v1::GetEscrowRequest>) -> RpcResult<v1::Escrow> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?;
        escrow(member, &request.asset).map(Response::new)
    }

    async fn bring_signature(&self, request: Request<v1::BringSignatureRequest>) -> RpcResult<v1::Done> {
        let request = request.into_inner();
        let member = self.member(&request.channel)?;
        let name = format!(
            "brought/{}/{}/{}",
            request.asset,
            request.list,
            hex::encode(&request.signature)
        );
        let message = ResolutionMessage {
            kind: Some(Kind::SignVoters(SignVoters {
                asset: request.asset,
                number: request.list,
                signature: request.signature,
            })),
        };
        let submitter = member.submitter();
        let code = submitter
            .submit(name.as_bytes(), resolution::NAME, &message)
            .await;
        accept(code.map_err(failed)?)?;
        Ok(Response::new(v1::Done {}))
    }

    async fn list_listeners(
        &self,
        request: Request<v1::ChannelRequest>,
    ) -> RpcResult<v1::ListListenersResponse> {
        let listeners = self.member(&request.get_ref().channel)?.listeners();
        Ok(Response::new(v1::ListListenersResponse {
            listeners: listeners.states().into_iter().map(listener).collect(),
            waiting_events: listeners.waiting() as u64,
        }))
    }
}

/// Returns the contract of an asset or, if no asset is given, the tag for a new contract.
fn escrow(member: &Member, asset: &str) -> Result<v1::Escrow, Status> {
    let replica = member.replica();
    let next = replica.position().borrow().height;
    let tag = |channel: &ChannelTag| Bytes::copy_from_slice(&channel.0);
    if asset.is_empty() {
        let setup = replica.read(|state| setup::for_block(state, next));
        let setup = setup.map_err(failed)?;
        let has_tags = setup.sequence == 0 || RulesVersion::of(&setup) > RulesVersion::V1;
        let none = ChannelTag([0; 32]);
        return Ok(v1::Escrow {
            channel_tag: tag(if has_tags { replica.channel() } else { &none }),
            ..v1::Escrow::default()
        });
    }
    let found = replica.read(|state| {
        let setup = setup::for_block(state, next);
        let contract = release::contract_of(state, &setup, replica.channel(), asset)?;
        Some((contract, release::hand_overs(state, &contract, asset)))
    });
    let (contract, lists) = found.map_err(failed)?.ok_or_else(|| {
        let text = format!("the channel has no asset {asset} that is held by a contract on another chain");
        Status::not_found(text)
    })?;
    let list = |list: HandOver| v1::VoterList {
        number: list.number,
        digest: Bytes::copy_from_slice(&list.digest),
        signed: list.signed,
        missing: list.missing,
    };
    Ok(v1::Escrow {
        channel_tag: contract.channel.as_ref().map_or_default(tag),
        chain_id: contract.chain_id,
        contract: Bytes::copy_from_slice(&contract.address),
        lists: lists.into_iter().map(list).collect(),
    })
}

/// Returns current and former voters, with their current power.
fn voters(member: &Member) -> Result<Vec<(String, VoterRecord)>, StoreError> {
    let position = member.replica().position().borrow().clone();
    let config = position.config;
    member.replica().read(|state| {
        let setup = setup::for_block(state, position.height);
        let listed = resolution::voters_named(&setup);
        let names: BTreeSet<String> = resolution::voters(state).into_keys().chain(listed).collect();
        let voter = |name: String| {
            let voter = resolution::standing(state, &setup, &config, &name);
            (name, voter)
        };
        names.into_iter().map(voter).collect()
    })
}

/// Rejects the vote of an organisation that is not a voter, because it would stay pending forever.
fn check_seat(member: &Member) -> Result<(), Status> {
    let own = member.organisation();
    let voters = voters(member).map_err(failed)?;
    if voters.iter().any(|(name, voter)| name == own && voter.has_vote()) {
        return Ok(());
    }
    let text =
        format!("{own} is not a voter on this channel; ordain-agent resolutions voters lists the voters");
    Err(Status::failed_precondition(text))
}

/// Returns the resolution with this id or id prefix.
fn find(member: &Member, id: &str) -> Result<ResolutionInfo, Status> {
    if id.is_empty() {
        return Err(Status::invalid_argument("the id field is missing"));
    }
    let found = member.listeners().find(id, 2).map_err(failed)?;
    let code = if found.is_empty() {
        tonic::Code::NotFound
    } else {
        tonic::Code::InvalidArgument
    };
    lookup::find(found, id, &[]).map_err(|failure| Status::new(code, format!("{failure:#}")))
}

impl lookup::Target for ResolutionInfo {
    const KIND: &str = "resolution";
    const LIST: &str = "resolutions list";

    fn id(&self) -> String {
        hex::encode(&self.id)
    }
}

/// Returns the type and body of a resolution. Fails if it was already executed or its body is unknown.
fn type_and_body(info: ResolutionInfo) -> Result<(String, Bytes), Status> {
    let id = hex::encode(&info.id);
    let text = match info.stage {
        Stage::Done { block } => format!("the resolution {id} was executed in block {block}"),
        _ if info.kind.is_empty() => {
            format!(
                "the resolution {id} is not open, and this agent does not have its body; specify the type \
                 and body to vote for it"
            )
        }
        _ => return Ok((info.kind, info.body)),
    };
    Err(Status::failed_precondition(text))
}

fn refused(error: EventError) -> Status {
    match error {
        EventError::UnknownType(_) | EventError::TooLarge(..) | EventError::BadBody(_) => {
            Status::invalid_argument(error.to_string())
        }
        EventError::Cancelled | EventError::Store(_) => failed(error),
    }
}

/// Converts a resolution to its API form. `own` is this agent's organisation.
fn to_api(info: ResolutionInfo, own: &str) -> v1::Resolution {
    let resolution = v1::Resolution {
        id: hex::encode(&info.id),
        r#type: info.kind,
        body: info.body,
        is_wanted: info.is_wanted,
        attempt: info.attempt,
        ..v1::Resolution::default()
    };
    let power = |power: u128| u64::try_from(power).unwrap_or(u64::MAX);
    match info.stage {
        Stage::New => resolution,
        Stage::Open(open) => v1::Resolution {
            stage: v1::resolution::Stage::Open.into(),
            proposer: open.resolution.proposer,
            has_voted: open.votes.iter().any(|name| name == own),
            votes: open.votes,
            missing: open.missing,
            power: power(open.power),
            needed: open.needed.map_or(0, power),
            left_ms: millis(open.left),
            ..resolution
        },
        Stage::Over { failure, next } => v1::Resolution {
            stage: v1::resolution::Stage::Over.into(),
            left_ms: millis(next),
            failure,
            ..resolution
        },
        Stage::Done { block } => v1::Resolution {
            stage: v1::resolution::Stage::Done.into(),
            block,
            ..resolution
        },
    }
}

fn listener(info: ListenerInfo) -> v1::Listener {
    use v1::listener::State;
    let (state, failure, failures) = match info.state {
        ListenerState::Waiting => (State::Waiting, String::new(), 0),
        ListenerState::Running => (State::Running, String::new(), 0),
        ListenerState::Finished => (State::Finished, String::new(), 0),
        ListenerState::Failed { reason, times } => (State::Failed, reason, times),
    };
    v1::Listener {
        name: info.name,
        state: state.into(),
        failure,
        failures,
        is_following: info.behind.is_some(),
        behind_ms: info.behind.map_or(0, millis),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn info(kind: &str, stage: Stage) -> ResolutionInfo {
        ResolutionInfo {
            id: vec![0xab; 32].into(),
            kind: kind.to_owned(),
            body: Bytes::from_static(b"17 arrived"),
            is_wanted: true,
            attempt: 2,
            stage,
        }
    }

    #[test]
    fn failed_resolution_shows_reason_and_retry_time() {
        let over = Stage::Over {
            failure: "no such parcel".to_owned(),
            next: Duration::from_secs(9),
        };
        let resolution = to_api(info("delivery", over.clone()), "north");
        assert_eq!(resolution.id, "ab".repeat(32));
        assert_eq!(resolution.stage(), v1::resolution::Stage::Over);
        assert_eq!(
            (&resolution.failure[..], resolution.left_ms),
            ("no such parcel", 9000)
        );
        assert_eq!(type_and_body(info("delivery", over)).unwrap().0, "delivery");
    }

    #[test]
    fn vote_for_executed_or_unknown_resolution_is_rejected() {
        let done = type_and_body(info("delivery", Stage::Done { block: 7 })).unwrap_err();
        assert!(done.message().contains("in block 7"), "{done}");
        let over = Stage::Over {
            failure: String::new(),
            next: Duration::ZERO,
        };
        let unknown = type_and_body(info("", over)).unwrap_err();
        assert!(
            unknown.message().contains("specify the type and body"),
            "{unknown}"
        );
    }
}

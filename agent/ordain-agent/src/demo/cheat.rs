//! The customer closes the payment channel with an outdated state in which it still held most of the funds.

use std::path::Path;

use bytes::Bytes;
use cli::Failure;
use prost::Message as _;
use sdk::broadcast::{BroadcastOptions, submit_all};
use sdk::connection::connect_first;
use sdk::connection_file::ConnectionFile;
use services::ChannelTag;
use services::fold::sign;
use services::member::Member;
use services::modules::RulesVersion;
use services::modules::settlement::states::CLOSE;
use services::modules::settlement::{self, payment_channel};
use services::wire::settlement::adjudicator_event::Kind;
use services::wire::settlement::settlement_message;
use services::wire::settlement::{
    AdjudicatorEvent, Close, Closer, Part, Register, SettlementMessage, Signed,
};
use tokio::time::timeout;

use super::{DemoNetwork, MEMBERS, TIMEOUT};

/// Number of events read per batch.
const EVENTS_MAX: usize = 1000;

/// Returns whether a guard responded with the latest state. Only the bank's agent can respond, because the shop's and
/// the customer's agents are offline. If it were online, the customer's agent would also defend the latest state.
pub(super) async fn cheat(
    network: &DemoNetwork,
    bank: &Member,
    id: &Bytes,
    old: Option<Signed>,
) -> Result<bool, Failure> {
    let next_event = bank.replica().position().borrow().next_event;
    let body = Close { id: id.clone() }.encode_to_vec();
    let register = Register {
        id: id.clone(),
        closer: Some(Closer {
            part: Part::Leader.into(),
            signature: DemoNetwork::key(MEMBERS[1]).sign(CLOSE, bank.replica().channel(), &body),
        }),
        ledger: old,
        subs: Vec::new(),
    };
    let message = SettlementMessage {
        kind: Some(settlement_message::Kind::Register(register)),
    };
    let connection = &network.files(MEMBERS[1]).connection;
    send(connection, bank.replica().channel(), settlement::NAME, &message).await?;
    network
        .print("the customer cheats: it bypasses its agent and closes the payment channel with an old state");
    let versions = timeout(TIMEOUT, until_paid(bank, id, next_event)).await;
    let versions =
        versions.map_err(|_| Failure::new("timed out waiting for the payment channel's payout"))?;
    let [(shown, first), (refuted, response), ..] = versions[..] else {
        network.print("no guard responded, so the old state was not challenged");
        return Ok(false);
    };
    let text = format!(
        "the bank's agent acts as the shop's guard: state {refuted} refutes state {shown}, {} later",
        match response - first {
            1 => "one block".to_owned(),
            blocks => format!("{blocks} blocks"),
        }
    );
    network.print(&text);
    network.print("the dispute window ends, and the latest state is paid out");
    Ok(refuted > shown)
}

/// Submits a message without an agent.
pub(super) async fn send(
    connection: &Path,
    channel: &ChannelTag,
    module: &str,
    message: &impl prost::Message,
) -> Result<(), Failure> {
    let file = ConnectionFile::read(connection)?;
    let data = message.encode_to_vec().into();
    let envelope = sign(&file.signer()?, channel, RulesVersion::NEWEST, module, data);
    let targets = file.targets()?;
    let (_, connection) = connect_first(&targets)
        .await
        .map_err(|_| Failure::new("cannot connect to the node"))?;
    let sent = submit_all(&connection, BroadcastOptions::default(), [envelope.bytes]).await;
    sent.map(drop).map_err(Failure::new)
}

/// Collects the registered versions and their blocks until the payment channel is paid out.
async fn until_paid(member: &Member, id: &Bytes, mut next: u64) -> Vec<(u64, u64)> {
    let mut versions = Vec::new();
    let mut position = member.replica().position();
    loop {
        position.mark_unchanged();
        for (number, event) in member.replica().events(next, EVENTS_MAX).unwrap_or_default() {
            next = number + 1;
            let Ok(decoded) = AdjudicatorEvent::decode(event.data) else {
                continue;
            };
            if event.module == settlement::NAME
                && decoded.id == *id
                && matches!(decoded.kind, Some(Kind::Registered(_)))
            {
                versions.push((decoded.version, event.block));
            }
        }
        let exists = member
            .replica()
            .read(|state| payment_channel(state, id).is_some());
        if !exists.unwrap_or(true) || position.changed().await.is_err() {
            return versions;
        }
    }
}

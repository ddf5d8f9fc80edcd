//! Compares the nodes in a member file with the consenters of a channel.
//!
//! A file has no date. A difference that would reverse an earlier change of the channel therefore counts only if the
//! command line names the node.

use std::sync::Arc;

use client::consenters::check_host;
use client::genesis::Member;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries, has_same_key};
use identity::Msp;
use protos::wire::common::Consenter;
use sdk::connection::Address;

use super::{Context, Source};
use crate::Failure;
use crate::config::plan::nodes::{as_entry, endpoints, may_own};
use crate::connect::{includes, is_same_address};
use crate::consenters::{is_at_same_address, is_same_consenter, is_same_node};
use crate::shares::owners;

/// The nodes of the file have the form of BFT entries, also for a Raft channel.
#[derive(Default)]
pub(crate) struct Difference {
    pub(crate) staying: Vec<Consenter>,
    /// Each consenter with its node in the file.
    pub(crate) moving: Vec<(Consenter, Consenter)>,
    pub(crate) arriving: Vec<Consenter>,
    pub(crate) leaving: Vec<Consenter>,
    pub(crate) warnings: Vec<String>,
}

pub(crate) fn compare(
    config: &Bundle,
    member: &Member,
    context: &Context<'_>,
) -> Result<Difference, Failure> {
    if context.source != Source::Listeners {
        check_ca(config, member)?;
    }
    let msp_id = &member.msp_id;
    let (mut own, foreign): (Vec<_>, Vec<_>) = entries(config)
        .into_iter()
        .partition(|entry| may_own(config, entry, msp_id));
    let mut difference = Difference::default();
    for node in member.nodes.iter().map(|node| as_entry(node, msp_id)) {
        let is_taken = |other: &&Consenter| is_same_node(other, &node) || is_at_same_address(other, &node);
        if let Some(other) = foreign.iter().find(is_taken) {
            return Err(Failure::new(format!(
                "node {} has the address or the key of consenter {}, which belongs to another member",
                address(&node),
                address(other)
            )));
        }
        let index = own.iter().position(|entry| is_same_node(entry, &node));
        if !is_removed(config, index.map(|index| &own[index]), &node, context) {
            difference.add_node(config, node, index.map(|index| own.remove(index)), context)?;
        }
    }
    check_arrivals(config, member, &difference.arriving, context)?;
    // Move silent nodes first, because the quorum may need the others until these nodes vote again.
    difference
        .moving
        .sort_by_key(|(entry, _)| !context.silent.contains(entry));
    for entry in own {
        if is_leaving(config, &entry, member, context)? {
            difference.leaving.push(entry);
        }
    }
    if !context.history.is_empty() && !is_complete(context.history) {
        let moved = difference.moving.iter().map(|(_, node)| node);
        for node in moved
            .chain(&difference.arriving)
            .filter(|node| !names(context.added, node))
        {
            difference.warnings.push(format!(
                "{} may have been removed or moved earlier, because the oldest configs were not read; check that \
                 the member file is current",
                address(node)
            ));
        }
    }
    Ok(difference)
}

impl Difference {
    /// `entry` is the consenter that has the node's key.
    fn add_node(
        &mut self,
        config: &Bundle,
        node: Consenter,
        entry: Option<Consenter>,
        context: &Context<'_>,
    ) -> Result<(), Failure> {
        let at = address(&node);
        // A node may have moved since it left this channel.
        let mut earlier = context.history.iter().flat_map(|config| entries(config));
        let has_left = entry.is_none() && earlier.any(|old| is_same_node(&old, &node));
        let is_reversal = !names(context.added, &node)
            && (has_left || context.former.iter().any(|old| is_same_consenter(old, &node)));
        match entry {
            Some(entry) if is_at_same_address(&entry, &node) => self.staying.push(entry),
            Some(entry) if !is_reversal && !is_requested(config, &entry, &node, context)? => {
                let cause = format!("consenter {} is listed as {at}, but no move was requested", address(&entry));
                let advice = format!("if the other nodes are to reach it there, run ordain config update-member --add {at}");
                if context.source == Source::MemberFile {
                    return Err(Failure::new(cause).hint(advice));
                }
                self.warnings.push(format!("{cause}, so it stays; {advice}"));
            }
            Some(entry) if is_reversal => {
                return Err(Failure::new(format!(
                    "the file would move consenter {} back to its former address {at}",
                    address(&entry)
                ))
                .hint(format!("{}. To move the node back, pass --add {at}", context.source.advice())));
            }
            Some(entry) => self.moving.push((entry, node)),
            None if is_reversal => self.warnings.push(format!(
                "{at} was removed earlier, so it is not added; pass --add {at} to add it again, or --remove {at} to \
                 retire it"
            )),
            None => self.arriving.push(node),
        }
        Ok(())
    }
}

/// `--remove` can name the consenter of a node that the connection file lists at a forwarded port. For a node that moves,
/// it retires only the old address.
fn is_removed(config: &Bundle, entry: Option<&Consenter>, node: &Consenter, context: &Context<'_>) -> bool {
    let is_named =
        |entry: &Consenter| names(context.removed, entry) && is_other_route(config, entry, node, context);
    names(context.removed, node) || (context.source != Source::MemberFile && entry.is_some_and(is_named))
}

/// Whether `node` is the consenter `entry` at another address, although no move was requested.
fn is_other_route(config: &Bundle, entry: &Consenter, node: &Consenter, context: &Context<'_>) -> bool {
    !is_at_same_address(entry, node)
        && is_same_node(entry, node)
        && matches!(is_requested(config, entry, node, context), Ok(false))
}

/// If one address in the file is only the operator's way to a node, the address of a new consenter may be too.
fn check_arrivals(
    config: &Bundle,
    member: &Member,
    arriving: &[Consenter],
    context: &Context<'_>,
) -> Result<(), Failure> {
    let Some(new) = arriving
        .iter()
        .find(|node| !names(context.added, node))
        .map(address)
    else {
        return Ok(());
    };
    let known = [&entries(config)[..], context.elsewhere].concat();
    for node in member.nodes.iter().map(|node| as_entry(node, &member.msp_id)) {
        if let Some(entry) = known
            .iter()
            .find(|entry| is_other_route(config, entry, &node, context))
        {
            return Err(Failure::new(format!(
                "the other nodes may not reach {new}, because consenter {} is listed as {}",
                address(entry),
                address(&node)
            ))
            .hint(format!(
                "list the nodes at the addresses that the other nodes use; if {new} is such an address, pass --add {new} \
                 to ordain config update-member"
            )));
        }
    }
    Ok(())
}

/// `--move` changes the port in the node's settings, or adds the host to its certificate. Another name for the same
/// listener does neither.
fn shows_move(entry: &Consenter, node: &Consenter) -> bool {
    let renamed = Consenter {
        host: node.host.clone(),
        ..entry.clone()
    };
    entry.port != node.port || (check_host(node).is_ok() && check_host(&renamed).is_err())
}

/// Whether the operator has asked to move the consenter `entry` to the address of `node`.
fn is_requested(
    config: &Bundle,
    entry: &Consenter,
    node: &Consenter,
    context: &Context<'_>,
) -> Result<bool, Failure> {
    let (old, new) = (address(entry), address(node));
    let request = context.moves.iter().find(|one| is_same_address(&one.to, &new));
    let request = request.filter(|one| !one.is_inferred || shows_move(entry, node));
    if names(context.added, node) || request.is_some_and(|one| includes(&one.from, &old)) {
        return Ok(true);
    }
    let Some(request) = request.filter(|one| !one.is_inferred) else {
        return Ok(false);
    };
    match endpoints(config).find(|endpoint| includes(&request.from, endpoint)) {
        None => Ok(true),
        Some(endpoint) => Err(Failure::new(format!(
            "the endpoint {endpoint} has moved to {new}, but the other nodes reach that node at {old}"
        ))
        .hint("change the two addresses with ordain config replace-consenter and set-endpoints")),
    }
}

/// Decides about a consenter whose key the file lacks.
fn is_leaving(
    config: &Bundle,
    entry: &Consenter,
    member: &Member,
    context: &Context<'_>,
) -> Result<bool, Failure> {
    let (at, advice) = (address(entry), context.source.advice());
    if names(context.removed, entry) {
        return Ok(true);
    }
    if member
        .nodes
        .iter()
        .any(|node| is_same_address(&node.address.to_string(), &at))
    {
        if names(context.added, entry) {
            return Ok(true);
        }
        return Err(Failure::new(format!(
            "consenter {at} has a different key from its node in the file"
        ))
        .hint(format!(
            "{advice}. For new keys of the same node, run ordain config rotate; for another machine at this \
                 address, pass --add {at}"
        )));
    }
    if context.source == Source::Listeners {
        return Ok(false);
    }
    // A member can list another member's TLS CA as its own.
    let is_exclusive = owners(config, entry).iter().eq([&member.msp_id]);
    if is_exclusive && (context.is_selection || !is_founder(entry, context.history)) {
        return Err(Failure::new(format!(
            "the file lacks consenter {at}, which may have been added later"
        ))
        .hint(format!(
            "{advice}. To retire the consenter permanently, pass --remove {at}"
        )));
    }
    Ok(is_exclusive)
}

/// Whether every config of the channel has had this consenter.
fn is_founder(entry: &Consenter, history: &[Arc<Bundle>]) -> bool {
    let has_entry = |config: &Arc<Bundle>| entries(config).iter().any(|old| is_same_consenter(old, entry));
    is_complete(history) && history.iter().all(has_entry)
}

fn is_complete(history: &[Arc<Bundle>]) -> bool {
    history.last().is_some_and(|first| first.sequence().0 == 0)
}

fn check_ca(config: &Bundle, member: &Member) -> Result<(), Failure> {
    let issuer = member.ca.first().map_or("", String::as_str);
    let msp = config.msps().msp(&member.msp_id);
    let mut cas = msp.into_iter().flat_map(Msp::all_cas);
    if cas.any(|ca| has_same_key(ca.to_pem().as_bytes(), issuer.as_bytes())) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the channel has a member {} with other CAs than the file",
        member.msp_id
    ))
    .hint(format!(
        "{}. To change the CAs, use ordain config replace-ca",
        Source::MemberFile.advice()
    )))
}

fn names(addresses: &[Address], entry: &Consenter) -> bool {
    let at = address(entry);
    addresses.iter().any(|one| is_same_address(&one.to_string(), &at))
}

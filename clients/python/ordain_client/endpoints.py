"""Decides which orderers a client uses, and which CAs it trusts for each (docs/spec/clients.md).

Responses count as votes. An organisation edits its endpoints and CAs alone, so only the consenters, on which the
organisations have agreed, determine how many endpoints it gets.
"""

from __future__ import annotations

import math
import re
from contextlib import suppress
from typing import NamedTuple

from .config import faulty_max
from .connection_file import parse_address
from .messages import Block, Message, bft_entries, channel_addresses, orderer_orgs, raft_entries

ORG_ENDPOINTS_MAX = 32
"""Limits the work that one organisation can cause by editing its own endpoints."""


def _key(address: str) -> str:
    host, _, port = address.lower().rpartition(":")
    return f"{'127.0.0.1' if host == 'localhost' else host}:{int(port)}"


def includes(addresses: list[str], address: str) -> bool:
    """Whether the address is in the list, in any spelling."""
    return _key(address) in map(_key, addresses)


def valid_addresses(texts: list[str]) -> list[str]:
    """Skips the texts that are not addresses."""
    valid = []
    for text in texts:
        with suppress(ValueError):
            valid.append(parse_address(text))
    return valid


def _parse(addresses: Message) -> list[str]:
    return valid_addresses([text.decode(errors="replace") for text in addresses.all(1)])[:ORG_ENDPOINTS_MAX]


def _consenter_key(host: str, port: int) -> str:
    return _key(f"[{host}]:{port}" if ":" in host and "[" not in host else f"{host}:{port}")


def _certificates(pem: bytes) -> set[bytes]:
    """Ignores line endings, and the text between the certificates."""
    return {b"".join(body.split()) for body in re.findall(rb"-----BEGIN CERTIFICATE-----([^-]*)", pem)}


class Offer(NamedTuple):
    """The endpoints and TLS CAs of an orderer organisation."""

    msp_id: bytes
    addresses: list[str]
    cas: list[bytes]


class Endpoints:
    """The orderer endpoints of a verified config block. `listed` are the addresses in the connection file."""

    def __init__(self, block: Block, listed: list[str]) -> None:
        self.number = block.number
        self.addresses: list[str] = []
        self._owners: dict[str, list[bytes]] = {}
        """The MSP IDs of the organisations that get each address. They share its single vote."""
        offers = [Offer(msp.bytes(1), _parse(own), msp.all(9) + msp.all(10)) for msp, own in orderer_orgs(block)]
        self._cas = {offer.msp_id: offer.cas for offer in offers if offer.cas}
        bft, raft = bft_entries(block), raft_entries(block)
        self.is_bft, self.consenters = bool(bft), len(bft or raft)
        if bft:
            self._add_one_per_consenter(bft, offers)
        else:
            known = {*map(_key, listed), *(_consenter_key(one.text(1), one.uint32(2)) for one in raft)}
            self._add_shares(known, offers, _parse(channel_addresses(block)))

    def _add_shares(self, known: set[str], offers: list[Offer], channel_wide: list[str]) -> None:
        """Takes the `known` nodes. Raft consenters name no organisation, so other endpoints fill an equal share."""
        for offer in offers:
            share = math.ceil(max(self.consenters, 1) / len(offers))
            nodes = [one for one in offer.addresses if _key(one) in known]
            for address in nodes + [one for one in offer.addresses if one not in nodes][: max(share - len(nodes), 0)]:
                self._add(address, [offer.msp_id])
        if not offers or not all(offer.addresses for offer in offers):
            for address in channel_wide:
                self._add(address, [])

    def _add_one_per_consenter(self, consenters: list[Message], offers: list[Offer]) -> None:
        """Prefers a consenter's own address, and then its host, since it may have a separate cluster listener.

        The result for one organisation never depends on the endpoints of another, which could otherwise displace it.
        """
        nodes = [(one.bytes(4), _consenter_key(one.text(2), one.uint32(3))) for one in consenters]
        waiting = list(nodes)
        for parts in (2, 1, 0):
            for msp_id, own in list(waiting):
                foreign = {key for other, key in nodes if other != msp_id} - {own}
                for address in (one for offer in offers if offer.msp_id == msp_id for one in offer.addresses):
                    key = _key(address)
                    is_free = key not in foreign and msp_id not in self._owners.get(key, [])
                    if is_free and key.rsplit(":", 1)[:parts] == own.rsplit(":", 1)[:parts]:
                        self._add(address, [msp_id])
                        waiting.remove((msp_id, own))
                        break

    def _add(self, address: str, owners: list[bytes]) -> None:
        if address not in self:
            self.addresses.append(address)
        self._owners.setdefault(_key(address), []).extend(owners)

    def has_majority(self, addresses: list[str]) -> bool:
        """Whether the addresses lead to most nodes. Raft nodes may share the address of a load balancer."""
        nodes = self.consenters if self.is_bft else min(self.consenters, len(self.addresses))
        return 2 * len(self._owners.keys() & map(_key, addresses)) > nodes

    def confirms(self, agreeing: int, disagreeing: int) -> bool:
        """Whether these responses of the config's nodes confirm another config.

        On BFT, objections that may all come from faulty members do not count, because the correct members may have
        moved or replaced their CAs.
        """
        may_be_faulty = self.is_bft and disagreeing <= faulty_max(self.consenters)
        return agreeing > (0 if may_be_faulty else disagreeing)

    def with_listed(self, listed: list[str]) -> list[str]:
        """The listed addresses and the endpoints, each node once."""
        return list({_key(address): address for address in self.addresses + listed}.values())

    def __contains__(self, address: str) -> bool:
        return _key(address) in self._owners

    def cas(self, address: str) -> dict[bytes, list[bytes]]:
        """The PEM certificates of each organisation that may vouch for an address, by MSP ID, its owners first."""
        # On BFT, no organisation may vouch for another's node.
        msp_ids = [*self._owners.get(_key(address), []), *([] if self.is_bft else self._cas)]
        return {msp_id: self._cas[msp_id] for msp_id in msp_ids if msp_id in self._cas}

    def likely_issuers(self, listed: list[str], file_cas: bytes, genesis: Endpoints) -> dict[str, bytes]:
        """The owner's MSP ID for each listed address at which the owner's CAs come before the file's CAs.

        A refreshed file lists the nodes of all organisations, but has the CA of only one. A CA that neither config has
        may be newer than both, or belong to a proxy, so it comes first.
        """
        known = b"\n".join(ca for config in (self, genesis) for cas in config._cas.values() for ca in cas)
        if not _certificates(file_cas) <= _certificates(known):
            return {}
        owners = {address: set(self._owners.get(_key(address), [])) for address in listed}
        return {address: msp_ids.pop() for address, msp_ids in owners.items() if len(msp_ids) == 1}


class Selection:
    """The addresses that a client uses."""

    def __init__(self, listed: list[str], own_nodes: tuple[str, ...] = ()) -> None:
        self.used = self._listed = listed
        self._own_nodes = own_nodes
        self.is_confirmed = False
        """Whether the orderers have ever reported their config."""
        self._private = listed
        """The listed addresses in use that no config has had, such as those of proxies and followers."""

    def observe(self, endpoints: list[str]) -> None:
        """Records that these addresses are or were endpoints."""
        keys = set(map(_key, endpoints))
        self._private = [address for address in self._private if _key(address) not in keys]

    def lists_an_endpoint(self) -> bool:
        """Whether any listed address is or was an endpoint."""
        return len(self._private) < len(self._listed)

    def _follows(self, config: Endpoints) -> bool:
        """A file with only private addresses describes another route.

        A file with any may be newer than block 0, unless they are own nodes, which are listed before they are added.
        """
        are_own_nodes = all(address in self._own_nodes for address in self._private)
        return not self._private or (self.lists_an_endpoint() and (are_own_nodes or config.number > 0))

    def _remaining(self, config: Endpoints) -> list[str]:
        return [address for address in self.used if address in config or address in self._private]

    def candidates(self, config: Endpoints) -> list[str]:
        """The addresses to probe before an update."""
        remaining = self._remaining(config)
        candidates = [one for one in config.addresses if self._follows(config) and not includes(self.used, one)]
        # A file with an address for every BFT consenter stays in use while its proxies respond.
        if config.is_bft and candidates and len(remaining) == config.consenters:
            candidates += self._private
        # Former nodes may be the reason why too few orderers report a config. Dropping them needs a majority too.
        if not self.is_confirmed and len(remaining) < len(self.used):
            candidates += [address for address in remaining if address in config]
        return candidates

    def update(self, config: Endpoints, responding: list[str]) -> None:
        """Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the nodes."""
        used = self._remaining(config)
        added = [address for address in responding if address not in config or address not in used]
        if added and all(address in config for address in added):
            # A private address may lead to a BFT member, which would then have two votes.
            used = [address for address in used if not config.is_bft or address in config] + added
        # Otherwise a former member in the genesis block could be the only orderer that responds.
        witnesses = used if self.is_confirmed else responding
        if self._follows(config) and config.has_majority(witnesses):
            self.used, self._private = used, [address for address in self._private if address in used]

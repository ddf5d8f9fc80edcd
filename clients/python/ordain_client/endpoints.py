"""Decides which orderers a client uses, and which CAs it trusts for each (docs/applications.md)."""

from __future__ import annotations

from contextlib import suppress

from .connection_file import parse_address
from .messages import Block, Message, bft_entries, channel_addresses, orderer_orgs

ORG_ENDPOINTS_MAX = 32
"""Limits the connections that one organisation can cause by editing its own endpoints."""


def _key(address: str) -> str:
    host, _, port = address.lower().rpartition(":")
    return f"{'127.0.0.1' if host == 'localhost' else host}:{int(port)}"


def _parse(addresses: Message) -> list[str]:
    valid = []
    for text in addresses.all(1):
        with suppress(ValueError):
            valid.append(parse_address(text.decode()))
    return valid[:ORG_ENDPOINTS_MAX]


class Endpoints:
    """The orderer endpoints of a verified config block."""

    def __init__(self, block: Block) -> None:
        self.number = block.number
        self.addresses: list[str] = []
        self._cas: dict[str, list[bytes]] = {}
        orgs = [(msp.bytes(1), _parse(offered), msp.all(9) + msp.all(10)) for msp, offered in orderer_orgs(block)]
        consenters = bft_entries(block)
        self.consenters = len(consenters)
        # On BFT, no organisation may vouch for another's node.
        self._shared_cas = [] if consenters else [ca for _, _, cas in orgs for ca in cas]
        if consenters:
            self._add_consenters(consenters, orgs)
            return
        for address in [one for _, offered, _ in orgs for one in offered] or _parse(channel_addresses(block)):
            self._add(address, self._shared_cas)

    def _add_consenters(self, consenters: list[Message], orgs: list[tuple[bytes, list[str], list[bytes]]]) -> None:
        """Takes one endpoint for each consenter, because responses count as votes."""
        # Prefers the consenter's own address, and then its host.
        for pattern in ("{host}:{port}/", "{host}:", ""):
            for consenter in list(consenters):
                prefix = pattern.format(host=consenter.text(2), port=consenter.uint32(3))
                own = [(one, cas) for msp_id, offered, cas in orgs if msp_id == consenter.bytes(4) for one in offered]
                if any(f"{address}/".startswith(prefix) and self._add(address, cas) for address, cas in own):
                    consenters.remove(consenter)

    def _add(self, address: str, cas: list[bytes]) -> bool:
        if address in self:
            return False
        self.addresses.append(address)
        self._cas[_key(address)] = cas
        return True

    def __contains__(self, address: str) -> bool:
        return _key(address) in self._cas

    def cas(self, address: str) -> list[bytes]:
        """The PEM certificates that the config trusts for an address."""
        return self._cas.get(_key(address), self._shared_cas)


class Selection:
    """The addresses that a client uses."""

    def __init__(self, listed: list[str]) -> None:
        self.used = self._listed = listed
        self._private = listed
        """The listed addresses that no config has had, such as those of proxies and followers."""

    def observe(self, config: Endpoints) -> None:
        """Records which listed addresses are endpoints."""
        self._private = [address for address in self._private if address not in config]

    def _follows(self, config: Endpoints) -> bool:
        """A file with only private addresses describes another route. A file with any may be newer than block 0."""
        return not self._private or (len(self._private) < len(self._listed) and config.number > 0)

    def candidates(self, config: Endpoints) -> list[str]:
        """The addresses to probe before an update."""
        unused = [one for one in config.addresses if self._follows(config) and _key(one) not in map(_key, self.used)]
        return unused + self._private if config.consenters and unused else unused

    def update(self, config: Endpoints, responding: list[str]) -> None:
        """Adds the endpoints that respond and drops the removed ones, if that leaves a majority of the nodes."""
        if any(address not in config for address in responding):
            # A private address may lead to a BFT member, which would then have two votes.
            self.used = self._listed
            return
        kept = [] if config.consenters and responding else self._private
        used = [address for address in self.used if address in config or address in kept] + responding
        members = sum(address in config for address in used)
        if self._follows(config) and 2 * members > max(len(config.addresses), config.consenters):
            self.used = used

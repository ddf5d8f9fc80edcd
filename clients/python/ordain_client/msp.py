"""The organisations of a channel config, and the validity of their identities (docs/spec/rules.md §10)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Set
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, lru_cache
from weakref import WeakKeyDictionary

from cryptography.hazmat.primitives import hashes

from .certificate import Certificate
from .messages import Envelope, Message

GROUPS, VALUES, POLICIES = 2, 3, 4
MEMBER, ADMIN, CLIENT, PEER, ORDERER = range(5)
UNIT_FIELDS = {CLIENT: 2, PEER: 3, ADMIN: 4, ORDERER: 5}
"""The field of `msp.FabricNodeOUs` for each role."""
EMPTY = Message(b"")
IDENTITIES_MAX = 1024
"""How many identities of one config are cached."""
CACHED_BYTES_MAX = 16 << 10
"""Larger identities are validated each time."""

_children: WeakKeyDictionary[Message, dict[int, dict[bytes, Message]]] = WeakKeyDictionary()


def children(group: Message, kind: int) -> dict[bytes, Message]:
    """The groups, values or policies of a config group, by name. Each call returns the same objects."""
    known = _children.setdefault(group, {})
    if kind not in known:
        known.setdefault(kind, {entry.bytes(1): entry.embedded(2) for entry in map(Message, group.all(kind))})
    return known[kind]


def child(group: Message, kind: int, name: bytes) -> Message:
    """One of the `children`; empty if it is missing."""
    return children(group, kind).get(name, EMPTY)


def is_organisation(group: Message) -> bool:
    """Whether the config group belongs to one organisation."""
    return b"MSP" in children(group, VALUES)


def organisation_groups(group: Message) -> list[Message]:
    """The group itself if it is an organisation's, or else those below it."""
    if is_organisation(group):
        return [group]
    return [one for inner in children(group, GROUPS).values() for one in organisation_groups(inner)]


def msp_id(group: Message) -> bytes:
    """Empty unless the group is an organisation's."""
    return child(group, VALUES, b"MSP").message(2).message(2).bytes(1)


def _certificates(pems: list[bytes]) -> Iterator[Certificate]:
    for pem in pems:
        with suppress(ValueError):
            yield Certificate(pem)


def capabilities_of(root: Message) -> Set[bytes]:
    """The names of the capabilities of a channel group."""
    return children(child(root, VALUES, b"Capabilities").message(2), 1).keys()


def has_level(capabilities: Set[bytes], level: tuple[int, ...]) -> bool:
    """Whether a capability, such as `V1_4_3`, has at least this level. Each level includes the earlier ones."""
    versions = (name[1:].split(b"_") for name in capabilities if re.fullmatch(rb"V\d{1,9}(_\d{1,9})+", name))
    return any(tuple(map(int, version)) >= level for version in versions)


class Msp:
    """An organisation's `msp.FabricMSPConfig`. The orderers have validated its CAs."""

    def __init__(self, config: Message, capabilities: Set[bytes]) -> None:
        self.id, self._config = config.text(1), config
        self.digest = hashes.SHA3_256() if config.embedded(8).bytes(1) == b"SHA3" else hashes.SHA256()
        self._has_ed25519 = has_level(capabilities, (3, 0))
        has_four_roles = has_level(capabilities, (1, 4, 3))
        units = config.embedded(11)
        self.node_units = {
            role: units.embedded(field)
            for role, field in UNIT_FIELDS.items()
            if capabilities and units.number(1) and units.all(field) and (has_four_roles or role in (CLIENT, PEER))
        }
        """The `msp.FabricOUIdentifier` of each role; empty if node OUs are disabled."""

    @cached_property
    def admins(self) -> set[bytes]:
        """The signed parts of the listed administrators' certificates."""
        return {admin.signed for admin in _certificates(self._config.all(4))}

    @cached_property
    def _intermediates(self) -> list[Certificate]:
        return list(_certificates(self._config.all(3)))

    @cached_property
    def _cas(self) -> list[Certificate]:
        return list({ca.signed: ca for ca in [*_certificates(self._config.all(2)), *self._intermediates]}.values())

    def is_valid(self, certificate: Certificate) -> bool:
        """Whether a CA of the organisation has issued the certificate to a member, and has not revoked it."""
        if not certificate.may_be_identity() or not (certificate.curve_order or self._has_ed25519):
            return False
        issuers = [ca for ca in self._cas if ca.has_issued(certificate)]
        if len(issuers) == 1 and self._has_subordinate(issuers[0]):
            return False
        return any(self._has_units(certificate, ca) and not self._is_revoked(certificate, ca) for ca in issuers)

    def revokes(self, certificate: Certificate) -> bool:
        """Whether the certificate is certainly on a revocation list of its CA."""
        with suppress(ValueError):
            issuers = [ca for ca in self._cas if ca.has_issued(certificate)] if self._config.all(5) else []
            return bool(issuers) and all(self._is_revoked(certificate, ca) for ca in issuers)
        return False

    def _has_subordinate(self, ca: Certificate) -> bool:
        return any(other.signed != ca.signed and ca.has_issued(other) for other in self._intermediates)

    def _is_revoked(self, certificate: Certificate, issuer: Certificate) -> bool:
        return any(issuer.has_revoked(certificate, crl) for crl in self._config.all(5))

    def _has_units(self, certificate: Certificate, issuer: Certificate) -> bool:
        def fits(unit: Message) -> bool:
            is_named = unit.bytes(2) in certificate.units
            return is_named and (not unit.bytes(1) or Certificate(unit.bytes(1)).signed == issuer.signed)

        required = list(map(Message, self._config.all(7)))
        if required and not any(map(fits, required)):
            return False
        names = {unit.bytes(2) for unit in self.node_units.values()}
        has_one = sum(name in names for name in certificate.units) == 1
        return not names or (has_one and any(map(fits, self.node_units.values())))


@dataclass(frozen=True)
class Identity:
    """A certificate, and the organisation that it claims."""

    msp: Msp
    certificate: Certificate
    is_valid: bool

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Verifies a signature with the organisation's hash function."""
        return self.certificate.has_signed(message, signature, self.msp.digest)

    def has_role(self, role: int) -> bool:
        """Whether the identity has a `common.MSPRole`. A listed administrator need not be valid."""
        if role == ADMIN and self.certificate.signed in self.msp.admins:
            return True
        unit = self.msp.node_units.get(role)
        return self.is_valid and (role == MEMBER or (unit is not None and unit.bytes(2) in self.certificate.units))

    def may_be_node(self) -> bool:
        """False if the organisation defines the orderer OU, and the identity lacks it."""
        return self.has_role(ORDERER) or ORDERER not in self.msp.node_units


class Organisations:
    """The organisations of the config with the channel group `root`.

    The `unverified` groups and the `barred` MSP IDs have no members. Nor has an ID with two different definitions.
    `capabilities` replace those of the config.
    """

    def __init__(
        self,
        root: Message,
        unverified: Set[Message] = frozenset(),
        barred: Set[bytes] = frozenset(),
        capabilities: Set[bytes] | None = None,
    ) -> None:
        self.unverified, self.barred = unverified, barred
        self.capabilities = capabilities_of(root) if capabilities is None else capabilities
        self._msps: dict[bytes, Msp] = {}
        self._orderers: set[Msp] = set()
        self._read_cached = lru_cache(IDENTITIES_MAX)(self._read)
        orderers = set(organisation_groups(child(root, GROUPS, b"Orderer")))
        definitions: dict[bytes, bytes] = {}
        conflicts: set[bytes] = set()
        for group in (one for one in organisation_groups(root) if one not in unverified):
            value, name = child(group, VALUES, b"MSP").message(2), msp_id(group)
            if definitions.setdefault(name, value.bytes(2)) != value.bytes(2):
                conflicts.add(name)
            if value.uint32(1) == 0:
                msp = self._msps.setdefault(name, Msp(value.message(2), self.capabilities))
                if group in orderers:
                    self._orderers.add(msp)
        for name in (*barred, *conflicts):
            self._msps.pop(name, None)

    def revokes(self, name: bytes, certificate: Certificate) -> bool:
        """Whether the organisation with this MSP ID has revoked the certificate."""
        return name in self._msps and self._msps[name].revokes(certificate)

    def identity(self, serialized: bytes) -> Identity | None:
        """Reads an X.509 identity of the channel, which may be invalid."""
        return self._read_cached(serialized) if len(serialized) <= CACHED_BYTES_MAX else self._read(serialized)

    def _read(self, serialized: bytes) -> Identity | None:
        with suppress(ValueError):
            identity = Message(serialized)
            if msp := self._msps.get(identity.bytes(1)):
                certificate = Certificate(identity.bytes(2))
                return Identity(msp, certificate, msp.is_valid(certificate))
        return None

    def member(self, serialized: bytes) -> Identity | None:
        """Returns a valid identity."""
        identity = self.identity(serialized)
        return identity if identity and identity.is_valid else None

    def orderer(self, serialized: bytes) -> Identity | None:
        """Returns a valid identity of an orderer organisation."""
        member = self.member(serialized)
        return member if member and member.msp in self._orderers else None

    def signer(self, envelope: Envelope) -> Identity | None:
        """Returns the valid identity that has signed an envelope."""
        member = self.member(envelope.signature_header().bytes(1))
        return member if member and member.has_signed(envelope.payload, envelope.signature) else None

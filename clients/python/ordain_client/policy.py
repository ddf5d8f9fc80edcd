"""The members and policies of a channel config, and the updates that they authorise (docs/spec/rules.md)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from .config import is_member, unpadded, verifies
from .messages import Message
from .signer import CURVE_ORDERS

GROUPS, VALUES, POLICIES = 2, 3, 4
SIGNATURE_POLICY, IMPLICIT_POLICY = 1, 3
BY_ROLE, BY_UNIT, BY_IDENTITY = range(3)
MEMBER, ADMIN, CLIENT, PEER, ORDERER = range(5)
UNIT_FIELDS = {CLIENT: 2, PEER: 3, ADMIN: 4, ORDERER: 5}
"""The field of `msp.FabricNodeOUs` for each role."""
EMPTY = Message(b"")


def children(group: Message, kind: int) -> dict[bytes, Message]:
    """The groups, values or policies of a config group, by name."""
    return {entry.bytes(1): entry.embedded(2) for entry in map(Message, group.all(kind))}


def public_key(pem: bytes) -> bytes:
    """The encoded key of a certificate."""
    key = x509.load_pem_x509_certificate(pem).public_key()
    return key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


@dataclass(frozen=True)
class Member:
    """A valid identity. Identities with the same organisation and key are equal."""

    msp_id: str
    key: bytes
    pem: bytes = field(compare=False)
    msp: Message = field(compare=False)

    @classmethod
    def find(cls, serialized: bytes, group: Message) -> Member | None:
        """Returns the identity if an X.509 organisation in or below `group` has issued it."""
        identity, config = Message(serialized), children(group, VALUES).get(b"MSP", EMPTY).message(2)
        pem, msp = identity.bytes(2), config.message(2)
        if config.uint32(1) == 0 and msp.bytes(1) == identity.bytes(1) and is_member(pem, msp):
            return cls(msp.text(1), public_key(pem), pem, msp)
        return next(filter(None, (cls.find(serialized, child) for child in children(group, GROUPS).values())), None)

    def certificate(self) -> x509.Certificate:
        """The parsed certificate."""
        return x509.load_pem_x509_certificate(self.pem)

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        """Like the orderers, accepts only the lower of the two ECDSA signatures, and ignores padding."""
        key = self.certificate().public_key()
        order = CURVE_ORDERS.get(key.curve.name) if isinstance(key, ec.EllipticCurvePublicKey) else None
        if not order:
            return verifies(self.pem, message, signature)
        signature = unpadded(signature)
        return verifies(self.pem, message, signature) and utils.decode_dss_signature(signature)[1] <= order // 2

    def matches(self, principal: Message) -> bool:
        """Whether the member matches a `common.MSPPrincipal`."""
        kind, wanted = principal.uint32(1), principal.message(2)
        if wanted.text(1) != self.msp_id:
            return False
        if kind == BY_ROLE:
            return self._has_role(wanted.uint32(2))
        if kind == BY_UNIT:
            return self._is_in_unit(wanted)
        return kind == BY_IDENTITY and public_key(wanted.bytes(2)) == self.key

    def _has_role(self, role: int) -> bool:
        if role == MEMBER or (role == ADMIN and self.key in map(public_key, self.msp.all(4))):
            return True
        units = self.msp.embedded(11)
        return bool(units.number(1)) and role in UNIT_FIELDS and self._is_in_unit(units.embedded(UNIT_FIELDS[role]))

    def _is_in_unit(self, unit: Message) -> bool:
        own = self.certificate().subject.get_attributes_for_oid(x509.NameOID.ORGANIZATIONAL_UNIT_NAME)
        return any(attribute.value == unit.text(2) for attribute in own)


def satisfies(signers: Sequence[Member], group: Message, path: bytes) -> bool:
    """Whether distinct signers satisfy the policy at a path that is relative to `group`."""
    name, is_nested, rest = path.partition(b"/")
    if is_nested:
        return satisfies(signers, children(group, GROUPS).get(name, EMPTY), rest)
    policy = children(group, POLICIES).get(name, EMPTY).embedded(2)
    kind, rule = policy.uint32(1), policy.message(2)
    if kind == SIGNATURE_POLICY:
        return _unused(signers, rule.embedded(2), rule.all(3)) is not None
    results = [satisfies(signers, child, rule.bytes(1)) for child in children(group, GROUPS).values()]
    any_all_majority = {0: 1, 1: len(results), 2: len(results) // 2 + 1}
    return kind == IMPLICIT_POLICY and (not results or sum(results) >= any_all_majority.get(rule.uint32(2), 0))


def _unused(signers: Sequence[Member], rule: Message, principals: list[bytes]) -> Sequence[Member] | None:
    """Returns the signers that remain after `rule` has taken its own, or None if the rule is not satisfied."""
    if not rule.all(2):
        used = next((signer for signer in signers if signer.matches(Message(principals[rule.uint32(1)]))), None)
        return [signer for signer in signers if signer != used] if used else None
    satisfied = 0
    for inner in rule.embedded(2).all(2):
        if (rest := _unused(signers, Message(inner), principals)) is not None:
            signers, satisfied = rest, satisfied + 1
    return signers if satisfied >= rule.embedded(2).uint32(1) else None


class Update:
    """A `common.ConfigUpdateEnvelope` for the config with the channel group `root`."""

    def __init__(self, envelope: Message, root: Message) -> None:
        self._update, self._root = envelope.message(1), root
        self._signers: list[Member] = []
        for signature in map(Message, envelope.all(2)):
            signer = Member.find(signature.message(1).bytes(1), root)
            signed = signature.bytes(1) + envelope.bytes(1)
            if signer and signer not in self._signers and signer.has_signed(signed, signature.bytes(2)):
                self._signers.append(signer)

    def produces(self, channel: str, new_root: Message) -> bool:
        """Whether the update is authorised for the channel, and results in `new_root`."""
        is_applicable = self._update.text(1) == channel and _has_versions(GROUPS, self._root, self._update.embedded(2))
        return is_applicable and self._produces(GROUPS, EMPTY, self._root, self._update.embedded(3), new_root)

    def _produces(self, kind: int, parent: Message, old: Message | None, written: Message | None, new: Message) -> bool:
        # A new element needs no signature itself, because it changes its group.
        expected = old or written
        if old and written and written.number(1) != old.number(1):
            is_authorised = self._is_authorised(old if kind == GROUPS else parent, _mod_policy(kind, old))
            expected = written if is_authorised and written.number(1) == old.number(1) + 1 else None
        if not expected or _content(kind, expected) != _content(kind, new):
            return False
        for inner in _inner_kinds(kind):
            before, writes = children(old or EMPTY, inner), children(written or EMPTY, inner)
            for name, child in children(new, inner).items():
                if not self._produces(inner, old or EMPTY, before.get(name), writes.get(name), child):
                    return False
        return True

    def _is_authorised(self, group: Message, path: bytes) -> bool:
        base = self._root if path.startswith(b"/") else group
        return satisfies(self._signers, base, path.removeprefix(b"/Channel/"))


def _inner_kinds(kind: int) -> list[int]:
    return [GROUPS, VALUES, POLICIES] if kind == GROUPS else []


def _has_versions(kind: int, current: Message | None, read: Message) -> bool:
    """Whether all elements of a read set exist with their versions."""
    if not current or current.number(1) != read.number(1):
        return False
    elements = ((inner, *element) for inner in _inner_kinds(kind) for element in children(read, inner).items())
    return all(_has_versions(inner, children(current, inner).get(name), child) for inner, name, child in elements)


def _mod_policy(kind: int, element: Message) -> bytes:
    return element.bytes(5 if kind == GROUPS else 3)


def _content(kind: int, element: Message) -> object:
    """The parts of an element that its version covers. Orderers may fill in an empty mod policy."""
    common = (element.number(1), _mod_policy(kind, element) or b"Admins")
    if kind == GROUPS:
        return common, [set(children(element, inner)) for inner in _inner_kinds(kind)]
    if kind == POLICIES:
        return common, element.embedded(2).uint32(1), element.embedded(2).bytes(2)
    return common, element.bytes(2)

"""The policies of a channel config, and the updates that they authorise (docs/spec/rules.md §7 and §9)."""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass
from functools import cache

from .certificate import Certificate
from .messages import Message
from .msp import (
    ADMIN,
    EMPTY,
    GROUPS,
    POLICIES,
    VALUES,
    Identity,
    Organisations,
    child,
    children,
    is_organisation,
    msp_id,
    organisation_groups,
)

SIGNATURE_POLICY, IMPLICIT_POLICY = 1, 3
BY_ROLE, BY_UNIT, BY_IDENTITY, BY_ANONYMITY, COMBINED = range(5)
NOMINAL = 0
COMBINED_DEPTH_MAX = 64

Signer = Identity | str
"""An identity whose signature is verified, or the MSP ID that a signer claims."""


def _matches(signer: Signer, principal: bytes, depth: int = 0) -> bool:
    """Whether the signer matches a `common.MSPPrincipal`, or may do so. A malformed principal matches nobody."""
    with suppress(ValueError):
        kind, wanted = Message(principal).uint32(1), Message(principal).message(2)
        if kind == COMBINED:
            parts = wanted.all(1) if depth < COMBINED_DEPTH_MAX else []
            return bool(parts) and all(_matches(signer, part, depth + 1) for part in parts)
        if isinstance(signer, str):
            return kind == BY_ANONYMITY or wanted.text(1) == signer
        if kind == BY_ANONYMITY:
            return wanted.uint32(1) == NOMINAL
        if wanted.text(1) != signer.msp.id:
            return False
        if kind == BY_ROLE:
            return signer.has_role(wanted.uint32(2))
        if kind == BY_UNIT:
            return signer.is_valid and wanted.bytes(2) in signer.certificate.units
        if kind == BY_IDENTITY:
            return signer.is_valid and Certificate(wanted.bytes(2)).signed == signer.certificate.signed
    return False


@dataclass
class _OpenRule:
    """An n-out-of rule during its evaluation."""

    missing: int
    rules: list[bytes]
    """The remaining rules, last first."""
    used_before: frozenset[int]


class Signers:
    """Evaluates policies for distinct signers. Those of the `excluded` groups are never satisfied."""

    def __init__(self, signers: Sequence[Signer], excluded: Set[Message], *, may_reuse: bool = False) -> None:
        """With `may_reuse`, a signer counts for several rules, so that a further signer never fails a policy."""
        self._signers, self._excluded, self._may_reuse = signers, excluded, may_reuse
        self._verdicts: dict[tuple[Message, bytes], bool] = {}

    def satisfy(self, group: Message, path: bytes) -> bool:
        """Whether the signers satisfy the policy at a path that is relative to `group`."""
        *steps, name = path.split(b"/")
        for step in steps:
            group = child(group, GROUPS, step)
        return self._satisfy(group, name)

    def _satisfy(self, group: Message, name: bytes) -> bool:
        if (group, name) not in self._verdicts:
            self._verdicts[group, name] = group not in self._excluded and self._evaluate(group, name)
        return self._verdicts[group, name]

    def _evaluate(self, group: Message, name: bytes) -> bool:
        policy = child(group, POLICIES, name).embedded(2)
        kind, rule = policy.uint32(1), policy.message(2)
        if kind == SIGNATURE_POLICY:
            principals = rule.all(3)
            fits = cache(lambda signer, principal: _matches(self._signers[signer], principals[principal]))
            return self._holds(b"".join(rule.all(2)), fits)
        results = [self.satisfy(inner, rule.bytes(1)) for inner in children(group, GROUPS).values()]
        any_all_majority = {0: 1, 1: len(results), 2: len(results) // 2 + 1}
        return kind == IMPLICIT_POLICY and (not results or sum(results) >= any_all_majority.get(rule.uint32(2), 0))

    def _holds(self, root: bytes, fits: Callable[[int, int], bool]) -> bool:
        """Not recursive, because rules may be nested thousands of levels deep."""
        used: frozenset[int] = frozenset()
        outermost = _OpenRule(1, [root], used)
        stack = [outermost]
        while outermost.rules or len(stack) > 1:
            if not stack[-1].rules:
                done = stack.pop()
                if done.missing > 0:
                    used = done.used_before
                else:
                    stack[-1].missing -= 1
                continue
            rule = Message(stack[-1].rules.pop())
            if (last_variant := rule.after(1)).all(2):
                n_out_of = last_variant.embedded(2)
                is_negative = n_out_of.uint32(1) >= 2**31
                stack.append(_OpenRule(0 if is_negative else n_out_of.uint32(1), n_out_of.all(2)[::-1], used))
                continue
            unused = (at for at in range(len(self._signers)) if self._may_reuse or at not in used)
            if (found := next((at for at in unused if fits(at, rule.uint32(1))), None)) is not None:
                used |= {found}
                stack[-1].missing -= 1
        return outermost.missing <= 0


class Update:
    """A `common.ConfigUpdateEnvelope` for the config with the channel group `root`.

    An organisation can make signers that only the orderers find valid. A change that the claimed signers could have
    authorised is therefore accepted, and makes its group unverified. Outside the organisations' groups, such a change
    needs one verified administrator, or verified signers that satisfy its policy, which may itself be unverified.
    The capabilities must not change in that way. `is_lenient` lifts both conditions, so that no valid update fails.
    """

    def __init__(
        self, envelope: Message, root: Message, organisations: Organisations, *, is_lenient: bool = False
    ) -> None:
        self._is_lenient = is_lenient
        self._update, self._root, self._organisations = envelope.message(1), root, organisations
        self.changes_config = False
        """Whether `produces` has found a new version."""
        self.has_unverified_change = False
        """Whether `produces` has accepted a change that it cannot verify."""
        self.unverified: set[Message] = set()
        """The unverified groups that `produces` has found in the new config."""
        self.barred = set(organisations.barred)
        """The MSP IDs whose groups an unverified change has altered or removed. No other group may take them."""
        self._compared: dict[Message, bool] = {}
        verified: dict[tuple[str, bytes], Identity] = {}
        claimed: set[str] = set()
        for signature in map(Message, envelope.all(2)):
            creator = signature.message(1).bytes(1)
            signer = organisations.identity(creator)
            if signer and signer.has_signed(signature.bytes(1) + envelope.bytes(1), signature.bytes(2)):
                verified.setdefault((signer.msp.id, signer.certificate.signed), signer)
            with suppress(ValueError):
                claimed.add(Message(creator).text(1))
        self._certain = Signers(list(verified.values()), organisations.unverified)
        self._possible = Signers(list(claimed), frozenset(), may_reuse=True)
        has_admin = any(signer.has_role(ADMIN) for signer in verified.values())
        self._outside = self._possible if is_lenient or has_admin else Signers(list(verified.values()), frozenset())

    def produces(self, channel: str, new_root: Message) -> bool:
        """Whether the update is authorised for the channel, and results in `new_root`."""
        root, read, written = self._root, self._update.embedded(2), self._update.embedded(3)
        if self._update.text(1) != channel or not _has_versions(GROUPS, root, read):
            return False
        is_empty = not self._update.all(3) or _has_versions(GROUPS, root, written)
        if is_empty or not self._produces(self._certain, GROUPS, EMPTY, root, written, new_root):
            return False
        # The capabilities decide which identities are valid in the organisations that remain verified.
        before, after = (child(one, VALUES, b"Capabilities").bytes(2) for one in (root, new_root))
        return self._is_lenient or before == after or new_root not in self.unverified

    def organisations_in(self, new_root: Message) -> Organisations:
        """The verified organisations of the config that `produces` accepted, under the last verified capabilities."""
        kept = self._organisations.capabilities if new_root in self.unverified else None
        return Organisations(new_root, self.unverified, self.barred, kept)

    def _produces(
        self, signers: Signers, kind: int, parent: Message, old: Message | None, written: Message | None, new: Message
    ) -> bool:
        if kind != GROUPS or (not old and signers is self._certain):
            return self._compare(signers, kind, parent, old, written, new)
        # Each enclosing group may be compared twice, which would otherwise take exponential time.
        if new not in self._compared:
            self._compared[new] = self._produces_group(parent, old, written, new)
        return self._compared[new]

    def _produces_group(self, parent: Message, old: Message | None, written: Message | None, new: Message) -> bool:
        element = (GROUPS, parent, old, written, new)
        may_stay_verified = old and old not in self._organisations.unverified and msp_id(old) == msp_id(new)
        if may_stay_verified and self._compare(self._certain, *element):
            return True
        self.unverified.add(new)
        self.barred.update(
            msp_id(one) for one in _replaced(old or EMPTY, new) if one not in self._organisations.unverified
        )
        keeps_kind = not old or is_organisation(old) == is_organisation(new)
        return keeps_kind and self._compare(self._possible if is_organisation(new) else self._outside, *element)

    def _compare(
        self, signers: Signers, kind: int, parent: Message, old: Message | None, written: Message | None, new: Message
    ) -> bool:
        # A new element needs no signature itself, because it changes its group.
        expected = old or written
        if old and written and written.number(1) != old.number(1):
            path = _mod_policy(kind, old)
            base = self._root if path.startswith(b"/") else old if kind == GROUPS else parent
            if written.number(1) != old.number(1) + 1 or not signers.satisfy(base, path.removeprefix(b"/Channel/")):
                return False
            expected, self.changes_config = written, True
            self.has_unverified_change |= signers is not self._certain
        if not expected or _content(kind, expected) != _content(kind, new):
            return False
        for inner in _inner_kinds(kind):
            before, writes = children(old or EMPTY, inner), children(written or EMPTY, inner)
            for name, element in children(new, inner).items():
                if not self._produces(signers, inner, old or EMPTY, before.get(name), writes.get(name), element):
                    return False
        return True


def _replaced(old: Message, new: Message) -> list[Message]:
    """The organisations' groups that a change of this one group alters or removes."""
    removed = (inner for name, inner in children(old, GROUPS).items() if name not in children(new, GROUPS))
    return [old] if is_organisation(old) else [one for inner in removed for one in organisation_groups(inner)]


def _inner_kinds(kind: int) -> list[int]:
    return [GROUPS, VALUES, POLICIES] if kind == GROUPS else []


def _has_versions(kind: int, current: Message | None, read: Message) -> bool:
    """Whether all elements of a read or write set exist with their versions."""
    if not current or current.number(1) != read.number(1):
        return False
    elements = ((inner, *element) for inner in _inner_kinds(kind) for element in children(read, inner).items())
    return all(_has_versions(inner, children(current, inner).get(name), one) for inner, name, one in elements)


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

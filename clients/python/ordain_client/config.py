"""The parts of a channel config that determine who may sign blocks and updates."""

from __future__ import annotations

from contextlib import suppress
from functools import cached_property

from cryptography.hazmat.primitives import hashes

from .certificate import Certificate
from .messages import Block, Message, bft_entries, channel_group, config_sequence, encode, last_update
from .msp import GROUPS, Identity, Msp, Organisations, child
from .policy import Signers, Update

SIGNATURES_MAX_FLOOR = 64
"""A block or statement may have this many signatures, or four per consenter."""
MADE_FOR = b"for view"
"""Prefix of a nonce that identifies the view of its signature."""
INVALID = (LookupError, RecursionError, ValueError)
"""The exceptions that an invalid config, block or proof causes."""


def faulty_max(members: int) -> int:
    """How many members of a BFT channel may be faulty."""
    return max(members - 1, 0) // 3


class BareIdentity(Identity):
    """An identity that ignores the settings of its MSP. Raises ValueError if the certificate is malformed."""

    def __init__(self, msp_id: bytes, pem: bytes) -> None:
        super().__init__(Msp(Message(encode({1: msp_id})), frozenset()), Certificate(pem), is_valid=True)

    def has_signed(self, message: bytes, signature: bytes) -> bool:
        return any(self.certificate.has_signed(message, signature, one) for one in (hashes.SHA256(), hashes.SHA3_256()))


class ChannelConfig:
    """The config in a config block. Raises ValueError if the block is malformed."""

    def __init__(self, block: Block) -> None:
        if not block.is_config():
            raise ValueError(f"block {block.number} is not a config block")
        self.number, self.hash = block.number, block.hash()
        self.channel = block.channel()
        self.root = channel_group(block)
        self.organisations = self._stated = Organisations(self.root)
        """After `verify_update`, only the verified organisations."""
        self._block = block
        self._accepted_signers: list[Identity] = []
        self.consenters = {entry.uint32(1): entry for entry in bft_entries(block)}
        """Each `common.Consenter` by id; empty unless the channel is of type BFT."""
        faulty = faulty_max(len(self.consenters))
        self.keys_for_block = (len(self.consenters) + faulty + 2) // 2
        """How many orderers' keys make a block: a BFT quorum, and otherwise one."""
        self.keys_for_proof = faulty + 1
        """How many orderers' keys make a proof: one, unless the channel is BFT with at least four consenters."""
        self.signatures_max = max(SIGNATURES_MAX_FLOOR, 4 * len(self.consenters))

    def verify_update(self, previous: ChannelConfig, *, is_lenient: bool = False) -> Update:
        """Raises ValueError unless this config results from an update that `previous` may have authorised."""
        is_next = self.number > previous.number and config_sequence(self._block) == config_sequence(previous._block) + 1
        if not is_next or self.channel != previous.channel:
            raise ValueError(f"config block {self.number} is out of order")
        update = Update(last_update(self._block), previous.root, previous.organisations, is_lenient=is_lenient)
        if not update.produces(self.channel, self.root):
            raise ValueError(f"config block {self.number} lacks an authorised update")
        if update.unverified or update.barred:
            self.organisations = update.organisations_in(self.root)
        return update

    @property
    def is_fully_verified(self) -> bool:
        """Whether no unverified change affects this config."""
        return self.organisations is self._stated

    def consenter(self, consenter_id: int) -> Identity | None:
        """A BFT consenter, unless it is revoked. Ignores the rest of its MSP, which one organisation controls."""
        return self._listed.get(consenter_id)

    @cached_property
    def _listed(self) -> dict[int, Identity]:
        listed: dict[int, Identity] = {}
        for consenter_id, entry in self.consenters.items():
            with suppress(ValueError):
                consenter = BareIdentity(entry.bytes(4), entry.bytes(5))
                if not self._stated.revokes(entry.bytes(4), consenter.certificate):
                    listed[consenter_id] = consenter
        return listed

    def has_signed(self, block: Block) -> bool:
        """Whether the block has the signatures of a BFT quorum, or on other channels satisfies `BlockValidation`."""
        signatures = block.metadata.all(2)
        if len(signatures) > self.signatures_max:
            return False
        if self.consenters:
            return self._has_quorum(block)
        signers = [signer for one in signatures if (signer := self._signer(block, Message(one)))]
        # An organisation can make the policy expensive, and most blocks have the signer of the previous one.
        if not signers or (signers != self._accepted_signers and not self.may_sign_blocks(signers, may_reuse=True)):
            return False
        self._accepted_signers = signers
        return True

    def may_sign_blocks(self, signers: list[Identity], *, may_reuse: bool = False) -> bool:
        """Whether the signers satisfy the `BlockValidation` policy."""
        orderer = child(self.root, GROUPS, b"Orderer")
        return Signers(signers, frozenset(), may_reuse=may_reuse).satisfy(orderer, b"BlockValidation")

    def _signer(self, block: Block, signature: Message) -> Identity | None:
        """Returns the member of an orderer organisation that made the signature.

        Unverified organisations count, because streams must continue after updates that only the orderers can verify.
        """
        member = self._stated.orderer(signature.message(1).bytes(1))
        signed = block.metadata.bytes(1) + signature.bytes(1) + block.header_bytes()
        return member if member and member.has_signed(signed, signature.bytes(2)) else None

    def _has_quorum(self, block: Block) -> bool:
        """Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md)."""
        by_view: dict[bytes | None, set[bytes]] = {None: set()}
        for signature in map(Message, block.metadata.all(2)):
            header = signature.message(3)
            signer, nonce = self.consenter(header.uint32(1)), header.bytes(2)
            signed = block.metadata.bytes(1) + signature.bytes(3) + block.header_bytes()
            if signer and signer.has_signed(signed, signature.bytes(2)):
                view = nonce[8:16] if nonce.startswith(MADE_FOR) and len(nonce) >= 16 else None
                by_view.setdefault(view, set()).add(signer.certificate.signed)
        return any(len(signers | by_view[None]) >= self.keys_for_block for signers in by_view.values())

"""Transactions before and after they are ordered."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone

from .certificate import subject
from .cursor import Place
from .messages import Block, HeaderType, Message
from .msp import Organisations
from .signer import transaction_id

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


@dataclass(frozen=True)
class Receipt:
    """The position of an ordered transaction."""

    tx_id: str
    block: int
    index: int


@dataclass
class SignedTransaction:
    """A transaction that is safe to resubmit. This object records its attempts, so that it is ordered only once."""

    tx_id: str
    data: bytes = field(repr=False)
    nonce: bytes = field(repr=False)
    kind: HeaderType = field(repr=False)
    envelope: bytes = field(repr=False)
    first_block: int | None = None
    """The earliest block that can contain the transaction. None if it was never sent."""
    pending_until: float = 0.0
    """Monotonic time until which blocks are searched for a copy that must not be resent; 0 if there is none."""
    doubt: str = ""
    """Why the outcome is unknown."""
    is_ordered: bool = False
    has_earlier_copy: bool = False
    """Whether a BFT member has seen the transaction. A faulty one may order it, whatever it has responded."""
    holders: list[str] = field(default_factory=list, repr=False)
    """The address of the orderer for each copy that may be ordered."""
    receipt: Receipt | None = None


@dataclass(frozen=True)
class Transaction:
    """A transaction in a block.

    `msp_id`, `certificate` and `signer` are empty unless a valid X.509 member of the channel has signed it.
    """

    data: bytes
    tx_id: str
    msp_id: str
    """Organisation of the signer."""
    place: Place
    certificate: bytes = field(default=b"", repr=False)
    """The signer's certificate in PEM."""
    time: datetime | None = None
    """The time that the signer has stated. Orderers do not check it."""
    claimed_msp_id: str = field(default="", repr=False)
    """The organisation that the transaction names, without validation. This package cannot validate Idemix."""

    @property
    def block(self) -> int:
        """Number of its block."""
        return self.place.block

    @property
    def signer(self) -> str:
        """The subject of the certificate."""
        return subject(self.certificate)


def transactions(channel: str, block: Block, organisations: Organisations | None = None) -> Iterator[Transaction]:
    """The transactions of a block, without configs. Names only signers that `organisations` validates."""
    block_hash = block.hash().hex()
    for index, entry in enumerate(block.entries):
        try:
            envelope = Message(entry)
            payload = envelope.message(1)
            header = payload.embedded(1)
            channel_header, signature_header = header.message(1), header.message(2)
            creator = signature_header.message(1)
        except ValueError:
            continue  # orderers accept none of these
        if channel_header.uint32(1) != HeaderType.CONFIG:
            signer = organisations.signer(envelope) if organisations and channel_header.text(4) == channel else None
            yield Transaction(
                data=payload.bytes(2),
                tx_id=transaction_id(signature_header.bytes(2), signature_header.bytes(1)),
                msp_id=signer.msp.id if signer else "",
                place=Place(channel, block.number, block_hash, index),
                certificate=signer.certificate.pem if signer else b"",
                time=stated_time(channel_header),
                claimed_msp_id=creator.text(1),
            )


def stated_time(channel_header: Message) -> datetime | None:
    """The timestamp of a channel header."""
    try:
        stamp = channel_header.embedded(3)
        elapsed = timedelta(seconds=stamp.number(1), microseconds=stamp.uint32(2) // 1000)
        return EPOCH + elapsed if channel_header.all(3) else None
    except (OverflowError, ValueError):
        return None

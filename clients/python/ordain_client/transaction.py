"""Transactions before and after they are ordered."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta, timezone
from time import monotonic

from .certificate import subject
from .cursor import Place, format_position
from .messages import Block, HeaderType, Message
from .msp import Organisations
from .saved import COPIES, SETTLE, Content, Saved, read_channel_header
from .signer import transaction_id

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


@dataclass(frozen=True)
class Receipt:
    """The position of an ordered transaction."""

    tx_id: str
    block: int
    index: int


@dataclass
class Origin:
    """Whether other objects may exist for a signed transaction. Copies do not inherit it."""

    height: int = 1
    """A height that the channel had reached at the time of signing."""
    is_private: bool = False
    """Whether the object belongs to a running `submit(data)`, so that nothing else can submit it."""


@dataclass
class SignedTransaction:
    """A transaction that is safe to resubmit. This object records its attempts, so that it is ordered only once.

    It can be saved with `to_bytes`, pickled, copied, or rebuilt from its fields.
    """

    # A slot keeps the origin out of `vars()`.
    __slots__ = ("__dict__", "__weakref__", "_origin")

    tx_id: str
    data: bytes = field(repr=False)
    nonce: bytes = field(repr=False)
    kind: HeaderType = field(repr=False)
    envelope: bytes = field(repr=False, compare=False)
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

    def __new__(cls, *_: object, **__: object) -> SignedTransaction:
        """Also runs for objects that are restored without the constructor."""
        transaction = super().__new__(cls)
        transaction._origin = Origin()
        return transaction

    @property
    def is_shared(self) -> bool:
        """Whether another object or process may submit the transaction too."""
        return not self._origin.is_private

    @property
    def may_be_ordered(self) -> bool:
        """Whether the transaction is in a block, or a copy that may be ordered can exist."""
        return self.is_ordered or self.is_shared or self.has_earlier_copy or bool(self.holders)

    @property
    def absent_below(self) -> int:
        """A height below which no block contains the transaction."""
        return self.first_block or self._origin.height

    def to_bytes(self) -> bytes:
        """Returns the bytes to store before the first submission. Anyone who has them can submit the transaction."""
        with COPIES:
            return Saved(self.envelope, self.absent_below, bool(self.holders and self.pending_until)).encode()

    @classmethod
    def from_bytes(cls, saved: bytes) -> SignedTransaction:
        """Loads a result of `to_bytes`, or of its equivalent in Rust or Node.js. Raises ValueError if it is corrupt."""
        if not isinstance(saved, bytes | bytearray | memoryview):
            raise TypeError(f"saved must be the bytes of a saved transaction, not {type(saved).__name__}")
        decoded = Saved.decode(bytes(saved))
        content, kind = Content.read(decoded.envelope), HeaderType(read_channel_header(decoded.envelope).uint32(1))
        tx_id = transaction_id(content.nonce, content.creator)
        loaded = cls(tx_id, content.data, content.nonce, kind, decoded.envelope, decoded.height)
        if decoded.has_plain_copy:
            loaded.holders.append("")
            loaded.pending_until = monotonic() + SETTLE
        return loaded

    def __getstate__(self) -> dict[str, object]:
        with COPIES:
            return vars(self) | {"first_block": self.absent_below, "holders": list(self.holders)}

    def __setstate__(self, state: dict[str, object]) -> None:
        self._origin = Origin()  # pickle protocols 0 and 1 bypass `__new__`
        # A stored pickle can lack `holders`.
        self.holders = []
        vars(self).update(state)
        if self.pending_until:
            self.pending_until = monotonic() + SETTLE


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
    def position(self) -> str:
        """`follow` resumes after this string, in any language. Store it atomically with the transaction's effects."""
        return format_position(self.place)

    @property
    def signer(self) -> str:
        """The subject of the certificate."""
        return subject(self.certificate)


def transactions(channel: str, block: Block, organisations: Organisations | None = None) -> Iterator[Transaction]:
    """The transactions of a block, without configs. Names only signers that `organisations` validates."""
    block_hash = block.hash().hex()
    for index in range(len(block.entries)):
        try:
            envelope = block.envelope(index)
            channel_header, signature_header = envelope.channel_header, envelope.signature_header()
        except ValueError:
            continue  # orderers accept none of these
        if not envelope.is_config:
            signer = organisations.signer(envelope) if organisations and channel_header.text(4) == channel else None
            yield Transaction(
                data=envelope.data,
                tx_id=transaction_id(signature_header.bytes(2), signature_header.bytes(1)),
                msp_id=signer.msp.id if signer else "",
                place=Place(channel, block.number, block_hash, index),
                certificate=signer.certificate.pem if signer else b"",
                time=stated_time(channel_header),
                claimed_msp_id=signer.msp.id if signer else _claimed_msp_id(signature_header),
            )


def _claimed_msp_id(signature_header: Message) -> str:
    """A policy that needs no signature also admits a malformed creator."""
    try:
        return signature_header.message(1).text(1)
    except ValueError:
        return ""


def stated_time(channel_header: Message) -> datetime | None:
    """The timestamp of a channel header."""
    try:
        stamp = channel_header.embedded(3)
        elapsed = timedelta(seconds=stamp.number(1), microseconds=stamp.uint32(2) // 1000)
        return EPOCH + elapsed if channel_header.all(3) else None
    except (OverflowError, ValueError):
        return None

"""Detects transactions that a channel contains more than once (docs/spec/clients.md, "Repeated transactions")."""

from __future__ import annotations

from hashlib import sha256
from typing import TYPE_CHECKING, NamedTuple

from .messages import Block
from .nonce import stated_height

if TYPE_CHECKING:
    from .transaction import Transaction

DIGEST = 16
RECORD = 2 * DIGEST
"""A record is the digest of a transaction, followed by the digest of its position."""
WINDOW = 200_000 * RECORD
"""The records of as many transactions as the orderers remember."""
KEPT_MAX = 2 * WINDOW
"""Old records are deleted in bulk, from memory and from a cursor's file."""


def _digest(content: bytes) -> bytes:
    return sha256(content).digest()[:DIGEST]


def end_of(records: bytes | bytearray, position: str) -> int:
    """Returns the offset after the record of a position, or 0 if there is no such record."""
    end = records.rfind(_digest(position.encode())) + DIGEST
    return 0 if end % RECORD else end


class Keys(NamedTuple):
    """Identifies the copies of a transaction."""

    own: bytes
    signed: bytes
    """The key that the transaction has with a valid signer."""
    height: int | None
    """No copy is below this height, according to the nonce."""

    @classmethod
    def read(cls, transaction: Transaction, block: Block) -> Keys:
        envelope = block.envelope(transaction.place.index)
        payload, header = envelope.payload, envelope.signature_header()
        # Orderers accept an empty nonce, which must not make all of a signer's transactions the same.
        signed = _digest(b"\1" + sha256(header.bytes(2) or payload).digest() + header.bytes(1))
        # Anyone can copy a creator and a nonce, so a transaction without a valid signer must not claim them.
        own = signed if transaction.msp_id else _digest(b"\0" + payload)
        return cls(own, signed, stated_height(header.bytes(2), block.number))

    def are_in(self, earlier: set[bytes]) -> bool:
        """Whether the transaction repeats one with these own keys."""
        return self.signed in earlier or self.own in earlier


def _newest_keys(records: bytearray) -> set[bytes]:
    return {bytes(records[at : at + DIGEST]) for at in range(max(len(records) - WINDOW, 0), len(records), RECORD)}


class Repeats:
    """The window of a stream: the transactions that it remembers."""

    def __init__(self, records: bytes | bytearray = b"", *, is_complete: bool = True) -> None:
        self.records = bytearray(records[-WINDOW:])
        """Oldest first. Another thread may read this object, so it only grows until it is replaced."""
        self.is_complete = is_complete
        """False while the window lacks transactions from before its stream. It must then not be saved."""
        self._keys = _newest_keys(self.records)

    @classmethod
    def at(cls, position: str, records: bytes | bytearray) -> Repeats | None:
        """Returns the window at a position, unless `records` lack it or may have lost the start of its window."""
        end = end_of(records, position)
        return cls(records[:end]) if end >= WINDOW or (end and len(records) < WINDOW) else None

    def complete(self, earlier: bytearray) -> None:
        """Adds the records from before the stream."""
        self.records = earlier[-WINDOW:] + self.records
        self._keys, self.is_complete = _newest_keys(self.records), True

    def has(self, keys: Keys) -> bool:
        """Whether the transaction repeats a remembered one."""
        return keys.are_in(self._keys)

    def add(self, keys: Keys, position: str) -> None:
        """Remembers the transaction, unless it repeats a remembered one."""
        if self.has(keys):
            return
        self._keys.add(keys.own)
        self.records += keys.own + _digest(position.encode())
        if (oldest := len(self.records) - WINDOW - RECORD) >= 0:
            self._keys.discard(bytes(self.records[oldest : oldest + DIGEST]))
            self.is_complete = True
        if len(self.records) >= KEPT_MAX:
            self.records = self.records[-WINDOW:]

"""Detects transactions that a channel contains more than once (docs/spec/clients.md, "Repeated transactions")."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from hashlib import sha256
from typing import TYPE_CHECKING

from .messages import Block
from .threads import PerProcess

if TYPE_CHECKING:
    from .transaction import Transaction

DIGEST = 16
RECORD = 2 * DIGEST
"""A record is the digest of a transaction, followed by the digest of its position."""
WINDOW = 200_000 * RECORD
"""The records of as many transactions as the orderers remember."""
KEPT_MAX = 2 * WINDOW
"""Old records are deleted in bulk, from memory and from a cursor's file."""
REREAD_BYTES_MAX = 1 << 30
"""Bounds the time to rebuild a window of large transactions."""
STEP_MIN, STEP_MAX = 256, 1024
"""Blocks per request of a rebuild. Each verifies its config history, and the last may read too many."""

Read = Callable[[int, int], Iterable[tuple[Block, list["Transaction"]]]]
"""Returns the blocks from one number to below another, with their transactions. Ends early at a pruned block."""


def _digest(content: bytes) -> bytes:
    return sha256(content).digest()[:DIGEST]


def end_of(records: bytes | bytearray, position: str) -> int:
    """Returns the offset after the record of a position, or 0 if there is no such record."""
    end = records.rfind(_digest(position.encode())) + DIGEST
    return 0 if end % RECORD else end


class Repeats:
    """The window of a stream: the transactions that it remembers."""

    def __init__(self, records: bytes | bytearray = b"") -> None:
        self.records = bytearray(records[-WINDOW:])
        """Oldest first. Another thread may read this object, so it only grows until it is replaced."""
        self._keys = {bytes(self.records[at : at + DIGEST]) for at in range(0, len(self.records), RECORD)}

    @classmethod
    def at(cls, position: str, records: bytes | bytearray) -> Repeats | None:
        """Returns the window at a position, unless `records` lack it or may have lost the start of its window."""
        end = end_of(records, position)
        return cls(records[:end]) if end >= WINDOW or (end and len(records) < WINDOW) else None

    @classmethod
    def before(cls, end: int, read: Read) -> Repeats:
        """Rebuilds the window before block `end` from the newest blocks, as far as they are not pruned."""
        records, size, step, step_max = bytearray(), 0, STEP_MIN, STEP_MAX
        while (step := min(step, step_max, end - 1)) > 0 and len(records) < WINDOW and size < REREAD_BYTES_MAX:
            part, count = cls(), 0
            for block, transactions in read(end - step, end):
                count, size = count + 1, size + sum(map(len, block.entries))
                for transaction in transactions:
                    part.is_repeat(transaction, block)
            if count == step:
                records, end, step = part.records + records, end - step, 2 * step
            else:
                step_max = step // 2
        return cls(records)

    def is_repeat(self, transaction: Transaction, block: Block) -> bool:
        """Remembers the transaction, unless it repeats a remembered one."""
        envelope = block.envelope(transaction.place.index)
        payload, header = envelope.payload, envelope.signature_header()
        # Orderers accept an empty nonce, which must not make all of a signer's transactions the same.
        signed = _digest(b"\1" + sha256(header.bytes(2) or payload).digest() + header.bytes(1))
        # Anyone can copy a creator and a nonce, so a transaction without a valid signer must not claim them.
        key = signed if transaction.msp_id else _digest(b"\0" + payload)
        if signed in self._keys or key in self._keys:
            return True
        self._keys.add(key)
        self.records += key + _digest(transaction.position.encode())
        if (oldest := len(self.records) - WINDOW - RECORD) >= 0:
            self._keys.discard(bytes(self.records[oldest : oldest + DIGEST]))
        if len(self.records) >= KEPT_MAX:
            self.records = self.records[-WINDOW:]
        return False


class Windows:
    """Lets a stream continue after an earlier one without reading the blocks before its position again."""

    def __init__(self, read: Read) -> None:
        self.last = Repeats()
        """The window of the most recent stream."""
        self._read, self._lock = read, PerProcess(threading.Lock)
        self._reread = ("", bytearray())

    def window_at(self, position: str, block: int) -> Repeats:
        """A rebuild outlasts its stream. Otherwise, a program that follows with a timeout might never finish one."""
        if window := Repeats.at(position, self.last.records):
            return window
        with self._lock():
            if self._reread[0] != position:
                self._reread = (position, Repeats.before(block, self._read).records)
            return Repeats(self._reread[1])

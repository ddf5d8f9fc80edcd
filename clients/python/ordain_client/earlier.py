"""Finds earlier copies that a stream's window lacks (docs/spec/clients.md, "Repeated transactions")."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from enum import Enum, auto

from .messages import Block
from .repeats import RECORD, WINDOW, Keys, Repeats
from .threads import PerProcess
from .transaction import Transaction

READ_BYTES_MAX = 1 << 30
"""Bounds the time of a search, and of rebuilding a window of large transactions."""
ENTRY_BYTES_MIN = 4 << 10
"""A search counts a smaller entry as this size, so that it ends after 262,144 entries."""
KEPT_BYTES_MAX = 2 * READ_BYTES_MAX
"""A search first forgets the searched blocks if they exceed this size."""
STEP_MIN, STEP_MAX = 256, 1024
"""Blocks per request of a rebuild. Each verifies its config history, and the last may read too many."""

Read = Callable[[int, int], Iterable[tuple[Block, list[Transaction]]]]
"""Returns the blocks from one number to below another, with their transactions. Ends early at a pruned block."""


class Finding(Enum):
    """The result of a search."""

    COPY = auto()
    """An earlier block has a copy."""
    NO_COPY = auto()
    """No block from the stated height to the window has one."""
    UNKNOWN = auto()
    """The transaction states no height, or the search has reached its limit or a pruned block."""


class Earlier:
    """Reads the blocks before a window, and keeps the results for further transactions."""

    def __init__(self, read: Read) -> None:
        self.read, self._lock = read, PerProcess(threading.Lock)
        self._rebuilt: bytearray | None = None
        self._keys, self._size = set[bytes](), 0
        self._spans: dict[int, tuple[int, int]] = {}
        """For each searched block, the end and the size of some consecutive searched blocks that start with it."""

    def search(self, keys: Keys, height: int, end: int) -> Finding:
        """Looks for a copy in the blocks from `height` to below `end`, which must never decrease."""
        with self._lock():
            if self._size > KEPT_BYTES_MAX:
                self._keys, self._size, self._spans = set(), 0, {}
            if finding := self._finding(keys, height, end):
                return finding
            for block, transactions in self.read(self._span(height)[0], end):
                self._keys.update(Keys.read(one, block).own for one in transactions)
                size = sum(max(len(one), ENTRY_BYTES_MIN) for one in block.entries)
                self._size += size
                self._spans.setdefault(block.number, (block.number + 1, size))
                if finding := self._finding(keys, height, end):
                    return finding
            return Finding.UNKNOWN

    def _finding(self, keys: Keys, height: int, end: int) -> Finding | None:
        if keys.are_in(self._keys):
            return Finding.COPY
        unsearched, size = self._span(height)
        if unsearched >= end:
            return Finding.NO_COPY
        return Finding.UNKNOWN if size >= READ_BYTES_MAX else None

    def _span(self, first: int) -> tuple[int, int]:
        """Returns the end and the size of all consecutive searched blocks from `first`, and joins their spans."""
        starts, end, size = [], first, 0
        while span := self._spans.get(end):
            starts.append((end, size))
            end, size = span[0], size + span[1]
        self._spans.update((start, (end, size - before)) for start, before in starts)
        return end, size

    def records(self, end: int) -> bytearray:
        """Returns the window before block `end`, which must never change."""
        with self._lock():
            if self._rebuilt is None:
                self._rebuilt = rebuild(end, self.read)
            return self._rebuilt


def rebuild(end: int, read: Read) -> bytearray:
    """Returns the records before block `end`, from the newest blocks as far as they are not pruned."""
    records, size, step, step_max = bytearray(), 0, STEP_MIN, STEP_MAX
    while (step := min(step, step_max, end - 1)) > 0 and len(records) < WINDOW and size < READ_BYTES_MAX:
        part, count = Repeats(), 0
        for block, transactions in read(end - step, end):
            count, size = count + 1, size + sum(map(len, block.entries))
            for transaction in transactions:
                part.add(Keys.read(transaction, block), transaction.position)
        if count == step:
            records, end, step = part.records + records, end - step, 2 * step
        else:
            step_max = step // 2
    return records


class Filter:
    """Decides which transactions of one stream are repeats."""

    def __init__(self, window: Repeats, start: int, earlier: Earlier) -> None:
        self.window, self._start, self._earlier = window, start, earlier
        self._count = 0
        self._covered_from = self._covered_next = start
        """The window has all transactions from this block on. The next value applies after half a window."""

    def is_new(self, transaction: Transaction, block: Block, is_processed: bool) -> bool:
        """Takes each transaction from the start of the stream's first block, even if an earlier stream returned it."""
        keys = Keys.read(transaction, block)
        is_repeat = self.window.has(keys) or (not is_processed and self._has_earlier_copy(keys, block.number))
        if not is_repeat:
            self.window.add(keys, transaction.position)
        self._count += 1
        if self._count % (WINDOW // RECORD // 2) == 0:
            self._advance(block.number)
        return not is_repeat and not is_processed

    def _has_earlier_copy(self, keys: Keys, block: int) -> bool:
        finding, end = Finding.UNKNOWN, min(self._covered_from, block)
        if keys.height:
            finding = self._earlier.search(keys, keys.height, end) if keys.height < end else Finding.NO_COPY
        if finding is Finding.UNKNOWN and not self.window.is_complete:
            self.window.complete(self._earlier.records(self._start))
            return self.window.has(keys)
        return finding is Finding.COPY

    def _advance(self, block: int) -> None:
        if self._covered_from == self._start != self._covered_next:
            # Searches can now include this stream's blocks, which are not earlier for another stream.
            self._earlier = Earlier(self._earlier.read)
        self._covered_from, self._covered_next = self._covered_next, block + 1


class Filters:
    """Lets a stream continue after an earlier one without reading the same blocks again."""

    def __init__(self, read: Read) -> None:
        self._last = (b"", bytearray(), 0)
        """The hash of the last block that a stream with a complete window has read, its records, and their length."""
        self._earlier = (b"", Earlier(read))
        """Outlasts its stream. Otherwise, a program that follows with a timeout might never finish the reading."""

    def open(self, first: Block, position: str | None, saved: bytes) -> Filter:
        """Returns the filter of a stream that starts with block `first`, or after a position in it."""
        last_hash, records, length = self._last
        if position:
            window = Repeats.at(position, saved) or Repeats.at(position, records)
        else:
            window = Repeats(records[:length]) if first.previous_hash == last_hash else None
        shared = self._earlier
        if shared[0] != first.hash():
            shared = self._earlier = (first.hash(), Earlier(shared[1].read))
        return Filter(window or Repeats(is_complete=first.number <= 1), first.number, shared[1])

    def share(self, window: Repeats, last: Block) -> None:
        """Records a stream's window after a whole block."""
        if window.is_complete:
            self._last = (last.hash(), window.records, len(window.records))

"""Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`)."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from .call import Call
from .chain import Chain
from .config import faulty_max
from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .gather import gather_blocking
from .messages import Block
from .orderer import CONNECT, Orderer, only_block, seek
from .saved import Content
from .transaction import Receipt

STREAMS_MAX = 4
"""By default, a Fabric orderer has 100 streams of blocks for all its peers and clients."""


def overlapping_quorum(orderers: int, faulty: int) -> int:
    """The smallest number of orderers of which any two sets share a correct one."""
    return (orderers + faulty) // 2 + 1


def reached_height(chain: Chain, faulty: int, needed: int | None = None) -> int:
    """Returns a height that a correct orderer has reached. With fewer than 2f + 1 `needed`, it may be old."""
    return _heights(chain, needed or 2 * faulty + 1)[-1 - faulty]


def end_height(chain: Chain) -> int:
    """Returns the height that includes every committed block (docs/spec/clients.md, "The end of a channel")."""
    newest = chain.newest()[1]
    if not chain.trust.is_bft:
        return newest.number + 1
    # Any one member can claim more consenters, or fewer if no other responds.
    members = min(chain.trust.claimed_consenters, max(len(chain.orderers), 4, chain.trust.attested_consenters))
    return agreed_end(members, lambda needed: _heights(chain, max(needed, chain.trust.witnesses)))


def agreed_end(members: int, heights: Callable[[int], list[int]]) -> int:
    """`heights` returns the current heights of at least that many BFT members, in ascending order."""
    faulty = faulty_max(members)
    quorum = overlapping_quorum(members, faulty)
    found = heights(quorum)
    while True:
        end = found[max(len(found) - faulty, quorum) - 1]
        # A reader would wait for ever for a block that a faulty member has invented.
        if found[-1 - faulty] >= end or heights(quorum)[-1 - faulty] >= end:
            return end
        # Slower members can outvote that member. The responses of all members always confirm their end.
        found = heights(len(found) + 1)


def covering_height(chain: Chain, faulty: int) -> int:
    """Returns a height that a quorum has not passed, so that it covers the config behind another quorum's refusal."""
    quorum = overlapping_quorum(len(chain.orderers), faulty)
    return _heights(chain, quorum)[quorum - 1]


def _heights(chain: Chain, needed: int) -> list[int]:
    """Returns the heights of at least `needed` orderers that are ordering the channel, in ascending order."""
    request = seek(chain.signer, None, None, best_effort=False)

    def height(orderer: Orderer) -> int | ClientError:
        try:
            return only_block(orderer.deliver(request, CONNECT)).number + 1
        except (RefusedError, UnavailableError, UntrustedError) as error:
            return error

    results = gather_blocking(
        chain.orderers, height, is_enough=lambda all: sum(isinstance(one, int) for one in all) >= needed
    )
    heights = sorted(one for one in results.values() if isinstance(one, int))
    if len(heights) >= needed:
        return heights
    errors = [one for one in results.values() if isinstance(one, ClientError)]
    refusals = [error for error in errors if isinstance(error, RefusedError)]
    if len(refusals) > len(chain.orderers) // 2:
        raise refusals[0]
    causes = [f"{needed} are needed, and {len(chain.orderers)} are listed", *map(str, errors)]
    raise UnavailableError(f"too few orderers reported their height: {'; '.join(causes)}")


class _Search:
    """The search of one call, in the blocks below `end`."""

    def __init__(self, call: Call, end: int) -> None:
        self.call, self.end = call, end
        self.receipt: Receipt | None = None
        self._content = Content.read(call.transaction.envelope)
        self._read_at = time.monotonic()

    @property
    def is_done(self) -> bool:
        return bool(self.receipt) or self.call.transaction.absent_below >= self.end

    def inspect(self, block: Block) -> None:
        """Takes a verified block that any search has read. Ignores it unless it is the next one.

        Progress extends the deadline, because a new call would have to start from the saved height again.
        """
        transaction, now = self.call.transaction, time.monotonic()
        self.call.deadline.start += now - self._read_at
        self._read_at = now
        if self.is_done or block.number != transaction.absent_below:
            return
        for index, entry in enumerate(block.entries):
            if self._content.matches(entry):
                self.receipt = Receipt(transaction.tx_id, block.number, index)
                return
        transaction.first_block = block.number + 1


class Searches:
    """Lets concurrent searches share a few streams. Each block that one of them reads serves all of them."""

    def __init__(self, chain: Chain) -> None:
        self._chain = chain
        self._searches: set[_Search] = set()
        self._streams = 0
        self._changed = threading.Condition()

    def find(self, call: Call, end: int) -> Receipt | None:
        """Searches the verified blocks below `end`, and raises the transaction's height."""
        # A faulty orderer may have reported a block that does not exist, which a stream would wait for.
        search = _Search(call, min(end, self._chain.newest()[1].number + 1))
        if self._wait_for_stream(search):
            try:
                self._read(search)
            finally:
                self._release_stream(search)
        if not search.receipt and call.transaction.absent_below < end:
            raise UnavailableError(f"block {call.transaction.absent_below} is not available yet")
        return search.receipt

    def _wait_for_stream(self, search: _Search) -> bool:
        """Returns False if the streams of other searches have completed this one."""
        with self._changed:
            self._searches.add(search)
            self._changed.wait_for(lambda: search.is_done or self._streams < STREAMS_MAX)
            if search.is_done:
                self._searches.remove(search)
                return False
            self._streams += 1
            return True

    def _release_stream(self, search: _Search) -> None:
        with self._changed:
            self._searches.remove(search)
            self._streams -= 1
            self._changed.notify_all()

    def _read(self, search: _Search) -> None:
        search.call.check()
        for block in self._chain.blocks(search.call.transaction.absent_below, search.end, 0.0):
            with self._changed:
                for one in self._searches:
                    one.inspect(block)
                if any(one.is_done for one in self._searches):
                    self._changed.notify_all()
            if search.is_done:
                return
            search.call.check()

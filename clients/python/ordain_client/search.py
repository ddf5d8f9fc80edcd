"""Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`)."""

from __future__ import annotations

import time

from .call import Call
from .chain import Chain
from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .gather import gather_blocking
from .orderer import CONNECT, Orderer, only_block, seek
from .saved import Content
from .transaction import Receipt


def overlapping_quorum(orderers: int, faulty: int) -> int:
    """The smallest number of orderers of which any two sets share a correct one."""
    return (orderers + faulty) // 2 + 1


def reached_height(chain: Chain, faulty: int) -> int:
    """Returns a height that a correct orderer has reached."""
    return _heights(chain, 2 * faulty + 1)[-1 - faulty]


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
    raise UnavailableError(f"too few orderers reported their height: {'; '.join(map(str, errors))}")


def find(chain: Chain, call: Call, end: int) -> Receipt | None:
    """Searches the verified blocks below `end`, and raises the transaction's height.

    Progress extends the deadline, because a new call would have to start from the saved height again.
    """
    transaction = call.transaction
    content = Content.read(transaction.envelope)
    read_at = time.monotonic()
    # A faulty orderer may have reported a block that does not exist, which a stream would wait for.
    available = min(end, chain.newest()[1].number + 1)
    for block in chain.blocks(transaction.absent_below, available, 0.0):
        for index, entry in enumerate(block.entries):
            if content.matches(entry):
                return Receipt(transaction.tx_id, block.number, index)
        transaction.first_block = block.number + 1
        now = time.monotonic()
        call.deadline.start += now - read_at
        read_at = now
        call.check()
    if transaction.absent_below < end:
        raise UnavailableError(f"block {transaction.absent_below} is not available yet")
    return None

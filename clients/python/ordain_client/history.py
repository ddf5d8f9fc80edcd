"""Finds and fetches the config blocks in a range, with many requests per round trip.

Every block names the last config block up to itself, so one header clears a part of the range. Following these pointers
from the end takes one round trip for each config. Headers at guessed positions therefore split the range into gaps,
whose pointers are followed concurrently. A guess may fail, because a node that prunes keeps only the config blocks and
their predecessors.
"""

from __future__ import annotations

import bisect
from collections.abc import Callable, Iterator
from functools import partial
from itertools import cycle, islice, takewhile

from .errors import ClientError, UnavailableError, UntrustedError
from .messages import Block
from .threads import spawn

REQUESTS_MAX = 32
"""The most requests in flight."""
CONFIGS_MAX = 1 << 19
"""Limits the memory for the block numbers that a faulty node can invent."""
SEARCH_TIME_MAX = 180.0
"""Seconds for which a search counts as progress without a verified block."""
SPREAD = 0.6180339887498949
"""The inverse of the golden ratio. Its multiples are spread evenly."""


class History:
    """The unverified config blocks from `first` to `last`, in ascending order.

    `fetch(number, is_optional)` returns a header, or a whole config block. An optional response has a size limit.
    `on_search` is called after each round trip of the search.
    """

    def __init__(
        self, first: int, last: int, fetch: Callable[[int, bool], Block], on_search: Callable[[], None]
    ) -> None:
        self._fetch, self._on_search = fetch, on_search
        self._gaps = [(first, last)] if first <= last else []
        """The ranges that may contain unknown config blocks, in ascending order."""
        self._wanted: list[int] = []
        self._found = self._guesses = 0
        self._width = REQUESTS_MAX

    def __iter__(self) -> Iterator[Block]:
        while self._gaps or self._wanted:
            ready = [number for number in self._wanted[: self._width] if not self._gaps or number < self._gaps[0][0]]
            if self._gaps and len(ready) < self._width:
                self._search()
                continue
            for block in filter(None, takewhile(bool, self._request(ready))):
                if not block.is_config():
                    raise UntrustedError(f"block {block.number} is referenced as a config block but is not one")
                del self._wanted[0]
                yield block

    def _search(self) -> None:
        """Narrows the first gaps, so that the verification can expose a faulty node early."""
        gaps = self._gaps[: (self._width + 1) // 2]
        # A short history gets few guesses, or none.
        count = min(self._width - len(gaps), self._found // 2)
        wide = islice(cycle((first, last) for first, last in gaps if first < last), count)
        numbers = [last for _, last in gaps] + [last - self._distance(last - first) for first, last in wide]
        for block in filter(None, self._request(list(dict.fromkeys(numbers)))):
            self._narrow(block.number, min(block.last_config, block.number))
        if len(self._wanted) > CONFIGS_MAX:
            raise UntrustedError(f"the orderer reports more than {CONFIGS_MAX} config blocks")
        self._on_search()

    def _distance(self, limit: int) -> int:
        """A number from 1 to `limit`. Every second one is scaled down, because updates often come in bursts."""
        self._guesses += 1
        is_scaled, fraction = divmod(2 * self._guesses * SPREAD % 2, 1)
        return min(1 + int(limit**fraction - 1 if is_scaled else limit * fraction), limit)

    def _narrow(self, number: int, config: int) -> None:
        """Records that block `number` names `config` as its last config block. Any claim shrinks a gap."""
        index = bisect.bisect_left(self._gaps, number, key=lambda gap: gap[1])
        if index == len(self._gaps) or number < self._gaps[index][0]:
            return
        first, last = self._gaps[index]
        self._gaps[index : index + 1] = [gap for gap in ((first, config - 1), (number + 1, last)) if gap[0] <= gap[1]]
        if config >= first:
            self._found += 1
            bisect.insort(self._wanted, config)

    def _request(self, numbers: list[int]) -> list[Block | None]:
        """Only the first block is required."""
        others = [spawn(partial(self._block, number, True)) for number in numbers[1:]]
        first = self._block(numbers[0], False)
        errors = [other.exception() for other in others]
        if any(isinstance(error, UnavailableError) for error in errors):
            self._width = (self._width + 1) // 2
        failed = [isinstance(error, ClientError) for error in errors]
        return [first, *(None if has_failed else one.result() for one, has_failed in zip(others, failed, strict=True))]

    def _block(self, number: int, is_optional: bool) -> Block:
        block = self._fetch(number, is_optional)
        if block.number != number:
            raise UntrustedError(f"received block {block.number} instead of block {number}")
        return block

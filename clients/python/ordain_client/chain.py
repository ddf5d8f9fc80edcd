"""Reads verified blocks from any orderer that has them."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Iterator
from concurrent.futures import wait
from contextlib import suppress
from functools import lru_cache

from .config import ChannelConfig, faulty_max
from .config_file import ConfigFile
from .connection_file import ConnectionFile
from .deadline import PAUSE, Deadline, log_failure
from .discovery import Discovery
from .errors import ClientError, ClosedError, RefusedError, UnavailableError, UntrustedError
from .gather import gather_blocking
from .loop import on_thread
from .messages import Block, Status
from .orderer import CONNECT, SILENCE, IdleError, Orderer, only_block, seek
from .signer import Signer
from .threads import PerProcess, spawn
from .trust import Trust

FOR_EVER = 2**64 - 1
STREAM = 60.0
"""Seconds until a stream of existing blocks is reopened. A stream that waits for new blocks lasts for SILENCE."""
RUN_BLOCKS_MAX, RUN_BYTES_MAX = 64, 1 << 20
"""Limit the blocks that are verified together. The block that reaches a limit is the last one."""
RECENT_MAX = 8
"""Number of blocks cached for submissions that search for their transaction. By default a block is at most 10 MB."""


class Chain:
    """The blocks of a channel."""

    def __init__(self, file: ConnectionFile) -> None:
        self.discovery = Discovery(file, self._newer_config)
        self.orderers = self.discovery.orderers
        genesis, path = file.genesis, file.genesis_path
        checkpoint = ConfigFile(genesis, path, [], "signed") if genesis and path else None
        self.trust = Trust(self.orderers, genesis, self._fetch, self.header, checkpoint)
        self.block = lru_cache(RECENT_MAX)(self._block)
        self._avoided_until: dict[Orderer, float] = {}
        self._undelivered: dict[Orderer, int] = {}
        """The block at which an orderer's last stream has failed or timed out."""
        self._survey_lock = PerProcess(threading.Lock)
        self._newest_at = -math.inf
        self._newest: tuple[Orderer, Block] | ClientError = UnavailableError()

    @property
    def signer(self) -> Signer:
        """Signs with the newest certificate that the orderers accept."""
        return self.discovery.file.signer

    def deadline(self, patience: float) -> Deadline:
        """Starts the timeout of a call, which excludes the verification of a long config history."""
        return Deadline(patience, lambda: self.trust.progress_at)

    def header(self, orderer: Orderer, number: int, is_optional: bool) -> Block:
        """Fetches a block for a `History`."""
        return orderer.header(self.signer, number, is_optional)

    def _newer_config(self, known: int) -> Block | None:
        """Returns a verified config block after block `known`. A single orderer cannot hide one."""
        self._survey(best_effort=True)
        for orderer, number in self.trust.config_claims():
            if number > known:
                with suppress(ClientError):
                    self.trust.check(block := self._fetch(orderer, number), orderer)
                    if block.number == number and block.is_config():
                        return block
        return None

    def newest(self, age_max: float = 0.0) -> tuple[Orderer, Block]:
        """Returns the most advanced orderer and its newest header, as of at most `age_max` seconds ago."""
        self.discovery.poll()
        now = time.monotonic()
        with self._survey_lock():
            if self._is_outdated(now, age_max):
                started = time.monotonic()
                try:
                    self._newest = self._survey()
                except ClientError as error:
                    self._newest = error
                self._newest_at = started
            return self._last_survey()

    async def recent(self, age_max: float) -> tuple[Orderer, Block]:
        """Like `newest`, for coroutines."""
        if self._is_outdated(time.monotonic(), age_max):
            return await on_thread(self.newest, age_max)
        self.discovery.poll()  # blocks only before the first survey
        return self._last_survey()

    def _is_outdated(self, now: float, age_max: float) -> bool:
        return now - self._newest_at >= (0 if isinstance(self._newest, UnavailableError) else age_max)

    def _last_survey(self) -> tuple[Orderer, Block]:
        if isinstance(newest := self._newest, ClientError):
            raise newest.with_traceback(None)
        return newest

    def follow(self, number: int, patience: float, must_exist: bool = False) -> Iterator[list[Block]]:
        """Yields the blocks from `number` on, until the client is closed."""
        with suppress(ClosedError):
            yield from self.runs(number, FOR_EVER, patience, must_exist)

    def blocks(self, number: int, until: int, patience: float) -> Iterator[Block]:
        """Like `runs`, block by block."""
        return (block for run in self.runs(number, until, patience) for block in run)

    def runs(
        self, number: int, until: int, patience: float, must_exist: bool = False, until_pruned: bool = False
    ) -> Iterator[list[Block]]:
        """Yields every block from `number` to below `until`, or raises an error. Waits for blocks that are missing.

        Only a block's header and data are verified, and not always its own signatures, so it must not be stored.

        With `must_exist`, the wait for the first block ends after `patience`. With `until_pruned`, the iteration ends
        at a block that an orderer has pruned and no other delivers.
        """
        previous: Block | None = None
        config: ChannelConfig | None = None
        heard, logged_at = time.monotonic(), -math.inf
        while number < until:
            is_waiting, signer = False, self.signer
            try:
                orderer, newest, is_ordering = self._choose_reader_within(patience)
                if must_exist and not previous and number > newest.number:
                    raise UnavailableError(
                        f"the available orderers lack block {number}: they lag, or the channel was restored"
                    )
                if number > newest.number + 1:
                    raise UnavailableError(f"block {number} is not available yet: the newest block is {newest.number}")
                last = min(newest.number, until - 1) if number <= newest.number else FOR_EVER
                if last == FOR_EVER and not is_ordering:
                    raise UnavailableError(
                        "no orderer is currently ordering the channel; all available blocks have been read"
                    )
                is_waiting = last == FOR_EVER
                for run, source in self._deliver(orderer, number, last):
                    # Otherwise each block is checked, so that those before an invalid one are returned.
                    is_verified = previous and config and self.trust.verifies_run(previous, run, source, config)
                    for blocks in [run] if is_verified else [[block] for block in run]:
                        if not is_verified:
                            self._check(previous, blocks[0], number, source, config)
                        self.discovery.poll()
                        if not config or blocks[-1].is_config():
                            config = self.trust.config_of(blocks[-1])
                        yield blocks
                        previous, number, heard = blocks[-1], number + len(blocks), time.monotonic()
                        if number == until:
                            return
            except RefusedError as error:
                if until_pruned and is_not_found(error.__cause__):
                    return
                if not self.discovery.has_renewed(signer):
                    raise
            except UnavailableError as error:
                if until_pruned and is_not_found(error.__cause__):
                    return
                if isinstance(error, IdleError):
                    heard = time.monotonic()
                elif not is_waiting and time.monotonic() - heard >= patience:
                    raise
                else:
                    if not is_waiting and logged_at < heard:
                        logged_at = time.monotonic()
                        log_failure(error, patience)
                    time.sleep(PAUSE)

    def _block(self, number: int) -> Block:
        (block,), source = next(self._deliver(self.newest(PAUSE)[0], number, number))
        self._check(None, block, number, source)
        return block

    def _deliver(self, preferred: Orderer, first: int, last: int) -> Iterator[tuple[list[Block], Orderer]]:
        """Yields runs with their sources. Other orderers are asked for a block that `preferred` does not deliver."""
        errors: dict[Orderer, ClientError] = {}
        waits = last == FOR_EVER
        sources = [preferred, *sorted(self.orderers, key=lambda orderer: orderer.is_suspect)]
        while (source := next((one for one in sources if one not in errors), None)) is not None:
            opened_at = first
            try:
                if (errors or source is not preferred) and self._is_avoided(source):
                    raise UnavailableError(f"{source.address} has delivered an invalid block")
                request = seek(self.signer, first, last, best_effort=not waits)
                blocks = source.deliver(request, SILENCE if waits else STREAM, may_idle=waits)
                for run in _in_runs(blocks, 1 if waits else last + 1 - first):
                    self._undelivered.pop(source, None)
                    yield run, source
                    first, errors = first + len(run), {}
                if first > last:
                    return
                raise UnavailableError(f"{source.address} ended the stream before block {first}")
            except (RefusedError, UnavailableError, UntrustedError) as error:
                if first > last:
                    return  # only the final status is missing
                self._undelivered[source] = first
                if waits and isinstance(error, UnavailableError):
                    raise
                if first > opened_at and isinstance(error, UnavailableError):
                    # A stream's timeout includes the application's time, so it shows no fault. Other orderers come
                    # first, because this one may be slow.
                    sources = [*(one for one in sources if one is not source), source]
                else:
                    errors[source] = error
        kind = RefusedError if all(isinstance(error, RefusedError) for error in errors.values()) else UnavailableError
        pruned = next(filter(is_not_found, errors.values()), None)
        reasons = "; ".join(map(str, errors.values()))
        raise kind(
            f"no orderer delivers block {first}{', which may be pruned' if pruned else ''}: {reasons}"
        ) from pruned

    def _check(
        self, previous: Block | None, block: Block, number: int, source: Orderer, config: ChannelConfig | None = None
    ) -> None:
        """Verifies the block that follows `previous`. After a fault, other orderers are tried. A fork is final."""
        diverges = previous is not None and block.previous_hash != previous.hash()
        try:
            if block.number != number or (diverges and not self._may_prove_fork(block)):
                raise UntrustedError(f"block {number} does not continue the chain that was followed")
            self.trust.check(block, source, config)
        except (RefusedError, UnavailableError, UntrustedError) as error:
            self._avoided_until[source] = time.monotonic() + STREAM
            if all(map(self._is_avoided, self.orderers)):
                raise
            raise UnavailableError(f"{source.address}: {error}") from error
        if diverges:
            raise UntrustedError(
                f"the channel has two histories (a fork): block {number} from {source.address} "
                "does not continue the chain that was followed"
            )

    def _may_prove_fork(self, block: Block) -> bool:
        """Orderers also sign the blocks of other channels, and a single BFT member must not stop a client."""
        try:
            return not self.trust.is_bft and block.channel() == self.signer.channel
        except ValueError:
            return False

    def _is_avoided(self, orderer: Orderer) -> bool:
        return time.monotonic() < self._avoided_until.get(orderer, -math.inf)

    def _fetch(self, orderer: Orderer, number: int) -> Block:
        return only_block(orderer.deliver(seek(self.signer, number, number, best_effort=True), SILENCE))

    def _choose_reader_within(self, patience: float) -> tuple[Orderer, Block, bool]:
        deadline, choice = Deadline(patience), spawn(self._choose_reader)
        while not choice.done():
            wait([choice], deadline.next_wait())
        return choice.result()

    def _choose_reader(self) -> tuple[Orderer, Block, bool]:
        """Returns an orderer, its newest block, and whether it is ordering the channel. Prefers one that is."""
        try:
            return *self.newest(), True
        except UnavailableError:
            return *self._survey(best_effort=True), False

    def _survey(self, best_effort: bool = False) -> tuple[Orderer, Block]:
        """Returns the most advanced orderer and its newest header. `best_effort` allows orderers that may lag."""
        request, listed = seek(self.signer, None, None, best_effort=best_effort), len(self.orderers)
        needed = max(2 * faulty_max(listed) + 1, (listed + 1) // 2)
        results = gather_blocking(
            self.orderers,
            lambda orderer: self._tip(orderer, request),
            is_enough=lambda tips: max(sum(isinstance(tip, Block) for tip in tips), sum(map(_denies, tips))) >= needed,
        )
        found = {orderer: tip for orderer in self.orderers if isinstance(tip := results.get(orderer), Block)}
        errors = [error for error in results.values() if isinstance(error, ClientError)]
        if sum(map(_denies, errors)) >= needed and len(found) <= faulty_max(listed):
            raise next(filter(_denies, errors))
        if not found:
            raise next((error for error in errors if isinstance(error, UnavailableError)), errors[0])
        # An orderer that forbids reading still counts as a member: all correct ones do so during a migration.
        members = listed - sum(map(is_not_found, errors))
        self.trust.learn(found, members)
        usable = [item for item in found.items() if not self._is_avoided(item[0])] or list(found.items())
        usable.sort(key=lambda item: -item[1].number)
        # Faulty members may claim any height.
        newest = usable[min(faulty_max(members), len(usable) - 1) if self.trust.is_bft else 0][1]
        sources = [orderer for orderer, tip in usable if tip.number >= newest.number]
        return min(sources, key=lambda source: self._undelivered.get(source, FOR_EVER) <= newest.number), newest

    def _tip(self, orderer: Orderer, request: bytes) -> Block | ClientError:
        try:
            newest = only_block(orderer.deliver(request, CONNECT))
            self.trust.observe(orderer, newest)
        except (RefusedError, UnavailableError, UntrustedError) as error:
            return error
        return newest


def _in_runs(blocks: Iterator[Block], existing: int) -> Iterator[list[Block]]:
    """Groups the first `existing` blocks, which arrive without a wait. A run ends with a config block.

    Runs start short, so that the first blocks are not delayed.
    """
    run: list[Block] = []
    size, length_max = 0, 1
    try:
        for count, block in enumerate(blocks, 1):
            run.append(block)
            size += block.size
            if (
                count >= existing
                or len(run) == length_max
                or size >= RUN_BYTES_MAX
                or block.last_config == block.number
            ):
                yield run
                run, size, length_max = [], 0, min(2 * length_max, RUN_BLOCKS_MAX)
    except ClientError:
        yield from filter(None, [run])
        raise
    yield from filter(None, [run])


def _denies(result: object) -> bool:
    return isinstance(result, RefusedError) and not is_not_found(result)


def is_not_found(error: object) -> bool:
    return isinstance(error, RefusedError) and error.status == Status.NOT_FOUND

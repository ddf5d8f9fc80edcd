"""Block verification. One orderer's signature suffices on Raft, but no single member of a BFT channel is trusted."""

from __future__ import annotations

import math
import queue
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import as_completed
from contextlib import contextmanager, suppress
from functools import partial
from itertools import pairwise
from typing import Generic, TypeVar

from .config import INVALID, ChannelConfig, faulty_max
from .config_file import ConfigFile
from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .history import SEARCH_TIME_MAX, History
from .messages import Block, Status, bft_consenters
from .threads import PerProcess, spawn, start_thread

RECENT_MAX = 256
"""How many hashes of verified blocks are kept. A block that links to none of them must be confirmed."""
CONFIRMED_EVERY = 32
"""In a long history, one in so many configs is confirmed, kept and saved. The others only lead to it."""
TURN_IDLE_MAX = 2.0
"""Seconds for which a thread waits for another one that makes no progress in the history."""

Node = TypeVar("Node")
Configs = dict[int, ChannelConfig]
"""Verified configs by block number."""


class Trust(Generic[Node]):
    """The client's knowledge of its channel's consensus type and consenters."""

    def __init__(
        self,
        nodes: Sequence[Node],
        genesis: Block | None,
        fetch: Callable[[Node, int], Block],
        header: Callable[[Node, int, bool], Block] | None = None,
        file: ConfigFile | None = None,
    ) -> None:
        """`fetch` returns a node's block with a number, and `header` replaces it in a `History`.

        The verification continues from the config in `file`, and saves its work there.
        """
        self._nodes = nodes
        self._genesis = genesis
        self._fetch = fetch
        self._header = header or (lambda node, number, _: fetch(node, number))
        self._file = file
        saved = file.read() if file else None
        self._saved = saved.block if saved and saved.block.number else None
        self._unverified = self._saved if saved and saved.is_unverified else None
        self.progress_at = -math.inf
        """When the verification of the config history last advanced. Repeating a part of it does not count."""
        self._furthest, self._search_until = 0, math.inf
        self._turn_lock = PerProcess(threading.Lock)
        self._most_consenters = len(bft_consenters(genesis)) if genesis else 0
        self._learned_consenters = 0
        """The claim that `learn` has last accepted. A node may lower its claim while the others are silent."""
        self._reported: dict[Node, tuple[int, int]] = {}
        # A config that was accepted under Raft's rules proves nothing after a migration.
        self._raft_proven: Configs = {}
        self._proven: Configs = {}
        self._lock = PerProcess(threading.Lock)
        self._config_hashes: set[bytes] = set()
        self._recent_hashes: deque[bytes] = deque(maxlen=RECENT_MAX)

    @property
    def is_bft(self) -> bool:
        """Whether the genesis block or any node has shown a BFT config. Once true, it stays true."""
        return self._most_consenters > 0

    @property
    def witnesses(self) -> int:
        """How many nodes must agree: f + 1, or all listed nodes if there are fewer. One under Raft."""
        proven, listed = self._proven.copy(), len(self._nodes)
        consenters = len(proven[max(proven)].consenters) if proven else 0
        # Any node can claim a number of consenters, so that number is the last resort.
        members = consenters or (listed if listed >= 4 else self._most_consenters)
        return min(faulty_max(max(members, listed)) + 1, listed) if self.is_bft else 1

    @property
    def claimed_consenters(self) -> int:
        """The greatest number of BFT consenters that a node currently reports, without verification."""
        return max((count for _, count in self._reports().values()), default=0) or self._most_consenters

    @property
    def attested_consenters(self) -> int:
        """The greatest number of BFT consenters that f + 1 reports reach, or all reports if they are fewer."""
        return min(sorted(count for _, count in self._reports().values())[-self.witnesses :], default=0)

    def config_claims(self) -> list[tuple[Node, int]]:
        """Each node with its config's block number, newest first. Omits numbers that no correct node has reached."""
        claims = sorted(((node, number) for node, (number, _) in self._reports().items()), key=lambda one: -one[1])
        reached = min((number for _, number in claims[: self.witnesses]), default=0)
        return [(node, number) for node, number in claims if number <= reached]

    def _reports(self) -> dict[Node, tuple[int, int]]:
        return {node: self._reported[node] for node in list(self._nodes) if node in self._reported}

    def observe(self, node: Node, newest: Block) -> None:
        """Reads the config that a node's newest block refers to."""
        if node in self._reported and self._reported[node][0] == newest.last_config:
            return
        try:
            consenters = len(bft_consenters(self._fetch(node, newest.last_config)))
        except ValueError as error:
            raise UntrustedError(f"config block {newest.last_config} is malformed: {error}") from error
        with self._lock():
            self._most_consenters = max(self._most_consenters, consenters)
            self._reported[node] = (newest.last_config, consenters)

    def learn(self, newest: Mapping[Node, Block], members: int) -> None:
        """Determines the consensus type from the nodes' newest blocks. Up to `members` nodes may have the channel."""
        for node, block in newest.items():
            self.observe(node, block)
        claimed = self.claimed_consenters
        # A single member could hide a migration to BFT, or that it is no longer the sole consenter.
        if claimed <= 1 and len(newest) <= faulty_max(members):
            raise UnavailableError(f"too few orderers responded to be trusted: {len(newest)} of {members}")
        self._learned_consenters = claimed

    def check(
        self, block: Block, source: Node, current: ChannelConfig | None = None, first: Block | None = None
    ) -> None:
        """Raises an error unless `block` is verified. Configs are fetched from `source`, which delivered the block.

        `current` is the config after the previous block, if the caller has verified that block. `first` is an
        earlier block to which `block` is known to link.
        """
        proven = self._proven if self.is_bft else self._raft_proven
        try:
            may_be_saved = not current and block.last_config == block.number and block.has_its_data()
            if may_be_saved and self._is_saved(block, source, proven):
                return
            config = self._config_for(block, source, proven, current)
            if current:
                _check_current(block, current, config)
            new = self._accept(block, config, source, proven, first)
            if new and block.number >= self._newest_claim():
                self._save(block, new, proven)
        except INVALID as error:
            raise UntrustedError(f"block {block.number} cannot be verified: {error}") from error

    def verifies_run(self, previous: Block, run: list[Block], source: Node, current: ChannelConfig) -> bool:
        """Verifies the blocks after `previous` with the signatures of the last one, whose hash links cover the others.

        Returns False for a single block, or unless all are valid and only the last one is a config block.
        """
        if len(run) == 1:
            return False
        with suppress(RefusedError, UnavailableError, UntrustedError, *INVALID):
            for before, block in pairwise([previous, *run]):
                if block.number != before.number + 1 or block.previous_hash != before.hash():
                    return False
            for block in run[:-1]:
                _check_content(block)
                if block.is_config() or block.last_config != current.number or block.channel() != current.channel:
                    return False
            self.check(run[-1], source, current, run[0])
            return True
        return False

    def config_of(self, block: Block) -> ChannelConfig | None:
        """The config after a verified block."""
        number = block.number if block.is_config() else block.last_config
        return self._proven.get(number) or self._raft_proven.get(number)

    def _config_for(
        self, block: Block, source: Node, proven: Configs, current: ChannelConfig | None
    ) -> ChannelConfig | None:
        """The config under which `block` was signed; None for block 0."""
        if current and proven is self._raft_proven:
            return current
        number = current.number if current else self._signing_config(block, source, proven)
        if number is None:
            return None
        # Otherwise a restore may have replaced the known config with another block of the same number.
        is_same_chain = current or number == 0 or self._is_linked(block)
        return proven[number] if is_same_chain and number in proven else self._catch_up(number, source, proven)

    def _catch_up(self, number: int, source: Node, proven: Configs) -> ChannelConfig:
        """Verifies the configs up to block `number` of `source`, unless that block is known. Returns the last one."""
        target = self._fetch(source, number)
        if target.number != number or not target.is_config():
            raise UntrustedError(f"block {number} is referenced as a config block but is not one")
        if known := _known(target, proven):
            return known
        self._reject_if_outvoted(target, source)
        if number == 0:
            self._accept(target, None, source, proven)
        elif not self._is_saved(target, source, proven):
            with self._turn():
                if not _known(target, proven):
                    new = self._accept(target, self._config_before(number, source, proven), source, proven)
                    self._save(target, new, proven)
        return proven[number]

    @contextmanager
    def _turn(self) -> Iterator[None]:
        """Waits for another thread's verification of the history, unless it has stalled."""
        lock = self._turn_lock()
        has_turn = lock.acquire(timeout=TURN_IDLE_MAX)
        while not has_turn and time.monotonic() - self.progress_at < TURN_IDLE_MAX:
            has_turn = lock.acquire(timeout=TURN_IDLE_MAX)
        try:
            yield
        finally:
            if has_turn:
                lock.release()

    def _config_before(self, number: int, source: Node, proven: Configs) -> ChannelConfig:
        """Verifies the configs from the newest known one that `source` has. Returns the last before block `number`."""
        config = self._start(number, source, proven)
        history = History(config.number + 1, number - 1, partial(self._header, source), self._searched)
        for count, block in enumerate(history, 1):
            consenters, is_due = len(bft_consenters(block)), count % CONFIRMED_EVERY == 0
            # The number of consenters decides how many nodes must confirm the next blocks. A link needs no request.
            is_kept = is_due or consenters != len(config.consenters) or (consenters and self._is_linked(block))
            if is_kept:
                self._prove(block, config, source)
            else:
                _check_content(block)
                _check_signatures(block, config)
            config = self._next_config(block, config, source)
            if is_kept:
                self._keep(block, config, proven)
            if is_due:
                self._save(block, config, proven)
            if block.number > self._furthest:
                self._furthest, self.progress_at = block.number, time.monotonic()
        return config

    def _start(self, number: int, source: Node, proven: Configs) -> ChannelConfig:
        known, saved = max((one for one in list(proven) if one < number), default=0), self._saved
        if (
            saved
            and known < saved.number < number
            and self._is_saved(self._fetch(source, saved.number), source, proven)
        ):
            return proven[saved.number]
        # A restore or a forced recovery may have replaced a config.
        if known and self._fetch(source, known).hash() == proven[known].hash:
            return proven[known]
        return proven.get(0) or self._catch_up(0, source, proven)

    def _searched(self) -> None:
        now = time.monotonic()
        self._search_until = min(self._search_until, now + SEARCH_TIME_MAX)
        if now < self._search_until:
            self.progress_at = now

    def _is_saved(self, block: Block, source: Node, proven: Configs) -> bool:
        """Accepts the saved config without its history, if `block` has the same header."""
        saved = self._saved
        if not saved or not block.number or saved.number != block.number:
            return False
        is_usable = saved.hash() == block.hash() and self._has_current_type(saved, proven)
        if not is_usable or (saved is self._unverified and self._is_disputed(saved, source)):
            self._saved = None
            return False
        try:
            self._confirm(saved, source)
        except UnavailableError:
            return False
        self._keep(saved, ChannelConfig(saved), proven)
        return block.is_config()

    def _save(self, block: Block, config: ChannelConfig | None, proven: Configs) -> None:
        """The file cannot record unverified groups. A failure only causes more work for the next client."""
        if not self._file or not block.number or not config or not config.is_fully_verified:
            return
        saved = self._saved
        is_outdated = not saved or saved.number < block.number or saved.number > self._newest_claim() > 0
        if is_outdated and self._has_current_type(block, proven):
            self._saved = block
            with suppress(OSError):
                self._file.write(block, [], may_roll_back=True)

    def _has_current_type(self, config: Block, proven: Configs) -> bool:
        return bool(bft_consenters(config)) == (proven is self._proven)

    def _newest_claim(self) -> int:
        return max((number for _, number in self.config_claims()), default=0)

    def _reject_if_outvoted(self, config: Block, source: Node) -> None:
        """Keeps a faulty member from inventing one config after another."""
        if not config.has_its_data():
            raise UntrustedError(f"block {config.number} does not match the data hash in its header")
        if config.number:
            with suppress(UnavailableError):
                self._confirm(config, source)

    def _accept(
        self, block: Block, config: ChannelConfig | None, source: Node, proven: Configs, first: Block | None = None
    ) -> ChannelConfig | None:
        """Verifies and records a block that follows `config`. Returns the config that it contains."""
        self._prove(block, config, source, first)
        new = self._next_config(block, config, source) if block.is_config() else None
        self._keep(block, new, proven)
        return new

    def _next_config(self, block: Block, previous: ChannelConfig | None, source: Node) -> ChannelConfig:
        config = ChannelConfig(block)
        # Unlike a proof, a stream cannot start at a later trusted config, so no valid update may stop it.
        update = config.verify_update(previous, is_lenient=True) if previous else None
        if update and update.has_unverified_change and self._is_disputed(block, source):
            raise UntrustedError(f"most orderers lack config block {block.number}, whose update cannot be verified")
        return config

    def _is_disputed(self, block: Block, source: Node) -> bool:
        """Only the other nodes can show whether an unverified change is invented. Those that are down abstain."""
        nodes = list(self._nodes)
        others, majority, disputes = [node for node in nodes if node != source], len(nodes) // 2 + 1, 0
        if len(others) < majority:
            return False
        votes = [spawn(partial(self._disputes, node, block)) for node in others]
        for count, vote in enumerate(as_completed(votes), 1):
            disputes += vote.result()
            if disputes >= majority or disputes + len(votes) - count < majority:
                break
        return disputes >= majority

    def _disputes(self, node: Node, block: Block) -> bool:
        """Whether the node has the channel, but not this block."""
        try:
            return self._header(node, block.number, True).hash() != block.hash()
        except ClientError as error:
            return isinstance(error, RefusedError) and error.status == Status.NOT_FOUND and node in self._reported

    def _keep(self, block: Block, config: ChannelConfig | None, proven: Configs) -> None:
        if config:
            proven[block.number] = config
        if proven is not self._proven:
            return
        with self._lock():
            self._recent_hashes.append(block.hash())
            if config:
                self._config_hashes.add(block.hash())

    def _signing_config(self, block: Block, source: Node, proven: Configs) -> int | None:
        """The number of the config block under which `block` was signed; None for block 0."""
        if block.number == 0:
            return None
        naming = block if block.last_config < block.number else self._fetch(source, block.number - 1)
        number = min(naming.last_config, block.number - 1)
        self._reject_if_superseded(block, number, source, proven)
        return number

    def _reject_if_superseded(self, block: Block, named: int, source: Node, proven: Configs) -> None:
        """A later verified config applies, unless a restore has removed it from the chain of `block`."""
        known = {number: config.hash for number, config in proven.copy().items()}
        if saved := self._saved:
            known[saved.number] = saved.hash()
        newest = max((number for number in known if number < block.number), default=0)
        if named < newest and not self._is_replaced(newest, known[newest], block, source):
            raise _outdated(block, newest)

    def _is_replaced(self, number: int, known_hash: bytes, block: Block, source: Node) -> bool:
        """Whether the hash links from `block` lead to another block `number` than the known one."""
        try:
            if self._header(source, number, False).hash() == known_hash:
                return False
            for between in range(block.number - 1, number, -1):
                previous = self._header(source, between, False)
                if previous.hash() != block.previous_hash:
                    return False
                block = previous
        except RefusedError:
            return False
        return block.previous_hash != known_hash

    def _prove(self, block: Block, config: ChannelConfig | None, source: Node, first: Block | None = None) -> None:
        _check_content(block)
        # A sole BFT consenter, like a Raft node, can still sign other blocks after the channel has gained members.
        is_still_sole = max(self.claimed_consenters, self._learned_consenters) == 1
        if config and config.consenters and (config.keys_for_block > 1 or is_still_sole):
            _check_signatures(block, config)
            if not self._is_linked(first or block):
                self._prove_in_chain(block, source)
        elif block.number == 0 and self._genesis:
            if block.hash() != self._genesis.hash():
                raise UntrustedError("block 0 is not the genesis block of the connection file")
        else:
            self._confirm(block, source)
            if config:
                _check_signatures(block, config)

    def _prove_in_chain(self, block: Block, source: Node) -> None:
        """The same consenters may sign for several channels, so a block needs a hash link or confirmations."""
        try:
            self._confirm(block, source)
        except UnavailableError as unconfirmed:
            try:
                self._link_back(block, source)
            except RefusedError as pruned:
                raise unconfirmed from pruned

    def _is_linked(self, block: Block) -> bool:
        hashes = (block.previous_hash, block.hash())
        with self._lock():
            return any(one in self._config_hashes or one in self._recent_hashes for one in hashes)

    def _link_back(self, block: Block, source: Node) -> None:
        """Follows the hash links from `block` back to a verified block."""
        for number in reversed(range(block.number)):
            previous = self._fetch(source, number)
            if previous.hash() != block.previous_hash:
                break
            if self._is_linked(block := previous):
                return
        raise UntrustedError(f"block {block.number} belongs to another channel")

    def _confirm(self, block: Block, source: Node) -> None:
        """Waits until f + 1 nodes, including `source`, have the block."""
        nodes, needed = list(self._nodes), self.witnesses
        # A member that has changed its endpoint must not vote at both addresses.
        same, other = int(source in nodes or not self.is_bft), 0
        hashes: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        others = [node for node in nodes if node != source and needed > same]
        for node in others:
            start_thread(self._report_hash, node, block.number, hashes)
        for _ in others:
            if max(same, other) < needed and (theirs := hashes.get()):
                same, other = same + (theirs == block.hash()), other + (theirs != block.hash())
        if same >= needed:
            return
        raise (UntrustedError if other >= needed else UnavailableError)(
            f"{same} orderers confirm block {block.number}, but {needed} are required"
        )

    def _report_hash(self, node: Node, number: int, hashes: queue.SimpleQueue[bytes | None]) -> None:
        found = None
        try:
            with suppress(ClientError):
                found = self._fetch(node, number).hash()
        finally:
            hashes.put(found)


def _known(block: Block, proven: Configs) -> ChannelConfig | None:
    config = proven.get(block.number)
    return config if config and config.hash == block.hash() else None


def _check_current(block: Block, current: ChannelConfig, proven: ChannelConfig | None) -> None:
    expected = block.number if block.is_config() else current.number
    if block.last_config != expected or not proven or proven.hash != current.hash:
        raise _outdated(block, current.number)


def _outdated(block: Block, current: int) -> UntrustedError:
    return UntrustedError(f"block {block.number} is not signed under the current config, which is in block {current}")


def _check_content(block: Block) -> None:
    if not block.has_its_data() or not block.is_well_formed():
        raise UntrustedError(f"block {block.number} does not match the data hash in its header")


def _check_signatures(block: Block, config: ChannelConfig) -> None:
    if not config.has_signed(block):
        missing = "the signatures of a quorum" if config.consenters else "signatures that satisfy BlockValidation"
        raise UntrustedError(f"block {block.number} lacks {missing}")
    if config.consenters and block.channel() != config.channel:
        raise UntrustedError(f"block {block.number} belongs to another channel")

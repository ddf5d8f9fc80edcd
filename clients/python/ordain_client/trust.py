"""Block verification. One orderer's signature suffices on Raft, but no single member of a BFT channel is trusted."""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Generic, TypeVar

from .config import ChannelConfig, faulty_max
from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .messages import Block, bft_consenters

RECENT_MAX = 256
"""How many hashes of verified blocks are kept. A block that links to none of them must be confirmed."""

Node = TypeVar("Node")


class Trust(Generic[Node]):
    """The client's knowledge of its channel's consensus type and consenters."""

    def __init__(self, nodes: Sequence[Node], genesis: Block | None, fetch: Callable[[Node, int], Block]) -> None:
        """`fetch` returns the block with a number from a node."""
        self._nodes = nodes
        self._genesis = genesis
        self._fetch = fetch
        self._most_consenters = len(bft_consenters(genesis)) if genesis else 0
        self._reported: dict[Node, tuple[int, int]] = {}
        # A config that was accepted under Raft's rules proves nothing after a migration.
        self._raft_proven: dict[int, ChannelConfig] = {}
        self._proven: dict[int, ChannelConfig] = {}
        self._lock = threading.Lock()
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
        with self._lock:
            self._most_consenters = max(self._most_consenters, consenters)
            self._reported[node] = (newest.last_config, consenters)

    def learn(self, newest: Mapping[Node, Block], members: int) -> None:
        """Determines the consensus type from the nodes' newest blocks. Up to `members` nodes may have the channel."""
        for node, block in newest.items():
            self.observe(node, block)
        # A single member could hide a migration to BFT.
        if not self.is_bft and len(newest) <= faulty_max(members):
            raise UnavailableError(f"too few orderers responded to be trusted: {len(newest)} of {members}")

    def check(self, block: Block, source: Node) -> None:
        """Raises an error unless `block` is verified. Configs are fetched from `source`, which delivered the block."""
        proven = self._proven if self.is_bft else self._raft_proven
        try:
            # Walk back to a verified config, then verify forward.
            unproven = [(block, self._signing_config(block, source))]
            while (number := unproven[-1][1]) is not None and number not in proven:
                config = self._fetch(source, number)
                if config.number != number or not config.is_config():
                    raise UntrustedError(f"block {number} is referenced as a config block but is not one")
                self._reject_if_outvoted(config, source)
                unproven.append((config, self._signing_config(config, source)))
            for each, number in reversed(unproven):
                self._prove(each, None if number is None else proven[number], source)
                if proven is self._proven:
                    self._remember(each)
                if each.is_config():
                    proven[each.number] = ChannelConfig(each)
        except ValueError as error:
            raise UntrustedError(f"block {block.number} cannot be verified: {error}") from error

    def config_of(self, block: Block) -> ChannelConfig | None:
        """The config that a verified block names."""
        return self._proven.get(block.last_config) or self._raft_proven.get(block.last_config)

    def _reject_if_outvoted(self, config: Block, source: Node) -> None:
        """Keeps a faulty member from inventing one config after another."""
        if not config.has_its_data():
            raise UntrustedError(f"block {config.number} does not match the data hash in its header")
        if config.number:
            with suppress(UnavailableError):
                self._confirm(config, source)

    def _remember(self, block: Block) -> None:
        with self._lock:
            self._recent_hashes.append(block.hash())
            if block.is_config():
                self._config_hashes.add(block.hash())

    def _signing_config(self, block: Block, source: Node) -> int | None:
        """The number of the config block under which `block` was signed; None for block 0."""
        if block.number == 0:
            return None
        if block.last_config < block.number:
            return block.last_config
        return min(self._fetch(source, block.number - 1).last_config, block.number - 1)

    def _prove(self, block: Block, config: ChannelConfig | None, source: Node) -> None:
        if not block.has_its_data() or not block.is_well_formed():
            raise UntrustedError(f"block {block.number} does not match the data hash in its header")
        if config and config.consenters:
            if not config.has_signed(block):
                raise UntrustedError(f"block {block.number} lacks the signatures of a quorum")
            if block.channel() != config.channel:
                raise UntrustedError(f"block {block.number} belongs to another channel")
            self._prove_in_chain(block, source)
        elif block.number == 0 and self._genesis:
            if block.hash() != self._genesis.hash():
                raise UntrustedError("block 0 is not the genesis block of the connection file")
        else:
            self._confirm(block, source)
            if config and not config.has_signed(block):
                raise UntrustedError(f"block {block.number} lacks a valid signature of an orderer organisation")

    def _prove_in_chain(self, block: Block, source: Node) -> None:
        """The same consenters may sign for several channels, so a block needs a hash link or confirmations."""
        if self._is_linked(block):
            return
        try:
            self._confirm(block, source)
        except UnavailableError as unconfirmed:
            try:
                self._link_back(block, source)
            except RefusedError as pruned:
                raise unconfirmed from pruned

    def _is_linked(self, block: Block) -> bool:
        hashes = (block.previous_hash, block.hash())
        with self._lock:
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
            threading.Thread(target=self._report_hash, args=(node, block.number, hashes), daemon=True).start()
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

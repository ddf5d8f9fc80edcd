"""Block verification. Raft orderers are trusted, but no single member of a BFT channel is."""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Generic, TypeVar

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509 import load_pem_x509_certificate

from .errors import ClientError, RefusedError, UnavailableError, UntrustedError
from .messages import Block, Message, bft_consenters

SIGNATURES_MAX_FLOOR = 64
"""A block may have this many signatures, or four per consenter."""
MADE_FOR = b"for view"
"""Prefix of a nonce that identifies the view of its signature."""
RECENT_MAX = 256
"""How many hashes of verified blocks are kept. A block that links to none of them must be confirmed."""

Node = TypeVar("Node")


def faulty_max(members: int) -> int:
    """How many members of a BFT channel may be faulty."""
    return max(members - 1, 0) // 3


class Trust(Generic[Node]):
    """The client's knowledge of its channel's consensus type and consenters."""

    def __init__(self, nodes: Sequence[Node], genesis: Block | None, fetch: Callable[[Node, int], Block]) -> None:
        """`fetch` returns the block with a number from a node."""
        self._nodes = nodes
        self._genesis = genesis
        self._fetch = fetch
        self._most_consenters = len(bft_consenters(genesis)) if genesis else 0
        self._reported: dict[Node, int] = {}
        self._proven: dict[int, Mapping[int, bytes]] = {}
        self._channel = b""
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
        consenters = len(proven[max(proven)]) if proven else 0
        # Any node can claim a number of consenters, so that number is the last resort.
        members = consenters or (listed if listed >= 4 else self._most_consenters)
        return min(faulty_max(max(members, listed)) + 1, listed) if self.is_bft else 1

    def learn(self, newest: Mapping[Node, Block], members: int) -> None:
        """Reads the configs that the nodes' newest blocks refer to. Up to `members` nodes may have the channel."""
        answers, failure = 0, None
        for node, block in newest.items():
            try:
                if not self.is_bft and self._reported.get(node) != block.last_config:
                    consenters = bft_consenters(self._fetch(node, block.last_config))
                    self._most_consenters = max(self._most_consenters, len(consenters))
                    self._reported[node] = block.last_config
                answers += 1
            except (ClientError, ValueError) as error:
                failure = error
        # A single member could hide a migration to BFT.
        if not self.is_bft and answers <= faulty_max(members):
            raise UnavailableError(f"too few orderers responded to be trusted: {failure or f'{answers} of {members}'}")

    def check(self, block: Block, source: Node) -> None:
        """Raises an error unless `block` is verified. Configs are fetched from `source`, which delivered the block."""
        if not self.is_bft:
            return
        try:
            # Walk back to a verified config, then verify forward.
            unproven = [(block, self._signing_config(block, source))]
            while (number := unproven[-1][1]) is not None and number not in self._proven:
                config = self._fetch(source, number)
                if config.number != number or not config.is_config():
                    raise UntrustedError(f"block {number} is referenced as a config block but is not one")
                unproven.append((config, self._signing_config(config, source)))
            for each, number in reversed(unproven):
                self._prove(each, {} if number is None else self._proven[number], source)
                with self._lock:
                    self._recent_hashes.append(each.hash())
                if each.is_config():
                    self._config_hashes.add(each.hash())
                    self._proven[each.number] = bft_consenters(each)
        except ValueError as error:
            raise UntrustedError(f"block {block.number} cannot be verified: {error}") from error

    def _signing_config(self, block: Block, source: Node) -> int | None:
        """The number of the config block under which `block` was signed; None for block 0."""
        if block.number == 0:
            return None
        if block.last_config < block.number:
            return block.last_config
        return min(self._fetch(source, block.number - 1).last_config, block.number - 1)

    def _prove(self, block: Block, consenters: Mapping[int, bytes], source: Node) -> None:
        if not block.has_its_data() or not block.is_well_formed():
            raise UntrustedError(f"block {block.number} does not match the data hash in its header")
        if consenters:
            if not _has_quorum(block, consenters):
                raise UntrustedError(f"block {block.number} lacks the signatures of a quorum")
            if _channel_of(block) != self._channel:
                raise UntrustedError(f"block {block.number} belongs to another channel")
            self._prove_in_chain(block, source)
        elif block.number == 0 and self._genesis:
            if block.hash() != self._genesis.hash():
                raise UntrustedError("block 0 is not the genesis block of the connection file")
        else:
            self._confirm(block, source)
        if block.number == 0:
            self._channel = _channel_of(block)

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
        needed, same, other = self.witnesses, 1, 0
        hashes: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        others = [node for node in self._nodes if node != source and needed > 1]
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


def _channel_of(block: Block) -> bytes:
    """The channel that the first envelope names."""
    return Message(b"".join(block.entries[:1])).message(1).embedded(1).message(1).bytes(4)


def _has_quorum(block: Block, consenters: Mapping[int, bytes]) -> bool:
    """Whether a quorum of the consenters has signed the block in one view (docs/spec/bft.md)."""
    signatures = block.metadata.all(2)
    if len(signatures) > max(SIGNATURES_MAX_FLOOR, 4 * len(consenters)):
        return False
    by_view: dict[bytes | None, set[int]] = {None: set()}
    for signature in map(Message, signatures):
        header = signature.message(3)
        signer, nonce = header.uint32(1), header.bytes(2)
        signed = block.metadata.bytes(1) + signature.bytes(3) + block.header_bytes()
        if signer in consenters and _verifies(consenters[signer], signed, signature.bytes(2)):
            view = nonce[8:16] if nonce.startswith(MADE_FOR) and len(nonce) >= 16 else None
            by_view.setdefault(view, set()).add(signer)
    quorum = (len(consenters) + faulty_max(len(consenters)) + 2) // 2
    return any(len(signers | by_view[None]) >= quorum for signers in by_view.values())


def _verifies(certificate: bytes, signed: bytes, signature: bytes) -> bool:
    key = load_pem_x509_certificate(certificate).public_key()
    try:
        if isinstance(key, ec.EllipticCurvePublicKey):
            key.verify(signature, signed, ec.ECDSA(hashes.SHA256()))
        elif isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(signature, signed)
        else:
            return False
    except InvalidSignature:
        return False
    return True

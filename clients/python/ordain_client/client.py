"""A channel client that fails over between orderers."""

from __future__ import annotations

import atexit
import math
import secrets
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TypeVar

from .connection_file import ConnectionFile
from .cursor import Cursor, Place
from .errors import ClientError, ClosedError, RefusedError, UnavailableError, UnknownOutcomeError, UntrustedError
from .messages import Block, HeaderType, Message, Status, batch_timeout, encode, height_prefix, status_name
from .orderer import CONNECT, SETTLE, SILENCE, Answer, IdleError, NotFoundError, Orderer, only_block
from .signer import transaction_id
from .trust import Trust, faulty_max

PAUSE = 0.2
"""Polling interval, in seconds."""
FOR_EVER = 2**64 - 1
STREAM = 60.0
"""Seconds until the block stream is reopened on the most advanced orderer, in case the current one has stalled."""

AnyClient = TypeVar("AnyClient", bound="Client")


@dataclass
class SignedTransaction:
    """A transaction that is safe to resubmit until it is in a block. It is ordered only once."""

    tx_id: str
    data: bytes = field(repr=False)
    nonce: bytes = field(repr=False)
    kind: HeaderType = field(repr=False)
    envelope: bytes = field(repr=False)
    first_block: int | None = None
    """The earliest block that can contain the transaction. None if it was never sent."""
    pending_until: float = 0.0
    """Monotonic time until which an orderer may still order the transaction."""
    doubt: str = ""
    """Why the outcome is unknown."""
    is_ordered: bool = False
    has_earlier_copy: bool = False
    """Whether an earlier attempt has ended without proof that the transaction is in no block."""


@dataclass(frozen=True)
class Transaction:
    """A transaction in a block."""

    data: bytes
    tx_id: str
    msp_id: str
    """Organisation of the submitter."""
    place: Place

    @property
    def block(self) -> int:
        """Number of its block."""
        return self.place.block


class Client:
    """The client of a channel. It is thread-safe, and a context manager that closes it."""

    def __init__(self, connection_file: str | Path, *, patience: float = 180.0) -> None:
        """Reads a connection file. `patience` is the timeout in seconds for any call that makes no progress."""
        file = ConnectionFile.read(Path(connection_file))
        self._signer = file.signer
        addresses = dict.fromkeys(file.addresses)
        self._orderers = [Orderer(address, file.credentials, file.server_name) for address in addresses]
        self._trust = Trust(self._orderers, file.genesis, self._block)
        self._avoided_until: dict[Orderer, float] = {}
        self._patience = patience
        self._preferred = 0
        self._kind = HeaderType.MESSAGE
        self._lock = threading.Lock()
        self._newest_at = -math.inf
        self._newest: tuple[Orderer, Block] | ClientError = UnavailableError()
        # gRPC can deadlock if a channel is still open when the interpreter shuts down.
        atexit.register(self.close)

    def __enter__(self: AnyClient) -> AnyClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections, which ends `follow`. Safe to call twice, and called automatically at exit."""
        atexit.unregister(self.close)
        for orderer in self._orderers:
            orderer.close()

    def height(self) -> int:
        """Returns the number of blocks in the channel. Following from this number delivers only new transactions."""
        return self._height(time.monotonic() + self._patience)

    def sign(self, data: bytes | str) -> SignedTransaction:
        """Signs a transaction without sending it. Save its ID to find it if your program exits before the response."""
        data = data.encode() if isinstance(data, str) else data
        nonce = secrets.token_bytes(24)
        envelope = self._signer.envelope(self._kind, data, nonce)
        return SignedTransaction(self._signer.tx_id(nonce), data, nonce, self._kind, envelope)

    def submit(self, data: bytes | str | SignedTransaction) -> str:
        """Submits a transaction and returns its ID once it is in a block. It is ordered only once.

        If an orderer fails, the client searches the blocks for the transaction, and resends it only when the earlier
        attempt can no longer be ordered.
        """
        transaction = data if isinstance(data, SignedTransaction) else self.sign(data)
        deadline = time.monotonic() + self._patience
        if transaction.first_block is None:
            transaction.first_block = self._height(deadline)
        try:
            self._commit(transaction, deadline)
        except (RefusedError, UnavailableError) as error:
            if transaction.has_earlier_copy:
                raise UnknownOutcomeError(transaction.tx_id, str(error)) from error
            raise
        return transaction.tx_id

    def _commit(self, transaction: SignedTransaction, deadline: float) -> None:
        refusals: dict[int, Answer] = {}
        node, is_sent = self._preferred, False
        while not transaction.is_ordered and not self._finds(transaction, deadline):
            answer = self._send(self._orderers[node], transaction)
            if answer.status == Status.SUCCESS and not self._trust.is_bft:
                transaction.is_ordered = True
                break
            is_sent |= answer.is_sent
            if answer.status == Status.SUCCESS:
                # A single member's response proves nothing, so wait for the block.
                transaction.pending_until = time.monotonic() + SETTLE
                transaction.doubt = "it was acknowledged but is not yet in a block signed by a quorum"
            elif answer.status != Status.SERVICE_UNAVAILABLE:
                refusals[node] = answer
                self._check_refusal(answer, transaction, refusals)
            elif not answer.pending:
                time.sleep(PAUSE)
            node = self._preferred = (node + 1) % len(self._orderers)
            if not transaction.pending_until and time.monotonic() >= deadline:
                # A faulty member may order a transaction that it has rejected.
                transaction.has_earlier_copy |= is_sent and self._trust.is_bft
                raise UnavailableError(answer.reason)

    def follow(self, start: int | Cursor = 0) -> Iterator[Transaction]:
        """Yields transactions in order and exactly once, from a block or after a cursor. Waits for new transactions.

        Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel
        is not ordering. After an error, follow again from the cursor.
        """
        place = start.place if isinstance(start, Cursor) else None
        first = start if isinstance(start, int) else place.block if place else 0
        if place and place.channel != self._signer.channel:
            raise UntrustedError(f"the cursor belongs to channel {place.channel}")
        for block in self._follow_blocks(first):
            if place and block.number == place.block and block.hash().hex() != place.hash:
                raise UntrustedError(f"block {block.number} does not match the cursor's block hash")
            done = place.index if place and block.number == place.block else -1
            for transaction in _transactions(self._signer.channel, block):
                if transaction.place.index > done:
                    yield transaction

    def _send(self, orderer: Orderer, transaction: SignedTransaction) -> Answer:
        # Recorded before sending, because a caller that interrupts this may resubmit the transaction.
        transaction.pending_until = time.monotonic() + SILENCE + SETTLE
        transaction.doubt = "the submission was interrupted"
        prefix = height_prefix(transaction.first_block or 0) if self._trust.is_bft else b""
        answer = orderer.submit(prefix + transaction.envelope)
        # One BFT member must not rule out a resend, which the stated height makes safe.
        pending = min(answer.pending, SETTLE) if self._trust.is_bft else answer.pending
        transaction.pending_until = time.monotonic() + pending if pending else 0.0
        transaction.doubt = answer.reason
        return answer

    def _check_refusal(self, answer: Answer, transaction: SignedTransaction, refusals: dict[int, Answer]) -> None:
        """Raises the rejection, unless another orderer or header type may succeed."""
        if "endorser transactions" in answer.reason and transaction.kind is HeaderType.MESSAGE:
            # A BFT channel orders only this type. The ID is unchanged because the nonce is.
            self._kind = transaction.kind = HeaderType.ENDORSER_TRANSACTION
            transaction.envelope = self._signer.envelope(self._kind, transaction.data, transaction.nonce)
            refusals.clear()
            return
        invalid = [one for one in refusals.values() if "channel does not exist" not in one.reason]
        if len(invalid) >= self._trust.witnesses or len(refusals) == len(self._orderers):
            raise RefusedError(f"refused with {status_name(answer.status)}: {answer.reason}")

    def _finds(self, transaction: SignedTransaction, deadline: float) -> bool:
        """Searches the blocks for the transaction for as long as an earlier attempt may still be ordered."""
        batch_timeout: float | None = None
        while transaction.pending_until:
            transaction.has_earlier_copy = True
            try:
                if batch_timeout is None:
                    batch_timeout = self._batch_timeout()
                is_last_look = time.monotonic() - PAUSE >= transaction.pending_until + batch_timeout
                if self._is_found(transaction):
                    transaction.is_ordered = True
                    return True
                if is_last_look:
                    return False
            except UnavailableError:
                pass  # it may be in blocks that no orderer currently serves
            except ClosedError as error:
                raise UnknownOutcomeError(transaction.tx_id, str(error)) from error
            if time.monotonic() >= deadline:
                raise UnknownOutcomeError(transaction.tx_id, transaction.doubt)
            time.sleep(PAUSE)
        return False

    def _is_found(self, transaction: SignedTransaction) -> bool:
        """Returns whether the transaction is in a block that has not been searched yet."""
        orderer, newest = self._choose_once()
        first = transaction.first_block or 0
        if first <= newest.number:
            for block, source in self._deliver(orderer, first, newest.number):
                self._check(None, block, first, source)
                if _contains(block, transaction.envelope):
                    return True
                transaction.first_block = first = block.number + 1
        return False

    def _deliver(
        self, preferred: Orderer, first: int, last: int, *, best_effort: bool = False
    ) -> Iterator[tuple[Block, Orderer]]:
        """Yields blocks with their sources. Other orderers are asked for a block that `preferred` lacks."""
        errors: dict[Orderer, ClientError] = {}
        while (source := next((one for one in [preferred, *self._orderers] if one not in errors), None)) is not None:
            try:
                if errors and self._is_avoided(source):
                    raise UnavailableError(f"{source.address} has delivered an invalid block")
                for block in source.deliver(self._seek(first, last, best_effort=best_effort), STREAM):
                    yield block, source
                    first, errors = first + 1, {}
                return
            except (RefusedError, UnavailableError) as error:
                if not errors and not isinstance(error, NotFoundError):
                    raise
                errors[source] = error
        kind = RefusedError if all(isinstance(error, RefusedError) for error in errors.values()) else UnavailableError
        raise kind(f"no orderer delivers block {first}, which may be pruned: {'; '.join(map(str, errors.values()))}")

    def _check(self, previous: Block | None, block: Block, number: int, source: Orderer) -> None:
        """Verifies the block that follows `previous`. After a fault on a BFT channel, other orderers are tried."""
        try:
            _check_link(previous, block, number)
            self._trust.check(block, source)
        except ClientError as error:
            if not self._trust.is_bft:
                raise
            self._avoided_until[source] = time.monotonic() + STREAM
            if all(map(self._is_avoided, self._orderers)):
                raise
            raise UnavailableError(f"{source.address}: {error}") from error

    def _is_avoided(self, orderer: Orderer) -> bool:
        return time.monotonic() < self._avoided_until.get(orderer, -math.inf)

    def _block(self, orderer: Orderer, number: int) -> Block:
        return only_block(orderer.deliver(self._seek(number, number, best_effort=True), SILENCE))

    def _batch_timeout(self) -> float:
        """Returns the channel's batch timeout in seconds."""
        orderer, newest = self._choose_once()
        config = only_block(block for block, _ in self._deliver(orderer, newest.last_config, newest.last_config))
        return batch_timeout(config)

    def _follow_blocks(self, number: int) -> Iterator[Block]:
        previous: Block | None = None
        heard = time.monotonic()
        while True:
            try:
                orderer, newest, is_ordering = self._choose_reader()
                if number > newest.number + 1:
                    raise UnavailableError(f"block {number} is not available yet: the newest block is {newest.number}")
                if is_ordering and number > newest.number:
                    heard = time.monotonic()
                elif not is_ordering and time.monotonic() - heard >= self._patience:
                    raise UnavailableError(
                        "no orderer is currently ordering the channel; all available blocks have been read"
                    )
                for block, source in self._deliver(orderer, number, FOR_EVER, best_effort=not is_ordering):
                    self._check(previous, block, number, source)
                    yield block
                    previous, number, heard = block, number + 1, time.monotonic()
            except ClosedError:
                return
            except IdleError:
                continue
            except UnavailableError:
                if time.monotonic() - heard >= self._patience:
                    raise
                time.sleep(PAUSE)

    def _choose_reader(self) -> tuple[Orderer, Block, bool]:
        """Returns an orderer, its newest block, and whether it is ordering the channel. Prefers one that is."""
        try:
            return *self._choose(), True
        except UnavailableError:
            return *self._choose(best_effort=True), False

    def _height(self, deadline: float) -> int:
        while True:
            try:
                return self._choose_once()[1].number + 1
            except UnavailableError:
                if time.monotonic() >= deadline:
                    raise
                time.sleep(PAUSE)

    def _choose_once(self) -> tuple[Orderer, Block]:
        """Returns a result that is shared by all threads that ask at about the same time."""
        with self._lock:
            if time.monotonic() - self._newest_at >= PAUSE:
                self._newest_at = time.monotonic()
                try:
                    self._newest = self._choose()
                except ClientError as error:
                    self._newest = error
            if isinstance(self._newest, ClientError):
                raise self._newest
            return self._newest

    def _choose(self, best_effort: bool = False) -> tuple[Orderer, Block]:
        """Returns the most advanced orderer and its newest header. `best_effort` allows orderers that may lag."""
        request = self._seek(None, None, best_effort=best_effort)
        asked = [(orderer, orderer.deliver(request, CONNECT)) for orderer in self._orderers]
        found: dict[Orderer, Block] = {}
        errors: list[ClientError] = []
        for orderer, blocks in asked:
            try:
                found[orderer] = only_block(blocks)
            except ClientError as error:
                errors.append(error)
        if found:
            members = len(self._orderers) - sum(map(_lacks_channel, errors))
            self._trust.learn(found, members)
            usable = [item for item in found.items() if not self._is_avoided(item[0])] or list(found.items())
            usable.sort(key=lambda item: -item[1].number)
            # Faulty members may claim any height.
            return usable[min(faulty_max(members), len(usable) - 1) if self._trust.is_bft else 0]
        # Only transient errors are worth retrying.
        raise next((error for error in errors if isinstance(error, UnavailableError)), errors[0])

    def _seek(self, first: int | None, last: int | None, *, best_effort: bool = False) -> bytes:
        """Builds a request for blocks. None stands for the newest block."""
        start, stop = (encode({1: b""} if number is None else {3: encode({1: number})}) for number in (first, last))
        seek = encode({1: start, 2: stop, 4: int(best_effort), 5: int(first is None)})
        return self._signer.envelope(HeaderType.DELIVER_SEEK_INFO, seek, secrets.token_bytes(24))


def _lacks_channel(error: ClientError) -> bool:
    """An orderer that forbids reading still counts as a member: all correct ones do so during a migration."""
    return isinstance(error, NotFoundError)


def _contains(block: Block, envelope: bytes) -> bool:
    """Compares payloads: any orderer can alter the rest of an envelope without invalidating it."""
    start = encode({1: Message(envelope).bytes(1)})
    return any(entry.startswith(start) for entry in block.entries)


def _check_link(previous: Block | None, block: Block, number: int) -> None:
    is_next = block.number == number and (previous is None or block.previous_hash == previous.hash())
    if not is_next or not block.has_its_data():
        raise UntrustedError(f"block {number} does not continue the chain that was followed")


def _transactions(channel: str, block: Block) -> Iterator[Transaction]:
    block_hash = block.hash().hex()
    for index, entry in enumerate(block.entries):
        try:
            payload = Message(entry).message(1)
            header = payload.embedded(1)
            kind, signature_header = header.message(1).uint32(1), header.message(2)
            creator = signature_header.bytes(1)
            msp_id = Message(creator).text(1)
        except ValueError:
            continue  # orderers accept none of these
        if kind != HeaderType.CONFIG:
            tx_id = transaction_id(signature_header.bytes(2), creator)
            yield Transaction(payload.bytes(2), tx_id, msp_id, Place(channel, block.number, block_hash, index))

"""A channel client that fails over between orderers."""

from __future__ import annotations

import operator
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Literal, SupportsIndex, TypeVar

from .call import Call
from .chain import FOR_EVER, Chain
from .connection_file import ConnectionFile
from .cursor import Cursor, Place, format_position, parse_position, position_lost
from .deadline import Deadline
from .earlier import Filter, Filters
from .errors import ClosedError, RefusedError, UntrustedError
from .loop import on_thread
from .messages import Block
from .prover import Proof, fetch_proof
from .saved import is_saved, read_channel_header
from .search import end_height
from .submission import Submitter
from .threads import PerProcess, close_at_exit
from .transaction import Receipt, SignedTransaction, Transaction, transactions
from .window import PROOFS_MAX, Job, Window

__all__ = ["Client", "SignedTransaction", "Transaction"]

Result = TypeVar("Result")
AnyClient = TypeVar("AnyClient", bound="Client")
Until = int | Literal["end"] | None


def _to_bytes(data: bytes | str) -> bytes:
    if not isinstance(data, bytes | bytearray | memoryview | str):
        raise TypeError(f"data must be bytes or str, not {type(data).__name__}; serialize it first")
    content = data.encode() if isinstance(data, str) else bytes(data)
    if is_saved(content):
        raise ValueError("data is a saved transaction; load it with SignedTransaction.from_bytes")
    return content


class Client:
    """The client of a channel. It is thread-safe, and a context manager that closes it."""

    def __init__(self, connection_file: str | Path | ConnectionFile, *, patience: float = 180.0) -> None:
        """Reads a connection file. `patience` is the timeout in seconds for any call that makes no progress."""
        if isinstance(patience, bool) or not isinstance(patience, int | float):
            raise TypeError(f"patience must be a number of seconds, not {patience!r}")
        if not patience >= 0:
            raise ValueError(f"patience must be at least 0 seconds, not {patience}")
        if not isinstance(connection_file, ConnectionFile):
            connection_file = ConnectionFile.read(Path(connection_file))
        self._channel = connection_file.signer.channel
        self._chain = Chain(connection_file)
        self._submitter = Submitter(self._chain)
        self._patience = patience
        self._filters = Filters(self._reread)
        self._submissions, self._reads = PerProcess(Window), PerProcess(Window)
        self._proofs = PerProcess(lambda: Window(PROOFS_MAX))
        close_at_exit(self._chain.discovery)

    def __enter__(self: AnyClient) -> AnyClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections, which ends `follow`. Safe to call twice, and called automatically at exit."""
        self._chain.discovery.close()

    def height(self) -> int:
        """Returns the number of blocks in the channel. Following from this number delivers only new transactions.

        Raises UnavailableError if the orderers that respond may all lack the newest blocks.
        """
        return self._height_job().run()

    def _height_job(self) -> Job[int]:
        async def height(deadline: Deadline) -> int:
            return await deadline.retry(lambda: on_thread(end_height, self._chain))

        return self._read_job(self._reads(), height)

    def _read_job(self, window: Window, work: Callable[[Deadline], Awaitable[Result]]) -> Job[Result]:
        deadline = self._chain.deadline(self._patience)
        return Job(window, deadline, lambda: work(deadline))

    def prepare(self, data: bytes | str) -> SignedTransaction:
        """Signs a transaction with the channel's height. Save the result to submit it again after a crash."""
        return self._prepare_job(data).run()

    def _prepare_job(self, data: bytes | str) -> Job[SignedTransaction]:
        content = _to_bytes(data)

        async def prepare(deadline: Deadline) -> SignedTransaction:
            await deadline.retry(self._submitter.refresh_height)
            return self._submitter.sign(content)

        return self._read_job(self._reads(), prepare)

    def submit(self, data: bytes | str | SignedTransaction) -> str:
        """Submits a transaction and returns its ID once it is in a block. It is ordered only once.

        Concurrent calls are ordered in any order. An interrupt stops the sending, and gets the attributes `tx_id`,
        `transaction` and `may_be_ordered`.
        """
        return self.submit_with_receipt(data).tx_id

    def submit_with_receipt(self, data: bytes | str | SignedTransaction) -> Receipt:
        """Like `submit`, but also returns the block and the index of the transaction."""
        with self._new_call(data) as call:
            return self._submit_job(call).run()

    def _new_call(self, data: bytes | str | SignedTransaction) -> Call:
        if not isinstance(data, SignedTransaction):
            data = _to_bytes(data)
        elif (channel := read_channel_header(data.envelope).text(4)) != self._channel:
            raise ValueError(f"the transaction is signed for channel {channel}, not {self._channel}")
        return self._submitter.new_call(data, self._chain.deadline(self._patience))

    def _submit_job(self, call: Call) -> Job[Receipt]:
        return Job(self._submissions(), call.deadline, lambda: self._submit(call), call.size)

    async def _submit(self, call: Call) -> Receipt:
        try:
            return await self._submitter.submit(call)
        except RefusedError:
            # Another certificate gives another ID, so a presigned transaction is never signed again.
            may_sign_again = not call.transaction.is_shared and not call.may_be_ordered
            if not may_sign_again or not await on_thread(self._chain.discovery.has_renewed, call.signer):
                raise
        call.sign_again()
        return await self._submitter.submit(call)

    def follow(
        self, start: int | str | Cursor = 0, *, until: Until = None, drop_repeats: bool = True
    ) -> Iterator[Transaction]:
        """Yields transactions in order, each once, from a block or after a `position` or cursor.

        Waits for new transactions. Raises PositionLostError if another block has replaced the position's block.

        Fails over when an orderer is down or has pruned a block. Existing blocks are delivered even while the channel
        is not ordering. After an error, follow again from the last position.

        `until` is a height, or "end" for the channel's height when reading starts. The iteration then ends after the
        last block below that height. If the client is closed earlier, it raises ClosedError.

        A transaction that repeats an earlier one is skipped, also one from before `start`, unless `drop_repeats` is
        false. Only the previous 200,000 count for a transaction that this project's libraries have not signed.
        """
        return (transaction for batch in self._batches(start, until, drop_repeats) for transaction in batch)

    def proof(self, position: Receipt | Transaction, *, from_config: int = 0, whole_block: bool = False) -> Proof:
        """Fetches a proof of a transaction, which anyone can check offline with `verify_proof`.

        The proof starts at config block `from_config`, which its verifiers must trust. If too few orderers can sign
        statements, a proof must contain the block's other transactions. That raises RefusedError unless `whole_block`
        is true.
        """
        return self._proof_job(position, from_config, whole_block).run()

    def _proof_job(self, position: Receipt | Transaction, from_config: int, whole_block: bool) -> Job[Proof]:
        if not isinstance(position, Receipt | Transaction):
            raise TypeError(f"position must be a Receipt or a Transaction, not {type(position).__name__}")
        index = position.index if isinstance(position, Receipt) else position.place.index
        receipt = Receipt(position.tx_id, _block_number(position.block, "block"), _block_number(index, "index"))
        start = _block_number(from_config, "from_config")

        async def proof(deadline: Deadline) -> Proof:
            fetched = await on_thread(fetch_proof, self._chain, receipt, start, self._patience, deadline)
            if fetched.proven.discloses_block and not whole_block:
                raise RefusedError(
                    "too few orderers can sign statements, so the proof would disclose the other transactions "
                    f"of block {receipt.block}; pass whole_block=True to accept that"
                )
            return fetched

        return self._read_job(self._proofs(), proof)

    def _batches(self, start: int | str | Cursor, until: Until, drop_repeats: bool) -> Iterator[Iterator[Transaction]]:
        """Validates the arguments immediately, and returns the transactions in batches that do not block."""
        if until is not None and until != "end":
            until = _block_number(until, 'until, unless it is "end",')
        if isinstance(start, str):
            place: Place | None = parse_position(start, self._channel)
        elif isinstance(start, Cursor):
            place = start.place
        else:
            first = _block_number(start, "start, unless it is a position or Cursor,")
            return self._read(start, first, None, until, drop_repeats)
        return self._read(start, place.block if place else 0, place, until, drop_repeats)

    def _read(
        self, start: int | str | Cursor, first: int, place: Place | None, until: Until, drop_repeats: bool
    ) -> Iterator[Iterator[Transaction]]:
        if place and place.channel != self._channel:
            raise UntrustedError(f"the cursor belongs to channel {place.channel}")
        must_exist = isinstance(start, str)
        if until == "end":
            until = max(self.height(), first + 1 if must_exist else 0)
        if until is None:
            runs = self._chain.follow(first, self._patience, must_exist)
        else:
            runs = self._chain.runs(first, until, self._patience, must_exist)
        repeats = None
        for run in self._with_transactions(runs):
            if place and run[0][0].number == place.block and run[0][0].hash().hex() != place.hash:
                raise position_lost(f"block {place.block} has another hash")
            if drop_repeats:
                repeats = repeats or self._open_filter(start, place, run[0][0])
            try:
                new = [one for block, found in run for one in found if _is_new(one, block, place, repeats)]
            except ClosedError:
                if until is None:
                    return
                raise
            if repeats:
                self._share(repeats, start, run[-1][0])
            yield self._while_open(new, until)

    def _while_open(self, batch: list[Transaction], until: Until) -> Iterator[Transaction]:
        for transaction in batch:
            if not self._chain.discovery.is_closed:
                yield transaction
            elif until is not None:
                raise ClosedError

    def _with_transactions(self, runs: Iterator[list[Block]]) -> Iterator[list[tuple[Block, list[Transaction]]]]:
        config = None
        for run in runs:
            config = config or self._chain.trust.config_of(run[0])
            organisations = config.organisations if config else None
            if run[-1].is_config():
                config = self._chain.trust.config_of(run[-1])
            yield [(block, list(transactions(self._channel, block, organisations))) for block in run]

    def _reread(self, first: int, end: int) -> Iterator[tuple[Block, list[Transaction]]]:
        runs = self._chain.runs(first, end, self._patience, until_pruned=True)
        return (one for run in self._with_transactions(runs) for one in run)

    def _open_filter(self, start: int | str | Cursor, place: Place | None, first: Block) -> Filter:
        saved = start._read_records() if place and isinstance(start, Cursor) else b""
        return self._filters.open(first, format_position(place) if place else None, saved)

    def _share(self, repeats: Filter, start: int | str | Cursor, last: Block) -> None:
        """Runs for each batch, because an abandoned stream may still share its own window once."""
        if isinstance(start, Cursor):
            start._window = repeats.window
        self._filters.share(repeats.window, last)


def _is_new(transaction: Transaction, block: Block, start: Place | None, repeats: Filter | None) -> bool:
    is_processed = start is not None and (block.number, transaction.place.index) <= (start.block, start.index)
    return repeats.is_new(transaction, block, is_processed) if repeats else not is_processed


def _block_number(value: object, name: str) -> int:
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        raise TypeError(f"{name} must be an int, not {value!r}")
    if not 0 <= operator.index(value) < FOR_EVER:
        raise ValueError(f"{name} must be a number from 0, not {value}; height() returns the number of the next block")
    return operator.index(value)

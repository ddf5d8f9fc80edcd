"""The client for asyncio. It runs the calls of `Client` on threads, so both behave alike."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from .client import Client, Until
from .connection_file import ConnectionFile
from .cursor import Cursor
from .errors import ClosedError
from .gather import spawn
from .prover import Proof
from .transaction import Receipt, SignedTransaction, Transaction

IN_FLIGHT_MAX = 256
"""Further calls wait, because each call occupies a thread."""

Result = TypeVar("Result")


class AsyncClient:
    """Has the methods of `Client`.

    A cancelled submission stops sending. Its CancelledError, which is the `__cause__` of a TimeoutError from asyncio,
    has the attributes `tx_id` and `may_be_ordered`.
    """

    def __init__(self, connection_file: str | Path, *, patience: float = 180.0) -> None:
        self._file, self._patience = ConnectionFile.read(Path(connection_file)), patience
        self._client = Client(self._file, patience=patience)
        self._open = {self._client}
        self._slots = asyncio.Semaphore(IN_FLIGHT_MAX)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections, which ends `follow`."""
        while self._open:
            self._open.pop().close()

    def sign(self, data: bytes | str) -> SignedTransaction:
        """Signs a transaction without sending it."""
        return self._client.sign(data)

    async def prepare(self, data: bytes | str) -> SignedTransaction:
        """Signs a transaction with the channel's height, so that it can be saved."""
        return await self._run(lambda: self._client.prepare(data))

    async def height(self) -> int:
        """Returns the number of blocks in the channel."""
        return await self._run(self._client.height)

    async def submit(self, data: bytes | str | SignedTransaction) -> str:
        """Submits a transaction and returns its ID once it is in a block."""
        return (await self.submit_with_receipt(data)).tx_id

    async def submit_with_receipt(self, data: bytes | str | SignedTransaction) -> Receipt:
        """Like `submit`, but also returns the block and the index of the transaction."""
        with self._client._new_call(data) as call:
            return await self._run(lambda: self._client._submit(call, data))

    async def proof(self, position: Receipt | Transaction, *, from_config: int = 0) -> Proof:
        """Fetches a proof as `Client.proof` does."""
        return await self._run(lambda: self._client.proof(position, from_config=from_config))

    async def follow(
        self, start: int | Cursor = 0, *, until: Until = None, drop_repeats: bool = False
    ) -> AsyncGenerator[Transaction, None]:
        """Yields transactions as `Client.follow` does.

        Cancelling `anext()`, as a timeout does, ends any asynchronous generator. Follow again from the cursor.
        """
        if not self._open:
            if until is not None:
                raise ClosedError
            return
        # Closing a separate client stops the thread that waits for a block.
        with Client(self._file, patience=self._patience) as reader:
            batches = reader._batches(start, until, drop_repeats)
            self._open.add(reader)
            try:
                while (batch := await asyncio.wrap_future(spawn(lambda: next(batches, None)))) is not None:
                    for transaction in batch:
                        yield transaction
            finally:
                self._open.discard(reader)

    async def _run(self, call: Callable[[], Result]) -> Result:
        await self._slots.acquire()
        loop = asyncio.get_running_loop()

        def release(_: object) -> None:
            with suppress(RuntimeError):  # the loop may have been closed
                loop.call_soon_threadsafe(self._slots.release)

        result = spawn(call)
        # The thread keeps its slot after a cancellation.
        result.add_done_callback(release)
        return await asyncio.wrap_future(result)

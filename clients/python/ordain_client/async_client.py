"""The client for asyncio. It runs the calls of `Client` in the background, so both behave alike."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from pathlib import Path

from .client import Client, Until
from .connection_file import ConnectionFile
from .cursor import Cursor
from .errors import ClosedError
from .prover import Proof
from .threads import spawn
from .transaction import Receipt, SignedTransaction, Transaction


class AsyncClient:
    """Has the methods of `Client`.

    A cancelled submission stops sending. Its CancelledError, which is the `__cause__` of a TimeoutError from asyncio,
    has the attributes `tx_id`, `transaction` and `may_be_ordered`.
    """

    def __init__(self, connection_file: str | Path, *, patience: float = 180.0) -> None:
        self._file, self._patience = ConnectionFile.read(Path(connection_file)), patience
        self._client = Client(self._file, patience=patience)
        self._open = {self._client}

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections, which ends `follow`."""
        while self._open:
            self._open.pop().close()

    async def prepare(self, data: bytes | str) -> SignedTransaction:
        """Signs a transaction with the channel's height, so that it can be saved."""
        return await self._client._prepare_job(data).run_async()

    async def height(self) -> int:
        """Returns the number of blocks in the channel."""
        return await self._client._height_job().run_async()

    async def submit(self, data: bytes | str | SignedTransaction) -> str:
        """Submits a transaction and returns its ID once it is in a block."""
        return (await self.submit_with_receipt(data)).tx_id

    async def submit_with_receipt(self, data: bytes | str | SignedTransaction) -> Receipt:
        """Like `submit`, but also returns the block and the index of the transaction."""
        with self._client._new_call(data) as call:
            return await self._client._submit_job(call).run_async()

    async def proof(self, position: Receipt | Transaction, *, from_config: int = 0, whole_block: bool = False) -> Proof:
        """Fetches a proof as `Client.proof` does."""
        return await self._client._proof_job(position, from_config, whole_block).run_async()

    async def follow(
        self, start: int | str | Cursor = 0, *, until: Until = None, drop_repeats: bool = True
    ) -> AsyncGenerator[Transaction, None]:
        """Yields transactions as `Client.follow` does.

        Cancelling `anext()`, as a timeout does, ends any asynchronous generator. Follow again from the last position.
        """
        if not self._open:
            if until is not None:
                raise ClosedError
            return
        # Closing a separate client stops the thread that waits for a block.
        with Client(self._file, patience=self._patience) as reader:
            reader._filters = self._client._filters
            batches = reader._batches(start, until, drop_repeats)
            self._open.add(reader)
            try:
                while (batch := await asyncio.wrap_future(spawn(lambda: next(batches, None)))) is not None:
                    for transaction in batch:
                        yield transaction
            finally:
                self._open.discard(reader)

"""The state of one call that submits a transaction."""

from __future__ import annotations

import math

from .errors import ClientError, ClosedError
from .saved import COPIES
from .signer import Signer
from .transaction import SignedTransaction


class Call:
    """One call that submits a transaction. As a context manager, it stops the sending when the call ends."""

    def __init__(self, transaction: SignedTransaction, signer: Signer) -> None:
        self.transaction = transaction
        self.signer = signer
        """The client's signer at the start of the call."""
        self.deadline = math.inf
        self.is_refused_by_config = False
        """Whether a quorum has refused the last copies under a config that also excludes pending ones."""
        self.is_ruled_out = False
        """Whether the blocks up to that config lack the transaction too."""
        self._is_over = False

    def __enter__(self) -> Call:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        """Adds the outcome to a cancellation or an interrupt. Its type must not change, because asyncio compares it."""
        with COPIES:
            self._is_over = True
            tx_id, may_be_ordered = self.transaction.tx_id, self.transaction.may_be_ordered
        if error and not isinstance(error, ClientError):
            note = f"transaction {tx_id} {'may still be ordered' if may_be_ordered else 'will not be ordered'}"
            notes = [*getattr(error, "__notes__", ()), note]
            vars(error).update(tx_id=tx_id, may_be_ordered=may_be_ordered, __notes__=notes)

    def check(self) -> None:
        """Ends a thread that still works for the call."""
        if self._is_over:
            raise ClosedError("the submission was cancelled")

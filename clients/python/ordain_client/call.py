"""The state of one call that submits a transaction."""

from __future__ import annotations

from collections.abc import Callable

from .deadline import Deadline
from .errors import ClientError, ClosedError, UnknownOutcomeError
from .saved import COPIES
from .signer import Signer
from .transaction import SignedTransaction


class UndecidedError(ClientError):
    """Further attempts cannot decide the outcome. The caller gets an UnknownOutcomeError."""


class Call:
    """One call that submits a transaction. As a context manager, it stops the sending when the call ends."""

    def __init__(
        self,
        source: SignedTransaction | bytes,
        signer: Signer,
        deadline: Deadline,
        sign: Callable[[bytes], SignedTransaction],
    ) -> None:
        """Data is signed on first use, so that its nonce has a recent height."""
        self._source, self._sign = source, sign
        self.size = len(source if isinstance(source, bytes) else source.data)
        self.signer = signer
        """The client's signer at the start of the call."""
        self.deadline = deadline
        self.is_refused_by_config = False
        """Whether a quorum has refused the last copies under a config that also excludes pending ones."""
        self.is_ruled_out = False
        """Whether the blocks up to that config lack the transaction too."""
        self._is_over = False

    @property
    def is_signed(self) -> bool:
        return not isinstance(self._source, bytes)

    @property
    def transaction(self) -> SignedTransaction:
        if isinstance(source := self._source, bytes):
            signed = self._sign(source)
            with COPIES:  # an interrupted caller may have signed too
                source = self._source = signed if isinstance(self._source, bytes) else self._source
        return source

    def sign_again(self) -> None:
        """Replaces a refused transaction."""
        self._source, self.is_ruled_out = self.transaction.data, False

    @property
    def may_be_ordered(self) -> bool:
        """Whether an error now means an unknown outcome."""
        return self.transaction.may_be_ordered and not self.is_ruled_out

    def __enter__(self) -> Call:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        """Adds the outcome to an error. The type of a cancellation must not change, because asyncio compares it."""
        with COPIES:
            self._is_over = True
            transaction, may_be_ordered = self.transaction, self.may_be_ordered
            # An error may pass the transaction to the caller.
            transaction._origin.is_private = False
        tx_id = transaction.tx_id
        if error and not isinstance(error, ClientError):
            note = f"transaction {tx_id} {'may still be ordered' if may_be_ordered else 'will not be ordered'}"
            notes = [*getattr(error, "__notes__", ()), note]
            vars(error).update(tx_id=tx_id, transaction=transaction, may_be_ordered=may_be_ordered, __notes__=notes)
        elif isinstance(error, UndecidedError) or (error and may_be_ordered):
            unknown = UnknownOutcomeError(tx_id, str(error))
            unknown.transaction = transaction
            raise unknown from error

    def check(self) -> None:
        """Ends the work that still runs for the call."""
        if self._is_over:
            raise ClosedError("the submission was cancelled")

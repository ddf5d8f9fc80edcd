"""Orders a transaction exactly once.

An idempotent copy states a height below which the transaction cannot be, and can be resent at any time. Older orderers
take only plain copies. A plain copy that may be ordered is never resent, but searched for in the blocks.
"""

from __future__ import annotations

import math
import threading
import time
import warnings
from collections import Counter
from collections.abc import Iterable
from enum import Enum

from .chain import PAUSE, Chain, retry
from .config import faulty_max
from .errors import ClientError, RefusedError, UnavailableError, UnknownOutcomeError
from .gather import gather
from .messages import HeaderType, Status, batch_timeout, encode, height_prefix
from .orderer import SLOW, Orderer
from .statuses import ONLY_TRANSACTIONS, Answer, Disposition
from .transaction import Receipt, SignedTransaction, transactions

SETTLE = 65.0
"""Seconds for which blocks are searched, in addition to the batch timeout. Orderers retry for 60 seconds."""
CONFIG_TTL = 10.0
"""Lifetime of the knowledge of the consensus type, and that orderers take only plain copies."""
HEIGHT_TTL = 1.0
"""Lifetime of a known height. An older one is safe, but more likely to be stale."""
RESEND = 3.0
"""Delay before the next Raft orderer gets a copy too. It exceeds Fabric's default batch timeout."""
JUST_NOW = 0.05
"""An orderer that has responded this recently gets an idempotent copy without a ping."""

Mode = Enum("Mode", ["QUERY", "IDEMPOTENT", "PLAIN"])
COPIES = threading.Lock()
"""Guards the record of copies in all signed transactions."""


class Submitter:
    """Submits transactions, and shares its knowledge of the orderers between them."""

    def __init__(self, chain: Chain) -> None:
        self.kind = HeaderType.MESSAGE
        self._chain = chain
        self._preferred = chain.orderers[0]
        self._height = 0
        self._height_until = self._plain_until = -math.inf

    def submit(self, transaction: SignedTransaction, patience: float) -> Receipt:
        """Returns the position of the transaction, after sending it if necessary."""
        try:
            transaction.receipt = retry(lambda: transaction.receipt or self._attempt(transaction), patience)
        except UnknownOutcomeError:
            raise
        except ClientError as error:
            if transaction.holders or transaction.has_earlier_copy:
                raise UnknownOutcomeError(transaction.tx_id, str(error)) from error
            raise
        transaction.is_ordered = True
        return transaction.receipt

    def _attempt(self, transaction: SignedTransaction) -> Receipt:
        if transaction.holders and transaction.pending_until:
            return self._search(transaction)
        faulty = self._faulty()
        if self._chain.trust.is_bft:
            self._retype(transaction)
        has_witnesses = len(self._chain.orderers) > 2 * faulty
        is_idempotent = has_witnesses and (transaction.holders or time.monotonic() >= self._plain_until)
        if is_idempotent and (receipt := self._send_idempotent(transaction, faulty)):
            return receipt
        if not transaction.holders:
            self._send_plain(transaction)
        return self._search(transaction)

    def _faulty(self) -> int:
        """Returns how many orderers may send false responses."""
        trust = self._chain.trust
        try:
            self._chain.newest(CONFIG_TTL)
        except RefusedError as error:
            if error.status == Status.BAD_REQUEST:
                warnings.warn(f"transactions may state a wrong time: {error}", RuntimeWarning, stacklevel=1)
            # The identity may be a writer only, and cannot rule out BFT.
            return faulty_max(max(trust.claimed_consenters, len(self._chain.orderers)))
        return max(faulty_max(trust.claimed_consenters), trust.witnesses - 1)

    def _retype(self, transaction: SignedTransaction) -> bool:
        """Switches to the only type that BFT channels order. The ID is unchanged because the nonce is."""
        signer = self._chain.signer
        if transaction.kind is not HeaderType.MESSAGE or signer.tx_id(transaction.nonce) != transaction.tx_id:
            return False
        self.kind = transaction.kind = HeaderType.ENDORSER_TRANSACTION
        transaction.envelope = signer.envelope(self.kind, transaction.data, transaction.nonce)
        return True

    def _send_idempotent(self, transaction: SignedTransaction, faulty: int) -> Receipt | None:
        """Returns None if the orderers cannot rule out a duplicate."""
        answers: list[Answer] = []
        has_height = bool(transaction.holders) or time.monotonic() < self._height_until
        if not has_height:
            answers = self._round(transaction, Mode.QUERY, faulty)
            has_height = self._learn_height(answers, faulty)
        if has_height and not _position(answers, faulty):
            with COPIES:
                if not transaction.holders:
                    transaction.first_block = self._height
            answers = self._round(transaction, Mode.IDEMPOTENT, faulty)
        if position := _position(answers, faulty):
            self._height, self._height_until = max(self._height, position[0] + 1), time.monotonic() + HEIGHT_TTL
            return Receipt(transaction.tx_id, *position)
        self._learn_height(answers, faulty)
        unsupported = len(_having(answers, Disposition.UNSUPPORTED))
        if unsupported and faulty and transaction.holders:
            # An older BFT leader could order a second copy.
            transaction.pending_until = time.monotonic() + SETTLE
        elif unsupported > faulty:
            self._plain_until = time.monotonic() + CONFIG_TTL
        elif not (transaction.holders and _having(answers, Disposition.STALE)):
            raise UnavailableError(transaction.doubt)
        return None

    def _learn_height(self, answers: list[Answer], faulty: int) -> bool:
        heights = sorted((answer.height for answer in _having(answers, Disposition.STALE)), reverse=True)
        if len(heights) > faulty:
            self._height, self._height_until = heights[faulty], time.monotonic() + HEIGHT_TTL
        return len(heights) > faulty

    def _send_plain(self, transaction: SignedTransaction) -> None:
        if transaction.first_block is None:
            transaction.first_block = self._chain.newest(PAUSE)[1].number + 1
        self._round(transaction, Mode.PLAIN, self._chain.trust.witnesses - 1)
        if not transaction.holders:
            raise UnavailableError(transaction.doubt)

    def _round(self, transaction: SignedTransaction, mode: Mode, faulty: int) -> list[Answer]:
        """Raises RefusedError if the responses amount to a refusal."""
        orderers = sorted(self._chain.orderers, key=lambda orderer: orderer is not self._preferred)
        results = Round(transaction, mode, faulty, self._chain.trust.is_bft).run(orderers)
        answers = list(results.values())
        self._preferred = list(results)[-1]
        transaction.doubt = max(answers, key=lambda answer: (not answer.lacks_channel, answer.disposition)).reason
        invalid = _having(answers, Disposition.INVALID)
        if any(ONLY_TRANSACTIONS in answer.reason for answer in invalid) and self._retype(transaction):
            raise UnavailableError(transaction.doubt)
        if sum(answer.lacks_channel for answer in answers) == len(orderers):
            invalid = answers
        if len(invalid) <= faulty or any(answer.status == Status.SUCCESS for answer in answers):
            return answers
        with COPIES:
            # A silent member cannot get the votes for a copy that a quorum finds invalid.
            is_outvoted = faulty and len(invalid) >= max(2 * faulty + 1, len(orderers) - faulty)
            if is_outvoted and not any(
                one.address in transaction.holders for one in results if results[one] in invalid
            ):
                transaction.holders.clear()
            transaction.has_earlier_copy = False
        common = max(invalid, key=invalid.count)
        raise RefusedError(common.explain(), status=common.status)

    def _search(self, transaction: SignedTransaction) -> Receipt:
        """Looks for the transaction in the blocks that have not been searched yet. That also renews a stale height."""
        waited, newest = time.monotonic() - transaction.pending_until, self._chain.newest()[1]
        for number in range(transaction.first_block or 0, newest.number + 1):
            for found in transactions(self._chain.signer.channel, self._chain.block(number)):
                if found.tx_id == transaction.tx_id:
                    return Receipt(found.tx_id, number, found.place.index)
            transaction.first_block = number + 1
        if transaction.pending_until and waited > 0 and waited > batch_timeout(self._chain.block(newest.last_config)):
            raise UnknownOutcomeError(transaction.tx_id, transaction.doubt)
        raise UnavailableError(transaction.doubt)


class Round:
    """Sends at most one copy to each orderer: in turn if none may be faulty, and otherwise to all at once."""

    def __init__(self, transaction: SignedTransaction, mode: Mode, faulty: int, is_bft: bool) -> None:
        self._transaction, self._mode, self._faulty, self._is_bft = transaction, mode, faulty, is_bft
        self._is_over = False

    def run(self, orderers: list[Orderer]) -> dict[Orderer, Answer]:
        """Returns the responses in order of arrival. No copy is sent afterwards."""
        stagger = 0.0 if self._faulty else SLOW if self._mode is Mode.QUERY else RESEND
        try:
            return gather(orderers, self._send, is_enough=self._is_enough, is_done=self._is_done, stagger=stagger)
        finally:
            with COPIES:
                self._is_over = True

    def _is_enough(self, answers: list[Answer]) -> bool:
        if self._faulty:
            return len(answers) - len(_having(answers, Disposition.RETRY)) > 2 * self._faulty
        if self._mode is Mode.IDEMPOTENT and self._transaction.holders:
            return False
        final = Disposition.UNKNOWN if self._mode is Mode.PLAIN else Disposition.UNSUPPORTED
        return bool(_having(answers, Disposition.INVALID, final))

    def _is_done(self, answers: list[Answer]) -> bool:
        has_height = self._mode is Mode.QUERY and len(_having(answers, Disposition.STALE)) > 2 * self._faulty
        return has_height or _position(answers, self._faulty) is not None

    def _send(self, orderer: Orderer) -> Answer:
        is_idempotent, request = self._mode is not Mode.PLAIN, None
        try:
            orderer.ping(JUST_NOW if is_idempotent else 0.0)
            with COPIES:
                request = self._record_copy(orderer.address)
            answer = orderer.submit(request, is_idempotent)
        except UnavailableError as error:
            return Answer(Disposition.UNKNOWN if request else Disposition.RETRY, str(error))
        if self._mode is not Mode.QUERY and answer.disposition not in (Disposition.ORDERED, Disposition.UNKNOWN):
            with COPIES:
                if orderer.address in self._transaction.holders:
                    self._transaction.holders.remove(orderer.address)
        return answer

    def _record_copy(self, address: str) -> bytes:
        """Returns the request. The copy is recorded first, because an interrupted caller may submit again."""
        transaction, is_plain = self._transaction, self._mode is Mode.PLAIN
        is_held = address in transaction.holders if self._is_bft else bool(transaction.holders)
        if self._is_over or (is_held and (is_plain or transaction.pending_until)):
            raise UnavailableError("another copy may be ordered")
        transaction.has_earlier_copy |= self._is_bft or self._faulty > 0
        if self._mode is Mode.QUERY:
            return encode({15: transaction.envelope})
        transaction.holders.append(address)
        transaction.pending_until = time.monotonic() + SETTLE if is_plain else 0.0
        height = transaction.first_block or 0
        if is_plain:
            return (height_prefix(height) if self._is_bft else b"") + transaction.envelope
        return encode({14: height, 15: transaction.envelope})


def _having(answers: Iterable[Answer], *dispositions: Disposition) -> list[Answer]:
    return [answer for answer in answers if answer.disposition in dispositions]


def _position(answers: list[Answer], faulty: int) -> tuple[int, int] | None:
    """The position that more than `faulty` orderers report."""
    counts = Counter(answer.position for answer in _having(answers, Disposition.ORDERED))
    return next((position for position, count in counts.items() if count > faulty), None)

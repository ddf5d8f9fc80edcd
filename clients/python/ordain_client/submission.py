"""Orders a transaction exactly once.

An idempotent copy states a height below which the transaction cannot be, and can be resent at any time. If the orderers
have forgotten that height, a search of the blocks raises it. Fabric's orderers take only plain copies. A plain copy
that may be ordered is never resent, but searched for in the blocks.
"""

from __future__ import annotations

import math
import time
import warnings
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from enum import Enum

from .call import Call, UndecidedError
from .chain import Chain
from .config import faulty_max
from .deadline import PAUSE, Deadline, PendingError
from .errors import RefusedError, UnavailableError
from .gather import gather
from .loop import on_thread, result_of
from .messages import HeaderType, Status, batch_timeout, encode, height_prefix
from .nonce import new_nonce
from .orderer import SLOW, Orderer
from .saved import COPIES, SETTLE
from .search import Searches, covering_height, overlapping_quorum, reached_height
from .statuses import IDENTITY_EXPIRED, ONLY_TRANSACTIONS, Answer, Disposition
from .threads import PerProcess, report
from .transaction import Origin, Receipt, SignedTransaction
from .window import Shared

CONFIG_TTL = 10.0
"""Lifetime of the knowledge of the consensus type, and that orderers take only plain copies."""
HEIGHT_TTL = 1.0
"""Lifetime of a known height. An older one is safe, but more likely to be stale."""
RESEND = 3.0
"""Delay before the next Raft orderer gets a copy too. It exceeds Fabric's default batch timeout."""
JUST_NOW = 0.05
"""An orderer that has responded this recently gets an idempotent copy without a ping."""

NO_GUARANTEE = "the orderers lack idempotent submission, or the connection file lists too few members of a BFT channel"
EXPIRED_SIGNER = (
    "refused, because its signer's certificate has expired; only revoking that certificate decides the outcome, "
    "which also revokes a renewed one with the same serial number"
)

Mode = Enum("Mode", ["QUERY", "IDEMPOTENT", "PLAIN"])


class Submitter:
    """Submits transactions, and shares its knowledge of the orderers between them."""

    def __init__(self, chain: Chain) -> None:
        self._needs_endorser_type = self._has_warned = False
        self._chain = chain
        self._preferred = chain.orderers[0]
        self._height = 0
        self._height_until = self._asked_until = self._plain_until = -math.inf
        self._searches = PerProcess(lambda: Searches(chain))
        self._shared_refresh = Shared(self._refresh_height)
        self._shared_ask = Shared(self._ask_for_height)

    def sign(self, data: bytes, *, is_private: bool = False) -> SignedTransaction:
        """Signs a new transaction. Any height that the channel has already reached is true for it."""
        is_bft = self._needs_endorser_type or self._chain.trust.is_bft
        kind = HeaderType.ENDORSER_TRANSACTION if is_bft else HeaderType.MESSAGE
        signer, height = self._chain.signer, self._height
        nonce = new_nonce(height)
        envelope = signer.envelope(kind, data, nonce)
        transaction = SignedTransaction(signer.tx_id(nonce), data, nonce, kind, envelope)
        transaction._origin = Origin(height=max(height, 1), is_private=is_private)
        return transaction

    def new_call(self, source: SignedTransaction | bytes, deadline: Deadline) -> Call:
        return Call(source, self._chain.signer, deadline, lambda data: self.sign(data, is_private=True))

    async def refresh_height(self) -> None:
        """Learns a recent height and the header type for the next transactions."""
        if time.monotonic() >= self._height_until:
            await result_of(self._shared_refresh.start())

    async def _refresh_height(self) -> None:
        faulty = await self._faulty()
        if len(self._chain.orderers) <= 2 * faulty:
            raise UnavailableError(NO_GUARANTEE)
        try:
            self._remember(await on_thread(reached_height, self._chain, faulty))
        except RefusedError:
            # A query needs an envelope. The real one must not leave the process before the application has saved it.
            probe = self.new_call(b"", Deadline(0))
            if not self._learn_height(await self._round(probe, Mode.QUERY, faulty), faulty):
                raise UnavailableError(probe.transaction.doubt) from None

    async def _ask_for_height(self) -> None:
        """Learns a height for the next nonces, if possible. Unlike `refresh_height`, it sends no transaction."""
        faulty = await self._faulty()
        with suppress(RefusedError, UnavailableError):
            self._height = await on_thread(reached_height, self._chain, faulty, faulty + 1)
        self._asked_until = time.monotonic() + HEIGHT_TTL

    async def submit(self, call: Call) -> Receipt:
        """Returns the position of the transaction, after sending it if necessary. `Call` interprets any error."""
        if not call.is_signed and time.monotonic() >= max(self._height_until, self._asked_until):
            await call.deadline.retry(lambda: result_of(self._shared_ask.start()))
        transaction = call.transaction
        transaction.receipt = await call.deadline.retry(lambda: self._attempt(call))
        transaction.is_ordered = True
        return transaction.receipt

    async def _attempt(self, call: Call) -> Receipt:
        transaction = call.transaction
        if transaction.receipt:
            return transaction.receipt
        call.check()
        if transaction.holders and transaction.pending_until:
            return await on_thread(self._search, call)
        faulty = await self._faulty()
        if self._chain.trust.is_bft:
            self._retype(transaction)
        has_witnesses = len(self._chain.orderers) > 2 * faulty
        is_idempotent = has_witnesses and (_is_in_doubt(transaction) or time.monotonic() >= self._plain_until)
        if is_idempotent and (receipt := await self._send_idempotent(call, faulty)):
            return receipt
        if not _is_in_doubt(transaction):
            await self._send_plain(call)
        if transaction.holders:
            return await on_thread(self._search, call)
        if receipt := await on_thread(lambda: self._searches().find(call, self._chain.newest()[1].number + 1)):
            return receipt
        raise UndecidedError(NO_GUARANTEE)

    async def _faulty(self) -> int:
        """Returns how many orderers may send false responses."""
        trust = self._chain.trust
        try:
            await self._chain.recent(CONFIG_TTL)
        except RefusedError as error:
            if error.status == Status.BAD_REQUEST and not self._has_warned:
                self._has_warned = True
                _warn_of_wrong_time(error)
            # The identity may be a writer only, and cannot rule out BFT.
            return faulty_max(max(trust.claimed_consenters, len(self._chain.orderers)))
        return max(faulty_max(trust.claimed_consenters), trust.witnesses - 1)

    def _retype(self, transaction: SignedTransaction) -> bool:
        """Switches to the only type that BFT channels order. The ID is unchanged because the nonce is."""
        signer = self._chain.signer
        if transaction.kind is not HeaderType.MESSAGE or signer.tx_id(transaction.nonce) != transaction.tx_id:
            return False
        # Anyone can name this signer as the creator of saved bytes, and must not obtain a signature that way.
        if not signer.has_signed(transaction.envelope):
            return False
        self._needs_endorser_type, transaction.kind = True, HeaderType.ENDORSER_TRANSACTION
        transaction.envelope = signer.envelope(transaction.kind, transaction.data, transaction.nonce)
        return True

    async def _send_idempotent(self, call: Call, faulty: int) -> Receipt | None:
        """Returns None if the orderers cannot rule out a duplicate."""
        transaction = call.transaction
        try:
            answers = await self._send_with_height(call, faulty)
        except RefusedError as refusal:
            if not _is_in_doubt(transaction):
                raise
            return await on_thread(self._resolve_refusal, call, refusal, faulty)
        if position := _position(answers, faulty):
            self._height = max(self._height, position[0] + 1)
            # The position of a shared transaction may be days old.
            if not transaction.is_shared:
                self._remember(position[0] + 1)
            return Receipt(transaction.tx_id, *position)
        stated, reached = transaction.absent_below, self._learn_height(answers, faulty)
        is_forgotten = _reached(_having(answers, Disposition.STALE), faulty) >= stated
        unsupported = len(_having(answers, Disposition.UNSUPPORTED))
        if unsupported and faulty and transaction.holders:
            # A BFT leader that runs Fabric could order a second copy.
            transaction.pending_until = time.monotonic() + SETTLE
        elif is_forgotten and _is_in_doubt(transaction) and not (faulty and unsupported > faulty):
            return await on_thread(self._search, call)
        elif 0 < reached < stated and _is_in_doubt(transaction):
            raise UnavailableError(
                f"its height {stated} is above the channel's height {reached}, so the orderers are behind or the "
                "channel was restored; no copy is ordered before the channel has reached that height"
            )
        elif unsupported > faulty:
            self._plain_until = time.monotonic() + CONFIG_TTL
        else:
            raise UnavailableError(transaction.doubt)
        return None

    async def _send_with_height(self, call: Call, faulty: int) -> list[Answer]:
        """Sends copies, after a query if one is needed. Returns the last responses."""
        transaction = call.transaction
        has_height = _is_in_doubt(transaction) or time.monotonic() < self._height_until
        # A lagging BFT member would forward a copy of an ordered envelope, possibly to a leader that ignores heights.
        if not has_height or transaction.is_shared:
            answers = await self._round(call, Mode.QUERY, faulty)
            if self._learn_height(answers, faulty) < _needed_height(transaction) or _position(answers, faulty):
                return answers
        _state_height(transaction, max(self._height, 1))
        return await self._round(call, Mode.IDEMPOTENT, faulty)

    def _resolve_refusal(self, call: Call, refusal: RefusedError, faulty: int) -> Receipt:
        """Returns the position of an earlier copy. The refusal is definite only if no such copy can exist."""
        cause = EXPIRED_SIGNER if IDENTITY_EXPIRED in str(refusal) else refusal
        reason = f"an earlier copy may exist, and this one was {cause}"
        try:
            end = (covering_height if call.is_refused_by_config else reached_height)(self._chain, faulty)
            receipt = self._searches().find(call, end)
        except RefusedError as error:
            raise UndecidedError(f"{reason}; the blocks cannot be searched: {error}") from error
        if receipt:
            return receipt
        if not call.is_refused_by_config:
            raise UndecidedError(reason) from refusal
        call.is_ruled_out = True
        raise refusal

    def _learn_height(self, answers: list[Answer], faulty: int) -> int:
        # A position may be days old.
        if recent := _reached(_having(answers, Disposition.STALE), faulty):
            self._remember(recent)
        return _reached(answers, faulty)

    def _remember(self, height: int) -> None:
        self._height, self._height_until = height, time.monotonic() + HEIGHT_TTL

    async def _send_plain(self, call: Call) -> None:
        transaction = call.transaction
        if transaction.first_block is None:
            _state_height(transaction, (await self._chain.recent(PAUSE))[1].number + 1)
        await self._round(call, Mode.PLAIN, self._chain.trust.witnesses - 1)
        if not transaction.holders:
            raise UnavailableError(transaction.doubt)

    async def _round(self, call: Call, mode: Mode, faulty: int) -> list[Answer]:
        """Raises RefusedError if the responses amount to a refusal."""
        transaction = call.transaction
        orderers = sorted(self._chain.orderers, key=lambda orderer: orderer is not self._preferred)
        results = await Round(call, mode, faulty, self._chain.trust.is_bft).run(orderers)
        answers = list(results.values())
        self._preferred = list(results)[-1]
        transaction.doubt = max(answers, key=lambda answer: (not answer.lacks_channel, answer.disposition)).reason
        invalid = _having(answers, Disposition.INVALID)
        if any(ONLY_TRANSACTIONS in answer.reason for answer in invalid) and self._retype(transaction):
            raise UnavailableError(transaction.doubt)
        if mode is Mode.QUERY and transaction.is_shared and _reached(answers, faulty) >= transaction.absent_below:
            return answers  # the responses to the copies decide
        if sum(answer.lacks_channel for answer in answers) == len(orderers):
            invalid = answers
        # One BFT member must not prevent the search for a shared transaction.
        accepted = sum(answer.status == Status.SUCCESS for answer in answers)
        if len(invalid) <= faulty or accepted > (faulty if transaction.is_shared else 0):
            return answers
        refused_by_config = sum(answer.is_refused_by_config for answer in answers)
        call.is_refused_by_config = refused_by_config >= overlapping_quorum(len(orderers), faulty)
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

    def _search(self, call: Call) -> Receipt:
        """Looks for the transaction in the blocks that have not been searched yet. That also renews a stale height."""
        transaction = call.transaction
        waited, newest = time.monotonic() - transaction.pending_until, self._chain.newest()[1]
        if receipt := self._searches().find(call, newest.number + 1):
            return receipt
        if transaction.pending_until and waited > 0 and waited > batch_timeout(self._chain.block(newest.last_config)):
            raise UndecidedError(transaction.doubt)
        raise PendingError(transaction.doubt)


class Round:
    """Sends at most one copy to each orderer: in turn if none may be faulty, and otherwise to all in parallel."""

    def __init__(self, call: Call, mode: Mode, faulty: int, is_bft: bool) -> None:
        self._call, self._transaction = call, call.transaction
        self._mode, self._faulty, self._is_bft = mode, faulty, is_bft
        self._is_over = False

    async def run(self, orderers: list[Orderer]) -> dict[Orderer, Answer]:
        """Returns the responses in order of arrival. No copy is sent afterwards."""
        stagger = self._delay_between_orderers()
        try:
            return await gather(orderers, self._send, is_enough=self._is_enough, is_done=self._is_done, stagger=stagger)
        finally:
            with COPIES:
                self._is_over = True

    def _delay_between_orderers(self) -> float:
        if self._faulty:
            return 0.0
        return SLOW if self._mode is Mode.QUERY else RESEND

    def _is_enough(self, answers: list[Answer]) -> bool:
        if self._faulty:
            return len(answers) - len(_having(answers, Disposition.RETRY)) > 2 * self._faulty
        if self._mode is not Mode.PLAIN and _is_in_doubt(self._transaction):
            return False
        final = Disposition.UNKNOWN if self._mode is Mode.PLAIN else Disposition.UNSUPPORTED
        return bool(_having(answers, Disposition.INVALID, final))

    def _is_done(self, answers: list[Answer]) -> bool:
        is_answered = self._mode is Mode.QUERY and len(_having(answers, Disposition.STALE)) > 2 * self._faulty
        has_height = is_answered and _reached(answers, self._faulty) >= _needed_height(self._transaction)
        return has_height or _position(answers, self._faulty) is not None

    async def _send(self, orderer: Orderer) -> Answer:
        is_idempotent, request = self._mode is not Mode.PLAIN, None
        try:
            await orderer.ping(JUST_NOW if is_idempotent else 0.0)
            permit = await orderer.reserve_stream()
            try:
                with COPIES:
                    request = self._record_copy(orderer.address)
                answer = await orderer.broadcast(request, is_idempotent)
            finally:
                permit.release()
        except UnavailableError as error:
            return Answer(Disposition.UNKNOWN if request else Disposition.RETRY, str(error))
        if self._mode is not Mode.QUERY and answer.disposition not in (Disposition.ORDERED, Disposition.UNKNOWN):
            with COPIES:
                if orderer.address in self._transaction.holders:
                    self._transaction.holders.remove(orderer.address)
        return answer

    def _record_copy(self, address: str) -> bytes:
        """Returns the request. The copy is recorded first, because an interrupted caller may submit again."""
        self._call.check()
        transaction, is_plain = self._transaction, self._mode is Mode.PLAIN
        is_held = address in transaction.holders if self._is_bft else bool(transaction.holders)
        if (
            self._is_over
            or (is_held and (is_plain or transaction.pending_until))
            or (is_plain and transaction.is_shared)
        ):
            raise UnavailableError("another copy may be ordered")
        transaction.has_earlier_copy |= self._is_bft or self._faulty > 0
        if self._mode is Mode.QUERY:
            return encode({15: transaction.envelope})
        transaction.holders.append(address)
        transaction.pending_until = time.monotonic() + SETTLE if is_plain else 0.0
        height = transaction.absent_below
        if is_plain:
            return (height_prefix(height) if self._is_bft else b"") + transaction.envelope
        return encode({14: height, 15: transaction.envelope})


def _warn_of_wrong_time(error: RefusedError) -> None:
    report(lambda: warnings.warn(f"transactions may state a wrong time: {error}", RuntimeWarning, stacklevel=1))


def _is_in_doubt(transaction: SignedTransaction) -> bool:
    """Whether a correct orderer may have ordered a copy, or may still do so."""
    return transaction.is_shared or bool(transaction.holders)


def _state_height(transaction: SignedTransaction, reached: int) -> None:
    """Only a search of the blocks raises the height of a transaction in doubt."""
    with COPIES:
        if not _is_in_doubt(transaction):
            transaction.first_block = reached


def _needed_height(transaction: SignedTransaction) -> int:
    """The height that the channel must have before a copy is sent."""
    return transaction.absent_below if _is_in_doubt(transaction) else 1


def _reached(answers: list[Answer], faulty: int) -> int:
    """The greatest height that more than `faulty` orderers have reached, or 0."""
    heights = [answer.height for answer in _having(answers, Disposition.STALE)]
    heights += [answer.position[0] + 1 for answer in _having(answers, Disposition.ORDERED)]
    return sorted(heights)[-1 - faulty] if len(heights) > faulty else 0


def _having(answers: Iterable[Answer], *dispositions: Disposition) -> list[Answer]:
    return [answer for answer in answers if answer.disposition in dispositions]


def _position(answers: list[Answer], faulty: int) -> tuple[int, int] | None:
    """The position that more than `faulty` orderers report."""
    counts = Counter(answer.position for answer in _having(answers, Disposition.ORDERED))
    return next((position for position, count in counts.items() if count > faulty), None)

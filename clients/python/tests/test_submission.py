"""Submissions, saved transactions and their outcomes."""

import asyncio
import copy
import json
import os
import pickle
import signal
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import asdict, replace
from typing import Any
from unittest.mock import patch

from ordain_client import (
    AsyncClient,
    RefusedError,
    SignedTransaction,
    UnknownOutcomeError,
    statuses,
)
from ordain_client.loop import result_of
from ordain_client.messages import Message, encode
from ordain_client.orderer import Orderer
from ordain_client.statuses import Answer, Disposition

from .fixtures import (
    FORBIDDEN,
    LOST,
    PAUSED,
    ROOT,
    asynchronous,
    client_with,
    in_doubt,
    members,
    ordered,
    prepared,
)

DUPLICATORS: list[Callable[[SignedTransaction], SignedTransaction]] = [
    lambda transaction: SignedTransaction.from_bytes(transaction.to_bytes()),
    lambda transaction: pickle.loads(pickle.dumps(transaction)),
    lambda transaction: pickle.loads(pickle.dumps(transaction, protocol=0)),
    copy.deepcopy,
    replace,
    lambda transaction: SignedTransaction(**asdict(transaction)),
    lambda transaction: SignedTransaction(**copy.deepcopy(vars(transaction))),
]


class SubmissionTest(unittest.TestCase):
    def test_refusal_needs_two_of_four(self) -> None:
        for is_old in (False, True):
            with members(*[FORBIDDEN] * 4, is_old=is_old) as (client, _):
                self.assertRaisesRegex(RefusedError, "revoked.* may not write", client.submit, "x")
            for others in (LOST, PAUSED):
                with members(FORBIDDEN, others, others, others, is_old=is_old) as (client, _):
                    self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_position_needs_two_of_four(self) -> None:
        with members(ordered(9), ordered(5), ordered(5), LOST) as (client, _):
            self.assertEqual(client.submit_with_receipt("x").block, 5)
        with members(ordered(9), ordered(5), LOST, LOST) as (client, _):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_copies_in_doubt_keep_their_height(self) -> None:
        with members(LOST, Answer(Disposition.STALE, "", height=9), PAUSED) as (client, copies):
            self.assertRaises(UnknownOutcomeError, client.submit, in_doubt(client))
            self.assertEqual(set(copies), {(0, 1), (1, 1), (2, 1)})

    def test_old_orderers_get_no_second_copy(self) -> None:
        with members(PAUSED, LOST, LOST, is_old=True) as (client, copies), patch("ordain_client.submission.SETTLE", -9):
            self.assertRaises(UnknownOutcomeError, client.submit, in_doubt(client))
            self.assertEqual(len([member for member, _ in copies if member]), 1)

    def test_refusal_after_a_lost_copy_is_an_unknown_outcome(self) -> None:
        with members(LOST, FORBIDDEN) as (client, _):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")

    def test_lost_copy_is_resent_past_an_old_orderer(self) -> None:
        with members(LOST, Answer(Disposition.UNSUPPORTED, ""), ordered(5)) as (client, _):
            self.assertEqual(client.submit_with_receipt("x").block, 5)

    def test_one_member_cannot_force_plain_copies(self) -> None:
        with members(Answer(Disposition.UNSUPPORTED, ""), PAUSED, PAUSED, PAUSED) as (client, copies):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")
            self.assertTrue(all(height for _, height in copies))

    def test_silent_orderer_is_asked_only_once(self) -> None:
        with members(None, ordered(5)) as (client, copies):
            for _ in range(3):
                client.submit("x")
            self.assertEqual([member for member, _ in copies], [0, 1, 1, 1])


class SavedTest(unittest.TestCase):
    def test_shared_vector_is_loaded_and_saved_unchanged(self) -> None:
        vector = (ROOT / "tests/vectors/saved/transaction.bin").read_bytes()
        loaded = SignedTransaction.from_bytes(vector)
        self.assertEqual((loaded.data, loaded.first_block, loaded.to_bytes()), (b"invoice 17", 2**32 + 2, vector))
        for index in range(len(vector)):
            for corrupt in (vector[:index], vector[:index] + bytes([vector[index] ^ 1]) + vector[index + 1 :]):
                self.assertRaisesRegex(ValueError, "corrupt", SignedTransaction.from_bytes, corrupt)
        with client_with() as client:
            self.assertRaisesRegex(ValueError, "from_bytes", client.submit, vector)

    def test_original_and_copy_keep_the_height_of_signing(self) -> None:
        for duplicate in DUPLICATORS:
            with members(ordered(5)) as (client, copies):
                original = prepared(client)
                twin = duplicate(original)
                for transaction in ("raises the known height", original, twin):
                    client.submit(transaction)
                self.assertEqual(copies[1:], [(0, 1), (0, 1)])

    def test_saved_transaction_never_becomes_a_plain_copy(self) -> None:
        for duplicate in DUPLICATORS:
            with members(LOST, is_old=True) as (client, copies):
                for transaction in (duplicate(prepared(client)), client.prepare("x")):
                    self.assertRaisesRegex(UnknownOutcomeError, "lack idempotent", client.submit, transaction)
                self.assertEqual(copies, [])

    def test_position_of_a_saved_transaction_raises_the_height_of_signing(self) -> None:
        with members(ordered(5)) as (client, copies):
            for _ in range(2):
                client.submit(prepared(client))
            self.assertEqual(copies, [(0, 1), (0, 6)])

    def test_saved_plain_copy_is_not_resent_after_an_upgrade(self) -> None:
        with members(LOST, is_old=True) as (client, _):
            original = in_doubt(client)
        for duplicate in DUPLICATORS:
            with members(ordered(5)) as (client, copies):
                self.assertRaises(UnknownOutcomeError, client.submit, duplicate(original))
                self.assertEqual(copies, [])

    def test_refusal_of_a_saved_transaction_needs_a_quorum_and_the_config(self) -> None:
        expired = Answer(Disposition.INVALID, statuses.IDENTITY_EXPIRED, 400)
        for answers, expected in [
            ([FORBIDDEN, FORBIDDEN, PAUSED], RefusedError),
            ([ordered(9), FORBIDDEN, FORBIDDEN, FORBIDDEN], RefusedError),
            ([FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError),
            ([FORBIDDEN, FORBIDDEN, PAUSED, PAUSED], UnknownOutcomeError),
            ([expired] * 3, UnknownOutcomeError),
            ([PAUSED] * 3, UnknownOutcomeError),
        ]:
            with self.subTest(answers), members(*answers) as (client, _):
                self.assertRaises(expected, client.submit, prepared(client))

    def test_only_a_genuine_envelope_is_signed_again_for_bft(self) -> None:
        with client_with() as client:
            genuine = prepared(client, "genuine")
        forged = replace(genuine, envelope=genuine.envelope.replace(b"genuine", b"forgery"))
        for transaction, kind in ((genuine, 3), (forged, 0)):
            with members(*[ordered(5)] * 4) as (client, _):
                client.submit(loaded := SignedTransaction.from_bytes(transaction.to_bytes()))
                self.assertEqual((loaded.kind, loaded.tx_id), (kind, genuine.tx_id))

    def test_interrupt_reports_whether_a_copy_was_sent(self) -> None:
        def interrupt(_: float) -> Future[None]:
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
            return may_retry

        self.addCleanup(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, signal.default_int_handler))
        for answer, may_be_ordered in ((PAUSED, False), (LOST, True)):
            may_retry: Future[None] = Future()
            with members(answer) as (client, _), patch("ordain_client.deadline.Alarm", interrupt):
                with self.assertRaises(KeyboardInterrupt) as caught:
                    client.submit("x")
                self.assertIs(vars(caught.exception)["may_be_ordered"], may_be_ordered)
                may_retry.set_result(None)

    def test_cancelled_task_sends_no_copy(self) -> None:
        is_waiting = threading.Event()
        may_continue: Future[None] = Future()

        async def ping(*_: object) -> None:
            is_waiting.set()
            await result_of(may_continue)

        async def submit(client: AsyncClient) -> None:
            with self.assertRaises(asyncio.CancelledError) as caught:
                await client.submit("x")
            self.assertIs(vars(caught.exception)["may_be_ordered"], False)

        async def cancel(client: AsyncClient) -> None:
            task = asyncio.create_task(submit(client))
            await asyncio.to_thread(is_waiting.wait)
            task.cancel()
            await task
            may_continue.set_result(None)
            await client.submit("starts after the first job has ended")

        with members(ordered(5)) as (client, copies), patch.object(Orderer, "ping", ping):
            with patch("ordain_client.window.IN_FLIGHT_MAX", 1):
                asyncio.run(cancel(asynchronous(client)))
            self.assertEqual(len(copies), 1)

    def test_unknown_outcome_carries_a_prepared_transaction(self) -> None:
        with members(LOST) as (client, _), self.assertRaises(UnknownOutcomeError) as caught:
            client.submit("x")
        for error in (pickle.loads(pickle.dumps(caught.exception)), caught.exception):
            with members(ordered(5)) as (client, copies):
                client.submit("raises the known height")
                self.assertEqual((client.submit(error.transaction), copies[1:]), (error.tx_id, [(0, 1)]))

    def test_expired_signer_is_not_advised_to_renew(self) -> None:
        with members(Answer(Disposition.INVALID, statuses.IDENTITY_EXPIRED, 400)) as (client, _):
            self.assertRaisesRegex(UnknownOutcomeError, "only revoking", client.submit, client.prepare("x"))

    def test_fork_replaces_the_window_and_keeps_running_calls_private(self) -> None:
        with members(ordered(5)) as (client, _):
            signed, running = prepared(client), client._new_call("x").transaction
            window = client._submissions()
            if not (child := os.fork()):
                os._exit(0 if signed.is_shared and client._submissions() is not window else 1)
            self.assertEqual(os.waitpid(child, 0)[1], 0)
            self.assertEqual([one.is_shared for one in (signed, running)], [True, False])

    def test_shared_cases_send_the_expected_copies(self) -> None:
        for case in json.loads((ROOT / "tests/vectors/saved/submissions.json").read_text()):
            with self.subTest(case["name"]):
                self.assertEqual(run_case(case), (case["outcome"], case["copies"]))


def run_case(case: dict[str, Any]) -> tuple[str, list[int]]:
    heights: list[int] = []

    async def broadcast(orderer: Orderer, request: bytes, is_idempotent: bool) -> Answer:
        assert is_idempotent
        height = Message(request).number(14)
        script = case["nodes"][int(orderer.address[-1])]["copy" if height else "query"]
        kind, _, number = (script.pop(0) if len(script) > 1 else script[0]).partition(" ")
        heights.append(height)
        if kind == "stale":
            return Answer(Disposition.STALE, "", height=int(number))
        others = {"lost": LOST, "down": PAUSED, "unrecognized": Answer.read(encode({1: 400}), True)}
        return ordered(int(number)) if kind == "ordered" else others[kind]

    with members(*[LOST] * len(case["nodes"])) as (client, _), patch.object(Orderer, "broadcast", broadcast):
        saved = case["saved_height"] and replace(client.prepare("x"), first_block=case["saved_height"])
        try:
            outcome = f"ordered {client.submit_with_receipt(saved or 'x').block}"
        except UnknownOutcomeError as error:
            outcome = "ahead" if "is above the channel's height" in str(error) else str(error)
    return outcome, list(dict.fromkeys(filter(None, heights)))

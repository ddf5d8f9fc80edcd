"""Calls over real gRPC connections to a fake orderer: isolation, logging and forks."""

import logging
import subprocess
import sys
import threading
import unittest
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from queue import SimpleQueue
from unittest.mock import Mock, patch

import grpc

from ordain_client import Client, RefusedError, UnavailableError, UnknownOutcomeError
from ordain_client.messages import Message, Status, encode
from ordain_client.orderer import Orderer
from ordain_client.statuses import Disposition

from .fixtures import LOST, RAFT, ROOT, client_with, members, ordered


class FakeOrderer:
    """Rejects the data "invalid", sends no response to "empty", and delays the response to "slow"."""

    def __init__(self) -> None:
        self.has_slow, self.may_respond = threading.Event(), threading.Event()
        self.ordered: list[bytes] = []

    def broadcast(self, requests: Iterator[bytes], _: object) -> Iterator[bytes]:
        for request in map(Message, requests):
            data = request.message(15).message(1).bytes(2)
            if data == b"invalid":
                yield encode({1: 403, 12: Disposition.INVALID})
                return
            if not request.number(14):
                yield encode({1: 503, 12: Disposition.STALE, 15: 1})
            elif data != b"empty":
                if data == b"slow":
                    self.has_slow.set()
                    self.may_respond.wait()
                self.ordered.append(data)
                yield encode({1: 200, 12: Disposition.ORDERED, 13: 1})


@contextmanager
def connected(patience: float = 600) -> Iterator[tuple[Client, FakeOrderer]]:
    fake, server = FakeOrderer(), grpc.server(ThreadPoolExecutor(8))
    methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {
        "Broadcast": grpc.stream_stream_rpc_method_handler(fake.broadcast)
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("orderer.AtomicBroadcast", methods)])
    orderers = [{"address": f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"}]
    server.start()
    try:
        with (
            patch.object(Orderer, "deliver", lambda *_, **__: iter(RAFT[:1])),
            patch("ordain_client.orderer.SILENCE", 600),
            client_with(patience=patience, orderers=orderers) as client,
        ):
            yield client, fake
    finally:
        fake.may_respond.set()
        server.stop(0).wait()


class IsolationTest(unittest.TestCase):
    def test_slow_and_rejected_envelopes_delay_no_other_call(self) -> None:
        with ThreadPoolExecutor(21) as pool, connected() as (client, fake):
            slow = pool.submit(client.submit, "slow")
            fake.has_slow.wait()
            texts = ["invalid" if number % 4 == 0 else str(number) for number in range(20)]
            errors = [type(call.exception()) for call in [pool.submit(client.submit, text) for text in texts]]
            self.assertEqual(errors, [RefusedError if text == "invalid" else type(None) for text in texts])
            self.assertCountEqual(fake.ordered, [text.encode() for text in texts if text != "invalid"])
            fake.may_respond.set()
            slow.result()

    def test_stream_without_a_response_is_an_unknown_outcome(self) -> None:
        with connected(patience=0) as (client, _):
            self.assertRaises(UnknownOutcomeError, client.submit, "empty")

    def test_closing_ends_a_pending_submission(self) -> None:
        with ThreadPoolExecutor(1) as pool, connected() as (client, fake):
            slow = pool.submit(client.submit, "slow")
            fake.has_slow.wait()
            client.close()
            self.assertRaisesRegex(UnknownOutcomeError, "closed", slow.result)

    def test_warning_handler_may_call_the_client_and_wait_for_the_caller(self) -> None:
        refusal = RefusedError("wrong clock", status=Status.BAD_REQUEST)
        heights: SimpleQueue[int] = SimpleQueue()
        has_submitted = threading.Event()
        with (
            members(ordered(1)) as (client, _),
            client_with(patience=5) as other,
            patch.object(client._chain, "recent", side_effect=refusal),
            patch("warnings.warn", lambda *_, **__: heights.put(has_submitted.wait(20) and other.height())),
        ):
            client.submit("x")
            has_submitted.set()
            self.assertEqual(heights.get(timeout=60), 1)

    def test_panic_in_a_library_fails_only_its_call(self) -> None:
        class Panic(BaseException):
            """Like the exception for a panic in `cryptography`."""

        with members(ordered(1)) as (_, _), client_with(patience=5) as client:
            with patch.object(Orderer, "deliver", side_effect=Panic):
                self.assertRaises(Panic, client.height)
            self.assertEqual(client.height(), 1)


class LoggingTest(unittest.TestCase):
    def setUp(self) -> None:
        self.inline = patch("ordain_client.deadline.report", lambda diagnostic: diagnostic())
        self.inline.start()
        self.addCleanup(self.inline.stop)

    def test_retry_does_not_wait_for_a_log_handler(self) -> None:
        self.inline.stop()
        results: SimpleQueue[bool] = SimpleQueue()
        for call in (Client.height, lambda client: next(client.follow())):
            has_ended = threading.Event()
            with (
                client_with() as client,
                patch.object(Orderer, "deliver", side_effect=[*[UnavailableError()] * 4, *[RefusedError()] * 4]),
                patch("logging.Logger.warning", lambda *_, event=has_ended: results.put(event.wait(20))),
            ):
                self.assertRaises(RefusedError, call, client)
                has_ended.set()
                self.assertTrue(results.get(timeout=60))

    def test_first_failure_of_each_call_is_logged_once(self) -> None:
        with members(LOST) as (client, _), patch.object(Orderer, "deliver", side_effect=UnavailableError("down")):
            for call in (lambda: client.submit("x"), lambda: client.prepare("x"), client.height):
                with self.assertLogs("ordain_client", logging.WARNING) as logs:
                    self.assertRaises(UnavailableError, call)
                self.assertEqual(logs.output, ["WARNING:ordain_client:retrying for up to 600 s: down"])

    def test_first_failure_of_follow_is_logged_once(self) -> None:
        failures = [*[UnavailableError("down")] * 6, RefusedError("ends the test")]
        with client_with() as client, patch.object(Orderer, "deliver", side_effect=failures):
            with self.assertLogs("ordain_client") as logs:
                self.assertRaises(RefusedError, next, client.follow())
            self.assertEqual(len(logs.output), 1)

    def test_search_for_a_plain_copy_is_not_logged(self) -> None:
        with members(LOST, is_old=True) as (client, _), self.assertNoLogs("ordain_client"):
            self.assertRaises(UnknownOutcomeError, client.submit, "x")


class TracingTest(unittest.TestCase):
    def test_stream_in_a_generator_is_closed_and_keeps_its_span(self) -> None:
        span, ended = ContextVar("span", default="application"), []

        def traced(*_: object, **__: object) -> Iterator[bytes]:
            """Like OpenTelemetry's interceptor."""
            token = span.set("stream")
            try:
                yield from (b"", b"2", b"3")
            finally:
                span.reset(token)
                ended.append(True)

        connection = Mock(unary_stream=lambda _: traced)
        with client_with() as client, patch.object(Orderer, "_connect", return_value=connection):
            responses = client._chain.orderers[0]._call("/path", b"", 1)
            self.assertEqual((next(responses), next(responses), span.get()), (b"", b"2", "application"))
            with ThreadPoolExecutor(1) as other_thread:
                self.assertEqual(other_thread.submit(list, responses).result(), [b"3"])
            next(client._chain.orderers[0]._call("/path", b"", 1))
        self.assertEqual(ended, [True, True])


FORKS_WITH_HELD_LOCKS = """
import os, signal, sys

from ordain_client import UnavailableError
from tests.fixtures import client_with

client = client_with(patience=0)
chain = client._chain
locks = [chain.discovery._lock(), chain.trust._lock(), chain._survey_lock()]
for lock in locks:
    lock.acquire()
if child := os.fork():
    for lock in locks:
        lock.release()
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
signal.alarm(60)
try:
    client.height()
except UnavailableError as error:
    print(error)
"""


class ForkTest(unittest.TestCase):
    def test_child_needs_no_lock_of_its_parent(self) -> None:
        command = [sys.executable, "-B", "-c", FORKS_WITH_HELD_LOCKS]
        result = subprocess.run(command, cwd=ROOT / "clients/python", capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("no response from 127.0.0.1:0", result.stdout)

    def test_child_never_frees_a_stream_of_its_parent(self) -> None:
        responses: list[Iterator[bytes]] = [(response for response in (b"1", b"2"))]
        stream, connection = weakref.ref(responses[0]), Mock()
        connection.unary_stream.return_value = lambda *_, **__: responses.pop()
        with client_with() as client, patch.object(Orderer, "_connect", return_value=connection):
            inherited = client._chain.orderers[0]._call("/path", b"", 1)
            next(inherited)
            with patch("os.getpid", return_value=0):
                self.assertRaisesRegex(UnavailableError, "parent", next, inherited)
            self.assertIsNotNone(stream())

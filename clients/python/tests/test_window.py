"""Limits and timeouts of concurrent calls."""

import asyncio
import threading
import unittest
from concurrent.futures import Future
from unittest.mock import patch

from ordain_client import (
    Client,
    Receipt,
    UnavailableError,
    UnknownOutcomeError,
)
from ordain_client.deadline import Deadline
from ordain_client.loop import Alarm, Task, launch, on_thread, result_of, until_done
from ordain_client.orderer import Orderer
from ordain_client.window import Job, Window

from .fixtures import (
    asynchronous,
    client_with,
    members,
    ordered,
    prepared,
)


class WindowTest(unittest.TestCase):
    def test_submissions_in_flight_are_bounded_in_number_and_bytes(self) -> None:
        for count, size, expected in [(300, 1, 256), (5, 16 << 20, 4)]:
            receipt: Future[Receipt] = Future()
            with client_with() as client, patch.object(Client, "_submit", lambda *_, one=receipt: result_of(one)):
                call = client._new_call(bytes(size))
                jobs = [client._submit_job(call) for _ in range(count)]
                for job in jobs:
                    job.window.admit(job)
                self.assertEqual([job.future.running() for job in jobs].index(False), expected)
                receipt.set_result(Receipt("", 5, 0))
                self.assertEqual({job.future.result().block for job in jobs}, {5})

    def test_only_an_advancing_queue_postpones_the_timeout(self) -> None:
        window = Window()
        job = Job(window, Deadline(600), lambda: on_thread(str, "done"))
        job.deadline.start -= 601
        self.assertRaises(UnavailableError, job._next_wait)
        launch(window._run(Job(window, Deadline(600), lambda: on_thread(str)))).result()
        self.assertGreater(job._next_wait(), 0)
        self.assertEqual((job.run(), job.deadline.has_passed()), ("done", False))

    def test_calls_time_out_while_a_request_never_ends(self) -> None:
        with patch.object(Orderer, "_call", lambda *_, **__: threading.Event().wait()), client_with(1, 0.01) as client:
            self.assertRaises(UnavailableError, client.submit, "x")
            self.assertRaises(UnavailableError, asyncio.run, asynchronous(client).submit("x"))
            self.assertRaises(UnknownOutcomeError, client.submit, prepared(client))
            self.assertRaises(UnavailableError, client.prepare, "x")
            self.assertRaises(UnavailableError, client.height)
            self.assertRaises(UnavailableError, client.proof, Receipt("", 1, 0))
            self.assertRaises(UnavailableError, next, client.follow())

    def test_failed_thread_start_frees_its_place(self) -> None:
        def refuse(task: Task) -> None:
            task.close()
            raise RuntimeError

        window = Window()
        with patch("ordain_client.window.start", side_effect=refuse):
            self.assertRaises(RuntimeError, Job(window, Deadline(60), lambda: on_thread(str), 64 << 20).run)
        self.assertEqual(Job(window, Deadline(60), lambda: on_thread(str)).run(), "")

    def test_forked_child_starts_its_own_discovery(self) -> None:
        with client_with() as client, patch("ordain_client.discovery.spawn") as check:
            for process in (1, 1, 2):
                with patch("os.getpid", return_value=process):
                    client._chain.discovery.poll()
            self.assertEqual(check.call_count, 2)

    def test_zero_patience_allows_one_attempt(self) -> None:
        with members(ordered(5)), client_with(1, 0) as client:
            self.assertEqual(client.submit_with_receipt("x").block, 5)

    def test_concurrent_calls_share_a_health_check(self) -> None:
        async def respond(*_: object) -> None:
            await until_done(Alarm(0))

        async def ping_twice(orderer: Orderer) -> list[Future[None]]:
            return [launch(orderer.ping()) for _ in range(2)]

        with patch.object(Orderer, "_request", side_effect=respond) as request, client_with() as client:
            for expected in (1, 2):
                for ping in launch(ping_twice(client._chain.orderers[0])).result():
                    ping.result()
                self.assertEqual(request.call_count, expected)

"""Fabric's limits on Broadcast and Deliver streams."""

import threading
import time
import unittest
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from unittest.mock import patch

import grpc

from ordain_client import Client, UnavailableError, UnknownOutcomeError
from ordain_client.messages import Block, Message, Status, encode
from ordain_client.orderer import FABRIC_STREAMS_MAX, Orderer
from ordain_client.search import STREAMS_MAX

from .fixtures import RAFT, client_with
from .test_follow import extended

TOO_MANY = "too many broadcast preauth streams, exceeding concurrency limit (64)"
Context = grpc.ServicerContext


class Fabric:
    """Takes only plain copies, and cuts a block once it has `batch` of them."""

    def __init__(self, batch: int) -> None:
        self.blocks, self.batch = RAFT[:1], batch
        self.pending: list[bytes] = []
        self.failures: list[tuple[grpc.StatusCode, str]] = []
        """End the next streams with a plain copy."""
        self.open, self.most = Counter[str](), Counter[str]()
        self.is_ordain = False
        self.changed = threading.Condition()

    @contextmanager
    def _stream(self, kind: str) -> Iterator[None]:
        with self.changed:
            self.open[kind] += 1
            self.most[kind] = max(self.most[kind], self.open[kind])
        try:
            time.sleep(0.05)  # lets concurrent streams overlap
            yield
        finally:
            with self.changed:
                self.open[kind] -= 1

    def broadcast(self, request: bytes, context: Context) -> bytes:
        with self._stream("broadcast"), self.changed:
            if not Message(request).bytes(1):
                return encode({1: Status.BAD_REQUEST})
            if self.failures:
                context.abort(*self.failures.pop())
            self.pending.append(request)
            if len(self.pending) == self.batch:
                self.blocks, self.pending = extended(self.blocks, self.pending), []
                self.changed.notify_all()
            if self.is_ordain:
                self.changed.wait_for(lambda: not self.pending, 60)
        return encode({1: Status.SUCCESS})

    def check_health(self, request: bytes, context: Context) -> bytes:
        if Message(request).bytes(1) and not self.is_ordain:
            context.abort(grpc.StatusCode.NOT_FOUND, "unknown service")
        return encode({1: 1})

    def deliver(self, request: bytes, *_: object, **__: object) -> Iterator[Block]:
        seek = Message(request).message(1).message(2)
        if seek.message(1).all(1):
            return iter(self.blocks[-1:])
        first, last = (seek.message(at).message(3).number(1) for at in (1, 2))
        with self._stream("blocks" if first else "genesis"):
            return iter(self.blocks[first : last + 1])

    def data(self) -> list[bytes]:
        return [Message(entry).message(1).bytes(2) for block in self.blocks[1:] for entry in block.entries]


@contextmanager
def connected(batch: int = 1, patience: float = 600) -> Iterator[tuple[Client, Fabric]]:
    fabric, server = Fabric(batch), grpc.server(ThreadPoolExecutor(128))
    for service, name, method in [
        ("orderer.AtomicBroadcast", "Broadcast", fabric.broadcast),
        ("grpc.health.v1.Health", "Check", fabric.check_health),
    ]:
        handlers: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {name: grpc.unary_unary_rpc_method_handler(method)}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
    orderers = [{"address": f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"}]
    server.start()
    try:
        with (
            patch.object(Orderer, "deliver", fabric.deliver),
            patch("ordain_client.orderer.SILENCE", 600),
            client_with(patience=patience, orderers=orderers, channel="raft-three") as client,
        ):
            yield client, fabric
    finally:
        server.stop(0).wait()


def burst(client: Client, count: int) -> list[int]:
    with ThreadPoolExecutor(count) as pool:
        return [receipt.index for receipt in pool.map(client.submit_with_receipt, map(str, range(count)))]


class LimitsTest(unittest.TestCase):
    def test_copy_on_a_refused_stream_is_sent_again(self) -> None:
        with connected() as (client, fabric):
            fabric.failures = [(grpc.StatusCode.RESOURCE_EXHAUSTED, TOO_MANY)] * 2
            client.submit("x")
            self.assertEqual(fabric.data(), [b"x"])

    def test_copy_is_not_sent_again_after_a_similar_error(self) -> None:
        for failure in [(grpc.StatusCode.RESOURCE_EXHAUSTED, "overloaded"), (grpc.StatusCode.INTERNAL, TOO_MANY)]:
            with connected() as (client, fabric), patch("ordain_client.submission.SETTLE", -600):
                fabric.failures = [failure]
                self.assertRaises(UnknownOutcomeError, client.submit, "x")
                self.assertEqual(fabric.data(), [])

    def test_burst_uses_few_streams_and_gets_its_own_positions(self) -> None:
        with connected(100) as (client, fabric):
            indexes = burst(client, 100)
            self.assertEqual([fabric.data()[index] for index in indexes], [b"%d" % number for number in range(100)])
            self.assertLessEqual(fabric.most["broadcast"], FABRIC_STREAMS_MAX)
            self.assertLessEqual(fabric.most["blocks"], STREAMS_MAX)

    def test_ordain_node_gets_more_streams(self) -> None:
        with connected(2 * FABRIC_STREAMS_MAX) as (client, fabric):
            fabric.is_ordain, client._submitter._plain_until = True, float("inf")
            burst(client, fabric.batch)
            self.assertEqual(fabric.most["broadcast"], fabric.batch)

    def test_refused_maintenance_probe_is_no_denial_of_access(self) -> None:
        with connected() as (client, fabric):
            fabric.failures = [(grpc.StatusCode.RESOURCE_EXHAUSTED, TOO_MANY)]
            self.assertRaises(UnavailableError, client._chain.orderers[0]._deliver_error, Status.FORBIDDEN)

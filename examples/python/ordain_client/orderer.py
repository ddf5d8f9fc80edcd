"""Calls to one orderer."""

from __future__ import annotations

import math
import queue
import socket
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias

import grpc

from .errors import ClosedError, RefusedError, UnavailableError, UntrustedError
from .messages import Block, Message, Status, status_name

CONNECT = 5.0
"""Longest time to connect, in seconds."""
SILENCE = 10.0
"""Longest time without an answer."""
SETTLE = 65.0
"""How long an envelope without an answer may still be ordered: orderers try for 60 seconds."""
SETTLE_WHEN_ENDED = 10.0
"""The same once the orderer's process has ended: an election and a block, with the usual settings."""

NOT_TAKEN = (
    "no Raft leader",
    "chain is stopped",
    "chain is not started",
    "intake is paused",
    "normal transactions are rejected",
)
"""Starts of refusals after which the envelope is not ordered, and another orderer may accept it."""
OUTCOME_UNKNOWN = "outcome unknown"
"""Start of refusals after which the envelope may be ordered at any time."""


Call: TypeAlias = "grpc.StreamStreamMultiCallable[bytes, bytes]"


class IdleError(UnavailableError):
    """No further block came in the given time."""


class NotFoundError(RefusedError):
    """The orderer does not have the channel, or the block."""


@dataclass(frozen=True)
class Answer:
    """What became of an envelope."""

    status: int
    reason: str
    pending: float = 0.0
    """For how many seconds it may still be ordered."""


class Orderer:
    """One orderer of the connection file."""

    def __init__(self, address: str, credentials: grpc.ChannelCredentials | None, server_name: str | None) -> None:
        self.address = address
        self._is_closed = False
        # Blocks may be larger than the 4 MB that gRPC accepts by default.
        options: list[tuple[str, str | int]] = [("grpc.max_receive_message_length", -1)]
        if server_name:
            options.append(("grpc.ssl_target_name_override", server_name))
        if credentials:
            self._connection = grpc.secure_channel(address, credentials, options)
        else:
            self._connection = grpc.insecure_channel(address, options)
        self._broadcast: Call = self._connection.stream_stream("/orderer.AtomicBroadcast/Broadcast")
        self._deliver: Call = self._connection.stream_stream("/orderer.AtomicBroadcast/Deliver")

    def close(self) -> None:
        """Closes the connection and cancels its calls."""
        self._is_closed = True
        self._connection.close()

    def submit(self, envelope: bytes) -> Answer:
        """Sends an envelope, and waits until it is in a durable block."""
        if self._is_closed:
            raise ClosedError
        if not self._is_connected():
            return Answer(Status.SERVICE_UNAVAILABLE, f"cannot connect to {self.address}")
        committed = (("x-acknowledge", "committed"),)
        try:
            answer = Message(next(self._broadcast(iter([envelope]), timeout=SILENCE, metadata=committed)))
            status, reason = answer.number(1), answer.text(2)
        except (grpc.RpcError, StopIteration, ValueError) as error:
            return Answer(Status.SERVICE_UNAVAILABLE, self._describe(error), self._settle())
        if status != Status.SERVICE_UNAVAILABLE or reason.startswith(NOT_TAKEN):
            return Answer(status, reason)
        return Answer(status, reason, math.inf if reason.startswith(OUTCOME_UNKNOWN) else self._settle())

    def deliver(self, request: bytes, time_max: float) -> Iterator[Block]:
        """Asks for blocks; they come as the answer is read."""
        try:
            return self._blocks(self._deliver(iter([request]), timeout=time_max))
        except ValueError as error:  # gRPC's error for a closed channel
            raise ClosedError from error

    def _blocks(self, answers: Iterator[bytes]) -> Iterator[Block]:
        try:
            for answer in answers:
                message = Message(answer)
                status = message.number(1)
                if status == Status.SUCCESS:
                    return
                if status == Status.SERVICE_UNAVAILABLE:
                    raise UnavailableError(f"{self.address} does not order the channel at the moment")
                if status:
                    kind = NotFoundError if status == Status.NOT_FOUND else RefusedError
                    raise kind(f"{self.address} delivers no blocks: {status_name(status)}")
                yield Block.read(message.bytes(2))
        except grpc.RpcError as error:
            is_idle = isinstance(error, grpc.Call) and error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            raise (IdleError if is_idle else UnavailableError)(self._describe(error)) from error
        except ValueError as error:
            raise UntrustedError(f"{self.address} sent no block: {error}") from error

    def _describe(self, error: Exception) -> str:
        reason = error.details() if isinstance(error, grpc.Call) else None
        return f"{self.address}: {reason or str(error) or 'the stream ended without an answer'}"

    def _is_connected(self) -> bool:
        """Connects if necessary. What is sent without a connection cannot be told from what was lost."""
        states: queue.SimpleQueue[grpc.ChannelConnectivity] = queue.SimpleQueue()
        report = states.put
        self._connection.subscribe(report, try_to_connect=True)
        try:
            while (state := states.get(timeout=CONNECT)) is not grpc.ChannelConnectivity.READY:
                if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                    return False
        except queue.Empty:
            return False
        finally:
            self._connection.unsubscribe(report)
        return True

    def _settle(self) -> float:
        return SETTLE_WHEN_ENDED if self._has_ended() else SETTLE

    def _has_ended(self) -> bool:
        """Whether nobody listens there any more. Systems end that some milliseconds after the connections."""
        host, _, port = self.address.rpartition(":")
        for pause in (0.01, 0.1, 0.2, 0.3, 0.5, 0.0):
            try:
                socket.create_connection((host.strip("[]"), int(port)), CONNECT).close()
            except ConnectionRefusedError:
                return True
            except ConnectionResetError:
                pass  # a listener that closes resets the connections that nobody has accepted
            except OSError:
                return False
            time.sleep(pause)
        return False


def only_block(blocks: Iterator[Block]) -> Block:
    """The block that was asked for."""
    for block in blocks:
        return block
    raise UnavailableError("the orderer sent no block")

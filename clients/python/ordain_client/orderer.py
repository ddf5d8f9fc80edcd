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
"""Connection timeout, in seconds."""
SILENCE = 10.0
"""Response timeout."""
SETTLE = 65.0
"""How long an unacknowledged envelope may still be ordered. Orderers retry for 60 seconds."""
SETTLE_WHEN_ENDED = 10.0
"""Replaces SETTLE if the orderer's process has exited: one election and one block, with default settings."""

NOT_TAKEN = (
    "no Raft leader",
    "chain is stopped",
    "chain is not started",
    "intake is paused",
    "normal transactions are rejected",
)
"""Prefixes of rejections after which the envelope is not ordered and another orderer may accept it."""
OUTCOME_UNKNOWN = "outcome unknown"
"""Prefix of rejections after which the envelope may still be ordered at any time."""


Call: TypeAlias = "grpc.StreamStreamMultiCallable[bytes, bytes]"


class IdleError(UnavailableError):
    """No new block arrived within the timeout."""


class NotFoundError(RefusedError):
    """The orderer does not have the channel, or the block."""


@dataclass(frozen=True)
class Answer:
    """The result of a broadcast."""

    status: int
    reason: str
    pending: float = 0.0
    """For how many seconds it may still be ordered."""
    is_sent: bool = True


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
            return Answer(Status.SERVICE_UNAVAILABLE, f"cannot connect to {self.address}", is_sent=False)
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
        """Requests blocks and yields them as they arrive."""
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
                    raise UnavailableError(f"{self.address} is not currently ordering the channel")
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
        return f"{self.address}: {reason or str(error) or 'the stream ended without a response'}"

    def _is_connected(self) -> bool:
        """Connects if necessary. Without this, a message that was never sent would look like a lost one."""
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
        """Returns whether the port is closed. The OS closes a listener a few milliseconds after its connections."""
        host, _, port = self.address.rpartition(":")
        for pause in (0.01, 0.1, 0.2, 0.3, 0.5, 0.0):
            try:
                socket.create_connection((host.strip("[]"), int(port)), CONNECT).close()
            except ConnectionRefusedError:
                return True
            except ConnectionResetError:
                pass  # a closing listener resets the connections that it has not accepted
            except OSError:
                return False
            time.sleep(pause)
        return False


def only_block(blocks: Iterator[Block]) -> Block:
    """Returns the single requested block."""
    for block in blocks:
        return block
    raise UnavailableError("the orderer sent no block")

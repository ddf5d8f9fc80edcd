"""Calls to one orderer."""

from __future__ import annotations

import math
import secrets
import threading
import time
from collections.abc import Iterator
from itertools import islice

import grpc

from .connection_file import ConnectionFile
from .errors import ClientError, ClosedError, RefusedError, UnavailableError, UntrustedError
from .messages import Block, HeaderType, Message, Status, encode, status_name
from .signer import Signer
from .statuses import DELIVER_CAUSES, MAINTENANCE, MESSAGE_TOO_LARGE, Answer, Disposition
from .window import Shared

CONNECT = 5.0
"""Timeout in seconds for connecting, and for requests that need no consensus."""
SILENCE = 10.0
"""Response timeout."""
SLOW = 0.5
"""An orderer that takes longer to respond is not waited for if others have responded."""
UPLOAD_RATE_MIN = 500_000
"""Bytes per second, by which the timeout of a submission grows."""
STATEMENT_BYTES_MAX = 64 << 10
"""Far more than a certificate and a signature, so that one orderer cannot inflate a proof."""
OPTIONAL_BYTES_MAX = 1 << 20
"""The size limit for each of many concurrent responses."""
NO_RESPONSE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED)


class IdleError(UnavailableError):
    """No new block arrived within the timeout."""


class Orderer:
    """One orderer of the channel."""

    def __init__(self, address: str, file: ConnectionFile, response_bytes_max: int = -1) -> None:
        """By default, responses have no size limit, because blocks may exceed gRPC's default of 4 MB."""
        self.address = address
        self.is_suspect = False
        """Whether the orderer has failed to respond, and has not responded since."""
        self.failover_error = ""
        """Names the other endpoints that were tried in vain."""
        self.pinged_at = self._heard_at = -math.inf
        self._file, self._response_bytes_max = file, response_bytes_max
        self._limited: Orderer | None = None
        self._is_closed = self._was_in_maintenance = False
        self._lock = threading.Lock()
        self._shared_ping = Shared(self._check_health)
        self._connection = self._connect()
        self._previous: grpc.Channel | None = None

    def use(self, file: ConnectionFile) -> None:
        """Uses other TLS settings for new calls. Calls in flight keep their connection until the next change."""
        with self._lock:
            has_changed, self._file = file.tls_pems != self._file.tls_pems, file
            if has_changed:
                if self._previous:
                    self._previous.close()
                self._previous, self._connection = self._connection, self._connect()
                self._close_limited()

    def _connect(self) -> grpc.Channel:
        options: list[tuple[str, str | int]] = [
            ("grpc.max_receive_message_length", self._response_bytes_max),
            ("grpc.max_reconnect_backoff_ms", 2000),
            ("grpc.use_local_subchannel_pool", 1),  # otherwise a new channel reuses a dead connection
        ]
        if self._file.server_name:
            options.append(("grpc.ssl_target_name_override", self._file.server_name))
        if self._file.credentials:
            return grpc.secure_channel(self.address, self._file.credentials, options)
        return grpc.insecure_channel(self.address, options)

    def close(self) -> None:
        """Closes the connection and cancels its calls."""
        with self._lock:
            self._is_closed = self.is_suspect = True
            self._connection.close()
            if self._previous:
                self._previous.close()
            self._close_limited()

    def _close_limited(self) -> None:
        if self._limited:
            self._limited.close()
        self._limited = None

    def ping(self, unless_heard_within: float = 0.0) -> None:
        """Raises unless the orderer responds. Without this, a message that was never sent looks like a lost one."""
        self.pinged_at = time.monotonic()
        if self.is_suspect or self.pinged_at - self._heard_at >= unless_heard_within:
            self._shared_ping()

    def _check_health(self) -> None:
        try:
            next(self._call("/grpc.health.v1.Health/Check", b"", CONNECT), None)
        except grpc.RpcError as error:
            if error.code() in NO_RESPONSE:
                raise UnavailableError(self._describe(error)) from error

    def submit(self, request: bytes, is_idempotent: bool) -> Answer:
        """Sends a request, and waits until its envelope is in a durable block."""
        mode = ("x-idempotent", "true") if is_idempotent else ("x-acknowledge", "committed")
        timeout = SILENCE + len(request) / UPLOAD_RATE_MIN
        try:
            # Reading to the end avoids a cancellation, which orderers log.
            (response,) = self._call("/orderer.AtomicBroadcast/Broadcast", request, timeout, (mode,))
            return Answer.read(response, is_idempotent)
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED and MESSAGE_TOO_LARGE in str(error.details()):
                return Answer(Disposition.INVALID, str(error.details()), Status.REQUEST_ENTITY_TOO_LARGE)
            return Answer(Disposition.UNKNOWN, self._describe(error))
        except ValueError:
            return Answer(Disposition.UNKNOWN, f"{self.address} sent no valid response")

    def deliver(self, request: bytes, time_max: float, *, may_idle: bool = False) -> Iterator[Block]:
        """Requests blocks and yields them as they arrive."""
        try:
            for response in self._call("/orderer.AtomicBroadcast/Deliver", request, time_max, may_idle=may_idle):
                message = Message(response)
                if (status := message.number(1)) == Status.SUCCESS:
                    return
                if status:
                    raise self._deliver_error(status)
                yield Block.read(message.bytes(2))
        except grpc.RpcError as error:
            is_idle = may_idle and error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            raise (IdleError if is_idle else UnavailableError)(self._describe(error)) from error
        except ValueError as error:
            raise UntrustedError(f"{self.address} sent no block: {error}") from error

    def header(self, signer: Signer, number: int, is_optional: bool) -> Block:
        """Returns a header, or a whole config block. gRPC limits sizes by connection, so optional ones use another."""
        orderer = self
        with self._lock:
            if is_optional and not self._is_closed:
                orderer = self._limited = self._limited or Orderer(self.address, self._file, OPTIONAL_BYTES_MAX)
        blocks = orderer.deliver(seek(signer, number, number, best_effort=True, headers=True), SILENCE)
        # Reading the final status avoids a cancellation, which orderers log.
        return only_block(iter(list(islice(blocks, 2))))

    def sign_statement(self, request: bytes) -> tuple[bytes, bytes] | None:
        """Returns the orderer's identity and its signature of a statement, or None if it lacks the method."""
        try:
            content = next(self._call("/ordain.Proofs/SignStatement", request, SILENCE), b"")
            response = Message(content if len(content) <= STATEMENT_BYTES_MAX else b"")
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                return None
            raise UnavailableError(self._describe(error)) from error
        except ValueError as error:
            raise UntrustedError(f"{self.address} sent no statement: {error}") from error
        if not response.bytes(3):
            raise self._deliver_error(response.number(1))
        return response.bytes(2), response.bytes(3)

    def _deliver_error(self, status: int) -> ClientError:
        if status == Status.FORBIDDEN and self._is_in_maintenance():
            return UnavailableError(f"{self.address}: the channel is in maintenance mode")
        cause = DELIVER_CAUSES.get(status, "see the node's log")
        message = f"{self.address} delivers no blocks: {status_name(status)}: {cause}"
        if status == Status.SERVICE_UNAVAILABLE:
            return UnavailableError(message)
        return RefusedError(message, status=status)

    def _is_in_maintenance(self) -> bool:
        """Only Broadcast reports the mode. The probe has a malformed signature header, so it cannot be ordered."""
        header = encode({1: encode({1: 3, 4: self._file.signer.channel}), 2: b"\xff"})
        is_now = self.submit(encode({1: encode({1: header})}), False).reason.startswith(MAINTENANCE)
        # The mode may have ended between the refusal and the probe.
        was, self._was_in_maintenance = self._was_in_maintenance, is_now
        return is_now or was

    def _call(
        self,
        path: str,
        request: bytes,
        timeout: float,
        metadata: tuple[tuple[str, str], ...] = (),
        may_idle: bool = False,
    ) -> Iterator[bytes]:
        with self._lock:
            if self._is_closed:
                raise ClosedError
            connection, started = self._connection, time.monotonic()
            method: grpc.UnaryStreamMultiCallable[bytes, bytes] = connection.unary_stream(path)
            call = method(request, timeout=timeout, metadata=metadata)
        try:
            for response in call:
                self._heard_at, self.is_suspect = time.monotonic(), False
                yield response
        except (grpc.RpcError, ValueError) as error:
            if self._is_closed:
                raise ClosedError from error
            if isinstance(error, ValueError):  # gRPC's error for a closed channel
                raise UnavailableError(f"the connection to {self.address} was lost") from error
            if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
                self.is_suspect = error.code() in NO_RESPONSE
            elif not may_idle and self._heard_at < started:
                self._replace(connection)
            raise
        finally:
            call.cancel()

    def _replace(self, connection: grpc.Channel) -> None:
        """A proxy or NAT may have dropped the connection without a reset."""
        with self._lock:
            if connection is self._connection and not self._is_closed:
                self._connection, self.is_suspect = self._connect(), True
                connection.close()

    def _describe(self, error: grpc.RpcError) -> str:
        advice = self._file.connection_advice()
        return f"no response from {self.address}: {error.details()}{self.failover_error}; {advice}"


def seek(signer: Signer, first: int | None, last: int | None, *, best_effort: bool, headers: bool = False) -> bytes:
    """Builds a request for blocks. None stands for the header of the newest block."""
    start, stop = (encode({1: b""} if number is None else {3: encode({1: number})}) for number in (first, last))
    info = encode({1: start, 2: stop, 4: int(best_effort), 5: int(headers or first is None)})
    return signer.envelope(HeaderType.DELIVER_SEEK_INFO, info, secrets.token_bytes(24))


def only_block(blocks: Iterator[Block]) -> Block:
    """Returns the single requested block."""
    for block in blocks:
        return block
    raise UnavailableError("the orderer sent no block")

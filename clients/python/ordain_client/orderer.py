"""Calls to one orderer."""

from __future__ import annotations

import math
import secrets
import time
from collections.abc import Generator, Iterator
from contextlib import suppress
from contextvars import copy_context
from itertools import islice

import grpc

from .connection_file import ConnectionFile
from .connections import CONNECTIONS, Connections
from .errors import ClientError, ClosedError, RefusedError, UnavailableError, UntrustedError
from .loop import launch, result_of, until_done
from .messages import Block, HeaderType, Message, Status, encode, status_name
from .signer import Signer
from .statuses import DELIVER_CAUSES, MAINTENANCE, MESSAGE_TOO_LARGE, TOO_MANY_STREAMS, Answer, Disposition
from .threads import PerProcess
from .window import Permits, Shared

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
FABRIC_STREAMS_MAX = 32
"""Half of the Broadcast streams for which a Fabric orderer awaits the first message, by default."""
HEALTH_CHECK = "/grpc.health.v1.Health/Check"
PROXY_BYTES_MAX = 1_000_000
PROXY_ADVICE = "; a proxy may also limit the request's size, as client_max_body_size does in nginx"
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
        self.pinged_at = -math.inf
        self._file, self._response_bytes_max = file, response_bytes_max
        self._limited: Orderer | None = None
        self._is_closed = self._was_in_maintenance = False
        self._connections = PerProcess(Connections)
        self._shared_ping = Shared(self._check_health)
        self._streams = PerProcess(lambda: Permits(FABRIC_STREAMS_MAX))
        self._shared_identification = Shared(self._identify)

    def use(self, file: ConnectionFile) -> None:
        """Uses other TLS settings for new calls. Calls in flight keep their connection until the next change."""
        own = self._connections()
        with CONNECTIONS:
            has_changed, self._file = file.tls_pems != self._file.tls_pems, file
            if has_changed:
                if own.previous:
                    own.previous.close()
                own.previous, own.current = own.current, None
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
        own = self._connections()
        with CONNECTIONS:
            self._is_closed = self.is_suspect = True
            own.close()
            self._close_limited()

    def _close_limited(self) -> None:
        if self._limited:
            self._limited.close()
        self._limited = None

    async def ping(self, unless_heard_within: float = 0.0) -> None:
        """Raises unless the orderer responds. Without this, a message that was never sent looks like a lost one."""
        self.pinged_at = time.monotonic()
        if self.is_suspect or self.pinged_at - self._connections().heard_at >= unless_heard_within:
            await result_of(self._shared_ping.start())

    async def _check_health(self) -> None:
        try:
            await self._request(HEALTH_CHECK, b"", CONNECT)
        except grpc.RpcError as error:
            if error.code() in NO_RESPONSE:
                raise UnavailableError(self._describe(error)) from error

    async def reserve_stream(self) -> Permits:
        """Waits until the orderer has capacity for a broadcast. The caller must release the result."""
        streams = self._streams()
        if streams.is_exhausted:
            self._shared_identification.start()
        await streams.acquire()
        return streams

    async def _identify(self) -> None:
        """Only Ordain has this service. It needs many streams, because it responds after the commit."""
        with suppress(grpc.RpcError):
            await self._request(HEALTH_CHECK, encode({1: "ordain.Proofs"}), CONNECT)
            self._streams().set_limit(math.inf)

    def submit(self, request: bytes, is_idempotent: bool) -> Answer:
        """Like `broadcast`, for callers that block."""
        return launch(self.broadcast(request, is_idempotent)).result()

    async def broadcast(self, request: bytes, is_idempotent: bool) -> Answer:
        """Sends a request, and waits until its envelope is in a durable block."""
        answer = await self._broadcast(request, is_idempotent)
        if answer.disposition in (Disposition.ORDERED, Disposition.STALE):
            self._streams().set_limit(math.inf)
        elif answer.disposition is Disposition.UNSUPPORTED or answer.reason.startswith(TOO_MANY_STREAMS):
            self._streams().set_limit(FABRIC_STREAMS_MAX)
        return answer

    async def _broadcast(self, request: bytes, is_idempotent: bool) -> Answer:
        mode = ("x-idempotent", "true") if is_idempotent else ("x-acknowledge", "committed")
        timeout = SILENCE + len(request) / UPLOAD_RATE_MIN
        try:
            response = await self._request("/orderer.AtomicBroadcast/Broadcast", request, timeout, (mode,))
            if response is None:
                raise ValueError("the stream is empty")
            return Answer.read(response, is_idempotent)
        except grpc.RpcError as error:
            is_exhausted, details = error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED, str(error.details())
            if is_exhausted and MESSAGE_TOO_LARGE in details:
                return Answer(Disposition.INVALID, details, Status.REQUEST_ENTITY_TOO_LARGE)
            # gRPC and proxies use this code too, also after the orderer has read the request.
            if is_exhausted and details.startswith(TOO_MANY_STREAMS):
                return Answer(Disposition.RETRY, details)
            advice = PROXY_ADVICE if len(request) > PROXY_BYTES_MAX else ""
            return Answer(Disposition.UNKNOWN, self._describe(error) + advice)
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
        """Returns a header, or a whole config block. An optional request does not wait for a missing block.

        gRPC limits sizes by connection, so optional requests use another.
        """
        orderer = self
        with CONNECTIONS:
            if is_optional and not self._is_closed:
                orderer = self._limited = self._limited or Orderer(self.address, self._file, OPTIONAL_BYTES_MAX)
        request = seek(signer, number, number, best_effort=True, headers=True, waits=not is_optional)
        blocks = orderer.deliver(request, SILENCE)
        # Reading the final status avoids a cancellation, which orderers log.
        return only_block(iter(list(islice(blocks, 2))))

    def sign_statement(self, request: bytes) -> tuple[bytes, bytes, int] | None:
        """Returns the orderer's identity, its signature of a statement and the time, or None if it lacks the method."""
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
        return response.bytes(2), response.bytes(3), response.number(4)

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
        reason = self.submit(encode({1: encode({1: header})}), False).reason
        if reason.startswith(TOO_MANY_STREAMS):
            raise UnavailableError(f"{self.address} delivers no blocks, and may be in maintenance mode: {reason}")
        is_now = reason.startswith(MAINTENANCE)
        # The mode may have ended between the refusal and the probe.
        was, self._was_in_maintenance = self._was_in_maintenance, is_now
        return is_now or was

    async def _request(
        self, path: str, request: bytes, timeout: float, metadata: tuple[tuple[str, str], ...] = ()
    ) -> bytes | None:
        """Returns the only response. On the wire, a unary call is a stream of one request, and it needs no thread."""
        own = self._connections()
        with CONNECTIONS:
            connection, started = self._open(own), time.monotonic()
            if path not in own.methods:
                own.methods[path] = connection.unary_unary(path)
            call = own.methods[path].future(request, timeout=timeout, metadata=metadata)
        await until_done(call)
        try:
            response = call.result()
        except grpc.RpcError as error:
            self._record_failure(error, connection, started)
            raise
        own.heard_at, self.is_suspect = time.monotonic(), False
        return response

    def _call(self, path: str, request: bytes, timeout: float, may_idle: bool = False) -> Iterator[bytes]:
        own = self._connections()
        with CONNECTIONS:
            connection, started = self._open(own), time.monotonic()
            method: grpc.UnaryStreamMultiCallable[bytes, bytes] = connection.unary_stream(path)
            call = method(request, timeout=timeout)
        # OpenTelemetry wraps the call in a generator, whose span must not stay current in the caller's context.
        context = copy_context()
        try:
            while (response := context.run(next, call, None)) is not None:
                own.heard_at, self.is_suspect = time.monotonic(), False
                yield response
                if own is not self._connections():
                    raise UnavailableError(f"the stream from {self.address} belongs to the parent process")
        except grpc.RpcError as error:
            self._record_failure(error, connection, -math.inf if may_idle else started)
            raise
        except ValueError as error:  # gRPC's error for a closed channel
            if self._is_closed:
                raise ClosedError from error
            raise UnavailableError(f"the connection to {self.address} was lost") from error
        finally:
            if own is self._connections():
                context.run(call.close if isinstance(call, Generator) else call.cancel)
            else:
                own.inherited.append(call)

    def _open(self, own: Connections) -> grpc.Channel:
        """Returns the connection for a new call. The caller holds CONNECTIONS."""
        if self._is_closed:
            raise ClosedError
        return own.current or own.open(self._connect)

    def _record_failure(self, error: grpc.RpcError, connection: grpc.Channel, expected_since: float) -> None:
        if self._is_closed:
            raise ClosedError from error
        if error.code() is not grpc.StatusCode.DEADLINE_EXCEEDED:
            self.is_suspect = error.code() in NO_RESPONSE
        elif self._connections().heard_at < expected_since:
            self._replace(connection)

    def _replace(self, connection: grpc.Channel) -> None:
        """A proxy or NAT may have dropped the connection without a reset."""
        own = self._connections()
        with CONNECTIONS:
            if connection is own.current:
                own.current, self.is_suspect = None, True
                connection.close()

    def _describe(self, error: grpc.RpcError) -> str:
        advice = self._file.connection_advice()
        return f"no response from {self.address}: {error.details()}{self.failover_error}; {advice}"


def seek(
    signer: Signer, first: int | None, last: int | None, *, best_effort: bool, headers: bool = False, waits: bool = True
) -> bytes:
    """Builds a request for blocks. None stands for the header of the newest block."""
    start, stop = (encode({1: b""} if number is None else {3: encode({1: number})}) for number in (first, last))
    info = encode({1: start, 2: stop, 3: int(not waits), 4: int(best_effort), 5: int(headers or first is None)})
    return signer.envelope(HeaderType.DELIVER_SEEK_INFO, info, secrets.token_bytes(24))


def only_block(blocks: Iterator[Block]) -> Block:
    """Returns the single requested block."""
    for block in blocks:
        return block
    raise UnavailableError("the orderer sent no block")

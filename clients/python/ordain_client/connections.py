"""The gRPC connections of a process, whose threads must stay out of gRPC's library during a fork.

gRPC prepares itself for a fork only if no thread is inside it. Otherwise the child inherits a poller that belongs to a
missing thread, and may abort on its first call. Each connection with a call has such a polling thread.
"""

from __future__ import annotations

import math
import os
import queue
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from importlib import import_module
from weakref import WeakSet

import grpc

from .threads import PerProcess

PAUSE_WAIT_MAX = 1.0
"""Seconds for which a fork waits for the thread of one connection."""
ATTEMPTS_MAX = 100
"""An attempt to pause a thread fails only in a race."""
CAN_FORK = hasattr(os, "register_at_fork")
CONNECTIONS = threading.RLock()
"""Guards the opening and closing of all connections, and the start of their calls."""


class Connections:
    """The connections of one process to one orderer."""

    def __init__(self) -> None:
        self.current: grpc.Channel | None = None
        self.methods: dict[str, grpc.UnaryUnaryMultiCallable[bytes, bytes]] = {}
        """Those of the current connection, by path. Creating one costs a quarter as much as a call."""
        self.previous: grpc.Channel | None = None
        self.heard_at = -math.inf
        self.inherited: list[object] = []
        """Streams that a forked child must not free, because their finalizers cancel them on the parent's socket."""
        with CONNECTIONS:
            _instances().add(self)

    def open(self, connect: Callable[[], grpc.Channel]) -> grpc.Channel:
        """Makes a new connection the current one. The caller holds CONNECTIONS."""
        _check_runtime()
        self.current, self.methods = connect(), {}
        _close_before_forks()
        return self.current

    def channels(self) -> list[grpc.Channel]:
        return [channel for channel in (self.current, self.previous) if channel]

    def close(self) -> None:
        """Cancels the calls. The caller holds CONNECTIONS."""
        for channel in self.channels():
            channel.close()
        self.current = self.previous = None


FORK_SUPPORT = "GRPC_ENABLE_FORK_SUPPORT"
_instances = PerProcess(WeakSet[Connections])
_forks: list[tuple[threading.Event, list[Connections]]] = []
"""The event that resumes the parent, and its connections. A child keeps them, because freeing closes them."""
_first_user = cache(os.getpid)
"""The process that has started gRPC's threads."""


@cache
def _init_gevent() -> int:
    """Otherwise gRPC's polling thread, now a greenlet, blocks all others. Returns the process that has done this."""
    # gevent's `subprocess` forks and closes all descriptors, which makes gRPC's threads in the child abort it. gRPC
    # reads the variable with its first channel, and other programs must not inherit it.
    is_default = FORK_SUPPORT not in os.environ
    os.environ.setdefault(FORK_SUPPORT, "0")
    import_module("grpc.experimental.gevent").init_gevent()
    grpc.insecure_channel("localhost").close()  # does not connect
    if is_default:
        del os.environ[FORK_SUPPORT]
    return os.getpid()


def _check_runtime() -> None:
    """Raises RuntimeError where every call would time out, although the orderers are healthy."""
    if _first_user() != os.getpid() and _fork_support() in ("0", "f", "false", "n", "no"):
        raise RuntimeError(
            "cannot connect in a forked process: its parent has used gRPC with "
            f"{FORK_SUPPORT}={_fork_support()}; unset the variable, or use no client before the fork"
        )
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.is_monkey_patched("thread"):
        raise RuntimeError("cannot connect: gRPC does not work with eventlet's threads; use gevent, or real threads")
    gevent = sys.modules.get("gevent.monkey")
    if gevent and gevent.is_module_patched("threading") and _init_gevent() != os.getpid():
        raise RuntimeError(
            "cannot connect in a forked process: its parent has used gRPC under gevent; use no client before the fork"
        )


def _fork_support() -> str:
    return os.environ.get(FORK_SUPPORT, "").lower()


def _pause(connection: grpc.Channel, resume: threading.Event) -> None:
    """The polling thread runs the callbacks, so it can be held in the callback of a call that expires unsent."""
    caller = threading.current_thread()
    is_held: queue.SimpleQueue[bool] = queue.SimpleQueue()

    def hold(_: object) -> None:
        # The caller runs the callback itself if the call has already ended.
        is_held.put(is_polling_thread := threading.current_thread() is not caller)
        if is_polling_thread:
            resume.wait()

    with suppress(queue.Empty):
        method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = connection.unary_unary("/grpc.health.v1.Health/Check")
        for _ in range(ATTEMPTS_MAX):
            method.future(b"", timeout=0).add_done_callback(hold)
            if is_held.get(timeout=PAUSE_WAIT_MAX):
                return


def _before_fork() -> None:
    CONNECTIONS.acquire()
    _forks.append((resume := threading.Event(), instances := list(_instances())))
    for connections in instances:
        for channel in connections.channels():
            _pause(channel, resume)


@cache
def _close_before_forks() -> None:
    """With GRPC_ENABLE_FORK_SUPPORT, gRPC's child can wait for ever for the parent's calls, so they must end first.

    gRPC registers its own handler with its first connection, and handlers that are registered later run earlier.
    """
    if _fork_support() in ("1", "true", "yes") and CAN_FORK:
        os.register_at_fork(before=_close_all, after_in_parent=CONNECTIONS.release, after_in_child=CONNECTIONS.release)


def _close_all() -> None:
    CONNECTIONS.acquire()
    for connections in list(_instances()):
        connections.close()


def _after_fork_in_parent() -> None:
    _forks.pop()[0].set()
    CONNECTIONS.release()


if CAN_FORK:
    os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=CONNECTIONS.release)

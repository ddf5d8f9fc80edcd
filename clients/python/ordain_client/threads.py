"""Background threads, which end before the interpreter shuts down."""

from __future__ import annotations

import atexit
import os
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Generic, Protocol, TypeVar
from weakref import WeakSet

EXIT_WAIT_MAX = 5.0
"""Seconds for which a blocked thread may delay the program's exit."""
REPORTS_MAX = 512
"""Diagnostics that may wait for the application's handlers: one for each call in flight. Further ones are dropped."""

Result = TypeVar("Result")


class PerProcess(Generic[Result]):
    """A value that a forked child replaces, because it depends on the parent's threads.

    The inherited value stays referenced, so that its finalizers cannot disturb the parent's connections.
    """

    def __init__(self, create: Callable[[], Result]) -> None:
        self._create = create
        self._values: dict[int, Result] = {}

    def __call__(self) -> Result:
        process = os.getpid()
        return self._values[process] if process in self._values else self._values.setdefault(process, self._create())


class _Worker(threading.Thread):
    """A thread of this package."""


def start_thread(work: Callable[..., None], *arguments: object) -> None:
    """Uses a daemon thread, because Python waits for other threads before the clients are closed."""
    _Worker(target=work, args=arguments, daemon=True).start()


def spawn(work: Callable[[], Result]) -> Future[Result]:
    """Runs `work` on a background thread."""
    future: Future[Result] = Future()
    future.set_running_or_notify_cancel()
    start_thread(_settle, future, work)
    return future


def _settle(future: Future[Result], work: Callable[[], Result]) -> None:
    try:
        future.set_result(work())
    except BaseException as error:
        future.set_exception(error)


_reports = PerProcess(lambda: threading.Semaphore(REPORTS_MAX))


def report(diagnostic: Callable[[], None]) -> None:
    """Logs or warns without waiting, because the application's handlers may block, or wait for the caller."""
    if (free := _reports()).acquire(blocking=False):
        spawn(diagnostic).add_done_callback(lambda _: free.release())


class Closable(Protocol):
    def close(self) -> None: ...


_open: WeakSet[Closable] = WeakSet()
close_at_exit = _open.add
"""gRPC can deadlock if a channel is still open when the interpreter shuts down."""


class _Exit:
    """Python frees its exit handlers after it has run them all, so even earlier ones such as `logging` can submit."""

    has_run = False

    def __call__(self) -> None:
        self.has_run = True

    def __del__(self) -> None:
        # `multiprocessing` frees the handlers of a new child without running them.
        if self.has_run:
            for one in list(_open):
                one.close()
            _join_workers()


atexit.register(_Exit())


def _join_workers() -> None:
    """The process aborts if a thread returns from `cryptography` while the interpreter shuts down."""
    deadline = time.monotonic() + EXIT_WAIT_MAX
    while time.monotonic() < deadline:
        # A worker may start another one before it ends.
        if not (workers := [one for one in threading.enumerate() if isinstance(one, _Worker)]):
            return
        for worker in filter(_Worker.is_alive, workers):
            worker.join(deadline - time.monotonic())

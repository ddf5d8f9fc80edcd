"""Runs the package's coroutines on one thread, because a thread for each request costs more than the request.

These coroutines must not block, and cannot await asyncio. Its loop is slower to wake from gRPC's threads, and shares
file descriptors with a forked child.
"""

from __future__ import annotations

import heapq
import queue
import threading
import time
import types
from collections.abc import Awaitable, Callable, Coroutine, Generator
from concurrent.futures import Future
from typing import Any, ParamSpec, Protocol, TypeVar

from .threads import PerProcess, spawn, start_thread

Result = TypeVar("Result")
Arguments = ParamSpec("Arguments")


class Pending(Protocol):
    """An `Alarm`, or a future of gRPC or of `concurrent.futures`."""

    def add_done_callback(self, fn: Callable[[Any], None], /) -> None: ...


Task = Coroutine[Pending, None, None]


class _Loop:
    """Has a thread only while it has tasks."""

    def __init__(self) -> None:
        self.alarms: list[tuple[float, int, Alarm]] = []
        self._tasks: set[Task] = set()
        self._ready: queue.SimpleQueue[Task] = queue.SimpleQueue()  # gevent may replace the class after the import
        self._lock, self._turn = threading.Lock(), threading.Lock()

    def start(self, task: Task) -> None:
        with self._lock:
            if not self._tasks:
                start_thread(self._run)
            self._ready.put(task)
            self._tasks.add(task)

    def _run(self) -> None:
        with self._turn:
            with self._lock:
                has_tasks = bool(self._tasks)  # an interrupt may have ended `start`
            while has_tasks:
                has_tasks = self._step(self._next_task())

    def _next_task(self) -> Task:
        while True:
            now = time.monotonic()
            while self.alarms and self.alarms[0][0] <= now:
                heapq.heappop(self.alarms)[2].ring()
            try:
                return self._ready.get(timeout=self.alarms[0][0] - now if self.alarms else None)
            except queue.Empty:
                continue

    def _step(self, task: Task) -> bool:
        """Runs a task until it waits or ends. Returns whether any task is left."""
        try:
            task.send(None).add_done_callback(lambda _: self._ready.put(task))
        except StopIteration:
            with self._lock:
                self._tasks.discard(task)
                return bool(self._tasks)
        return True


_loop = PerProcess(_Loop)


class Alarm:
    """Is done after a delay, or once it is rung. Only coroutines may use it."""

    def __init__(self, delay: float) -> None:
        self._callbacks: list[Callable[[Any], None]] = []
        heapq.heappush(_loop().alarms, (time.monotonic() + delay, id(self), self))

    def add_done_callback(self, fn: Callable[[Any], None], /) -> None:
        self._callbacks.append(fn)

    def ring(self) -> None:
        while self._callbacks:
            self._callbacks.pop()(self)


def start(task: Task) -> None:
    """Starts a task, which must not raise an exception."""
    _loop().start(task)


def launch(work: Awaitable[Result]) -> Future[Result]:
    """Starts work whose result other threads can wait for."""
    future: Future[Result] = Future()
    start(settle(future, work))
    return future


async def settle(future: Future[Result], work: Awaitable[Result]) -> None:
    """Stores the result or the exception of `work`."""
    try:
        future.set_result(await work)
    except GeneratorExit:
        raise
    except BaseException as error:
        future.set_exception(error)


@types.coroutine
def until_done(pending: Pending) -> Generator[Pending, None, None]:
    """Suspends the coroutine."""
    yield pending


async def result_of(future: Future[Result]) -> Result:
    """Waits for a future without blocking."""
    await until_done(future)
    return future.result()


async def on_thread(work: Callable[Arguments, Result], *arguments: Arguments.args, **named: Arguments.kwargs) -> Result:
    """Waits for blocking work."""
    return await result_of(spawn(lambda: work(*arguments, **named)))

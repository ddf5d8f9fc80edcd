"""Bounds the work that a client has in flight."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from .deadline import Deadline
from .errors import RefusedError
from .loop import launch, settle, start, until_done
from .threads import PerProcess

IN_FLIGHT_MAX = 256
"""Each call occupies a stream to an orderer, and a thread while it reads blocks."""
PROOFS_MAX = 16
"""Each proof reads blocks. By default, a Fabric orderer has 100 such streams for all its peers and clients."""
IN_FLIGHT_BYTES_MAX = 64 << 20
"""Each request holds a copy of its data. The call that reaches this limit still starts."""

Result = TypeVar("Result")


class Window:
    """Runs jobs in the order of their arrival."""

    def __init__(self, count_max: int = IN_FLIGHT_MAX) -> None:
        self._count_max = count_max
        self.progress_at = -math.inf
        """When a job has last ended with a final outcome. Jobs do not time out in a queue that advances this way."""
        self._waiting: deque[Job[Any]] = deque()
        self._count = self._bytes = 0
        self._lock = threading.Lock()

    def admit(self, *jobs: Job[Any]) -> None:
        """Appends jobs to the queue, and starts those that fit."""
        with self._lock:
            self._waiting.extend(jobs)
            while self._waiting and self._count < self._count_max and self._bytes < IN_FLIGHT_BYTES_MAX:
                job = self._waiting.popleft()
                job.deadline.start = max(job.deadline.start, self.progress_at)
                if job.future.set_running_or_notify_cancel():
                    self._start(job)

    def _start(self, job: Job[Any]) -> None:
        try:
            self._count, self._bytes = self._count + 1, self._bytes + job.size
            start(self._run(job))
        except RuntimeError as error:  # the process has too many threads
            self._count, self._bytes = self._count - 1, self._bytes - job.size
            job.future.set_exception(error)

    async def _run(self, job: Job[Any]) -> None:
        await settle(job.future, job.work())
        with self._lock:
            self._count, self._bytes = self._count - 1, self._bytes - job.size
            if isinstance(job.future.exception(), RefusedError | None):
                self.progress_at = time.monotonic()
        self.admit()


@dataclass
class Job(Generic[Result]):
    """The work of one call. Once started, it keeps its place in the window even if the caller stops waiting."""

    window: Window
    deadline: Deadline
    work: Callable[[], Awaitable[Result]]
    size: int = 0
    future: Future[Result] = field(default_factory=Future)

    def run(self) -> Result:
        """Waits for the result until the deadline."""
        try:
            self.window.admit(self)
            while not self.future.done():
                wait([self.future], self._next_wait())
            return self.future.result()
        finally:
            self.future.cancel()

    async def run_async(self) -> Result:
        """Like `run`, for asyncio."""
        awaitable = asyncio.wrap_future(self.future)
        try:
            self.window.admit(self)
            while not self.future.done():
                await asyncio.wait([awaitable], timeout=self._next_wait())
            return await awaitable
        finally:
            awaitable.cancel()

    def _next_wait(self) -> float:
        return self.deadline.next_wait(-math.inf if self.future.running() else self.window.progress_at)


class Permits:
    """A fair semaphore whose limit can change. Only coroutines may use it."""

    def __init__(self, limit: float) -> None:
        self._limit, self._used = limit, 0
        self._waiting: deque[Future[None]] = deque()

    @property
    def is_exhausted(self) -> bool:
        return self._used >= self._limit

    async def acquire(self) -> None:
        if self.is_exhausted:
            self._waiting.append(turn := Future[None]())
            await until_done(turn)
        else:
            self._used += 1

    def release(self) -> None:
        self._used -= 1
        self.set_limit(self._limit)

    def set_limit(self, limit: float) -> None:
        self._limit = limit
        while self._waiting and not self.is_exhausted:
            self._used += 1
            self._waiting.popleft().set_result(None)


class Shared:
    """Work for which concurrent coroutines share one run."""

    def __init__(self, work: Callable[[], Awaitable[None]]) -> None:
        self._work = work
        self._runs = PerProcess(list[Future[None]])

    def start(self) -> Future[None]:
        """Returns the run in progress, or a new one."""
        if not (runs := self._runs()) or runs[0].done():
            runs[:] = [launch(self._work())]
        return runs[0]

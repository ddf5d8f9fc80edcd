"""Sends a request to several orderers without waiting for the slow ones."""

from __future__ import annotations

import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

from .loop import Alarm, launch, on_thread, start, until_done
from .orderer import CONNECT, SLOW, Orderer

Result = TypeVar("Result")


async def gather(
    orderers: Sequence[Orderer],
    call: Callable[[Orderer], Awaitable[Result]],
    *,
    is_enough: Callable[[list[Result]], bool],
    is_done: Callable[[list[Result]], bool] = lambda _: False,
    stagger: float = 0.0,
) -> dict[Orderer, Result]:
    """Collects results until `is_done`, or until SLOW seconds after `is_enough`.

    Orderers are called `stagger` seconds apart, or as soon as no call is pending. Suspects are called only if needed.
    """
    waiting, calls = _suspects_last(orderers), _Calls(call)
    results: dict[Orderer, Result] = {}
    called_at, deadline = -math.inf, math.inf
    while waiting or calls.pending:
        now = time.monotonic()
        if now >= deadline:
            for orderer in calls.pending:
                orderer.is_suspect = True
            break
        due = called_at + max(stagger, SLOW if waiting[0].is_suspect else 0) if waiting else deadline
        if waiting and (now >= due or not calls.pending):
            calls.start(waiting.pop(0))
            called_at = now
            continue
        results |= await calls.new_results(min(due - now, CONNECT))
        if is_done(list(results.values())):
            break
        if deadline == math.inf and is_enough(list(results.values())):
            waiting, deadline = [], time.monotonic() + SLOW
    return results


def gather_blocking(
    orderers: Sequence[Orderer], call: Callable[[Orderer], Result], *, is_enough: Callable[[list[Result]], bool]
) -> dict[Orderer, Result]:
    """Like `gather`, for callers and calls that block."""
    return launch(gather(orderers, lambda orderer: on_thread(call, orderer), is_enough=is_enough)).result()


class _Calls(Generic[Result]):
    """Concurrent calls, which continue when their results are no longer needed."""

    def __init__(self, call: Callable[[Orderer], Awaitable[Result]]) -> None:
        self.pending: list[Orderer] = []
        self._call = call
        self._results: dict[Orderer, Result] = {}
        self._error: BaseException | None = None
        self._alarm: Alarm | None = None

    def start(self, orderer: Orderer) -> None:
        self.pending.append(orderer)
        start(self._run(orderer))

    async def _run(self, orderer: Orderer) -> None:
        try:
            self._results[orderer] = await self._call(orderer)
        except GeneratorExit:
            raise
        except BaseException as error:
            self._error = error
        if self._alarm:
            self._alarm.ring()

    async def new_results(self, timeout: float) -> dict[Orderer, Result]:
        """Waits until a call ends, and raises its error."""
        self._alarm = Alarm(timeout)
        await until_done(self._alarm)
        if self._error:
            raise self._error
        results, self._results = self._results, {}
        self.pending = [orderer for orderer in self.pending if orderer not in results]
        return results


def _suspects_last(orderers: Sequence[Orderer]) -> list[Orderer]:
    """Also checks in the background whether the suspects have recovered."""
    for orderer in orderers:
        if orderer.is_suspect and time.monotonic() - orderer.pinged_at >= CONNECT:
            launch(orderer.ping())
    return sorted(orderers, key=lambda orderer: orderer.is_suspect)

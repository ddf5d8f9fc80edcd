"""Sends a request to several orderers without waiting for the slow ones."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from functools import partial
from typing import TypeVar

from .orderer import CONNECT, SLOW, Orderer
from .threads import start_thread
from .window import settle

Result = TypeVar("Result")


def spawn(work: Callable[[], Result]) -> Future[Result]:
    """Runs `work` on a background thread."""
    future: Future[Result] = Future()
    future.set_running_or_notify_cancel()
    start_thread(settle, future, work)
    return future


def gather(
    orderers: Sequence[Orderer],
    call: Callable[[Orderer], Result],
    *,
    is_enough: Callable[[list[Result]], bool],
    is_done: Callable[[list[Result]], bool] = lambda _: False,
    stagger: float = 0.0,
) -> dict[Orderer, Result]:
    """Collects results until `is_done`, or until SLOW seconds after `is_enough`.

    Orderers are called `stagger` seconds apart, or as soon as no call is pending. Suspects are called only if needed.
    """
    waiting = _suspects_last(orderers)
    pending: dict[Future[Result], Orderer] = {}
    results: dict[Orderer, Result] = {}
    called_at, deadline = -math.inf, math.inf
    while (waiting or pending) and not is_done(list(results.values())):
        now = time.monotonic()
        if deadline == math.inf and is_enough(list(results.values())):
            waiting, deadline = [], now + SLOW
            continue
        if now >= deadline:
            for orderer in pending.values():
                orderer.is_suspect = True
            break
        due = called_at + max(stagger, SLOW if waiting[0].is_suspect else 0) if waiting else deadline
        if waiting and (now >= due or not pending):
            orderer, called_at = waiting.pop(0), now
            pending[spawn(partial(call, orderer))] = orderer
            continue
        for future in wait(pending, min(due - now, CONNECT), FIRST_COMPLETED).done:
            results[pending.pop(future)] = future.result()
    return results


def _suspects_last(orderers: Sequence[Orderer]) -> list[Orderer]:
    """Also checks in the background whether the suspects have recovered."""
    for orderer in orderers:
        if orderer.is_suspect and time.monotonic() - orderer.pinged_at >= CONNECT:
            spawn(orderer.ping)
    return sorted(orderers, key=lambda orderer: orderer.is_suspect)

"""The timeout of a call."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from .errors import UnavailableError
from .loop import Alarm, launch, on_thread, until_done
from .threads import report

PAUSE = 0.2
"""Polling interval, in seconds."""
WAIT_MAX = 60.0
"""The longest single wait, because timers accept no infinite delay."""

Result = TypeVar("Result")


class PendingError(UnavailableError):
    """A search has not found the transaction yet. That is normal for a plain copy, so it is not logged."""


def log_failure(error: UnavailableError, patience: float) -> None:
    """Reports the first failure of a call, which would otherwise be silent until its timeout."""
    report(lambda: logging.getLogger("ordain_client").warning("retrying for up to %g s: %s", patience, error))


class Deadline:
    """Passes `patience` seconds after `start`, which progress advances. A patience of 0 allows one whole attempt."""

    def __init__(self, patience: float, progress_at: Callable[[], float] = lambda: -math.inf) -> None:
        """`progress_at` returns the time of the last progress in work that all calls may need."""
        self.start, self._patience, self._progress_at = time.monotonic(), patience, progress_at
        self._has_logged = False
        self._error: UnavailableError | None = None

    def has_passed(self) -> bool:
        """Whether it is too late for another attempt."""
        return time.monotonic() >= max(self.start, self._progress_at()) + self._patience

    async def retry(self, attempt: Callable[[], Awaitable[Result]]) -> Result:
        """Repeats `attempt` while it raises UnavailableError."""
        while True:
            try:
                return await attempt()
            except UnavailableError as error:
                self._error = error
                if self.has_passed():
                    raise
                if not self._has_logged and not isinstance(error, PendingError):
                    self._has_logged = True
                    log_failure(error, self._patience)
                await until_done(Alarm(PAUSE))

    def retry_blocking(self, attempt: Callable[[], Result]) -> Result:
        """Like `retry`, for callers and attempts that block."""
        return launch(self.retry(lambda: on_thread(attempt))).result()

    def next_wait(self, progress_at: float = -math.inf) -> float:
        """Returns how long the caller may wait for a result. Raises the last attempt's error if no time is left."""
        left = max(self.start, progress_at, self._progress_at()) + (self._patience or math.inf) - time.monotonic()
        if left <= 0:
            raise self._error or UnavailableError(
                f"no result within {self._patience} s; check the nodes with ordain status"
            )
        return min(left, WAIT_MAX)

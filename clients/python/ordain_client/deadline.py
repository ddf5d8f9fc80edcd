"""The timeout of a call."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import TypeVar

from .errors import UnavailableError

PAUSE = 0.2
"""Polling interval, in seconds."""
WAIT_MAX = 60.0
"""The longest single wait, because timers accept no infinite delay."""

Result = TypeVar("Result")


class Deadline:
    """Passes `patience` seconds after `start`, which progress advances. A patience of 0 allows one whole attempt."""

    def __init__(self, patience: float, progress_at: Callable[[], float] = lambda: -math.inf) -> None:
        """`progress_at` returns the time of the last progress in work that all calls may need."""
        self.start, self._patience, self._progress_at = time.monotonic(), patience, progress_at
        self._error = UnavailableError(f"no result within {patience} s; check the nodes with ordain status")

    def has_passed(self) -> bool:
        """Whether it is too late for another attempt."""
        return time.monotonic() >= max(self.start, self._progress_at()) + self._patience

    def retry(self, attempt: Callable[[], Result]) -> Result:
        """Repeats `attempt` while it raises UnavailableError."""
        while True:
            try:
                return attempt()
            except UnavailableError as error:
                self._error = error
                if self.has_passed():
                    raise
                time.sleep(PAUSE)

    def next_wait(self, progress_at: float = -math.inf) -> float:
        """Returns how long the caller may wait for a result. Raises the last attempt's error if no time is left."""
        left = max(self.start, progress_at, self._progress_at()) + (self._patience or math.inf) - time.monotonic()
        if left <= 0:
            raise self._error
        return min(left, WAIT_MAX)

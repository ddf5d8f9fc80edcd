"""Background threads, which end before the interpreter shuts down."""

from __future__ import annotations

import atexit
import threading
import time
from collections.abc import Callable

EXIT_WAIT_MAX = 5.0
"""Seconds for which a blocked thread may delay the program's exit."""


class _Worker(threading.Thread):
    """A thread of this package."""


def start_thread(work: Callable[..., None], *arguments: object) -> None:
    """Uses a daemon thread, because Python waits for other threads before the clients are closed."""
    _Worker(target=work, args=arguments, daemon=True).start()


# Exit handlers run in reverse order, so all clients are closed by then.
@atexit.register
def _join_workers() -> None:
    """The process aborts if a thread returns from `cryptography` while the interpreter shuts down."""
    deadline = time.monotonic() + EXIT_WAIT_MAX
    while time.monotonic() < deadline:
        # A worker may start another one before it ends.
        if not (workers := [one for one in threading.enumerate() if isinstance(one, _Worker)]):
            return
        for worker in filter(_Worker.is_alive, workers):
            worker.join(deadline - time.monotonic())

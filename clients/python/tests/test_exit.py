"""The end of a program whose client still works in the background."""

import gc
import subprocess
import sys
import threading
import unittest
import weakref
from collections.abc import Callable
from unittest.mock import Mock, patch

from ordain_client.loop import _Loop

from .fixtures import ROOT, client_with

SIGNS_UNTIL_CLOSED = """
import threading

from ordain_client.threads import spawn
from tests.fixtures import USER, client_with

client, has_signed = client_with(), threading.Event()

def sign():
    while not client._chain.discovery.is_closed:
        USER.sign(b"request")
        has_signed.set()
    for _ in range(200):
        USER.sign(b"request")
    print("ended")

spawn(sign)
has_signed.wait()
"""

USES_THE_CLIENT_AT_EXIT = """
import atexit

@atexit.register
def use():
    print(client._chain.discovery.is_closed)

from tests.fixtures import client_with

client = client_with()
atexit.register(use)
"""


class ExitTest(unittest.TestCase):
    def test_clients_are_open_for_all_exit_handlers(self) -> None:
        command = [sys.executable, "-B", "-c", USES_THE_CLIENT_AT_EXIT]
        result = subprocess.run(command, cwd=ROOT / "clients/python", capture_output=True, text=True, check=False)
        self.assertEqual((result.stdout, result.stderr), ("False\nFalse\n", ""))

    def test_dropped_client_is_freed(self) -> None:
        discovery = weakref.ref(client_with()._chain.discovery)
        gc.collect()
        self.assertIsNone(discovery())

    def test_threads_end_before_the_interpreter_shuts_down(self) -> None:
        command = [sys.executable, "-B", "-c", SIGNS_UNTIL_CLOSED]
        result = subprocess.run(command, cwd=ROOT / "clients/python", capture_output=True, text=True, check=False)
        self.assertEqual((result.returncode, result.stdout, result.stderr), (0, "ended\n", ""))

    def test_interrupted_start_leaves_no_thread(self) -> None:
        threads: list[threading.Thread] = []

        def start_thread(work: Callable[[], None]) -> None:
            threads.append(threading.Thread(target=work, daemon=True))
            threads[0].start()
            raise KeyboardInterrupt

        with patch("ordain_client.loop.start_thread", start_thread):
            self.assertRaises(KeyboardInterrupt, _Loop().start, Mock())
        threads[0].join(10)
        self.assertFalse(threads[0].is_alive())

"""A program that follows its channel on a thread, and is then forked: by gunicorn, or by itself if it is run."""

import os
import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any

from ordain_client import Client

CHILDREN = 6
FILE = "connection.json"
client = Client(FILE, patience=40)
is_following = threading.Event()


def report(line: str) -> None:
    """Uses no lock that a child could inherit."""
    os.write(1, f"{line}\n".encode())


def follow(start: int) -> None:
    for transaction in client.follow(start):
        report(f"followed {transaction.data.decode()}")
        is_following.set()


threading.Thread(target=follow, args=(client.height(),), daemon=True).start()
client.submit("before")
is_following.wait()


def submit_and_read(text: str, own_client: bool) -> None:
    used = Client(FILE, patience=40) if own_client else client
    receipt = used.submit_with_receipt(text)
    assert receipt.tx_id in (one.tx_id for one in used.follow(receipt.block, until=receipt.block + 1))


def application(environment: dict[str, Any], start_response: Callable[..., object]) -> Iterable[bytes]:
    text = environment["PATH_INFO"].strip("/")
    submit_and_read(text, own_client=text.startswith("own"))
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]


def fork_while_busy() -> None:
    """Each child also continues an iterator whose stream is open in the parent."""
    stop = threading.Event()

    def submit() -> None:
        while not stop.is_set():
            client.submit("load")

    writers = [threading.Thread(target=submit, daemon=True) for _ in range(4)]
    transactions = client.follow(client.height())
    for writer in writers:
        writer.start()
    for number in range(CHILDREN):
        next(transactions)
        if not (child := os.fork()):
            if number % 3:
                submit_and_read(text := f"child{number}", own_client=number % 3 == 2)
                next(one for one in transactions if one.data == text.encode())
            sys.exit()
        report(f"child ended with {os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])}")
    stop.set()
    for writer in writers:
        writer.join()


if __name__ == "__main__":
    fork_while_busy()

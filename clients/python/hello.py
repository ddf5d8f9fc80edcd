"""Submits a transaction, and prints the transactions of the channel up to this one."""

import sys
from pathlib import Path

from ordain_client import Client, Cursor


def main(connection_file: str, text: str = "hello") -> None:
    with Client(connection_file) as client:
        tx_id = client.submit(text)
        print("submitted", tx_id)

        # Stores the last printed transaction, so that the next run resumes after it.
        cursor = Cursor(Path(connection_file).with_suffix(".cursor"))
        for committed in client.follow(cursor):
            print(f"block {committed.block}: {committed.data.decode(errors='replace')}")
            cursor.save(committed)
            if committed.tx_id == tx_id:
                break


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: hello.py CONNECTION-FILE [TEXT]")
    main(*sys.argv[1:])

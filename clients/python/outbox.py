"""Orders each file NAME.data of a directory exactly once, in the order of the names. Safe to kill and to run again."""

import os
import sys
from contextlib import suppress
from pathlib import Path
from tempfile import NamedTemporaryFile

from ordain_client import Client, RefusedError, SignedTransaction


def create(path: Path, content: bytes) -> None:
    """Creates a file atomically. If another process was faster, its file is kept."""
    with NamedTemporaryFile(dir=path.parent, suffix=".tmp") as file, suppress(FileExistsError):
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
        os.link(file.name, path)


def sync(directory: str) -> None:
    with suppress(PermissionError):  # Windows cannot open a directory
        descriptor = os.open(directory, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)


def main(connection_file: str, outbox: str) -> None:
    with Client(connection_file) as client:
        for row in sorted(Path(outbox).glob("*.data")):
            saved, done, refused = map(row.with_suffix, (".tx", ".receipt", ".refused"))
            if done.exists() or refused.exists():
                continue
            if not saved.exists():
                create(saved, client.prepare(row.read_bytes()).to_bytes())
            sync(outbox)  # only a transaction that survives a power failure may be submitted
            try:
                receipt = client.submit_with_receipt(SignedTransaction.from_bytes(saved.read_bytes()))
                create(done, f"{receipt.block} {receipt.index}\n".encode())
            except RefusedError as error:  # any other error ends the run, so that no later row overtakes this one
                create(refused, f"{error}\n".encode())


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: outbox.py CONNECTION-FILE DIRECTORY")
    main(*sys.argv[1:])

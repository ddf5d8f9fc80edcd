"""The position of an application in the chain, as a string or in a file that survives a crash."""

from __future__ import annotations

import errno
import json
import os
import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from .errors import FileError, PositionLostError
from .files import read_file
from .repeats import KEPT_MAX, RECORD, WINDOW, Repeats, end_of

if TYPE_CHECKING:
    from .transaction import Transaction

POSITION = re.compile(r"([^:]+):(0|[1-9][0-9]{0,14}):(0|[1-9][0-9]{0,14}):([0-9a-f]{64})")
SECTOR = 512
"""A cursor that is overwritten keeps this size, which a disk writes atomically."""
IRREPLACEABLE = (errno.EBUSY, errno.EXDEV, errno.EROFS, errno.EACCES, errno.EPERM, errno.ENOENT)
"""The file is mounted, its directory is not writable, or another process has taken the temporary file."""


@dataclass(frozen=True)
class Place:
    """A position in a chain."""

    channel: str
    block: int
    hash: str
    """Hash of the block's header in hex, which identifies the chain."""
    index: int
    """Index in the block, from 0."""


def format_position(place: Place) -> str:
    return f"{place.channel}:{place.block}:{place.index}:{place.hash}"


def parse_position(text: str, channel: str) -> Place:
    match = POSITION.fullmatch(text)
    if not match or match[1] != channel:
        raise ValueError(f"start must be a transaction's position, {channel}:BLOCK:INDEX:HASH, not {text!r}")
    return Place(channel, int(match[2]), match[4], int(match[3]))


def position_lost(reason: str) -> PositionLostError:
    return PositionLostError(
        f"the channel does not contain the position: {reason}; if it was restored, undo the transactions after the "
        "last kept block, and follow from there (docs/operating/recover.md)"
    )


def copy_owner(original: Path, file: int) -> None:
    """Gives an open file the owner of the file that it replaces."""
    if not hasattr(os, "fchown"):  # Windows
        return
    with suppress(OSError):  # The original may not exist, and only root may give a file away.
        old = original.stat()
        os.fchown(file, old.st_uid, old.st_gid)


def _replace(path: Path, content: bytes | bytearray, original: Path) -> None:
    """Durably replaces a file with one that has the owner of `original`."""
    aside = path.with_name(path.name + ".new")
    try:
        with aside.open("wb") as file:
            file.write(content)
            copy_owner(original, file.fileno())
            file.flush()
            os.fsync(file.fileno())
        aside.replace(path)
    except OSError:
        with suppress(OSError):
            aside.unlink()
        raise
    # The rename is durable once the directory is synced.
    with suppress(PermissionError):  # Windows cannot open a directory
        folder = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


@contextmanager
def _unless_irreplaceable(cursor: Path) -> Iterator[None]:
    """Ignores an error after which the cursor can still be overwritten."""
    try:
        yield
    except OSError as error:
        if error.errno not in IRREPLACEABLE or not cursor.exists():
            raise


def _write(path: Path, content: bytes) -> None:
    """Durably replaces a cursor. Overwrites one that has hard links or cannot be replaced."""
    with _unless_irreplaceable(path):
        if not path.exists() or path.stat().st_nlink == 1:
            _replace(path, content, path)
            return
    _overwrite(path, content.ljust(max(path.stat().st_size, SECTOR)))


def _overwrite(path: Path, content: bytes) -> None:
    with path.open("r+b", buffering=0) as file:
        file.write(content)
        os.fsync(file.fileno())


def _rehearse_save(path: Path) -> None:
    """Raises the error that a save would raise. Changes no writable cursor, because another process may be using it."""
    probe = path.with_name(f"{path.name}.{secrets.token_hex(8)}")
    with _unless_irreplaceable(path):
        _replace(probe, b"{}", path)
        probe.unlink()
    try:
        with suppress(FileNotFoundError):
            _overwrite(path, b"")
    except OSError:
        _write(path, read_file(path))


def _append(path: Path, last: bytes | bytearray, records: bytes | bytearray) -> bool:
    """Durably appends to a file of records, unless it is full or does not end with the record `last`."""
    # A file that is missing, or that another user has created, can still be replaced.
    with suppress(FileNotFoundError, PermissionError), path.open("r+b") as file:
        size = file.seek(0, os.SEEK_END)
        file.seek(max(size - RECORD, 0))
        if size % RECORD == 0 and size + len(records) <= KEPT_MAX and file.read() == last:
            file.write(records)
            file.flush()
            os.fsync(file.fileno())
            return True
    return False


class Cursor:
    """A file that stores the last transaction that an application processed. Compatible with the `sdk` crate.

    A second file, with `.seen` added to the name, stores the recent transactions that `follow` must not repeat.
    """

    def __init__(self, path: str | Path) -> None:
        """Reads the file. If it does not exist, the cursor starts at the channel's first transaction.

        Raises FileError if the file is invalid or cannot be saved. Symbolic links are resolved now.
        """
        self._path = Path(os.path.realpath(path))
        self._seen = Path(os.path.realpath(f"{self._path}.seen"))
        self._window = Repeats()
        """The window of the most recent stream from this cursor."""
        self.place = self._read_place()
        with self._saving():
            _rehearse_save(self._path)

    def _read_place(self) -> Place | None:
        try:
            fields = json.loads(read_file(self._path).decode())
            place = Place(str(fields["channel"]), int(fields["block"]), str(fields["hash"]), int(fields["index"]))
            if min(place.block, place.index) < 0:
                raise ValueError("block and index must not be negative")
        except FileNotFoundError:
            return None
        except (KeyError, OSError, OverflowError, RecursionError, TypeError, ValueError) as error:
            raise FileError(
                f"cursor {self._path}: {error!r}; to begin with the first transaction, delete it"
            ) from error
        return place

    @contextmanager
    def _saving(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise FileError(f"cannot save cursor {self._path}: {error}; use an existing, writable directory") from error

    def save(self, transaction: Transaction) -> None:
        """Marks this transaction as processed. Blocks until the file is synced to disk."""
        if not isinstance(getattr(transaction, "place", None), Place):
            raise TypeError(f"a cursor saves a Transaction from follow(), not {type(transaction).__name__}")
        # The window comes first, so that it includes the cursor's position after any crash.
        with suppress(OSError):  # Without that file, a stream reads the earlier blocks instead.
            self._save_window(format_position(transaction.place))
        with self._saving():
            _write(self._path, json.dumps(asdict(transaction.place)).encode())
        self.place = transaction.place

    def _save_window(self, position: str) -> None:
        if not self._window.is_complete:
            return
        records = self._window.records
        end, saved = end_of(records, position), end_of(records, format_position(self.place)) if self.place else 0
        if end and not (0 < saved <= end and _append(self._seen, records[saved - RECORD : saved], records[saved:end])):
            _replace(self._seen, records[max(end - WINDOW, 0) : end], self._path)

    def _read_records(self) -> bytes:
        try:
            with self._seen.open("rb") as file:
                return file.read(KEPT_MAX)
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise FileError(f"cursor {self._seen}: {error!r}; to rebuild it from the channel, delete it") from error

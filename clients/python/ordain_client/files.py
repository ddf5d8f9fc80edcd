"""Reads files with a size limit (docs/spec/limits.md)."""

import os
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE
from pathlib import Path

TEXT_BYTES_MAX = 4 << 20
"""For the connection file, a key, certificates or a cursor."""
BLOCK_BYTES_MAX = 256 << 20


def read_file(path: Path, bytes_max: int = TEXT_BYTES_MAX) -> bytes:
    """Raises OSError. A larger regular file is refused unread."""
    with path.open("rb") as file:
        stated, content = os.fstat(file.fileno()).st_size, bytearray()
        while max(stated, len(content)) <= bytes_max:
            if not (part := file.read(1 << 16)):
                return bytes(content)
            content += part
    raise OSError(f"{path} exceeds the limit of {bytes_max >> 20} MiB")


def read_text(path: Path) -> bytes:
    """Converts a file with a byte-order mark, as Windows programs save it, to plain UTF-8."""
    content = read_file(path)
    if not content.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        return content.removeprefix(BOM_UTF8)
    try:
        return content.decode("utf-16").encode()
    except UnicodeDecodeError as error:
        raise ValueError(f"{path} is not valid UTF-16; save the file as UTF-8 text") from error

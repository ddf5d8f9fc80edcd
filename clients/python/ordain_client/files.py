"""Reads files with a size limit (docs/spec/limits.md)."""

import os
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

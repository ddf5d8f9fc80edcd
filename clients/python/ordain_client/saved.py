"""The saved form of a signed transaction, which all languages share (`docs/spec/idempotent.md`)."""

from __future__ import annotations

import hashlib
import os
import struct
import threading
from dataclasses import dataclass

from .messages import Message

MAGIC = b"OTX1"
HEAD = struct.Struct(">4sBQ")
CHECKSUM_BYTES = 32

SETTLE = 65.0
"""Seconds for which blocks are searched for a plain copy, plus the batch timeout. Orderers retry for 60 seconds."""
COPIES = threading.RLock()
"""Guards the record of copies in all signed transactions, which saving and sending both change."""

if hasattr(os, "register_at_fork"):
    # A child must not inherit the lock from a thread that it lacks.
    os.register_at_fork(before=COPIES.acquire, after_in_parent=COPIES.release, after_in_child=COPIES.release)


@dataclass(frozen=True)
class Saved:
    """An envelope that is in no block below `height`."""

    envelope: bytes
    height: int
    has_plain_copy: bool
    """Whether a copy exists that orderers do not deduplicate. No further copy may then be sent."""

    def encode(self) -> bytes:
        """Returns the saved form."""
        covered = HEAD.pack(MAGIC, self.has_plain_copy, self.height) + self.envelope
        return covered + hashlib.sha256(covered).digest()

    @classmethod
    def decode(cls, saved: bytes) -> Saved:
        """Raises ValueError unless `saved` is a result of `encode`."""
        if is_saved(saved):
            _, flag, height = HEAD.unpack_from(saved)
            if flag <= 1 and height:
                return cls(saved[HEAD.size : -CHECKSUM_BYTES], height, flag == 1)
        raise ValueError("the saved transaction is corrupt or has another format; restore it from a backup")


def is_saved(content: bytes) -> bool:
    """Whether the magic number and the checksum are correct."""
    if not content.startswith(MAGIC) or len(content) < HEAD.size + CHECKSUM_BYTES:
        return False
    return hashlib.sha256(content[:-CHECKSUM_BYTES]).digest() == content[-CHECKSUM_BYTES:]


@dataclass(frozen=True)
class Content:
    """The parts of an envelope that all its copies share. The signature, the time and the header type may differ."""

    creator: bytes
    nonce: bytes
    data: bytes

    @classmethod
    def read(cls, envelope: bytes) -> Content:
        """Raises ValueError if the envelope is malformed."""
        payload = Message(envelope).message(1)
        header = payload.embedded(1).message(2)
        return cls(header.bytes(1), header.bytes(2), payload.bytes(2))

    def matches(self, entry: bytes) -> bool:
        """Whether a block entry is a copy. The ID would not do: it hashes nonce and creator without a separator."""
        try:
            return self.nonce in entry and Content.read(entry) == self
        except ValueError:
            return False


def read_channel_header(envelope: bytes) -> Message:
    """Raises ValueError if the envelope is malformed."""
    return Message(envelope).message(1).embedded(1).message(1)

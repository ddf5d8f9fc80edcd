"""The files beside the genesis block that hold a verified config (docs/spec/clients.md)."""

from __future__ import annotations

import os
import secrets
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from .cursor import copy_owner
from .endpoints import includes, valid_addresses
from .files import BLOCK_BYTES_MAX, read_file
from .messages import Block, bft_entries, config_sequence, encode

FORMATS = {"latest": "ordain-saved-config 1", "signed": "ordain-signed-config 1"}
"""The format's name and version, by the file's extension."""
ENDPOINTS_MAX = 1024
"""Limits the growth of the file while an organisation keeps changing its endpoints."""
ADDRESS_BYTES_MAX = 260
"""The longest DNS name, with a port."""


def rank(config: Block) -> tuple[bool, int]:
    """Ranks newer configs higher. One member can sign Raft configs up to any sequence, to hide a migration."""
    return bool(bft_entries(config)), config_sequence(config)


class SavedConfig(NamedTuple):
    """A config block, with its endpoints and those saved before it. They distinguish a removed node from a proxy."""

    block: Block
    endpoints: list[str]
    is_unverified: bool = False
    """Whether this is a checkpoint in the saved config's format, whose updates nobody has verified."""


class ConfigFile:
    """The saved config of the channel with this genesis block. Other processes may update it at any time."""

    def __init__(self, genesis: Block, genesis_path: Path, listed: list[str], extension: str = "latest") -> None:
        self.genesis = genesis
        self._listed, self._format = listed, FORMATS[extension]
        self._path = Path(f"{genesis_path}.{extension}")

    def read(self) -> SavedConfig:
        """Returns the genesis block if the file is missing or corrupt, or belongs to another chain or version."""
        with suppress(OSError, ValueError):
            # Reading a pipe would block.
            first_line, body = (read_file(self._path, BLOCK_BYTES_MAX) if self._path.is_file() else b"").split(b"\n", 1)
            is_own = first_line == self._first_line(self._format, body)
            if is_own or first_line == self._first_line(FORMATS["latest"], body):
                endpoints, content = body.split(b"\n", 1)
                if (block := Block.read(content)).is_config():
                    return SavedConfig(block, valid_addresses(endpoints.decode().split()), not is_own)
        return SavedConfig(self.genesis, [])

    def is_writable(self) -> bool:
        """Whether this user may create the file."""
        return os.access(self._path.parent, os.W_OK)

    def write(self, config: Block, endpoints: list[str], *, may_roll_back: bool) -> None:
        """Saves a config that has these endpoints, unless the file keeps a newer config. Raises OSError."""
        temporary = Path(f"{self._path}.{secrets.token_hex(8)}.tmp")
        try:
            with open(temporary, "xb", opener=lambda path, flags: os.open(path, flags, 0o644)) as file:
                file.write(self._encode(config, endpoints))
                copy_owner(self._path, file.fileno())
                file.flush()
                os.fsync(file.fileno())
            # This check comes last, because another process may have saved a config during the sync.
            old, new = rank(self.read().block), rank(config)
            if new >= old or (may_roll_back and new[0] == old[0]):
                temporary.replace(self._path)
        finally:
            temporary.unlink(missing_ok=True)

    def _encode(self, config: Block, endpoints: list[str]) -> bytes:
        # Otherwise an organisation could displace the listed nodes, which would then count as proxies.
        former = sorted(self.read().endpoints, key=lambda address: not includes(self._listed, address))
        endpoints = [one for one in dict.fromkeys(endpoints + former) if len(one) <= ADDRESS_BYTES_MAX][:ENDPOINTS_MAX]
        header = encode({1: config.number, 2: config.previous_hash, 3: config.data_hash})
        body = " ".join(endpoints).encode() + b"\n" + encode({1: header, 2: encode({1: config.entries[0]})})
        return self._first_line(self._format, body) + b"\n" + body

    def _first_line(self, name: str, body: bytes) -> bytes:
        return f"{name} {self.genesis.hash().hex()} {sha256(body).hexdigest()}".encode()

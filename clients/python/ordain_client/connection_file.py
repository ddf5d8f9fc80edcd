"""Reads the connection file: the channel, the client identity and the nodes (docs/start.md)."""

from __future__ import annotations

import hashlib
import json
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc

from .errors import FileError
from .messages import Block
from .signer import Signer, read_identity


@dataclass(frozen=True)
class ConnectionFile:
    """The loaded contents of a connection file."""

    signer: Signer
    addresses: list[str]
    credentials: grpc.ChannelCredentials | None
    """None if TLS is disabled."""
    server_name: str | None
    genesis: Block | None

    @classmethod
    def read(cls, path: Path) -> ConnectionFile:
        """Reads the connection file and the files that it refers to."""
        try:
            settings = json.loads(path.read_text(encoding="utf-8-sig"))
            return cls._of(settings, path.parent)
        except KeyError as error:
            raise FileError(f"{path}: {error} is missing") from error
        except (OSError, TypeError, ValueError) as error:
            raise FileError(f"{path}: {error}") from error

    @classmethod
    def _of(cls, settings: dict[str, Any], folder: Path) -> ConnectionFile:
        identity, tls = settings["identity"], settings.get("tls")
        addresses = [orderer["address"] for orderer in settings["orderers"]]
        if not addresses:
            raise ValueError("orderers is empty")
        credentials, certificate_hash = None, b""
        if tls:
            key, certificate = (
                (folder / tls[name]).read_bytes() if name in tls else None for name in ("key", "certificate")
            )
            credentials = grpc.ssl_channel_credentials((folder / tls["ca"]).read_bytes(), key, certificate)
            if certificate:
                certificate_hash = hashlib.sha256(ssl.PEM_cert_to_DER_cert(certificate.decode())).digest()
        signer = Signer(
            settings["channel"], read_identity(identity["msp_id"], folder / identity["msp"]), certificate_hash
        )
        genesis = Block.read((folder / settings["genesis"]).read_bytes()) if settings.get("genesis") else None
        return cls(signer, addresses, credentials, tls.get("server_name") if tls else None, genesis)
